//! Field cases: a server's own clock ends a lock before its time.

use quorlock::ErrorKind;
use quorlock::blocking::{Client, Lease};
use quorlock_tests::{Server, all_have, eventually, ms, patient};
use std::time::{Duration, Instant};

/// What a server does whose clock is set forward: the lock's time is over.
fn step_clock(server: &Server, names: &[&str]) {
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
    step_clock(&server, &["soon", "late", "unrenewed"]);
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
    step_clock(&servers[0], &["a"]);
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
