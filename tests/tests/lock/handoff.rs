//! Handoff: a release grants the lock to the first waiter, which must claim it within the claim window.

use crate::support::waiters::{
    delete_lock, eventually_waiting, hold_on_all, holder_process, on_one_and_on_three, queue_up, start_proxies,
};
use crate::support::{LONG, SOON, assert_fastest_is_about, assert_no_keys_remain, client, urls};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Server, eventually, ms, options_for_ttl};
use std::time::Instant;

/// Hands the lock from one client to the other, and asserts that the new lease was claimed before it started.
fn assert_claimed_before_start(servers: &[Server], from: &Client, to: &Client) {
    let held = hold_on_all(servers, from, "a");
    let waiting = queue_up(servers, to, "a", 1);
    assert!(held.release().unwrap());
    let (lease, _) = waiting.join().unwrap();
    assert!(lease.remaining() > ms(1000), "{:?}", lease.remaining());
    assert!(lease.release().unwrap());
}

#[test]
fn on_one_server_the_lease_starts_before_its_claim_is_answered() {
    let servers = Server::several::<1>();
    let (proxies, through_proxies) = start_proxies(&servers);
    let (holder, waiter) = (client(urls(&servers)), client(through_proxies));
    let held = hold_on_all(&servers, &holder, "a");
    let lock = waiter.lock("a").ttl(LONG);
    let waiting = std::thread::spawn(move || lock.acquire().map(|lease| (lease.remaining(), lease)).unwrap());
    eventually_waiting(&servers, "a", 1);
    // This gives the client time to compare its clock with the server's.
    std::thread::sleep(ms(300));
    proxies[0].delay(ms(150));
    assert!(held.release().unwrap());
    let (remaining, lease) = waiting.join().unwrap();
    assert!(remaining < ms(1000), "the lease has only its claim window at first: {remaining:?}");
    eventually("it is claimed", || lease.remaining() > ms(1000));
    assert!(lease.release().unwrap());
    assert_no_keys_remain(&servers);
}

#[test]
fn a_lease_whose_claim_is_lost_expires_before_the_next_one_starts() {
    let servers = Server::several::<1>();
    let (proxies, through_proxies) = start_proxies(&servers);
    let (holder, others, cut_off) = (client(urls(&servers)), client(urls(&servers)), client(through_proxies));
    let held = hold_on_all(&servers, &holder, "a");
    let first = queue_up(&servers, &cut_off, "a", 1);
    let second = queue_up(&servers, &others, "a", 2);
    proxies[0].delay(ms(150));
    assert!(held.release().unwrap());
    let (lease, _) = first.join().unwrap();
    // The claim is in flight.
    proxies[0].swallow();
    // This is the lease's deadline. A thread that reports the loss could wake too late for the 12 ms between the two
    // leases.
    let lost_at = Instant::now() + lease.remaining();
    let (next, next_at) = second.join().unwrap();
    assert!(!lease.held());
    assert_eq!(lease.wait_lost(None).unwrap(), Some(quorlock::LostReason::Expired));
    assert!(lost_at < next_at, "{:?} too late", lost_at - next_at);
    assert!(next.release().unwrap());
}

#[test]
fn a_short_claim_window_makes_the_waiter_claim_first() {
    let servers = Server::several::<1>();
    let short = ClientOptions { claim_window: Some(ms(200)), ..options_for_ttl(ms(2000)) };
    assert_claimed_before_start(
        &servers,
        &Client::with_options(urls(&servers), short).unwrap(),
        &client(urls(&servers)),
    );
}

#[test]
fn a_slow_link_makes_the_waiter_claim_first() {
    let servers = Server::several::<1>();
    let (proxies, through_proxies) = start_proxies(&servers);
    // This delays the grant, and also the reply from which the client learns the server's time.
    proxies[0].delay(ms(300));
    assert_claimed_before_start(&servers, &client(urls(&servers)), &client(through_proxies));
}

#[test]
fn a_client_with_hundreds_of_waiters_claims_first() {
    let servers = Server::several::<1>();
    let (proxies, through_proxies) = start_proxies(&servers);
    let window = LONG / 2;
    let holder = Client::builder(urls(&servers)).claim_window(window).build().unwrap();
    let crowded = client(through_proxies);
    let held = hold_on_all(&servers, &holder, "a");
    let lock = crowded.lock("a").ttl(LONG);
    let first = std::thread::spawn(move || lock.acquire().unwrap().remaining());
    eventually_waiting(&servers, "a", 1);
    for _ in 0..300 {
        let lock = crowded.lock("a");
        std::thread::spawn(move || lock.acquire());
    }
    eventually_waiting(&servers, "a", 301);
    // A lease that started on the handoff would have only the window until its claim is answered.
    proxies[0].delay(ms(150));
    assert!(held.release().unwrap());
    let remaining = first.join().unwrap();
    crowded.interrupt();
    assert!(remaining > window, "{remaining:?}");
}

#[test]
fn a_lease_that_expires_before_its_claim_is_answered_frees_the_lock() {
    let servers = Server::several::<1>();
    let (proxies, through_proxies) = start_proxies(&servers);
    let others = client(urls(&servers));
    let first = hold_on_all(&servers, &others, "a");
    let second = queue_up(&servers, &others, "a", 1);
    assert!(first.release().unwrap());
    let (held, _) = second.join().unwrap();
    eventually("it is claimed, by a script that the server now has", || held.remaining() > ms(1000));

    let lock = client(through_proxies).lock("a").ttl(LONG);
    let waiting = std::thread::spawn(move || lock.acquire().unwrap());
    eventually_waiting(&servers, "a", 1);
    proxies[0].delay(ms(150));
    assert!(held.release().unwrap());
    let lease = waiting.join().unwrap();
    // The claim reaches the server, but its reply is lost and it cannot be resent.
    proxies[0].mute();
    eventually("it is claimed", || servers[0].pttl("lock:{a}") > 2000);
    proxies[0].refuse();
    assert_eq!(lease.wait_lost(None).unwrap(), Some(quorlock::LostReason::Expired));
    assert!(servers[0].exists("lock:{a}"));
    proxies[0].pass();
    eventually("it is free", || !servers[0].exists("lock:{a}"));
}

#[test]
fn a_lease_abandoned_before_its_claim_keeps_its_full_ttl() {
    let servers = Server::several::<1>();
    let (holder, waiter) = (client(urls(&servers)), client(urls(&servers)));
    let held = hold_on_all(&servers, &holder, "a");
    let lock = waiter.lock("a").ttl(LONG);
    let waiting = std::thread::spawn(move || lock.acquire().unwrap().as_async().abandon());
    eventually_waiting(&servers, "a", 1);
    assert!(held.release().unwrap());
    waiting.join().unwrap();
    eventually("it is claimed", || servers[0].pttl("lock:{a}") > 2000);
}

#[test]
fn a_release_is_not_missed_while_the_waiter_subscribes() {
    on_one_and_on_three(|servers| {
        let holder = client(urls(servers));
        // The SUBSCRIBE takes 300 ms, and the release comes at any moment up to 600 ms. A waiter that missed it would sleep
        // until its next poll, a second after it has subscribed.
        let round = |number: u64| {
            let (proxies, through_proxies) = start_proxies(servers);
            proxies.iter().for_each(|proxy| proxy.delay_command("SUBSCRIBE", ms(300)));
            let waiter = client(through_proxies);
            waiter.ping(ms(5000)).unwrap();
            let name = format!("a{number}");
            let held = hold_on_all(servers, &holder, &name);
            let release_after = ms(number * 20);
            let begin = Instant::now();
            let lock = waiter.lock(&name).ttl(LONG).wait(ms(20_000));
            let wait = std::thread::spawn(move || (lock.acquire().unwrap(), begin.elapsed()));
            std::thread::sleep(release_after.saturating_sub(begin.elapsed()));
            assert!(held.release().unwrap());
            let released = begin.elapsed();
            let (lease, took) = wait.join().unwrap();
            let late = took.saturating_sub(released);
            assert!(late < ms(1000), "round {number}: {late:?} after the release");
            assert!(lease.release().unwrap());
        };
        // All rounds at the same time would overload a small machine.
        std::thread::scope(|scope| {
            for first in 0..3 {
                scope.spawn(move || (first..30).step_by(3).for_each(round));
            }
        });
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_waiter_notices_a_lock_that_expired_or_was_deleted() {
    on_one_and_on_three(|servers| {
        let mut holder = holder_process(servers);
        let waiter = queue_up(servers, &client(urls(servers)), "a", 1);
        holder.process.kill();
        let asked = Instant::now();
        let left = servers.iter().map(|server| server.pttl("lock:{a}").max(0)).max().unwrap();
        let expires = Instant::now() + ms(left as u64);
        let (lease, at) = waiter.join().unwrap();
        assert!(
            at + ms(200) > asked + ms(left as u64) && at < expires + SOON,
            "{:?} after the expiry",
            at.saturating_duration_since(expires)
        );
        // An administrator deletes the lock long before it expires.
        let next = queue_up(servers, &client(urls(servers)), "a", 1);
        let deleted = Instant::now();
        delete_lock(servers, "a");
        let (next, at) = next.join().unwrap();
        assert!(at < deleted + SOON, "{:?}", at - deleted);
        assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost);
        assert!(next.release().unwrap());
        assert_no_keys_remain(servers);
    });
}

#[test]
fn the_first_waiter_checks_the_lock_at_its_expiry_and_once_a_second() {
    on_one_and_on_three(|servers| {
        let client = client(urls(servers));
        let wait_for = |ttl: &str, delete: bool| {
            servers.iter().for_each(|server| _ = server.cmd(&["SET", "lock:{a}", "another", "PX", ttl]));
            let began = Instant::now();
            let lease = if delete {
                let waiter = queue_up(servers, &client, "a", 1);
                delete_lock(servers, "a");
                waiter.join().unwrap().0
            } else {
                client.lock("a").wait(ms(20_000)).acquire().unwrap()
            };
            let took = began.elapsed();
            assert!(lease.release().unwrap());
            assert_no_keys_remain(servers);
            took
        };
        assert_fastest_is_about(ms(200), &[(); 3].map(|()| wait_for("200", false)));
        assert_fastest_is_about(ms(1000), &[(); 3].map(|()| wait_for("60000", true)));
    });
}
