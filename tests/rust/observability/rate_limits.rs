//! The metrics and warnings of rate limits.

use crate::support::{HOUR, client_with_long_timeout};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Rate, Wait};
use quorlock_tests::{Server, events, eventually, ms};

fn hourly(limit: u64) -> Rate {
    Rate { limit, per: HOUR, ..Rate::default() }
}

fn outcomes(client: &Client) -> [u64; 5] {
    let stats = client.rate_limit_stats();
    [stats.allowed, stats.denied, stats.unavailable, stats.refused, stats.cancelled]
}

#[test]
fn each_call_for_tokens_is_counted_once() {
    let server = Server::start();
    for kind in ["bucket", "batched", "strict", "combined"] {
        let client = client_with_long_timeout(server.url());
        let limit = client.rate_limit(kind, Rate { batch: (kind == "batched").then_some(4), ..hourly(5) }).unwrap();
        let limit = match kind {
            "strict" => limit.strict().unwrap(),
            "combined" => limit.plus(&client.rate_limit("other", hourly(9)).unwrap(), 1).unwrap(),
            _ => limit,
        };
        assert!(limit.take(2).unwrap().allowed && limit.take(1).unwrap().allowed && limit.peek().unwrap().allowed);
        assert!((0..2).all(|_| limit.acquire(1, Wait::Forever).unwrap().allowed));
        assert!(!limit.take(1).unwrap().allowed);
        assert_eq!(limit.acquire(1, ms(30_000)).unwrap_err().kind(), ErrorKind::Busy);
        assert_eq!(limit.take(6).unwrap_err().kind(), ErrorKind::Invalid);
        let waiter = std::thread::spawn(move || limit.acquire(1, Wait::Forever));
        eventually("it waits", || client.rate_limit_stats().waiting == 1);
        client.interrupt();
        assert_eq!(waiter.join().unwrap().unwrap_err().kind(), ErrorKind::Cancelled);
        assert_eq!((outcomes(&client), client.rate_limit_stats().waiting), ([4, 2, 0, 0, 1], 0), "{kind}");
        assert_eq!(client.stats().wait.count, 0, "they are not acquires of locks");
        assert!(client.prometheus(&[]).unwrap().contains("quorlock_rate_limit_calls_total{outcome=\"denied\"} 2\n"));
    }
}

#[test]
fn failures_are_counted_and_the_error_covers_the_whole_wait() {
    let client = Client::new(format!("unix://{}/no-server.sock", env!("CARGO_TARGET_TMPDIR"))).unwrap();
    let limit = client.rate_limit("a", hourly(5)).unwrap();
    limit.take(1).unwrap_err();
    let error = limit.acquire(1, ms(1500)).unwrap_err();
    assert!(error.attempts() > 1 && error.elapsed() >= ms(1500), "{error}");
    assert_eq!(outcomes(&client), [0, 0, 2, 0, 0]);
    assert!(client.rate_limit_stats().waited >= ms(1500));

    let server = Server::start();
    let client = client_with_long_timeout(server.url().replace("//", "//nobody:wrong@"));
    client.rate_limit("a", hourly(5)).unwrap().take(1).unwrap_err();
    assert_eq!(outcomes(&client), [0, 0, 0, 1, 0]);
}

#[test]
fn two_periods_under_one_name_cause_one_warning() {
    let server = Server::start();
    for (seconds, batch) in [(11, None), (12, Some(10))] {
        let warnings = || events("periods", &format!("{seconds}s and 3600s"));
        let client = client_with_long_timeout(server.url());
        let limit = |name: &str, per| client.rate_limit(name, Rate { per, batch, ..hourly(100) }).unwrap();
        assert!(warnings().is_empty());
        for (slow_name, expected) in [("user/hour", 0), ("user", 1)] {
            let limits = [limit("user", ms(seconds * 1000)), limit(slow_name, HOUR)];
            assert!(limits.iter().cycle().take(6).all(|limit| limit.take(1).unwrap().allowed));
            assert_eq!(warnings().len(), expected);
        }
        assert!(warnings()[0].message.contains("give each its own name"));
        let error = limit("user", ms(1000)).plus(&limit("user", HOUR), 1).unwrap_err();
        assert!(error.message().ends_with("each limit needs its own name"), "{error}");
    }
}
