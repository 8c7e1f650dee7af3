//! The script cache, and corner cases of single Lua scripts.

use crate::support::scripts::script_source;
use crate::support::waiters::{client_with_long_window, hand_off, hold_on_all, on_one_and_on_three, queue_up};
use crate::support::{assert_no_keys_remain, client, urls};
use quorlock::blocking::Client;
use quorlock_tests::{Connection, Server, ms, options_for_ttl};

#[test]
fn scripts_can_be_flushed_between_any_two_calls() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    client.lock("a").acquire().unwrap().release().unwrap();
    let mut monitor = server.monitor();
    for _ in 0..100 {
        let flush = || server.cmd(&["SCRIPT", "FLUSH"]);
        flush();
        let lease = client.lock("a").acquire().unwrap();
        flush();
        lease.extend(None).unwrap();
        flush();
        lease.confirm().unwrap();
        flush();
        assert!(lease.release().unwrap());
        assert!(!server.exists("lock:{a}"));
    }
    assert!(monitor.count() <= 100 * 4 * 3, "at most two commands more for each call: {}", monitor.count());
}

#[test]
fn scripts_can_be_flushed_while_clients_wait() {
    on_one_and_on_three(|servers| {
        let [holder, others] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        let mut lease = hold_on_all(servers, &holder, "a");
        for _ in 0..5 {
            let waiter = queue_up(servers, &others, "a", 1);
            servers.iter().for_each(|server| drop(server.cmd(&["SCRIPT", "FLUSH"])));
            lease = hand_off(servers, &lease, 0, waiter);
        }
        assert!(lease.release().unwrap());
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_disabled_evalsha_is_tried_only_once() {
    let off = ["--rename-command", "EVALSHA", ""];
    let server = Server::with_args(&off);
    let lease = client(server.url()).lock("a").acquire().unwrap();
    server.cmd(&["CONFIG", "RESETSTAT"]);
    lease.extend(None).unwrap();
    assert!(lease.release().unwrap());
    let errors = server.cmd(&["INFO", "errorstats"]);
    assert!(!errors.as_str().unwrap().contains("errorstat"), "{errors}");
}

mod slow {
    use super::*;

    mod every_version {
        use super::*;

        #[test]
        fn a_writer_is_not_raised_to_a_smaller_fence() {
            let (server, raise) = (Server::start(), script_source("shared/raise_fence.lua"));
            server.cmd(&["SET", "fence", "7"]);
            for (mode, reply) in [("w", 2), ("r", 1), ("3", 1)] {
                let token = format!("{:073}{mode}", 0);
                server.cmd(&["ZADD", mode, "1e15", &token]);
                assert_eq!(server.cmd(&["EVAL", &raise, "2", mode, "fence", &token, "6"]), reply);
            }
        }

        #[test]
        fn a_non_numeric_fence_is_reported_with_its_key() {
            let server = Server::start();
            let mut connection = Connection::open(server.address(), None, Some(ms(20_000))).unwrap();
            let token = format!("{:073}w", 0);
            server.cmd(&["SET", "fence", "junk"]);
            server.cmd(&["SET", "lock", &token]);
            server.cmd(&["ZADD", "shared/lock", "1e15", &token]);
            let calls: [(&str, &[&str]); 5] = [
                ("claim", &[&token, "1000", "7", ""]),
                ("raise_fence", &[&token, "7"]),
                ("force_release", &["7", "1000", "p:", &token]),
                ("restore", &[&token, "1000", "7", ""]),
                ("extend", &[&token, "1000", "7", "0", ""]),
            ];
            // The exclusive extend.lua compares the fence as a string, and replies that it does not match.
            for (folder, calls) in [("", &calls[..4]), ("shared/", &calls[..])] {
                for &(name, args) in calls {
                    let (script, lock) = (script_source(&format!("{folder}{name}.lua")), format!("{folder}lock"));
                    let command = ["EVAL", script.as_str(), "4", lock.as_str(), "fence", "label", "queue"];
                    let error = connection.call(&[&command[..], args].concat()).unwrap().unwrap_err();
                    assert_eq!(error, "NOTAFENCE string fence", "{folder}{name}");
                }
            }
        }
    }
}
