//! Optimistic transactions see one consistent state, and retry after a conflict.

use crate::atomic::support::{assert_fails, atomic_on, block_on};
use crate::support::async_client;
use quorlock::atomic::{Atomic, Transaction, TransactionOptions};
use quorlock::{Client, Error, ErrorKind, Outcome, Result, Value};
use quorlock_tests::{Server, ms, options_for_ttl, run};

struct BodyError(String);

impl From<Error> for BodyError {
    fn from(error: Error) -> BodyError {
        BodyError(error.to_string())
    }
}

fn atomic(url: &str) -> Atomic {
    Client::with_options(url, options_for_ttl(ms(2000))).unwrap().atomic()
}

async fn number(tx: &Transaction, key: &str) -> Result<i64> {
    Ok(tx.get(key).await?.map_or(0, |text| String::from_utf8(text).unwrap().parse().unwrap()))
}

/// Adds up two accounts. In the first attempt, `other` moves money between the two reads.
async fn audit(tx: &Transaction, other: &Atomic) -> Result<i64> {
    let first = number(tx, "a").await?;
    if tx.attempts() == 1 {
        other.transfer("b", "a", 10).await?.unwrap();
    }
    Ok(first + number(tx, "b").await?)
}

#[test]
fn a_transaction_retries_until_there_is_no_conflict() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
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

        // Reads, and commands that are not allowed.
        let tx = atomic.begin(["n"], TransactionOptions::default()).unwrap();
        assert_fails(tx.read(&[b"GET", b"n"]).await, ErrorKind::Invalid, "no attempt");
        assert_fails(tx.queue(&[b"GET", b"n"]), ErrorKind::Invalid, "no attempt");
        assert_fails(tx.commit().await, ErrorKind::Invalid, "no attempt");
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
            assert_fails(tx.read(command).await, ErrorKind::Invalid, "command = ");
        }
        assert_fails(tx.queue(&[b"Multi"]), ErrorKind::Invalid, "MULTI");
        assert_fails(tx.read(&[b"NOSUCH", b"n"]).await, ErrorKind::Refused, "unknown command");
        assert_fails(tx.read(&[b"LLEN", b"n"]).await, ErrorKind::Refused, "WRONGTYPE");
        assert!(tx.commit().await.unwrap(), "nothing was queued");

        // The body's own error is returned, and nothing is written.
        let failed: Result<(), String> = atomic
            .transaction(["n"], TransactionOptions::default(), |tx| async move {
                tx.queue(&[b"SET", b"n", b"7"]).map_err(|e| BodyError(e.to_string()))?;
                Err(BodyError("enough".into()))
            })
            .await
            .map_err(|BodyError(text)| text);
        assert_eq!(failed, Err("enough".into()));
        assert_eq!(server.get("n").as_deref(), Some("20"));
    });
}

#[test]
fn endless_conflicts_end_at_max_attempts_or_the_timeout() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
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
            assert_fails(atomic.begin(keys, options), ErrorKind::Invalid, text);
        }
    });
}

#[test]
fn the_number_of_open_transactions_is_limited() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        let brief = TransactionOptions { wait: Some(ms(100)), ..Default::default() };
        let mut open = vec![];
        for _ in 0..64 {
            let tx = atomic.begin(["n"], brief).unwrap();
            tx.attempt().await.unwrap();
            open.push(tx);
        }
        let tx = atomic.begin(["n"], TransactionOptions::default()).unwrap();
        let one_more = atomic.begin(["n"], brief).unwrap().attempt().await;
        assert_fails(one_more, ErrorKind::Unavailable, "limit of concurrent transactions");
        // However a transaction ends, it frees its slot.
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
fn a_failed_command_is_reported_with_the_outcome() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        server.cmd(&["RPUSH", "list", "x"]);
        let queued = async |commands: &[&[&[u8]]]| {
            let transaction = atomic.transaction(["n"], TransactionOptions::default(), |tx| async move {
                commands.iter().try_for_each(|command| tx.queue(command))
            });
            transaction.await.unwrap_err()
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

#[test]
fn reads_are_consistent_whether_the_body_writes_returns_or_fails() {
    let server = Server::start();
    for url in [server.url(), "memory://consistent-reads".to_owned()] {
        run(async {
            let (atomic, other) = (atomic(&url), &atomic(&url));
            for key in ["a", "b"] {
                atomic.compare_and_set(key, None, Some(b"50"), None).await.unwrap();
            }
            for keys in [&["a", "b"][..], &["unrelated"]] {
                let (keys, options) = (keys.iter().copied(), TransactionOptions::default());
                let sum = atomic.transaction(keys.clone(), options, |tx| async move { audit(&tx, other).await });
                assert_eq!(sum.await.unwrap(), 100);
                let failed = atomic.transaction(keys, options, |tx| async move {
                    Err::<(), _>(Error::invalid("sum", audit(&tx, other).await?, "is too small"))
                });
                assert_eq!(failed.await.unwrap_err().message(), "sum = 100: is too small");
            }
        });
    }
}

#[test]
fn an_error_of_the_body_is_retried_if_its_reads_cannot_be_checked() {
    let server = &Server::start();
    server.cmd(&["MSET", "a", "50", "b", "50"]);
    run(async {
        let (atomic, other) = (atomic(&server.url()), &atomic(&server.url()));
        let failed = atomic.transaction(["a", "b"], TransactionOptions::default(), |tx| async move {
            let sum = audit(&tx, other).await?;
            if tx.attempts() == 1 {
                server.kill_clients();
            }
            Err::<(), _>(Error::invalid("sum", sum, "is too small"))
        });
        assert_eq!(failed.await.unwrap_err().message(), "sum = 100: is too small");
    });
}

#[test]
fn every_key_of_a_read_is_watched() {
    let server = Server::start();
    run(async {
        let tx = atomic(&server.url()).begin(["unrelated"], TransactionOptions::default()).unwrap();
        for command in ["SCARD b", "EXISTS a b", "SUNION a b", "ZUNION 2 a b", "OBJECT ENCODING b"] {
            server.cmd(&["SADD", "b", "first"]);
            tx.attempt().await.unwrap();
            tx.read(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()).await.unwrap();
            server.cmd(&["SADD", "b", command]);
            tx.queue(&[b"SET", b"copy", b"stale"]).unwrap();
            assert!(!tx.commit().await.unwrap() && !server.exists("copy"), "{command}");
        }
    });
}

#[test]
fn transactions_of_one_client_take_turns() {
    let server = Server::start();
    run(async {
        let atomic = atomic(&server.url());
        let once = TransactionOptions { max_attempts: Some(1), wait: Some(ms(60_000)) };
        let tasks = (0..100).map(|task| {
            let (atomic, keys) = (atomic.clone(), if task % 2 == 0 { ["a", "b"] } else { ["b", "a"] });
            tokio::spawn(async move {
                let add = |tx: Transaction| async move {
                    tx.queue(&[b"SET", b"a", (number(&tx, "a").await? + 1).to_string().as_bytes()])
                };
                atomic.transaction(keys, once, add).await
            })
        });
        for task in tasks.collect::<Vec<_>>() {
            task.await.unwrap().unwrap();
        }
        assert_eq!(server.get("a").as_deref(), Some("100"));
    });
}

#[test]
fn a_nested_transaction_does_not_deadlock() {
    let server = Server::start();
    run(async {
        let atomic = &atomic(&server.url());
        let once = TransactionOptions { max_attempts: Some(1), wait: Some(ms(600_000)) };
        let outer = atomic.transaction(["n"], once, |_| async move {
            atomic.transaction(["n"], once, |inner| async move { inner.queue(&[b"INCR", b"n"]) }).await
        });
        let ended =
            tokio::time::timeout(ms(60_000), outer).await.expect("the inner transaction does not wait for its turn");
        assert_eq!((ended.unwrap_err().kind(), server.get("n").as_deref()), (ErrorKind::Conflict, Some("1")));
    });
}

#[test]
fn a_single_read_is_not_retried() {
    let server = &Server::start();
    run(async {
        let atomic = atomic(&server.url());
        let once = TransactionOptions { max_attempts: Some(1), wait: None };
        for before in 0..2 {
            let read = atomic.transaction(["hot"], once, |tx| async move {
                let value = number(&tx, "hot").await;
                server.cmd(&["INCR", "hot"]);
                value
            });
            assert_eq!(read.await.unwrap(), before);
        }
        // The connection no longer watches the key.
        atomic.transaction(["other"], once, |tx| async move { tx.queue(&[b"INCR", b"other"]) }).await.unwrap();
    });
}

mod slow {
    use super::*;

    /// Optimistic transactions would lose updates if they shared a connection.
    #[test]
    fn concurrent_transactions_lose_no_update() {
        let server = Server::start();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            let client = async_client(server.url());
            server.cmd(&["SET", "n", "0"]);
            // 50 tasks, 100 increments each.
            let counting = (0..50).map(|task| {
                let atomic = client.atomic();
                tokio::spawn(async move {
                    for _ in 0..100 {
                        // Each task declares a different key, so they do not take turns and only WATCH protects the
                        // counter.
                        let options = TransactionOptions { max_attempts: Some(10_000), wait: Some(ms(600_000)) };
                        let add = atomic.transaction([task.to_string()], options, |tx| async move {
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
}
