//! Acquiring a free lock: TTL units, invalid arguments, and how long the new lease is valid.

use crate::support::locks::tokens;
use crate::support::timed;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, MAX_NAME_BYTES, Unit, duration};
use quorlock_tests::{Monitor, Server, eventually, ms, options_for_ttl};
use std::collections::HashSet;
use std::time::Duration;

#[test]
fn a_fractional_ttl_is_accepted() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(123))).unwrap();
    client.ping(ms(1000)).unwrap();
    let lock = client.lock("a").ttl(Duration::from_micros(123_450)).renew(false).wait(ms(20_000));
    let lease = lock.acquire().unwrap();
    assert!((0..=124).contains(&server.pttl("lock:{a}").max(0)));
    assert!(lease.as_async().remaining() < ms(124));
}

#[test]
fn a_too_short_ttl_is_rejected_before_anything_is_sent() {
    let servers = Server::several::<3>();
    let mut monitors = servers.each_ref().map(Server::monitor);
    let client = Client::new(servers.each_ref().map(Server::url)).unwrap();
    for ttl in [0, 1, 2] {
        let error = client.lock("a").ttl(ms(ttl)).wait(ms(5000)).acquire().err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        assert!(error.to_string().contains("ttl") && error.to_string().contains("at least 100 ms"), "{error}");
        assert_eq!(error.attempts(), 0);
    }
    assert_eq!(monitors.each_mut().map(Monitor::count), [0, 0, 0]);
}

#[test]
fn the_ttl_reaches_the_server_in_the_right_unit() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let _lease = client.lock("a").ttl(Duration::from_secs(30)).acquire().unwrap();
    assert!((25_000..=30_000).contains(&server.pttl("lock:{a}")));
    let _default = client.lock("b").acquire().unwrap();
    assert!((25_000..=30_000).contains(&server.pttl("lock:{b}")));
    assert_eq!(duration("ttl", 30.0, Unit::Seconds).unwrap(), duration("ttl", 30_000.0, Unit::Milliseconds).unwrap());
}

#[test]
fn invalid_arguments_are_rejected_before_anything_is_sent() {
    let server = Server::start();
    let mut monitor = server.monitor();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let invalid = |result: quorlock::Result<quorlock::blocking::Lease>| {
        let error = result.expect_err("an error");
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        assert!(error.to_string().len() < 1000, "a long name is truncated");
    };
    invalid(client.lock("a").ttl(Duration::ZERO).acquire());
    invalid(client.lock("a").ttl(Duration::MAX).acquire());
    invalid(client.lock("a").ttl(Duration::from_millis(1 << 53)).acquire());
    invalid(client.lock("a").wait(Duration::MAX).acquire());
    invalid(client.lock("a").max_hold(Duration::ZERO).acquire());
    invalid(client.lock("a").max_hold(Duration::MAX).acquire());
    invalid(client.lock("a").label("x".repeat(257)).acquire());
    invalid(client.lock("").acquire());
    invalid(client.lock("x".repeat(MAX_NAME_BYTES + 1)).acquire());
    for value in [-1.5, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, (1u64 << 53) as f64, u64::MAX as f64] {
        for unit in [Unit::Seconds, Unit::Milliseconds] {
            assert_eq!(duration("wait", value, unit).unwrap_err().kind(), ErrorKind::Invalid);
        }
    }
    assert_eq!(monitor.count(), 0);
    let lease = client.lock("x".repeat(MAX_NAME_BYTES)).acquire().unwrap();
    for ttl in [Duration::ZERO, Duration::MAX] {
        assert_eq!(lease.extend(Some(ttl)).unwrap_err().kind(), ErrorKind::Invalid);
    }
    assert!(lease.release().unwrap());
}

#[test]
fn the_round_trip_and_the_drift_are_subtracted_from_the_validity() {
    let server = Server::start();
    let proxy = server.proxy();
    let options = ClientOptions { server_timeout: Some(ms(2000)), ..Default::default() };
    let client = Client::with_options(proxy.url(), options).unwrap();
    client.ping(ms(5000)).unwrap();
    proxy.delay(ms(100));
    let lease = client.lock("a").ttl(ms(10_000)).acquire().unwrap();
    let remaining = lease.as_async().remaining();
    assert!(remaining <= ms(10_000 - 200 - 102), "{remaining:?}");
    let (extended, took) = timed(|| lease.extend(None).unwrap());
    assert!(took >= ms(200) && extended <= ms(10_000 - 200 - 102), "{extended:?}");
    // This reply arrives when the lease has no validity left.
    proxy.delay(ms(1000));
    let options = ClientOptions { server_timeout: Some(ms(1000)), drift: Some(0.5), ..Default::default() };
    let slow = Client::with_options(proxy.url(), options).unwrap();
    let error = slow.lock("b").ttl(ms(2004)).wait(ms(0)).acquire().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    proxy.pass();
    eventually("its key is gone", || !server.exists("lock:{b}"));
}

#[test]
fn acquires_can_be_joined_and_spawned() {
    let server = Server::start();
    quorlock_tests::run(async {
        let client = quorlock::Client::with_options(server.url(), options_for_ttl(ms(30_000))).unwrap();
        let (a, b) = tokio::join!(client.lock("a").acquire(), client.lock("b").try_acquire());
        let c = tokio::spawn(client.lock("c").acquire()).await.unwrap();
        assert!(a.unwrap().held() && b.unwrap().is_some() && c.unwrap().held());
    });
}

mod slow {
    use super::*;

    #[test]
    fn every_acquire_has_a_unique_owner_token() {
        let server = Server::start();
        let mut monitor = server.monitor();
        let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let client = &client;
                scope.spawn(move || {
                    for time in 0..1000 {
                        assert!(
                            client.lock(format!("{thread}-{time}")).try_acquire().unwrap().unwrap().release().unwrap()
                        );
                    }
                });
            }
        });
        let tokens = tokens(&mut monitor);
        assert_eq!(tokens.len(), 8 * 1000);
        assert!(tokens.values().all(|locks| locks.len() == 1), "one token, one lock");
        let secrets: HashSet<_> = tokens.keys().map(|token| token.split_once('.').unwrap().1).collect();
        assert_eq!(secrets.len(), tokens.len());
    }
}
