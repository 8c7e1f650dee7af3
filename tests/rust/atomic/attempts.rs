//! The handle of a transaction's body belongs to one attempt.

use crate::atomic::support::{assert_fails, atomic_on, block_on};
use quorlock::ErrorKind;
use quorlock::atomic::Transaction;
use quorlock_tests::Server;
use std::cell::RefCell;

async fn assert_ended(tx: &Transaction) {
    assert_fails(tx.queue(&[b"INCR", b"late"]), ErrorKind::Invalid, "has ended");
    assert_fails(tx.get("a").await, ErrorKind::Invalid, "has ended");
    assert_fails(tx.commit().await, ErrorKind::Invalid, "has ended");
    assert_fails(tx.attempt().await, ErrorKind::Invalid, "has ended");
    tx.discard().await;
}

#[test]
fn an_earlier_handle_cannot_touch_the_retry() {
    let server = Server::start();
    let (atomic, server, kept) = (atomic_on(&server), &server, &RefCell::new(Vec::new()));
    block_on(async {
        let body = |tx: Transaction| async move {
            tx.queue(&[b"INCR", b"n"])?;
            let earlier = kept.borrow().clone();
            for handle in &earlier {
                assert_ended(handle).await;
            }
            kept.borrow_mut().push(tx.clone());
            tx.get("a").await?;
            tx.get("b").await?;
            if earlier.len() < 2 {
                server.cmd(&["INCR", "a"]);
            }
            // The first attempt fails, and the second conflicts.
            if earlier.is_empty() { tx.queue(&[]) } else { Ok(()) }
        };
        atomic.transaction(["a"], Default::default(), body).await.unwrap();
        for handle in kept.take() {
            assert_ended(&handle).await;
            assert_eq!(handle.attempts(), 3);
        }
    });
    assert_eq!((server.get("n").as_deref(), server.get("late")), (Some("1"), None));
}
