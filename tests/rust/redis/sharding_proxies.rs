//! A server that does not say that it is standalone may be a proxy, which sends a script to the shard of its first key.

use crate::support::client;
use quorlock::atomic::TransactionOptions;
use quorlock::{ErrorKind, LockOptions, Outcome, Rate};
use quorlock_tests::{Proxy, Server, ms};

/// Proxies that answer as Envoy does with and without INFO.
fn proxies(server: &Server) -> [Proxy; 2] {
    let claims_cluster = server.proxy_without(&["HELLO", "SUBSCRIBE"]);
    claims_cluster.rewrite_replies("_mode:standalone", "_mode:cluster   ");
    [claims_cluster, server.proxy_without(&["HELLO", "SUBSCRIBE", "INFO"])]
}

const TOUCH_BOTH: &str = "redis.call('SET', KEYS[1], 1) redis.call('SET', KEYS[2], 1)";

mod every_version {
    use super::*;

    #[test]
    fn a_multi_lock_takes_and_releases_its_names_in_turn() {
        let server = Server::start();
        for proxy in proxies(&server) {
            let mut monitor = server.monitor();
            let client = client(proxy.url());
            for _ in 0..2 {
                let lease = client.lock_all(["first", "second"], LockOptions::default()).unwrap().acquire().unwrap();
                assert!(server.exists("lock:{first}") && server.exists("lock:{second}"));
                assert!(lease.release().unwrap());
            }
            let commands: Vec<_> = monitor.commands().iter().map(|command| command.args.join(" ")).collect();
            let names_both = |line: &&String| line.contains("lock:{first}") && line.contains("lock:{second}");
            assert!(commands.iter().any(|line| line.contains("lock:{second}")));
            assert_eq!(commands.iter().find(names_both), None);
        }
    }

    #[test]
    fn keys_with_different_hash_tags_are_refused_before_anything_is_written() {
        let server = Server::start();
        for proxy in proxies(&server) {
            let atomic = || client(proxy.url()).atomic();
            let errors = [
                atomic().eval(&["a", "b"], TOUCH_BOTH, &[]).unwrap_err(),
                atomic().fenced_update(&["a", "b"], 1, TOUCH_BOTH, &[]).unwrap_err(),
                atomic().transfer("a", "b", 1).unwrap_err(),
                atomic().begin(["a", "b"], TransactionOptions::default()).unwrap().attempt().unwrap_err(),
            ];
            for error in errors {
                assert_eq!((error.kind(), error.outcome()), (ErrorKind::Invalid, Some(Outcome::NotApplied)), "{error}");
            }
            let transaction = atomic().begin(["a"], TransactionOptions::default()).unwrap();
            transaction.attempt().unwrap();
            assert!(transaction.get("b").unwrap_err().to_string().contains("hash tag"));
            transaction.attempt().unwrap();
            transaction.queue(&[b"MSET", b"a", b"1", b"b", b"1"]).unwrap();
            assert!(transaction.commit().unwrap_err().to_string().contains("hash tag"));

            let client = client(proxy.url());
            let limit = |name| client.rate_limit(name, Rate { limit: 1, per: ms(60_000), ..Rate::default() }).unwrap();
            assert!(limit("a").plus(&limit("b"), 1).unwrap().take(1).unwrap_err().to_string().contains("hash tag"));
            assert_eq!(server.keys("[ab]"), [""; 0]);
        }
    }

    #[test]
    fn keys_with_one_hash_tag_work() {
        let server = Server::start();
        for (proxy, fence) in proxies(&server).iter().zip(1..) {
            let client = client(proxy.url());
            client.atomic().eval(&["{x}a", "{x}b"], TOUCH_BOTH, &[]).unwrap();
            client.atomic().fenced_set("plain", b"1", fence, None).unwrap();
            let limit = |name| client.rate_limit(name, Rate { limit: 9, per: ms(60_000), ..Rate::default() }).unwrap();
            assert!(limit("{x}a").plus(&limit("{x}b"), 1).unwrap().take(1).unwrap().allowed);
        }
    }

    #[test]
    fn hello_identifies_a_server_that_denies_info() {
        let server = Server::start();
        let proxy = server.proxy_without(&["INFO"]);
        client(proxy.url()).atomic().eval(&["a", "b"], TOUCH_BOTH, &[]).unwrap();
        assert!(server.exists("b"));
    }
}
