//! A transaction sees one consistent state, and transactions of one client take turns.

use quorlock::atomic::{Atomic, Transaction, TransactionOptions};
use quorlock::{Client, Error, ErrorKind, Result};
use quorlock_tests::{Server, ms, patient, run};

fn atomic(url: &str) -> Atomic {
    Client::with_options(url, patient(ms(2000))).unwrap().atomic()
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
fn an_error_does_not_come_out_if_the_reads_cannot_be_checked() {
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
fn a_nested_transaction_does_not_wait_for_ever() {
    let server = Server::start();
    run(async {
        let atomic = &atomic(&server.url());
        let once = TransactionOptions { max_attempts: Some(1), wait: Some(ms(600_000)) };
        let outer = atomic.transaction(["n"], once, |_| async move {
            atomic.transaction(["n"], once, |inner| async move { inner.queue(&[b"INCR", b"n"]) }).await
        });
        let ended = tokio::time::timeout(ms(60_000), outer).await.expect("it goes ahead without its turn");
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
