//! A user's script runs at most once, whatever its error looks like, and follows the redirects from before its start.

use crate::support::client_with_long_timeout;
use quorlock::atomic::TransactionOptions;
use quorlock::{ErrorKind, Outcome, Value};
use quorlock_tests::{Cluster, Server, ms};
use std::sync::atomic::{AtomicUsize, Ordering};

const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";

/// Each code, and the kind that `eval` and `fenced_update` report if a script raises it.
const CODES: [(&str, ErrorKind); 11] = {
    use ErrorKind::{Refused, Unavailable};
    [
        ("SOLDOUT", Refused),
        ("NOTAVAILABLE", Refused),
        ("MISSING", Refused),
        ("ERR", Refused),
        ("NOSCRIPT", Refused),
        ("MOVED", Refused),
        ("ASK", Refused),
        ("CROSSSLOT", Refused),
        ("TRYAGAIN", Unavailable),
        ("CLUSTERDOWN", Unavailable),
        ("OOM", Unavailable),
    ]
};

/// `address` is where a forged redirect points.
fn assert_failing_scripts_run_once(url: &str, address: &str) {
    let atomic = client_with_long_timeout(url).atomic();
    // Redis 6 loses the code of a raised table.
    let keeps_codes = url.starts_with("memory") || !Server::is_redis_6();
    let redirect = format!(" 15495 {address}");
    for (code, kind) in CODES {
        for text in ["", " for today", " No matching script", " Error compiling script", " backend down", &redirect] {
            for verb in ["error", "return"] {
                let script = format!("redis.call('INCR', KEYS[1]) {verb}({{err = '{code}{text}'}})");
                // The second call finds the script cached.
                for _ in 0..2 {
                    let results = [atomic.eval(&["a"], &script, &[]), atomic.fenced_update(&["a"], 1, &script, &[])];
                    for result in results {
                        let kind = if verb == "error" && keeps_codes { kind } else { ErrorKind::Refused };
                        let error = result.unwrap_err();
                        assert_eq!(
                            (error.kind(), error.outcome()),
                            (kind, Some(Outcome::Unknown)),
                            "{script}: {error}"
                        );
                    }
                }
                assert!(atomic.compare_and_set("a", Some(b"4"), None, None).unwrap(), "{script}");
            }
        }
    }
}

mod every_version {
    use super::*;

    #[test]
    fn a_failing_script_runs_once() {
        let server = Server::start();
        for url in [&server.url(), "memory://failing-scripts"] {
            assert_failing_scripts_run_once(url, &server.address().to_string());
        }
    }

    #[test]
    fn a_failing_script_runs_once_on_a_cluster() {
        let cluster = Cluster::start(3, 0, &[]);
        assert_failing_scripts_run_once(&cluster.url(), &cluster.owner("a").address().to_string());
        let atomic = client_with_long_timeout(cluster.url()).atomic();
        let undeclared = "redis.call('INCR', KEYS[1]) return redis.call('GET', 'b')";
        for result in [atomic.eval(&["a"], undeclared, &[]), atomic.fenced_update(&["a"], 1, undeclared, &[])] {
            assert_eq!(result.unwrap_err().outcome(), Some(Outcome::Unknown));
        }
        assert_eq!(cluster.owner("a").get("a").as_deref(), Some("2"));
    }

    #[test]
    fn a_script_follows_its_keys_at_each_step_of_a_migration() {
        let cluster = Cluster::start(3, 0, &[]);
        let atomic = client_with_long_timeout(cluster.url()).atomic();
        let steps: [&dyn Fn(); 4] =
            [&|| (), &|| cluster.open_slot("a"), &|| cluster.move_keys("a", 10), &|| cluster.close_slot("a")];
        for (step, count) in steps.into_iter().zip([2, 4, 6, 8]) {
            step();
            assert_eq!(atomic.eval(&["a"], INCREMENT, &[]).unwrap(), Value::Integer(count - 1));
            assert_eq!(atomic.fenced_update(&["a"], 1, INCREMENT, &[]).unwrap(), Value::Integer(count));
            assert_eq!(atomic.fenced_get("a", 1).unwrap(), Some(count.to_string().into_bytes()));
        }
    }
}

#[test]
fn every_script_runs_exactly_once_while_its_slot_keeps_moving() {
    let cluster = Cluster::start(3, 0, &[]);
    let atomic = client_with_long_timeout(cluster.url()).atomic();
    let calls = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for _ in 0..4 {
                let before = calls.load(Ordering::SeqCst);
                quorlock_tests::eventually("a script has run", || calls.load(Ordering::SeqCst) > before);
                cluster.move_slot("a");
            }
        });
        while !mover.is_finished() {
            let count = atomic.eval(&["a"], INCREMENT, &[]).unwrap();
            assert_eq!(count, Value::Integer(calls.fetch_add(1, Ordering::SeqCst) as i64 + 1));
            std::thread::sleep(ms(1));
        }
    });
}

#[test]
fn a_transaction_on_a_moving_slot_advises_a_retry() {
    let cluster = Cluster::start(3, 0, &[]);
    let atomic = quorlock::blocking::Client::new(cluster.url()).unwrap().atomic();
    cluster.cmd(&["SET", "a", "1"]);
    let options = TransactionOptions { wait: Some(ms(0)), ..Default::default() };
    let during_read = atomic.transaction(["a"], options, |tx| {
        cluster.open_slot("a");
        cluster.move_keys("a", 10);
        tx.get("a")
    });
    for result in [during_read, atomic.transaction(["a"], options, |tx| tx.get("a"))] {
        let error = result.unwrap_err();
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::NotApplied)), "{error}");
        assert!(error.to_string().contains("slot 15495 is moving to another cluster node"), "{error}");
    }
}

#[test]
fn a_cached_script_is_one_request() {
    let server = Server::start();
    let atomic = client_with_long_timeout(server.url()).atomic();
    atomic.eval(&["a"], INCREMENT, &[]).unwrap();
    server.cmd(&["CONFIG", "RESETSTAT"]);
    atomic.eval(&["a"], INCREMENT, &[]).unwrap();
    assert!(server.info("commandstats", "cmdstat_evalsha").unwrap().starts_with("calls=1,"));
    assert_eq!(server.info("commandstats", "cmdstat_eval"), None);
}

#[test]
fn the_memory_backend_agrees_with_redis() {
    let server = Server::start();
    for url in [&server.url(), "memory://fenced-reads"] {
        let atomic = client_with_long_timeout(url).atomic();
        assert_eq!(atomic.fenced_get("k", 7).unwrap(), None);
        assert_eq!(atomic.fenced_set("k", b"late", 6, None).unwrap_err().current_fence(), Some(7));
        atomic
            .eval(&["k", "h"], "redis.call('SET', KEYS[1], ARGV[1]) redis.call('HSET', KEYS[2], 1, 2)", &[b""])
            .unwrap();
        assert_eq!(atomic.fenced_get("k", 7).unwrap(), Some(vec![]));
        for (error, text) in [
            (atomic.fenced_get("h", 7).unwrap_err(), "holds a hash"),
            (atomic.eval(&["k"], "return return", &[]).unwrap_err(), "user_script:1"),
        ] {
            assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(Outcome::NotApplied)), "{error}");
            assert!(error.to_string().contains(text), "{error}");
        }
    }
}
