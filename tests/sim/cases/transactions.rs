//! How long a transaction retries, and how long it waits for its turn.

use quorlock::atomic::{Transaction, TransactionOptions};
use quorlock::{ErrorKind, Result};
use quorlock_sim::case::*;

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
