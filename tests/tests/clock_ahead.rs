//! A server of a quorum whose clock is ahead. Tokens must not follow it, or they fall once the other servers have restarted.

use quorlock::blocking::{Client, Lock};
use quorlock::{ClientOptions, MemoryServer};
use quorlock_tests::{Server, eventually, ms, patient};
use std::time::{SystemTime, UNIX_EPOCH};

fn assert_not_ahead(fence: u64) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
    assert!(fence < now + 1_000_000, "the token is {} s ahead", (fence - now) / 1_000_000);
}

#[test]
fn tokens_do_not_follow_a_clock_that_is_ahead_although_its_server_is_needed() {
    let ahead = MemoryServer::new("five-minutes-ahead").unwrap();
    ahead.clock_forward(ms(300_000)).unwrap();
    // Without the third server, every majority includes the one that is ahead.
    let [right, stopped] = Server::several::<2>();
    stopped.kill();
    // Beside the other's long uptime, the new server counts as restarted, so the first acquire waits for its guard.
    let options = ClientOptions { max_ttl: Some(ms(2000)), wait: Some(ms(20_000).into()), ..patient(ms(2000)) };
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
