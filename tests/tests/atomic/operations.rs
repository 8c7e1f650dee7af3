//! Atomic updates and fenced writes against real servers: what each verb does, refuses and leaves.

use quorlock::atomic::{Atomic, Balances, Kind, TransactionOptions};
use quorlock::{Client, Error, ErrorKind, Outcome, Result, Value};
use quorlock_tests::{Cluster, Server, eventually, ms, patient};

fn client(server: &Server) -> Client {
    Client::with_options(server.url(), patient(ms(2000))).unwrap()
}

fn on(server: &Server) -> Atomic {
    client(server).atomic()
}

/// Runs a future on this test's own runtime, as a Rust program would.
fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

fn parts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn int(server: &Server, command: &[&str]) -> i64 {
    words(server, command).parse().unwrap()
}

/// A reply as text, with spaces between the items of a list.
fn words(server: &Server, command: &[&str]) -> String {
    fn text(value: &serde_json::Value) -> String {
        match value {
            serde_json::Value::String(text) => text.clone(),
            serde_json::Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
            other => other.to_string(),
        }
    }
    text(&server.cmd(command))
}

/// The error is of this kind, says this, and nothing was done.
fn refused<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, text: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(text), "{error}");
    if kind != ErrorKind::Invalid {
        assert_eq!(error.outcome(), Some(Outcome::NotApplied), "{error}");
    }
}

#[test]
fn a_server_that_compares_and_sets_by_itself_is_asked_to() {
    let server = Server::start();
    let atomic = on(&server);
    run(async {
        // Once each, so that it is known what the server does not have.
        for _ in 0..2 {
            server.cmd(&["SET", "k", "a"]);
            server.cmd(&["CONFIG", "RESETSTAT"]);
            assert!(atomic.compare_and_set("k", Some(b"a"), Some(b"b"), Some(ms(9000))).await.unwrap());
            assert!(atomic.compare_and_set("k", Some(b"b"), None, None).await.unwrap());
        }
    });
    let stats = words(&server, &["INFO", "commandstats"]);
    let calls = stats.lines().filter_map(|line| Some(line.strip_prefix("cmdstat_")?.split_once(':')?.0));
    let mut calls: Vec<_> = calls.filter(|name| ["set", "evalsha", "delex", "delifeq"].contains(name)).collect();
    calls.sort();
    let has = |command: &&str| !server.cmd(&["COMMAND", "INFO", command])[0].is_null();
    // The script runs a SET, too.
    assert_eq!(calls, [["delex", "delifeq"].into_iter().find(has).unwrap_or("evalsha"), "set"]);
}

#[test]
fn compare_and_set() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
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
        refused(atomic.compare_and_set("list", Some(b"a"), Some(b"b"), None).await, ErrorKind::Refused, "");
        refused(atomic.compare_and_set("list", Some(b"a"), None, None).await, ErrorKind::Refused, "");
        refused(atomic.compare_and_set("k", None, None, None).await, ErrorKind::Invalid, "new");
        refused(atomic.compare_and_set("", None, Some(b"a"), None).await, ErrorKind::Invalid, "key");
        refused(atomic.compare_and_set("k", None, Some(b"a"), Some(ms(0))).await, ErrorKind::Invalid, "ttl");
        refused(atomic.compare_and_set("k", Some(b"a"), None, Some(ms(9))).await, ErrorKind::Invalid, "ttl");
    });
}

#[test]
fn counters_are_exact_to_64_bits() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        server.cmd(&["SET", "n", "10", "PX", "50000"]);
        assert_eq!(atomic.decrement_if_at_least("n", 3, 0).await.unwrap(), Some(7));
        assert_eq!(atomic.decrement_if_at_least("n", 8, 0).await.unwrap(), None);
        assert_eq!(atomic.decrement_if_at_least("n", 8, -1).await.unwrap(), Some(-1));
        assert_eq!(atomic.increment_if_at_most("n", 5, 4).await.unwrap(), Some(4));
        assert_eq!(atomic.increment_if_at_most("n", 1, 4).await.unwrap(), None);
        assert!(int(&server, &["PTTL", "n"]) > 40_000, "the TTL is kept");
        let (min, max) = (i64::MIN, i64::MAX);
        // (value, n, floor, what is left)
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
            // Up is down, with the signs turned.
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
            refused(
                atomic.decrement_if_at_least("n", 1, 0).await,
                ErrorKind::Refused,
                "does not hold a 64-bit integer",
            );
            assert_eq!(server.get("n").as_deref(), Some(text));
        }
        refused(atomic.increment_if_at_most("none", 1, 5).await, ErrorKind::Refused, "\"none\" does not exist");
        server.cmd(&["SADD", "set", "1"]);
        refused(atomic.increment_if_at_most("set", 1, 5).await, ErrorKind::Refused, "holds a set, not a string");
        refused(atomic.decrement_if_at_least("n", -1, 5).await, ErrorKind::Invalid, "n = -1");
    });
}

#[test]
fn transfers_never_make_or_lose_a_unit() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        server.cmd(&["MSET", "a", "10", "b", "-3", "full", &(i64::MAX - 1).to_string(), "text", "x"]);
        assert_eq!(atomic.transfer("a", "b", 4).await.unwrap(), Some(Balances { from: 6, to: 1 }));
        assert_eq!(atomic.transfer("a", "b", 7).await.unwrap(), None);
        assert_eq!(atomic.transfer("a", "full", 1).await.unwrap(), Some(Balances { from: 5, to: i64::MAX }));
        refused(atomic.transfer("a", "full", 1).await, ErrorKind::Refused, "\"full\" would exceed 64 bits");
        let most = Some(Balances { from: 1, to: i64::MAX });
        server.cmd(&["SET", "b", "1"]);
        assert_eq!(atomic.transfer("full", "b", i64::MAX - 1).await.unwrap(), most);
        server.cmd(&["MSET", "a", "-5", "b", "0"]);
        assert_eq!(atomic.transfer("a", "b", 1).await.unwrap(), None, "less than nothing");
        refused(atomic.transfer("a", "none", 1).await, ErrorKind::Refused, "\"none\" does not exist");
        refused(atomic.transfer("none", "a", 1).await, ErrorKind::Refused, "\"none\" does not exist");
        refused(atomic.transfer("text", "a", 1).await, ErrorKind::Refused, "\"text\" does not hold");
        refused(atomic.transfer("a", "a", 1).await, ErrorKind::Invalid, "to = \"a\"");
        refused(atomic.transfer("a", "b", 0).await, ErrorKind::Invalid, "amount = 0");
        assert_eq!((server.get("a").as_deref(), server.get("b").as_deref()), (Some("-5"), Some("0")));
    });
}

#[test]
fn a_transaction_is_tried_again_until_nobody_interferes() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        server.cmd(&["SET", "n", "1"]);
        let seen = std::cell::RefCell::new(vec![]);
        let (see, server) = (&seen, &server);
        let done = atomic.transaction(["n", "m"], TransactionOptions::default(), |tx| async move {
            let n = tx.get("n").await?.unwrap();
            let tries = {
                see.borrow_mut().push(n.clone());
                see.borrow().len()
            };
            assert_eq!(tx.get("m").await?, None);
            if tries < 3 {
                server.cmd(&["INCR", if tries == 1 { "n" } else { "m" }]);
                server.cmd(&["DEL", "m"]);
            }
            tx.queue(&[b"SET", b"n", &[&n[..], b"0"].concat()])?;
            tx.queue(&[b"HSET", b"h", b"f", b"v"])?;
            Ok::<_, Error>(tx.attempts())
        });
        assert_eq!(done.await.unwrap(), 3);
        assert_eq!(*seen.borrow(), [b"1", b"2", b"2"]);
        assert_eq!(server.get("n").as_deref(), Some("20"));

        // Reading, and what has no place.
        let tx = atomic.begin(["n"], TransactionOptions::default()).unwrap();
        refused(tx.read(&[b"GET", b"n"]).await, ErrorKind::Invalid, "no attempt");
        refused(tx.queue(&[b"GET", b"n"]), ErrorKind::Invalid, "no attempt");
        refused(tx.commit().await, ErrorKind::Invalid, "no attempt");
        tx.attempt().await.unwrap();
        let pair = ["f", "v"].map(|text| Value::Bytes(text.into())).to_vec();
        assert_eq!(tx.read(&[b"hgetall", b"h"]).await.unwrap(), Value::Array(pair));
        assert_eq!(tx.read(&[b"STRLEN", b"n"]).await.unwrap(), Value::Integer(2));
        assert_eq!(tx.read(&[b"OBJECT", b"ENCODING", b"n"]).await.unwrap(), Value::Bytes(b"int".to_vec()));
        let not_here: [&[&[u8]]; 12] = [
            &[],
            &[b""],
            &[b"SET", b"n", b"1"],
            &[b"getdel", b"n"],
            &[b"EVAL", b"return 1", b"0"],
            &[b"BLPOP", b"l", b"0"],
            &[b"XGROUP", b"CREATE", b"s", b"g", b"$", b"MKSTREAM"],
            &[b"FLUSHALL"],
            &[b"exec"],
            &[b"CLIENT", b"KILL"],
            &[b"SELECT", b"1"],
            &[b"PUBLISH", b"c", b"m"],
        ];
        for command in not_here {
            refused(tx.read(command).await, ErrorKind::Invalid, "command = ");
        }
        refused(tx.queue(&[b"Multi"]), ErrorKind::Invalid, "MULTI");
        refused(tx.read(&[b"NOSUCH", b"n"]).await, ErrorKind::Refused, "unknown command");
        refused(tx.read(&[b"LLEN", b"n"]).await, ErrorKind::Refused, "WRONGTYPE");
        assert!(tx.commit().await.unwrap(), "nothing was queued");

        // Its own error comes out, and nothing is written.
        let failed: Result<(), String> = atomic
            .transaction(["n"], TransactionOptions::default(), |tx| async move {
                tx.queue(&[b"SET", b"n", b"7"]).map_err(|e| Mine(e.to_string()))?;
                Err(Mine("enough".into()))
            })
            .await
            .map_err(|Mine(text)| text);
        assert_eq!(failed, Err("enough".into()));
        assert_eq!(server.get("n").as_deref(), Some("20"));
    });
}

struct Mine(String);

impl From<Error> for Mine {
    fn from(error: Error) -> Mine {
        Mine(error.to_string())
    }
}

#[test]
fn a_transaction_that_meets_others_for_ever_is_a_conflict() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        for (options, text) in [
            (TransactionOptions { max_attempts: Some(5), ..Default::default() }, "gave up after 5 attempts"),
            (TransactionOptions { wait: Some(ms(0)), ..Default::default() }, "timed out after 0 ms"),
        ] {
            let mut tries = 0;
            let error = atomic
                .transaction(["n"], options, |tx| {
                    tries += 1;
                    server.cmd(&["INCR", "n"]);
                    async move { tx.queue(&[b"SET", b"n", b"0"]) }
                })
                .await
                .unwrap_err();
            assert_eq!(
                (error.kind(), error.attempts(), error.name()),
                (ErrorKind::Conflict, tries, Some("n")),
                "{error}"
            );
            assert_eq!(error.outcome(), Some(Outcome::NotApplied));
            assert!(error.to_string().contains(text), "{error}");
        }
        for (keys, options, text) in [
            (vec![], TransactionOptions::default(), "keys = []"),
            (vec!["a", ""], TransactionOptions::default(), "keys"),
            (vec!["a", "a"], TransactionOptions::default(), "twice"),
            (vec!["a"], TransactionOptions { max_attempts: Some(0), ..Default::default() }, "max_attempts = 0"),
        ] {
            refused(atomic.begin(keys, options), ErrorKind::Invalid, text);
        }
    });
}

#[test]
fn transactions_under_way_are_limited_and_a_wait_for_one_ends() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        let brief = TransactionOptions { wait: Some(ms(100)), ..Default::default() };
        let mut open = vec![];
        for _ in 0..64 {
            let tx = atomic.begin(["n"], brief).unwrap();
            tx.attempt().await.unwrap();
            open.push(tx);
        }
        let tx = atomic.begin(["n"], TransactionOptions::default()).unwrap();
        let one_more = atomic.begin(["n"], brief).unwrap().attempt().await;
        refused(one_more, ErrorKind::Unavailable, "limit of concurrent transactions");
        // One that ends, by whatever way, makes room.
        for end in 0..3 {
            let other = open.pop().unwrap();
            match end {
                0 => assert!(other.commit().await.unwrap()),
                1 => other.discard().await,
                _ => drop(other),
            }
            tx.attempt().await.unwrap();
        }
        assert!(server.clients().len() <= 66, "{}", server.clients().len());
    });
}

#[test]
fn what_a_transaction_could_not_do_is_told() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        server.cmd(&["RPUSH", "list", "x"]);
        let queued = async |commands: &[&[&[u8]]]| {
            let run = atomic.transaction(["n"], TransactionOptions::default(), |tx| async move {
                commands.iter().try_for_each(|command| tx.queue(command))
            });
            run.await.unwrap_err()
        };
        let error = queued(&[&[b"SET", b"n", b"1"], &[b"INCR", b"list"], &[b"SET", b"m", b"1"]]).await;
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(Outcome::Partly)), "{error}");
        assert!(error.to_string().contains("command 2 of 3: WRONGTYPE"), "{error}");
        assert_eq!(
            (server.get("n").as_deref(), server.get("m").as_deref()),
            (Some("1"), Some("1")),
            "Redis undoes nothing"
        );
        let error = queued(&[&[b"INCR", b"list"]]).await;
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(Outcome::NotApplied)), "{error}");
        let error = queued(&[&[b"SET", b"n", b"2"], &[b"NOSUCH"], &[b"GET"]]).await;
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(Outcome::NotApplied)), "{error}");
        assert!(error.to_string().contains("command 2 of 3: unknown command"), "{error}");
        server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
        let error = queued(&[&[b"SET", b"n", b"2"]]).await;
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::NotApplied)), "{error}");
        assert!(error.to_string().contains("OOM"), "{error}");
        assert_eq!(server.get("n").as_deref(), Some("1"));
    });
}

/// O72: optimistic transactions over a shared connection lose updates.
#[test]
fn o72_transactions_of_many_tasks_lose_no_update() {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = client(&server);
        server.cmd(&["SET", "n", "0"]);
        // 50 tasks, 100 increments each.
        let counting = (0..50).map(|task| {
            let atomic = client.atomic();
            tokio::spawn(async move {
                for _ in 0..100 {
                    // Each names a key of its own, so that they do not take turns and only WATCH protects the counter.
                    let patient = TransactionOptions { max_attempts: Some(10_000), wait: Some(ms(60_000)) };
                    let add = atomic.transaction([task.to_string()], patient, |tx| async move {
                        let n: u64 = String::from_utf8(tx.get("n").await?.unwrap()).unwrap().parse().unwrap();
                        tx.queue(&[b"SET", b"n", (n + 1).to_string().as_bytes()])
                    });
                    add.await.unwrap();
                }
            })
        });
        for task in counting.collect::<Vec<_>>() {
            task.await.unwrap();
        }
        assert_eq!(server.get("n").as_deref(), Some("5000"));
    });
}

#[test]
fn o72_compare_and_set_of_many_tasks_loses_no_update() {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = client(&server);
        server.cmd(&["SET", "n", "0"]);
        let tries = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(0));
        let counting = (0..50).map(|_| {
            let (atomic, tries) = (client.atomic(), tries.clone());
            tokio::spawn(async move {
                let (mut done, mut known) = (0, 0_u64);
                while done < 100 {
                    tries.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    let (old, new) = (known.to_string(), (known + 1).to_string());
                    if atomic.compare_and_set("n", Some(old.as_bytes()), Some(new.as_bytes()), None).await.unwrap() {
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
fn o72_transfers_of_many_tasks_keep_the_sum() {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = client(&server);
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

#[test]
fn a_value_is_replaced_in_one_step() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        // (kind, content, how many, what reads it, what it gives)
        let kinds = [
            (Kind::String, parts(&["ab", "", "c"]), 3, vec!["GET", "k"], "abc"),
            (Kind::Hash, parts(&["f", "1", "g", "2", "f", "3"]), 2, vec!["HMGET", "k", "f", "g"], "3 2"),
            (Kind::List, parts(&["x", "y", "x"]), 3, vec!["LRANGE", "k", "0", "-1"], "x y x"),
            (Kind::Set, parts(&["x", "x"]), 1, vec!["SMEMBERS", "k"], "x"),
            (Kind::SortedSet, parts(&["x", "2", "y", "-inf"]), 2, vec!["ZRANGE", "k", "0", "-1"], "y x"),
        ];
        for (kind, content, size, read, given) in kinds {
            server.cmd(&["DEL", "k"]);
            for ttl in [None, Some(ms(50_000)), None] {
                let new = atomic.replace("k", kind, ttl).unwrap();
                assert_eq!(new.add(content.clone()).await.unwrap(), size);
                let before = int(&server, &["EXISTS", "k"]);
                assert_eq!(server.keys("{k}:shadow:*").len(), 1);
                assert_eq!(new.commit().await.unwrap(), size);
                assert_eq!(words(&server, &read), given, "{kind:?}");
                let left = int(&server, &["PTTL", "k"]);
                assert!(
                    if ttl.is_none() && before == 0 { left == -1 } else { ttl.is_none() || left > 40_000 },
                    "{left}"
                );
                refused_closed(new.add(vec![]).await);
                refused_closed(new.commit().await);
            }
            assert!(int(&server, &["PTTL", "k"]) > 40_000, "kept");
            // Of another kind.
            let other = if kind == Kind::Set { Kind::List } else { Kind::Set };
            let new = atomic.replace("k", other, None).unwrap();
            new.add(parts(&["z"])).await.unwrap();
            refused(new.commit().await, ErrorKind::Refused, "holds a");
            drop(new);
            assert_eq!(words(&server, &read), given, "{kind:?}");
            // Empty.
            assert_eq!(atomic.replace("k", kind, None).unwrap().commit().await.unwrap(), 0);
            assert_eq!(int(&server, &["EXISTS", "k"]), 0);
        }
        eventually("no shadow is left", || server.keys("*shadow*").is_empty());
    });
}

fn refused_closed<T: std::fmt::Debug>(result: Result<T>) {
    assert_eq!(result.unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn a_value_that_is_replaced_as_its_ttl_ends_is_gone_or_new() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        for i in 0..300 {
            let ttl = if i % 3 == 0 { Some(ms(1)) } else { None };
            if ttl.is_none() {
                server.cmd(&["SET", "k", "old", "PX", if i % 3 == 1 { "1" } else { "2" }]);
            }
            let new = atomic.replace("k", Kind::String, ttl).unwrap();
            new.add(parts(&["new"])).await.unwrap();
            assert_eq!(new.commit().await.unwrap(), 3);
            let left = server.pttl("k");
            // -1: it had run out before, and what takes its place has no TTL, as it had none then.
            assert!(left <= 2, "{left}");
            server.cmd(&["DEL", "k"]);
        }
        assert!(server.keys("*shadow*").is_empty());
    });
}

#[test]
fn any_text_may_be_in_a_key() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        for key in ["a script: b", " ", "x ", "a, with args beginning with", "ü", "\"", "{", "}", "{}"] {
            let missing = atomic.increment_if_at_most(key, 1, 9).await;
            refused(missing, ErrorKind::Refused, &format!("key {key:?} does not exist"));
            server.cmd(&["RPUSH", key, "x"]);
            refused(
                atomic.fenced_set(key, b"x", 1, None).await,
                ErrorKind::Refused,
                &format!("key {key:?} holds a list"),
            );
        }
        for key in ["a\nb", "a\0b", "a\r\nb"] {
            refused(atomic.increment_if_at_most(key, 1, 9).await, ErrorKind::Refused, "does not exist");
            assert!(atomic.compare_and_set(key, None, Some(b"1"), None).await.unwrap());
            assert_eq!(atomic.increment_if_at_most(key, 1, 9).await.unwrap(), Some(2));
        }
    });
}

#[test]
fn a_large_value_is_filled_in_pieces_and_its_shadow_runs_out() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        server.cmd(&["RPUSH", "k", "old"]);
        let new = atomic.replace("k", Kind::List, None).unwrap();
        let items = |from: usize| (from..from + 10_000).map(|i| i.to_string().into_bytes()).collect::<Vec<_>>();
        assert_eq!(new.add(items(0)).await.unwrap(), 10_000);
        let shadow = server.keys("{k}:shadow:*").remove(0);
        let left = int(&server, &["PTTL", &shadow]);
        assert!(left > 0 && left <= 60_000, "{left}");
        assert_eq!(new.add(items(10_000)).await.unwrap(), 20_000);
        assert_eq!(words(&server, &["LRANGE", "k", "0", "-1"]), "old");
        assert_eq!(new.commit().await.unwrap(), 20_000);
        assert_eq!(words(&server, &["LRANGE", "k", "19998", "-1"]), "19998 19999");

        // One that has run out in between takes nothing with it.
        let new = atomic.replace("k", Kind::List, None).unwrap();
        new.add(items(0)).await.unwrap();
        server.cmd(&["DEL", &server.keys("{k}:shadow:*")[0]]);
        refused(new.add(items(0)).await, ErrorKind::Unavailable, "expired or was evicted");
        refused_closed(new.add(items(0)).await);
        refused_closed(new.commit().await);
        new.discard().await;
        assert_eq!(int(&server, &["LLEN", "k"]), 20_000);
    });
}

#[test]
fn deleting_an_absent_value_keeps_the_lifetime_of_its_token() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        atomic.fenced_set("expiring", b"a", 5, Some(ms(50_000))).await.unwrap();
        atomic.fenced_set("permanent", b"a", 5, None).await.unwrap();
        for (keys, expires) in
            [(&["expiring"][..], true), (&["new"], true), (&["permanent"], false), (&["guard", "data"], false)]
        {
            for _ in 0..2 {
                atomic.fenced_update(keys, 6, "return redis.call('DEL', KEYS[1])", &[]).await.unwrap();
                let left = server.pttl(&format!("{{{}}}:fence", keys[0]));
                assert!(if expires { left > 80_000_000 } else { left == -1 }, "{keys:?}: {left}");
            }
        }
    });
}

#[test]
fn a_fenced_value_refuses_a_smaller_token() {
    let server = Server::start();
    run(async {
        let atomic = on(&server);
        atomic.fenced_set("k", b"a", 5, None).await.unwrap();
        atomic.fenced_set("k", b"b", 5, None).await.unwrap();
        atomic.fenced_set("k", b"c", 7, Some(ms(50_000))).await.unwrap();
        let stale = atomic.fenced_set("k", b"d", 6, None).await.unwrap_err();
        assert_eq!(
            (stale.kind(), stale.current_fence(), stale.name()),
            (ErrorKind::Stale, Some(7), Some("k")),
            "{stale}"
        );
        assert_eq!((server.get("k").as_deref(), server.get("{k}:fence").as_deref()), (Some("c"), Some("7")));
        assert!(int(&server, &["PTTL", "k"]) > 40_000);
        assert!(int(&server, &["PTTL", "{k}:fence"]) > 80_000_000);
        atomic.fenced_set("k", b"e", (1 << 53) - 1, None).await.unwrap();
        assert!(int(&server, &["PTTL", "{k}:fence"]) > 80_000_000, "the value has kept its TTL");
        server.cmd(&["PERSIST", "k"]);
        atomic.fenced_set("k", b"e", (1 << 53) - 1, None).await.unwrap();
        assert_eq!(int(&server, &["PTTL", "{k}:fence"]), -1, "for good, as the value");
        let stale = atomic.fenced_set("k", b"d", (1 << 53) - 2, None).await.unwrap_err();
        assert_eq!(stale.current_fence(), Some((1 << 53) - 1));

        let script = "redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('APPEND', KEYS[2], 'x') \
                      return {redis.call('GET', KEYS[1]), #ARGV, false, {ok = 'fine'}}";
        let given = atomic.fenced_update(&["n", "m"], 3, script, &[b"40", b"\xff"]).await.unwrap();
        let bytes = |text: &str| Value::Bytes(text.into());
        assert_eq!(given, Value::Array(vec![bytes("40"), Value::Integer(2), Value::Nil, bytes("fine")]));
        let stale = atomic.fenced_update(&["n", "m"], 2, script, &[b"40"]).await.unwrap_err();
        assert_eq!((stale.kind(), stale.current_fence()), (ErrorKind::Stale, Some(3)));
        assert_eq!(server.get("n").as_deref(), Some("40"));
        assert_eq!(atomic.fenced_update(&["n"], 3, "local x = 1", &[]).await.unwrap(), Value::Nil);
        assert_eq!(atomic.fenced_update(&["n"], 3, "return KEYS[1] -- the end", &[]).await.unwrap(), bytes("n"));
        let big = "redis.setresp(3) return {big_number = '12345678901234567890123'}";
        assert_eq!(atomic.fenced_update(&["n"], 3, big, &[]).await.unwrap(), bytes("12345678901234567890123"));
        assert_eq!(atomic.fenced_update(&["n"], 3, "return 1, 2", &[]).await.unwrap(), Value::Integer(1));
        let many: Vec<&[u8]> = vec![b"x"; 20_000];
        assert_eq!(atomic.fenced_update(&["n"], 3, "return #ARGV", &many).await.unwrap(), Value::Integer(20_000));
        server.cmd(&["SET", "n", "0"]);
        for text in ["NOSCRIPT x", "NOSCRIPT No matching script"] {
            let script = format!("redis.call('INCR', KEYS[1]) error({{err = '{text}'}})");
            assert_eq!(
                atomic.fenced_update(&["n"], 3, &script, &[]).await.unwrap_err().outcome(),
                Some(Outcome::Unknown)
            );
        }
        assert!(server.get("n").unwrap().parse::<u32>().unwrap() <= 3, "{:?}", server.get("n"));
        for (script, text, outcome) in [
            ("return redis.error_reply('MINE no')", "MINE no", Outcome::Unknown),
            ("error('dear me')", "dear me", Outcome::Unknown),
            ("this is not Lua", "ompil", Outcome::NotApplied),
            ("return redis.call('LPUSH', KEYS[1], 'x')", "WRONGTYPE", Outcome::Unknown),
        ] {
            let error = atomic.fenced_update(&["n"], 3, script, &[]).await.unwrap_err();
            assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(outcome)), "{error}");
            assert!(error.to_string().contains(text), "{error}");
        }
        refused(atomic.fenced_update(&["n"], 3, "#!lua\nreturn 1", &[]).await, ErrorKind::Invalid, "script");
        refused(atomic.fenced_update(&[], 3, "return 1", &[]).await, ErrorKind::Invalid, "keys");
        refused(atomic.fenced_set("k", b"x", 0, None).await, ErrorKind::Invalid, "fence = 0");
        refused(atomic.fenced_set("k", b"x", 1 << 53, None).await, ErrorKind::Invalid, "fence = 9007199254740992");
        server.cmd(&["HSET", "h", "f", "v"]);
        refused(atomic.fenced_set("h", b"x", 1, None).await, ErrorKind::Refused, "holds a hash, not a string");
        server.cmd(&["SET", "{bad}:fence", "x"]);
        refused(atomic.fenced_set("bad", b"x", 1, None).await, ErrorKind::Refused, "not a fence");
    });
}

#[test]
fn between_several_servers_nothing_is_atomic() {
    let servers = [Server::start(), Server::start(), Server::start()];
    let client = Client::new(servers.iter().map(Server::url).collect::<Vec<_>>()).unwrap();
    run(async {
        let atomic = client.atomic();
        let why = "the servers of a quorum do not share data";
        refused(atomic.compare_and_set("k", None, Some(b"a"), None).await, ErrorKind::Invalid, why);
        refused(atomic.compare_and_set("k", Some(b"a"), None, None).await, ErrorKind::Invalid, why);
        refused(atomic.decrement_if_at_least("k", 1, 0).await, ErrorKind::Invalid, why);
        refused(atomic.increment_if_at_most("k", 1, 0).await, ErrorKind::Invalid, why);
        refused(atomic.transfer("k", "l", 1).await, ErrorKind::Invalid, why);
        refused(atomic.begin(["k"], TransactionOptions::default()), ErrorKind::Invalid, why);
        refused(atomic.replace("k", Kind::Set, None), ErrorKind::Invalid, why);
        refused(atomic.fenced_set("k", b"", 1, None).await, ErrorKind::Invalid, why);
        refused(atomic.fenced_update(&["k"], 1, "return 1", &[]).await, ErrorKind::Invalid, why);
    });
}

#[test]
fn keys_of_a_cluster_must_share_a_slot() {
    let cluster = Cluster::start(1, 0, &[]);
    let server = &cluster.0[0];
    run(async {
        let atomic = on(server);
        server.cmd(&["SET", "{u}a", "5"]);
        server.cmd(&["SET", "{u}b", "5"]);
        assert_eq!(atomic.transfer("{u}a", "{u}b", 1).await.unwrap(), Some(Balances { from: 4, to: 6 }));
        let two = "\"a\" (slot 15495) and \"b\" (slot 3300)";
        refused(atomic.transfer("a", "b", 1).await, ErrorKind::Invalid, two);
        let tx = atomic.begin(["a", "b"], TransactionOptions::default()).unwrap();
        refused(tx.attempt().await, ErrorKind::Invalid, two);
        refused(atomic.fenced_update(&["a", "b"], 1, "return 1", &[]).await, ErrorKind::Invalid, two);
        // What stands beside a key is in its slot.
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

/// O73: a fence above what a double holds exactly.
#[test]
fn o73_the_largest_fence_guards_data_exactly() {
    let server = Server::start();
    run(async {
        let client = client(&server);
        let largest = (1_u64 << 53) - 1;
        server.cmd(&["SET", "lock:{a}:fence", &(largest - 1).to_string()]);
        let lease = client.lock("a").acquire().await.unwrap();
        assert_eq!(lease.fence(), largest);
        let (atomic, gate) = (client.atomic(), quorlock::FenceGate::new(1).unwrap());
        for fence in [largest - 1, largest, largest] {
            atomic.fenced_set("k", b"v", fence, None).await.unwrap();
            gate.admit("k", fence).unwrap();
        }
        for error in [
            atomic.fenced_set("k", b"late", largest - 1, None).await.unwrap_err(),
            atomic.fenced_update(&["k"], largest - 1, "return redis.call('DEL', KEYS[1])", &[]).await.unwrap_err(),
            gate.admit("k", largest - 1).unwrap_err(),
        ] {
            assert_eq!((error.kind(), error.current_fence()), (ErrorKind::Stale, Some(largest)), "{error}");
        }
        assert_eq!((server.get("k").as_deref(), server.get("{k}:fence")), (Some("v"), Some(largest.to_string())));
        lease.release().await.unwrap();
        refused(client.lock("a").acquire().await, ErrorKind::Refused, "fence exhausted");
    });
}
