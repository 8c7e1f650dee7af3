//! Compare-and-set, bounded counters and transfers.

use crate::atomic::support::{assert_fails, atomic_on, block_on, int, parts, reply_text};
use crate::support::async_client;
use quorlock::atomic::{Balances, Kind, TransactionOptions};
use quorlock::{Client, ErrorKind};
use quorlock_tests::{Cluster, Server, ms};

#[test]
fn counters_are_exact_to_64_bits() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        server.cmd(&["SET", "n", "10", "PX", "50000"]);
        assert_eq!(atomic.decrement_if_at_least("n", 3, 0).await.unwrap(), Some(7));
        assert_eq!(atomic.decrement_if_at_least("n", 8, 0).await.unwrap(), None);
        assert_eq!(atomic.decrement_if_at_least("n", 8, -1).await.unwrap(), Some(-1));
        assert_eq!(atomic.increment_if_at_most("n", 5, 4).await.unwrap(), Some(4));
        assert_eq!(atomic.increment_if_at_most("n", 1, 4).await.unwrap(), None);
        assert!(int(&server, &["PTTL", "n"]) > 40_000, "the TTL is kept");
        let (min, max) = (i64::MIN, i64::MAX);
        // (value, n, floor, result)
        let down = [
            (max, 1, max - 1, Some(max - 1)),
            (max, 1, max, None),
            (max, max, 0, Some(0)),
            (0, max, min + 1, Some(-max)),
            (-1, max, min, Some(min)),
            (-2, max, min, None),
            (9_007_199_254_740_993, 1, 9_007_199_254_740_992, Some(9_007_199_254_740_992)),
            (9_007_199_254_740_992, 1, 9_007_199_254_740_992, None),
            (5, 0, 5, Some(5)),
            (5, 0, 6, None),
            (-5, 0, -5, Some(-5)),
            (-5, 1, -5, None),
            (-10, 1, -11, Some(-11)),
            (-9, 1, -9, None),
            (max, 1, min, Some(max - 1)),
        ];
        for (value, n, floor, left) in down {
            server.cmd(&["SET", "n", &value.to_string()]);
            assert_eq!(atomic.decrement_if_at_least("n", n, floor).await.unwrap(), left, "{value} - {n} >= {floor}");
            let now = left.unwrap_or(value).to_string();
            assert_eq!(server.get("n"), Some(now));
            // An increment is a decrement with all signs flipped.
            if value > min && floor > min && left != Some(min) {
                server.cmd(&["SET", "n", &(-value).to_string()]);
                let up = atomic.increment_if_at_most("n", n, -floor).await.unwrap();
                assert_eq!(up, left.map(|left| -left), "{} + {n} <= {}", -value, -floor);
            }
        }
        server.cmd(&["SET", "n", &min.to_string()]);
        assert_eq!(atomic.increment_if_at_most("n", max, max).await.unwrap(), Some(-1));
        for text in
            ["", "x", "1.5", "01", "+1", "-0", " 1", "1e3", "9223372036854775808", "-9223372036854775809", "--1"]
        {
            server.cmd(&["SET", "n", text]);
            assert_fails(
                atomic.decrement_if_at_least("n", 1, 0).await,
                ErrorKind::Refused,
                "does not hold a 64-bit integer",
            );
            assert_eq!(server.get("n").as_deref(), Some(text));
        }
        assert_fails(atomic.increment_if_at_most("none", 1, 5).await, ErrorKind::Refused, "\"none\" does not exist");
        server.cmd(&["SADD", "set", "1"]);
        assert_fails(atomic.increment_if_at_most("set", 1, 5).await, ErrorKind::Refused, "holds a set, not a string");
        assert_fails(atomic.decrement_if_at_least("n", -1, 5).await, ErrorKind::Invalid, "n = -1");
    });
}

#[test]
fn a_transfer_moves_the_whole_amount_or_nothing() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        server.cmd(&["MSET", "a", "10", "b", "-3", "full", &(i64::MAX - 1).to_string(), "text", "x"]);
        assert_eq!(atomic.transfer("a", "b", 4).await.unwrap(), Some(Balances { from: 6, to: 1 }));
        assert_eq!(atomic.transfer("a", "b", 7).await.unwrap(), None);
        assert_eq!(atomic.transfer("a", "full", 1).await.unwrap(), Some(Balances { from: 5, to: i64::MAX }));
        assert_fails(atomic.transfer("a", "full", 1).await, ErrorKind::Refused, "\"full\" would exceed 64 bits");
        let most = Some(Balances { from: 1, to: i64::MAX });
        server.cmd(&["SET", "b", "1"]);
        assert_eq!(atomic.transfer("full", "b", i64::MAX - 1).await.unwrap(), most);
        server.cmd(&["MSET", "a", "-5", "b", "0"]);
        assert_eq!(atomic.transfer("a", "b", 1).await.unwrap(), None, "the balance is negative");
        assert_fails(atomic.transfer("a", "none", 1).await, ErrorKind::Refused, "\"none\" does not exist");
        assert_fails(atomic.transfer("none", "a", 1).await, ErrorKind::Refused, "\"none\" does not exist");
        assert_fails(atomic.transfer("text", "a", 1).await, ErrorKind::Refused, "\"text\" does not hold");
        assert_fails(atomic.transfer("a", "a", 1).await, ErrorKind::Invalid, "to = \"a\"");
        assert_fails(atomic.transfer("a", "b", 0).await, ErrorKind::Invalid, "amount = 0");
        assert_eq!((server.get("a").as_deref(), server.get("b").as_deref()), (Some("-5"), Some("0")));
    });
}

#[test]
fn a_key_may_contain_any_character() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        for key in ["a script: b", " ", "x ", "a, with args beginning with", "ü", "\"", "{", "}", "{}"] {
            let missing = atomic.increment_if_at_most(key, 1, 9).await;
            assert_fails(missing, ErrorKind::Refused, &format!("key {key:?} does not exist"));
            server.cmd(&["RPUSH", key, "x"]);
            assert_fails(
                atomic.fenced_set(key, b"x", 1, None).await,
                ErrorKind::Refused,
                &format!("key {key:?} holds a list"),
            );
        }
        for key in ["a\nb", "a\0b", "a\r\nb"] {
            assert_fails(atomic.increment_if_at_most(key, 1, 9).await, ErrorKind::Refused, "does not exist");
            assert!(atomic.compare_and_set(key, None, Some(b"1"), None).await.unwrap());
            assert_eq!(atomic.increment_if_at_most(key, 1, 9).await.unwrap(), Some(2));
        }
    });
}

#[test]
fn every_operation_is_rejected_on_a_quorum() {
    let servers = [Server::start(), Server::start(), Server::start()];
    let client = Client::new(servers.iter().map(Server::url).collect::<Vec<_>>()).unwrap();
    block_on(async {
        let atomic = client.atomic();
        let why = "the servers of a quorum do not share data";
        assert_fails(atomic.compare_and_set("k", None, Some(b"a"), None).await, ErrorKind::Invalid, why);
        assert_fails(atomic.compare_and_set("k", Some(b"a"), None, None).await, ErrorKind::Invalid, why);
        assert_fails(atomic.decrement_if_at_least("k", 1, 0).await, ErrorKind::Invalid, why);
        assert_fails(atomic.increment_if_at_most("k", 1, 0).await, ErrorKind::Invalid, why);
        assert_fails(atomic.transfer("k", "l", 1).await, ErrorKind::Invalid, why);
        assert_fails(atomic.begin(["k"], TransactionOptions::default()), ErrorKind::Invalid, why);
        assert_fails(atomic.replace("k", Kind::Set, None), ErrorKind::Invalid, why);
        assert_fails(atomic.fenced_set("k", b"", 1, None).await, ErrorKind::Invalid, why);
        assert_fails(atomic.fenced_update(&["k"], 1, "return 1", &[]).await, ErrorKind::Invalid, why);
    });
}

#[test]
fn keys_of_a_cluster_must_share_a_slot() {
    let cluster = Cluster::start(1, 0, &[]);
    let server = &cluster.0[0];
    block_on(async {
        let atomic = atomic_on(server);
        server.cmd(&["SET", "{u}a", "5"]);
        server.cmd(&["SET", "{u}b", "5"]);
        assert_eq!(atomic.transfer("{u}a", "{u}b", 1).await.unwrap(), Some(Balances { from: 4, to: 6 }));
        let two = "\"a\" (slot 15495) and \"b\" (slot 3300)";
        assert_fails(atomic.transfer("a", "b", 1).await, ErrorKind::Invalid, two);
        let tx = atomic.begin(["a", "b"], TransactionOptions::default()).unwrap();
        assert_fails(tx.attempt().await, ErrorKind::Invalid, two);
        assert_fails(atomic.fenced_update(&["a", "b"], 1, "return 1", &[]).await, ErrorKind::Invalid, two);
        // Auxiliary keys are in the same slot as their key.
        for key in ["a", "{u}a", "x{u}a"] {
            atomic.fenced_set(key, b"7", 1, None).await.unwrap();
            let new = atomic.replace(key, Kind::String, None).unwrap();
            new.add(parts(&["8"])).await.unwrap();
            assert_eq!(new.commit().await.unwrap(), 1);
            assert_eq!(server.get(key).as_deref(), Some("8"));
        }
        let tx = atomic.begin(["{u}a", "{u}b"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"SET", b"{u}b", b"9"]).unwrap();
        assert!(tx.commit().await.unwrap());
    });
}

mod every_version {
    use super::*;

    #[test]
    fn compare_and_set_writes_only_if_the_value_matches() {
        let server = Server::start();
        block_on(async {
            let atomic = atomic_on(&server);
            assert!(!atomic.compare_and_set("k", Some(b"a"), Some(b"b"), None).await.unwrap(), "absent is not a");
            assert!(atomic.compare_and_set("k", None, Some(b"a\0\xff"), None).await.unwrap());
            assert!(!atomic.compare_and_set("k", None, Some(b"c"), None).await.unwrap(), "it exists");
            assert!(!atomic.compare_and_set("k", Some(b"a"), Some(b"b"), None).await.unwrap());
            assert!(atomic.compare_and_set("k", Some(b"a\0\xff"), Some(b""), Some(ms(50_000))).await.unwrap());
            assert!(int(&server, &["PTTL", "k"]) > 40_000);
            assert!(atomic.compare_and_set("k", Some(b""), Some(b"d"), None).await.unwrap());
            assert!(int(&server, &["PTTL", "k"]) > 40_000, "the TTL is kept");
            assert!(!atomic.compare_and_set("k", Some(b"x"), None, None).await.unwrap());
            assert!(atomic.compare_and_set("k", Some(b"d"), None, None).await.unwrap());
            assert_eq!(server.get("k"), None);
            assert!(!atomic.compare_and_set("k", Some(b"d"), None, None).await.unwrap());
            assert!(atomic.compare_and_set("t", None, Some(b"a"), Some(ms(50_000))).await.unwrap());
            assert!(int(&server, &["PTTL", "t"]) > 40_000);
            server.cmd(&["RPUSH", "list", "a"]);
            assert_fails(atomic.compare_and_set("list", Some(b"a"), Some(b"b"), None).await, ErrorKind::Refused, "");
            assert_fails(atomic.compare_and_set("list", Some(b"a"), None, None).await, ErrorKind::Refused, "");
            assert_fails(atomic.compare_and_set("k", None, None, None).await, ErrorKind::Invalid, "new");
            assert_fails(atomic.compare_and_set("", None, Some(b"a"), None).await, ErrorKind::Invalid, "key");
            assert_fails(atomic.compare_and_set("k", None, Some(b"a"), Some(ms(0))).await, ErrorKind::Invalid, "ttl");
            assert_fails(atomic.compare_and_set("k", Some(b"a"), None, Some(ms(9))).await, ErrorKind::Invalid, "ttl");
        });
    }

    #[test]
    fn compare_and_set_uses_the_native_command_if_the_server_has_one() {
        let server = Server::start();
        let atomic = atomic_on(&server);
        block_on(async {
            // The first round teaches the client which commands the server lacks.
            for _ in 0..2 {
                server.cmd(&["SET", "k", "a"]);
                server.cmd(&["CONFIG", "RESETSTAT"]);
                assert!(atomic.compare_and_set("k", Some(b"a"), Some(b"b"), Some(ms(9000))).await.unwrap());
                assert!(atomic.compare_and_set("k", Some(b"b"), None, None).await.unwrap());
            }
        });
        let stats = reply_text(&server, &["INFO", "commandstats"]);
        let calls = stats.lines().filter_map(|line| Some(line.strip_prefix("cmdstat_")?.split_once(':')?.0));
        let mut calls: Vec<_> = calls.filter(|name| ["set", "evalsha", "delex", "delifeq"].contains(name)).collect();
        calls.sort();
        let has = |command: &&str| !server.cmd(&["COMMAND", "INFO", command])[0].is_null();
        // The script runs a SET, too.
        assert_eq!(calls, [["delex", "delifeq"].into_iter().find(has).unwrap_or("evalsha"), "set"]);
    }
}

mod slow {
    use super::*;

    #[test]
    fn concurrent_compare_and_set_loses_no_update() {
        let server = Server::start();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            let client = async_client(server.url());
            server.cmd(&["SET", "n", "0"]);
            let tries = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(0));
            let counting = (0..50).map(|_| {
                let (atomic, tries) = (client.atomic(), tries.clone());
                tokio::spawn(async move {
                    let (mut done, mut known) = (0, 0_u64);
                    while done < 100 {
                        tries.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                        let (old, new) = (known.to_string(), (known + 1).to_string());
                        if atomic.compare_and_set("n", Some(old.as_bytes()), Some(new.as_bytes()), None).await.unwrap()
                        {
                            done += 1;
                        }
                        known = match known {
                            5000 => 0,
                            n => n + 1,
                        };
                    }
                })
            });
            for task in counting.collect::<Vec<_>>() {
                task.await.unwrap();
            }
            assert_eq!(server.get("n").as_deref(), Some("5000"));
            println!("{} tries", tries.load(std::sync::atomic::Ordering::Relaxed));
        });
    }

    #[test]
    fn concurrent_transfers_keep_the_sum() {
        let server = Server::start();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            let client = async_client(server.url());
            server.cmd(&["MSET", "a", "100", "b", "100"]);
            let moving = (0..50).map(|task: i64| {
                let atomic = client.atomic();
                tokio::spawn(async move {
                    for i in 0..100 {
                        let (from, to) = if (task * 31 + i * 17) % 7 < 4 { ("a", "b") } else { ("b", "a") };
                        atomic.transfer(from, to, 1 + (task * 13 + i * 7) % 40).await.unwrap();
                    }
                })
            });
            for task in moving.collect::<Vec<_>>() {
                task.await.unwrap();
            }
            let [a, b] = ["a", "b"].map(|key| int(&server, &["GET", key]));
            assert!(a >= 0 && b >= 0 && a + b == 200, "{a} + {b}");
        });
    }
}
