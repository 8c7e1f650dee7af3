//! Fencing tokens always rise, whatever a server has stored and whatever its clock shows.

use crate::support::waiters::{delete_lock, hold_on_all, queue_up, start_proxies};
use crate::support::{HANG_LIMIT, assert_fastest_is_about, assert_no_keys_remain, client, urls};
use quorlock::blocking::{Client, Lock};
use quorlock::{ClientOptions, ErrorKind, LockOptions, MemoryServer};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl, queue_length};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const FENCE: &str = "lock:{a}:fence";
const DAY: i64 = 24 * 3600 * 1000;

/// Sets the lock's stored fence two hours ahead, as a server with a wrong clock would.
fn put_far_ahead(server: &Server, name: &str) -> u64 {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("it is later than 1970");
    let far = (now + 2 * Duration::from_secs(3600)).as_micros() as u64;
    server.cmd(&["SET", &format!("lock:{{{name}}}:fence"), &far.to_string()]);
    far
}

fn assert_not_ahead(fence: u64) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
    assert!(fence < now + 1_000_000, "the token is {} s ahead", (fence - now) / 1_000_000);
}

fn client_with_keep_fence(server: &Server, keep: u64) -> Client {
    let options = ClientOptions { keep_fence: Some(ms(keep)), max_ttl: Some(ms(keep)), ..options_for_ttl(ms(keep)) };
    Client::with_options(server.url(), options).unwrap()
}

#[test]
fn fences_rise_after_the_stored_fence_has_expired() {
    let server = Server::start();
    let client = client_with_keep_fence(&server, 1000);
    let before = client.lock_all(["b", "c"], LockOptions::default()).unwrap().renew(false).acquire().unwrap().fence();
    let before = before.max(client.lock("a").renew(false).acquire().unwrap().fence());
    eventually("they are forgotten", || server.keys("lock:*:fence").is_empty());
    assert!(client.lock("a").acquire().unwrap().fence() > before);
}

#[test]
fn the_stored_fence_outlives_an_extension_and_a_handoff() {
    let server = Server::start();
    let client = client_with_keep_fence(&server, 60_000);
    let lease = client.lock("a").acquire().unwrap();
    assert!((80_000..=90_000).contains(&server.pttl(FENCE)));
    lease.extend(None).unwrap();
    assert!(server.pttl(FENCE) > DAY);
    lease.release().unwrap();
    let lease = client.lock("a").acquire().unwrap();
    std::thread::scope(|scope| {
        let next = scope.spawn(|| client.lock("a").acquire().unwrap());
        eventually("it waits", || queue_length(&server, "a") == 1);
        lease.release().unwrap();
        let _next = next.join().unwrap();
        assert!(server.pttl(FENCE) > DAY);
    });
}

#[test]
fn a_stored_fence_ahead_of_the_clock_is_exceeded_and_kept_until_the_clock_passes_it() {
    let server = Server::start();
    let client = client_with_keep_fence(&server, 60_000);
    let lease = client.lock("a").acquire().unwrap();
    lease.release().unwrap();
    let ahead = lease.fence() + 600_000_000;
    server.cmd(&["SET", FENCE, &ahead.to_string()]);
    assert_eq!(client.lock("a").acquire().unwrap().fence(), ahead + 1);
    assert!((640_000..=660_000).contains(&server.pttl(FENCE)));
}

#[test]
fn fences_do_not_follow_the_one_clock_of_a_quorum_that_is_ahead() {
    let ahead = MemoryServer::new("five-minutes-ahead").unwrap();
    ahead.clock_forward(ms(300_000)).unwrap();
    // Without the third server, every majority includes the one that is ahead.
    let [right, stopped] = Server::several::<2>();
    stopped.kill();
    // Beside the other's long uptime, the new server counts as restarted, so the first acquire waits for its guard.
    let options = ClientOptions { max_ttl: Some(ms(2000)), wait: Some(ms(20_000).into()), ..options_for_ttl(ms(2000)) };
    let client = Client::with_options([ahead.url(), right.url(), stopped.url()], options).unwrap();
    let locks: [(Lock, &str); 2] =
        [(client.lock("a"), "lock:{a}:queue"), (client.rw_lock("a").unwrap().write(), "lock:{a}:rw:queue")];
    let mut fences = Vec::new();
    for (lock, queue) in locks {
        let first = lock.acquire().unwrap();
        let waiter = std::thread::spawn(move || lock.acquire().unwrap());
        eventually("it waits", || right.exists(queue));
        first.release().unwrap();
        let second = waiter.join().unwrap();
        assert!(second.fence() > first.fence());
        fences.extend([first.fence(), second.fence()]);
    }
    fences.push(client.break_lock("a").unwrap());
    fences.into_iter().for_each(assert_not_ahead);
}

#[test]
fn the_largest_fence_is_exact_and_the_next_acquire_is_refused() {
    for count in [1, 3] {
        let servers: Vec<Server> = (0..count).map(|_| Server::start()).collect();
        for server in &servers {
            server.cmd(&["SET", "lock:{a}:fence", &((1u64 << 53) - 2).to_string()]);
        }
        let client =
            Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options_for_ttl(ms(2000)))
                .unwrap();
        let lease = client.lock("a").acquire().unwrap();
        assert_eq!(lease.as_async().fence(), (1 << 53) - 1);
        lease.extend(None).unwrap();
        assert!(lease.release().unwrap());
        let error = client.lock("a").wait(ms(5000)).acquire().err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
        assert!(error.to_string().contains("fence exhausted") && error.to_string().contains("lock:{a}"), "{error}");
        // On a quorum, the release on the slowest server may still be in flight.
        eventually("no lock is left", || servers.iter().all(|server| !server.exists("lock:{a}")));
    }
}

#[test]
fn a_foreign_value_in_the_fence_key_is_refused_and_left_unchanged() {
    let server = Server::start();
    server.cmd(&["SET", FENCE, "mine"]);
    let error = client_with_keep_fence(&server, 60_000).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert_eq!((server.get(FENCE).unwrap().as_str(), server.pttl(FENCE)), ("mine", -1));
    assert!(!server.exists("lock:{a}"));
}

#[test]
fn no_lock_is_granted_if_its_fence_cannot_be_written() {
    let server = Server::start();
    let [holder, waiter] = std::array::from_fn(|_| client(server.url()));
    let held = holder.lock("a").acquire().unwrap();
    let wait = std::thread::spawn({
        let lock = waiter.lock("a").wait(ms(20_000));
        move || lock.acquire().err().unwrap()
    });
    eventually("it is queued", || queue_length(&server, "a") == 1);
    server.cmd(&["DEL", "lock:{a}:fence"]);
    server.cmd(&["HSET", "lock:{a}:fence", "field", "value"]);
    // The lock is neither handed off nor granted to a new acquire.
    assert!(held.release().unwrap());
    let error = wait.join().unwrap();
    eventually("the waiter has left", || queue_length(&server, "a") == 0);
    let again = holder.lock("a").wait(ms(0)).acquire().err().unwrap();
    for error in [error, again] {
        assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
        assert!(error.to_string().contains("lock:{a}:fence") && error.to_string().contains("hash"), "{error}");
    }
    eventually("nothing is left", || leftover_keys(&server).is_empty());
}

mod timing {
    use super::*;

    #[test]
    fn a_fence_far_ahead_on_one_of_three_servers_blocks_no_handoff_and_causes_no_busy_loop() {
        let test = |majority: bool, delay: Duration| {
            let servers = Server::several::<3>();
            let [_, ahead, taken] = &servers;
            // The delay decides whether the server that is ahead replies before or after the others.
            let (proxies, through_proxies) = start_proxies(&servers);
            proxies[1].delay(delay);
            let [holder, others] = [urls(&servers), through_proxies].map(client);
            let held = hold_on_all(&servers, &holder, "a");
            let waiter = queue_up(&servers, &others, "a", 1);
            let far = put_far_ahead(ahead, "a");
            if !majority {
                taken.cmd(&["SET", "lock:{a}", "another", "PX", "60000"]);
            }
            let mut monitors = servers.each_ref().map(Server::monitor);
            let mut released = Instant::now();
            assert!(held.release().unwrap());
            if !majority {
                // The waiter is granted two servers, but one of them cannot be counted.
                std::thread::sleep(ms(2000));
                assert!(!waiter.is_finished());
                let polls = 1 + released.elapsed().as_secs() as usize;
                for monitor in &mut monitors {
                    // The release, a claim, and one poll per claim window. Each may be resent with EVAL.
                    assert!(monitor.count() <= 2 * (1 + 1 + polls), "{} commands, {delay:?}", monitor.count());
                }
                released = Instant::now();
                delete_lock(&servers[2..], "a");
            }
            let (lease, at) = waiter.join().unwrap();
            assert!(at < released + HANG_LIMIT, "{:?}", at - released);
            assert!(lease.fence() > held.fence() && lease.fence() < far, "{} {far}", lease.fence());
            assert!(lease.release().unwrap());
            assert_no_keys_remain(&servers);
            at - released
        };
        std::thread::scope(|scope| {
            for delay in [ms(0), ms(20)] {
                // A release wakes the waiter immediately. A deletion sends no message, so the waiter finds it with a poll.
                scope.spawn(move || assert_fastest_is_about(delay, &[(); 3].map(|()| test(true, delay))));
                scope.spawn(move || test(false, delay));
            }
        });
    }
}
