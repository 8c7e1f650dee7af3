//! `break_lock`: taking a lock away from its holder.

use crate::support::client_of;
use crate::support::locks::{hold, wait_until_connected};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, LostReason, Outcome};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, wait_until_held_on_all};
use std::time::{Duration, SystemTime};

#[test]
fn a_break_ends_the_lease_and_returns_a_fence_between_the_two_holders() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        let [breaking, holding] = std::array::from_fn(|_| client_of(&servers));
        if n == 3 {
            servers[2].kill();
        }
        let first = breaking.break_lock("a").unwrap();
        // Breaking a free lock raises its fence too.
        let lease = holding.lock("a").ttl(ms(6000)).acquire().unwrap();
        assert!(lease.fence() > first);
        let broken = breaking.break_lock("a").unwrap();
        assert!(broken > lease.fence(), "{broken} {}", lease.fence());
        assert!(!breaking.inspect("a").unwrap().held);
        assert_eq!(breaking.inspect("a").unwrap().fence, Some(broken));
        let next = hold(&breaking, "a");
        assert!(next.fence() > broken, "{} {broken}", next.fence());
        // The holder finds out at its next renewal, after 2 s.
        assert_eq!(lease.wait_lost(Some(ms(5500))).unwrap(), Some(LostReason::Taken));
        assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost);
        next.confirm().unwrap();
        assert!(next.release().unwrap());
        assert!(leftover_keys(&servers[0]).is_empty(), "{:?}", leftover_keys(&servers[0]));
    }
}

#[test]
fn a_broken_lock_is_handed_to_the_first_waiter() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        let [holding, waiting_client] = std::array::from_fn(|_| client_of(&servers));
        let lease = holding.lock("a").ttl(ms(20_000)).label("old").acquire().unwrap();
        wait_until_held_on_all(&servers, "a");
        let lock = waiting_client.lock("a").wait(ms(15_000));
        let waiter = std::thread::spawn(move || lock.acquire().unwrap());
        eventually("it waits", || queue_length(&servers[0], "a") == 1);
        let broken = holding.break_lock("a").unwrap();
        let next = waiter.join().unwrap();
        assert!(next.fence() > broken && broken > lease.fence());
        assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
        assert_eq!(lease.as_async().lost_reason(), Some(LostReason::Taken));
        assert_eq!(holding.inspect("a").unwrap().holder.unwrap().label, None, "the label was deleted with the lock");
        next.confirm().unwrap();
        assert!(next.release().unwrap());
    }
}

#[test]
fn a_break_on_a_quorum_stores_one_fence_on_all_servers() {
    let servers = Server::several::<3>();
    let client = client_of(&servers);
    let day_ahead = |hours: u64| {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        (now + Duration::from_secs(hours * 3600)).as_micros() as u64
    };
    let fence = |server: &Server| server.get("lock:{a}:fence").map_or(0, |fence| fence.parse::<u64>().unwrap());
    // One fence is ten minutes ahead, and the others are raised to it.
    let ahead = day_ahead(0) + 600_000_000;
    servers[1].cmd(&["SET", "lock:{a}:fence", &ahead.to_string()]);
    servers[0].kill();
    let broken = client.break_lock("a").unwrap();
    assert_eq!(broken, ahead + 1);
    assert!(
        fence(&servers[1]) >= broken && fence(&servers[2]) >= broken,
        "{} {}",
        fence(&servers[1]),
        fence(&servers[2])
    );
    assert!(servers[2].pttl("lock:{a}:fence") > 24 * 3600 * 1000);
    assert!(hold(&client, "a").fence() > broken);

    // A fence two hours ahead comes from a wrong clock, and must not spread to the other servers.
    servers[0].start_empty();
    wait_until_connected(&client);
    for server in &servers {
        server.cmd(&["DEL", "lock:{b}", "lock:{b}:fence"]);
    }
    let far = day_ahead(2);
    servers[1].cmd(&["SET", "lock:{b}:fence", &far.to_string()]);
    let broken = client.break_lock("b").unwrap();
    assert!(broken < far, "{broken}");
    for server in [&servers[0], &servers[2]] {
        let stored = server.get("lock:{b}:fence").unwrap().parse::<u64>().unwrap();
        assert!(stored >= broken && stored < far, "{stored}");
    }

    servers[0].kill();
    servers[1].kill();
    let error = client.break_lock("a").unwrap_err();
    assert_eq!((error.kind(), error.name()), (ErrorKind::Unavailable, Some("a")), "{error}");
    assert_eq!(error.outcome(), Some(Outcome::Unknown), "one server has done it");
}

#[test]
fn a_break_does_not_make_the_fence_of_the_next_holder_stale() {
    let servers = Server::several::<3>();
    let holding = client_of(&servers);
    let lease = hold(&holding, "a");
    wait_until_held_on_all(&servers, "a");
    // The waiter is far from the server with the largest fence, so the others may grant it the lock first.
    let far = servers[0].proxy();
    let urls = [far.url(), servers[1].url(), servers[2].url()];
    let waiter = Client::with_options(urls, options_for_ttl(ms(2000))).unwrap();
    let lock = waiter.lock("a").ttl(ms(20_000)).wait(ms(15_000));
    let waiter = std::thread::spawn(move || lock.acquire().unwrap());
    eventually("it waits", || servers.iter().all(|server| queue_length(server, "a") == 1));
    far.delay(ms(300));
    let ahead = lease.fence() + 600_000_000;
    servers[0].cmd(&["SET", "lock:{a}:fence", &ahead.to_string()]);
    // The breaking client is far from all servers, so the waiter is served before that client has its replies.
    let proxies = servers.each_ref().map(Server::proxy);
    let breaking =
        Client::with_options(proxies.each_ref().map(|proxy| proxy.url()), options_for_ttl(ms(2000))).unwrap();
    wait_until_connected(&breaking);
    proxies.iter().for_each(|proxy| proxy.delay(ms(100)));
    let broken = breaking.break_lock("a").unwrap();
    assert!(broken > ahead);
    let next = waiter.join().unwrap();
    assert!(next.fence() > broken, "{} {broken}", next.fence());
    next.confirm().unwrap();
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
    assert!(next.release().unwrap());
}

#[test]
fn a_repeated_break_request_does_not_affect_the_next_holder() {
    let server = Server::start();
    let mut monitor = server.monitor();
    let [breaking, holding] = std::array::from_fn(|_| client_of(std::slice::from_ref(&server)));
    let lease = hold(&holding, "a");
    let fence = breaking.break_lock("a").unwrap().to_string();
    let next = hold(&holding, "a");
    let is_last_step =
        |seen: &&quorlock_tests::RecordedCommand| seen.args[0].starts_with("EVAL") && seen.args.contains(&fence);
    let last_step = monitor.commands().iter().rfind(is_last_step).expect("it names the fence").args.clone();
    assert_eq!(server.cmd(&last_step), 1);
    next.confirm().unwrap();
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
    assert!(next.release().unwrap());
}

#[test]
fn a_break_reports_an_exhausted_fence_and_works_without_free_memory() {
    let server = Server::start();
    let client = client_of(std::slice::from_ref(&server));
    let held = hold(&client, "a");
    let label = client.lock("c").label("deleted").acquire().unwrap();
    let last = ((1u64 << 53) - 1).to_string();
    server.cmd(&["SET", "lock:{b}:fence", &last]);
    server.cmd(&["SET", "lock:{b}", "another"]);
    let error = client.break_lock("b").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("fence exhausted") && error.to_string().contains("lock:{b}:fence"), "{error}");
    assert!(server.exists("lock:{b}"), "nothing was taken");

    server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
    for (name, lease) in [("a", held), ("c", label)] {
        assert!(client.break_lock(name).unwrap() > lease.fence());
        assert!(!client.inspect(name).unwrap().held);
        assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
    }
}
