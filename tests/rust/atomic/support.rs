//! Helpers for the tests of atomic updates.

use crate::support::async_client;
use quorlock::atomic::{Atomic, Kind, TransactionOptions};
use quorlock::{Error, ErrorKind, Outcome, Result};
use quorlock_tests::Server;
use std::pin::Pin;

/// An operation that changes `k` or `k2`, which start at 10, or that creates `new`.
pub type Operation = fn(Atomic) -> Pin<Box<dyn Future<Output = Result<()>>>>;
pub const OPERATIONS: [(&str, Operation); 9] = [
    ("compare and set", |atomic| {
        Box::pin(
            async move { atomic.compare_and_set("k", Some(b"10"), Some(b"11"), None).await.map(|done| assert!(done)) },
        )
    }),
    ("make", |atomic| {
        Box::pin(async move { atomic.compare_and_set("new", None, Some(b"11"), None).await.map(|done| assert!(done)) })
    }),
    ("decrement", |atomic| {
        Box::pin(async move { atomic.decrement_if_at_least("k", 1, 0).await.map(|left| assert_eq!(left, Some(9))) })
    }),
    ("increment", |atomic| {
        Box::pin(async move { atomic.increment_if_at_most("k", 1, 99).await.map(|now| assert_eq!(now, Some(11))) })
    }),
    ("transfer", |atomic| {
        Box::pin(async move { atomic.transfer("k", "k2", 1).await.map(|moved| assert!(moved.is_some())) })
    }),
    ("transaction", |atomic| {
        Box::pin(async move {
            let tx = atomic.transaction(["k"], TransactionOptions::default(), |tx| async move {
                assert_eq!(tx.get("k").await?.as_deref(), Some(&b"10"[..]));
                tx.queue(&[b"INCR", b"k"])?;
                tx.queue(&[b"INCR", b"k2"])
            });
            tx.await
        })
    }),
    ("replace", |atomic| {
        Box::pin(async move {
            let new = atomic.replace("k", Kind::String, None)?;
            new.add(vec![b"12".to_vec()]).await?;
            new.commit().await.map(|size| assert_eq!(size, 2))
        })
    }),
    ("fenced set", |atomic| Box::pin(async move { atomic.fenced_set("k", b"13", 5, None).await })),
    ("fenced update", |atomic| {
        Box::pin(async move {
            let update = atomic.fenced_update(&["k"], 5, "return redis.call('INCR', KEYS[1])", &[]).await?;
            assert_eq!(update.as_integer(), Some(11));
            Ok(())
        })
    }),
];

pub fn atomic_on(server: &Server) -> Atomic {
    async_client(server.url()).atomic()
}

/// Runs a future on a single-threaded runtime without an I/O driver.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

pub fn parts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

pub fn int(server: &Server, command: &[&str]) -> i64 {
    reply_text(server, command).parse().unwrap()
}

/// Returns a reply as a string, with spaces between the items of a list.
pub fn reply_text(server: &Server, command: &[&str]) -> String {
    fn text(value: &serde_json::Value) -> String {
        match value {
            serde_json::Value::String(text) => text.clone(),
            serde_json::Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
            other => other.to_string(),
        }
    }
    text(&server.cmd(command))
}

/// Asserts that the error has this kind and contains this text, and that nothing was applied.
pub fn assert_fails<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, text: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(text), "{error}");
    if kind != ErrorKind::Invalid {
        assert_eq!(error.outcome(), Some(Outcome::NotApplied), "{error}");
    }
}

pub fn reset_data(server: &Server) {
    // After a FLUSHALL, a client would read the server again, and those requests would mix with the call under test.
    for key in server.keys("*").iter().filter(|key| !key.starts_with("lock:client:")) {
        server.cmd(&["DEL", key]);
    }
    server.cmd(&["MSET", "k", "10", "k2", "10"]);
}

/// Returns the server's data, without client registrations and shadow keys, which expire.
pub fn data(server: &Server) -> Vec<(String, Option<String>)> {
    let mut keys = server.keys("*");
    keys.retain(|key| !key.starts_with("lock:client:") && !key.contains("shadow"));
    keys.sort();
    keys.into_iter().map(|key| (key.clone(), server.get(&key))).collect()
}

pub fn assert_error(operation: &str, error: &Error, kind: ErrorKind, outcome: Outcome, cause: &str) {
    assert_eq!((error.kind(), error.outcome()), (kind, Some(outcome)), "{operation}: {error}");
    assert!(error.to_string().contains(cause), "{operation}: {error}");
}
