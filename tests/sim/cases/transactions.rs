//! How long a transaction retries, and how long it waits for its turn.

use quorlock::atomic::{Transaction, TransactionOptions};
use quorlock::{ErrorKind, Result};
use quorlock_sim::case::*;
use tokio::time::timeout;

/// An attempt that starts just before then takes another 100 ms.
#[test]
fn conflicts_are_retried_for_ten_seconds() {
    case(Single, async || {
        let atomic = client().await.atomic();
        let conflict = |tx: Transaction| async move {
            tx.get("key").await.unwrap();
            server(0).run("SET key theirs");
            advance(ms(100)).await;
            tx.queue(&[b"SET".as_slice(), b"key", b"ours"])
        };
        let transaction = atomic.transaction(["key"], TransactionOptions::default(), conflict);
        assert_fails(ErrorKind::Conflict, takes(10_000..=10_110, transaction).await);
    });
}

#[test]
fn a_transaction_goes_ahead_after_its_queue_has_stalled_for_a_second() {
    case(Single, async || {
        let client = client().await;
        let lasting = |time| {
            let atomic = client.atomic();
            let body = move |_| async move {
                advance(time).await;
                Result::<()>::Ok(())
            };
            client.spawn(async move { atomic.transaction(["key"], TransactionOptions::default(), body).await })
        };
        let _first = lasting(secs(5));
        takes(1_000..=1_010, lasting(secs(0))).await.unwrap();
    });
}

#[test]
fn a_transaction_gives_up_after_100_attempts() {
    case(Single, async || {
        let (atomic, attempts) = (client().await.atomic(), &std::cell::Cell::new(0));
        let conflict = |tx: Transaction| async move {
            attempts.set(attempts.get() + 1);
            tx.get("key").await.unwrap();
            server(0).run("SET key theirs");
            tx.queue(&[b"SET".as_slice(), b"key", b"ours"])
        };
        let transaction = atomic.transaction(["key"], TransactionOptions::default(), conflict);
        assert_fails(ErrorKind::Conflict, takes(400..=10_000, transaction).await);
        assert_eq!(attempts.get(), 100);
    });
}

/// The body's error may come from reads that never held together, and a closed client cannot ask.
#[test]
fn an_error_after_several_reads_becomes_closed_if_the_client_closes() {
    for (keys, kind) in [(&["a"][..], ErrorKind::Invalid), (&["a", "b"], ErrorKind::Closed)] {
        case(Single, async || {
            let client = &client().await;
            let body = |tx: Transaction| async move {
                for key in keys {
                    tx.get(key).await.unwrap();
                }
                client.close(secs(0)).await.unwrap();
                tx.queue(&[]).map_err(|_| quorlock::Error::new(ErrorKind::Invalid, "the accounts do not add up"))
            };
            assert_fails(kind, client.atomic().transaction(["a"], TransactionOptions::default(), body).await);
        });
    }
}

/// A transaction that has to wait for a stalled turn takes a second, and one that finds no free connection fails.
async fn assert_key_is_free(atomic: &quorlock::Atomic) {
    let next = atomic.transaction(["key"], TransactionOptions::default(), |tx| async move { tx.get("key").await });
    takes(6..=16, next).await.unwrap();
}

#[test]
fn a_transaction_dropped_at_any_moment_frees_its_turn_and_connection_although_its_handle_is_kept() {
    case(Single, async || {
        let (atomic, kept) = (client().await.atomic(), &std::cell::RefCell::new(Vec::new()));
        let body = |tx: Transaction| async move {
            kept.borrow_mut().push(tx.clone());
            tx.get("key").await?;
            // More calls are dropped here than a client has connections.
            advance(ms(70)).await;
            tx.queue(&[b"INCR", b"key"])
        };
        for dropped_after in 0..90 {
            drop(timeout(ms(dropped_after), atomic.transaction(["key"], TransactionOptions::default(), body)).await);
            assert_key_is_free(&atomic).await;
        }
        for tx in kept.take() {
            assert_fails(ErrorKind::Invalid, tx.queue(&[b"INCR", b"key"]));
        }
    });
}

#[test]
fn a_manual_loop_frees_its_turn_when_a_step_is_dropped_and_can_continue() {
    case(Single, async || {
        let atomic = client().await.atomic();
        let tx = atomic.begin(["key"], TransactionOptions::default()).unwrap();
        assert!(timeout(ms(1), tx.attempt()).await.is_err());
        assert_key_is_free(&atomic).await;
        tx.attempt().await.unwrap();
        assert!(timeout(ms(1), tx.commit()).await.is_err());
        assert_key_is_free(&atomic).await;
        tx.attempt().await.unwrap();
        assert!(tx.commit().await.unwrap());
    });
}
