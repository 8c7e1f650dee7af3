//! Field cases: a server's own clock ends a lock before its time.

use quorlock::blocking::{Client, Lease};
use quorlock::{ErrorKind, MemoryServer};
use quorlock_tests::{Server, all_have, eventually, ms, patient};
use std::time::{Duration, Instant};

/// Lets these locks expire now. A real server's clock cannot be set, so the last test does that with `memory://`.
fn expire(server: &Server, names: &[&str]) {
    for name in names {
        server.cmd(&["PEXPIRE", &format!("lock:{{{name}}}"), "1"]);
        eventually("it has run out", || !server.exists(&format!("lock:{{{name}}}")));
    }
}

fn take(client: &Client, name: &str, ttl: Duration, renew: bool) -> Lease {
    client.lock(name).ttl(ttl).renew(renew).acquire().unwrap()
}

#[test]
fn o55_all_holders_are_told_when_the_first_of_them_finds_out() {
    let server = Server::start();
    let [client, other] = std::array::from_fn(|_| Client::with_options(server.url(), patient(ms(2000))).unwrap());
    let soon = take(&client, "soon", ms(3000), true);
    let late = take(&client, "late", ms(600_000), true);
    let unrenewed = take(&client, "unrenewed", ms(600_000), false);
    let spared = take(&client, "spared", ms(600_000), true);
    expire(&server, &["soon", "late", "unrenewed"]);
    let second = take(&other, "late", ms(600_000), true);
    assert!(second.fence() > late.fence());
    // "late" would be renewed after 200 s.
    eventually("every holder knows", || ![&soon, &late, &unrenewed].iter().any(|lease| lease.held()));
    assert_eq!(late.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(second.held() && second.release().unwrap());
    assert!(spared.held() && spared.release().unwrap());
}

#[test]
fn o55_a_quorum_outlives_one_clock_and_tells_of_two() {
    let servers = Server::several::<3>();
    let urls: Vec<String> = servers.iter().map(Server::url).collect();
    let client = Client::with_options(&urls[..], patient(ms(2000))).unwrap();
    let lease = take(&client, "a", ms(3000), true);
    all_have(&servers, "a");
    expire(&servers[0], &["a"]);
    eventually("it is healed by a renewal", || servers[0].exists("lock:{a}"));
    assert!(lease.held());
    let begin = Instant::now();
    for server in &servers[..2] {
        server.cmd(&["DEL", "lock:{a}"]);
    }
    eventually("it is told", || !lease.held());
    assert!(begin.elapsed() < ms(1000 + 1500), "at its next renewal: {:?}", begin.elapsed());
    let next = take(&client, "a", ms(3000), true);
    assert!(next.fence() > lease.fence());
}

#[test]
fn o55_a_clock_that_is_set_forward_ends_the_leases_that_it_passes() {
    let server = MemoryServer::new("clock-forward").unwrap();
    let [client, other] = std::array::from_fn(|_| Client::with_options(server.url(), patient(ms(2000))).unwrap());
    let passed = [(3000, true), (600_000, true), (600_001, false)]
        .map(|(ttl, renew)| take(&client, &ttl.to_string(), ms(ttl), renew));
    let spared = take(&client, "spared", ms(7_200_000), true);
    server.clock_forward(ms(3_600_000)).unwrap();
    assert!(take(&other, "600000", ms(600_000), true).fence() > passed[1].fence());
    eventually("every holder knows", || !passed.iter().any(Lease::held));
    assert!(spared.held() && spared.release().unwrap());
}
