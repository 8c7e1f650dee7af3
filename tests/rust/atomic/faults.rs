//! Atomic updates when servers or connections fail. The caller learns whether the update may have been applied, and it
//! is never applied twice.

use crate::atomic::support::{OPERATIONS, Operation, assert_error, block_on, data, reset_data};
use crate::support::async_client;
use quorlock::atomic::{Kind, TransactionOptions};
use quorlock::{Client, ClientOptions, ErrorKind, Outcome, Result};
use quorlock_tests::{Server, eventually, ms};
use std::time::Duration;

/// Returns a client for calls that should time out. The timeout is still long enough for the calls before them.
fn short_timeout_client(url: String) -> Client {
    Client::with_options(url, ClientOptions { server_timeout: Some(ms(500)), ..Default::default() }).unwrap()
}

/// Lets the client load its scripts and probe the server, so that the next request is the write itself.
fn warm_up(server: &Server, client: &Client, call: Operation) {
    eventually("a call succeeds", || {
        // The ping is answered after any request that timed out.
        let _ = block_on(client.ping(ms(5000)));
        reset_data(server);
        block_on(call(client.atomic())).is_ok()
    });
    reset_data(server);
}

/// After 20 idle round trips, a PING would go first and the call would never be sent. This proxy stretches that to 2 s.
fn distant(server: &Server) -> quorlock_tests::Proxy {
    let proxy = server.proxy();
    proxy.delay(ms(50));
    proxy
}

/// Runs a ping from inside a runtime, and returns whether it succeeded.
fn ping_succeeds(ping: impl Future<Output = Result<Vec<quorlock::ServerStatus>>> + Send) -> bool {
    std::thread::scope(|scope| scope.spawn(|| block_on(ping).unwrap()[0].answer.is_ok()).join().unwrap())
}

#[test]
fn a_stopped_server_reports_not_applied() {
    let server = Server::start();
    let client = async_client(server.url());
    for (operation, call) in OPERATIONS {
        reset_data(&server);
        block_on(client.ping(ms(5000))).unwrap();
        server.kill();
        eventually("its loss is noticed", || block_on(client.ping(ms(5000))).unwrap()[0].answer.is_err());
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Unavailable, Outcome::NotApplied, "refused");
        server.start_empty();
        eventually("the client reconnects", || block_on(client.ping(ms(5000))).unwrap()[0].answer.is_ok());
        reset_data(&server);
        block_on(call(client.atomic())).unwrap_or_else(|e| panic!("{operation}: {e}"));
    }
}

#[test]
fn a_server_at_maxclients_reports_not_applied() {
    let server = Server::start();
    reset_data(&server);
    let limit = (server.clients().len() + 1).to_string();
    server.cmd(&["CONFIG", "SET", "maxclients", &limit]);
    for (operation, call) in OPERATIONS {
        // The server's error message may be lost when it closes the connection.
        let client = async_client(server.url());
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Unavailable, Outcome::NotApplied, "");
    }
}

#[test]
fn a_large_value_gets_a_longer_timeout() {
    const TIMEOUT: Duration = ms(1000);
    let server = Server::start();
    let options = ClientOptions { server_timeout: Some(TIMEOUT), ..Default::default() };
    let atomic = Client::with_options(server.url(), options).unwrap().atomic();
    let during_a_stall = |call: &dyn Fn() -> Result<bool>| {
        server.freeze();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(2 * TIMEOUT);
                server.thaw();
            });
            call()
        })
    };
    // This adds almost 7 s to the timeout.
    let large = &vec![b'x'; 32 << 20];

    reset_data(&server);
    assert!(block_on(atomic.compare_and_set("k", Some(b"10"), Some(b"10"), None)).unwrap());
    assert!(during_a_stall(&|| block_on(atomic.compare_and_set("k", Some(b"10"), Some(large), None))).unwrap());

    let transaction = atomic.begin(["k"], TransactionOptions::default()).unwrap();
    block_on(transaction.attempt()).unwrap();
    transaction.queue(&[b"SET", b"k", large]).unwrap();
    assert!(during_a_stall(&|| block_on(transaction.commit())).unwrap());
}

#[test]
fn a_frozen_server_reports_an_unknown_outcome() {
    let server = Server::start();
    for (operation, call) in OPERATIONS {
        let proxy = distant(&server);
        let client = short_timeout_client(proxy.url());
        warm_up(&server, &client, call);
        let before = data(&server);
        server.freeze();
        let error = block_on(call(client.atomic())).unwrap_err();
        // These two fail at a step before the write, so their outcome is known.
        let early = ["transaction", "replace"].contains(&operation);
        let outcome = if early { Outcome::NotApplied } else { Outcome::Unknown };
        assert_error(operation, &error, ErrorKind::Unavailable, outcome, "");
        server.thaw();
        if early {
            server.cmd(&["PING"]);
            assert_eq!(data(&server), before, "{operation}");
        } else {
            eventually("the write is applied late", || data(&server) != before);
        }
    }
}

#[test]
fn a_lost_reply_reports_an_unknown_outcome_and_the_write_happens_once() {
    let server = Server::start();
    for (operation, call) in OPERATIONS {
        // These take several requests, and have their own tests.
        if ["transaction", "replace"].contains(&operation) {
            continue;
        }
        reset_data(&server);
        let before = data(&server);
        block_on(call(async_client(server.url()).atomic())).unwrap();
        let after = data(&server);
        for disconnects in [false, true] {
            let proxy = distant(&server);
            let client = if disconnects { async_client(proxy.url()) } else { short_timeout_client(proxy.url()) };
            warm_up(&server, &client, call);
            proxy.mute();
            let calling = std::thread::spawn({
                let atomic = client.atomic();
                move || block_on(call(atomic))
            });
            if disconnects {
                eventually("the write is applied", || data(&server) != before);
                proxy.cut();
            }
            let error = calling.join().unwrap().unwrap_err();
            let cause = if disconnects { "connection lost" } else { "no answer within" };
            assert_error(operation, &error, ErrorKind::Unavailable, Outcome::Unknown, cause);
            eventually("the write was applied", || data(&server) == after);
            // The write is not resent on the next connection either.
            proxy.cut();
            eventually("the client reconnects", || block_on(client.ping(ms(5000))).unwrap()[0].answer.is_ok());
            assert_eq!(data(&server), after, "{operation}");
        }
    }
}

/// Each case has a new client, because a client whose connections keep breaking backs off.
#[test]
fn a_connection_that_breaks_at_any_byte_leaves_all_or_nothing() {
    const STEP: usize = 7;
    let server = Server::start();
    for (operation, call) in OPERATIONS {
        let try_with = |requests, replies| {
            let proxy = server.proxy();
            let client = async_client(proxy.url());
            warm_up(&server, &client, call);
            proxy.cut_after(requests, replies);
            let result = block_on(call(client.atomic()));
            let left = proxy.bytes_until_cut();
            drop((client, proxy));
            // After this, no request is in flight.
            eventually("its connections are closed", || server.clients().is_empty());
            for shadow in server.keys("*shadow*") {
                assert!(server.pttl(&shadow) > 0, "{operation}");
            }
            (result, left, data(&server))
        };
        reset_data(&server);
        let before = data(&server);
        let (result, left, after) = try_with(usize::MAX, usize::MAX);
        result.unwrap_or_else(|e| panic!("{operation}: {e}"));
        let (requests, replies) = (usize::MAX - left.0, usize::MAX - left.1);
        let mut unknown = 0;
        let cuts = (0..requests).step_by(STEP).map(|k| (k, usize::MAX));
        // A complete request is applied, even if its reply is incomplete.
        for (requests, replies) in cuts.chain((0..replies).step_by(2).map(|k| (usize::MAX, k))) {
            let (result, _, data) = try_with(requests, replies);
            let at = format!("{operation}, cut after {requests}, {replies}");
            match result {
                Ok(()) => assert_eq!(data, after, "{at}"),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{at}: {error}");
                    match error.outcome() {
                        Some(Outcome::NotApplied) => assert_eq!(data, before, "{at}: {error}"),
                        Some(Outcome::Unknown) => {
                            assert!([&before, &after].contains(&&data), "{at}: {error}: {data:?}");
                            unknown += usize::from(data == after);
                        }
                        other => panic!("{at}: {other:?}"),
                    }
                }
            }
        }
        assert!(unknown > 0, "{operation}: no write was applied without a reply");
    }
}

#[test]
fn the_outcome_of_a_transaction_depends_on_when_it_lost_its_connection() {
    let server = Server::start();
    let (began, read, queued) = (1, 2, 3);
    for lost_after in [began, read, queued] {
        reset_data(&server);
        let proxy = server.proxy();
        let client = short_timeout_client(proxy.url());
        block_on(client.ping(ms(5000))).unwrap();
        let result: Result<bool> = block_on(async {
            let lose = |step| {
                if lost_after == step {
                    proxy.mute();
                }
            };
            let tx = client.atomic().begin(["k"], TransactionOptions::default())?;
            tx.attempt().await?;
            lose(began);
            tx.get("k").await?;
            lose(read);
            tx.queue(&[b"INCR", b"k"])?;
            lose(queued);
            tx.commit().await
        });
        let error = result.unwrap_err();
        let outcome = if lost_after < read { Outcome::NotApplied } else { Outcome::Unknown };
        assert_error(&lost_after.to_string(), &error, ErrorKind::Unavailable, outcome, "");
        if lost_after < read {
            assert_eq!(server.get("k").as_deref(), Some("10"));
        } else {
            eventually("the write was applied once", || server.get("k").as_deref() == Some("11"));
        }
    }
}

#[test]
fn a_transaction_replaces_a_connection_that_was_closed_while_idle() {
    let server = Server::start();
    reset_data(&server);
    let client = async_client(server.url());
    block_on(async {
        let atomic = client.atomic();
        for turn in 1..=5 {
            let add = atomic.transaction(["n"], TransactionOptions::default(), |tx| async move {
                tx.get("n").await?;
                tx.queue(&[b"INCR", b"n"])
            });
            add.await.unwrap();
            assert_eq!(server.get("n"), Some(turn.to_string()));
            server.kill_clients();
            eventually("the client reconnects", || ping_succeeds(client.ping(ms(5000))));
        }
    });
}

#[test]
fn a_connection_that_breaks_during_the_body_writes_nothing() {
    let server = Server::start();
    reset_data(&server);
    let client = async_client(server.url());
    block_on(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        server.kill_clients();
        eventually("the client reconnects", || ping_succeeds(client.ping(ms(5000))));
        let error = tx.commit().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert_eq!(server.get("k").as_deref(), Some("10"));
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        assert!(tx.commit().await.unwrap());
    });
}

#[test]
fn a_transaction_times_out_while_connecting_to_a_frozen_server() {
    let server = Server::start();
    reset_data(&server);
    let client = async_client(server.url());
    block_on(client.ping(ms(5000))).unwrap();
    server.freeze();
    block_on(async {
        let brief = TransactionOptions { wait: Some(ms(100)), ..Default::default() };
        let error = client.atomic().begin(["k"], brief).unwrap().attempt().await.unwrap_err();
        assert_error("attempt", &error, ErrorKind::Unavailable, Outcome::NotApplied, "no connection within");
    });
}

#[test]
fn a_replace_that_loses_its_connection_leaves_the_old_value_and_an_expiring_shadow_key() {
    let server = Server::start();
    reset_data(&server);
    let proxy = server.proxy();
    let client = short_timeout_client(proxy.url());
    block_on(async {
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        new.add(vec![b"1".to_vec()]).await.unwrap();
        proxy.mute_at(":shadow:");
        let error = new.add(vec![b"2".to_vec()]).await.unwrap_err();
        assert_error("add", &error, ErrorKind::Unavailable, Outcome::NotApplied, "no answer within");
        assert_eq!(new.commit().await.unwrap_err().kind(), ErrorKind::Closed, "a partial value is not swapped in");
        assert_eq!(server.get("k").as_deref(), Some("10"));
        // This simulates a crash of the writer.
        std::mem::forget(new);
    });
    let shadows = server.keys("*shadow*");
    assert_eq!(shadows.len(), 1);
    let left = server.pttl(&shadows[0]);
    assert!(left > 0 && left <= 60_000, "{left}");

    // Now the reply to the swap is lost.
    let proxy = server.proxy();
    let client = short_timeout_client(proxy.url());
    warm_up(&server, &client, OPERATIONS[6].1);
    block_on(async {
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        new.add(vec![b"12".to_vec()]).await.unwrap();
        proxy.mute_at(":nothing");
        let error = new.commit().await.unwrap_err();
        assert_error("commit", &error, ErrorKind::Unavailable, Outcome::Unknown, "no answer within");
        proxy.cut();
        assert_eq!(new.commit().await.unwrap_err().kind(), ErrorKind::Closed, "the replacement is closed");
    });
    eventually("the swap was applied", || server.get("k").as_deref() == Some("12"));
}

#[test]
fn operations_fail_after_the_client_is_closed() {
    let server = Server::start();
    reset_data(&server);
    let client = async_client(server.url());
    block_on(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        client.close(ms(0)).await.unwrap();
        for error in [
            tx.queue(&[b"INCR", b"k"]).unwrap_err(),
            tx.commit().await.unwrap_err(),
            new.add(vec![]).await.unwrap_err(),
            client.atomic().compare_and_set("k", None, Some(b"1"), None).await.unwrap_err(),
            client.atomic().begin(["k"], TransactionOptions::default()).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
        }
        // The transaction's dedicated connection is closed too.
        drop(tx);
        eventually("its connections are closed", || server.clients().is_empty());
    });
}
