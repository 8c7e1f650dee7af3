//! What waits in our own process is no silence of the server.

use quorlock::atomic::TransactionOptions;
use quorlock::{Client, Rate, RunOnceOptions};
use quorlock_tests::{Dialogue, Server, apart, eventually, ms, patient, run, waiting};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

#[test]
fn a_process_that_stands_still_reads_its_answers_when_it_goes_on() {
    // Or the tests beside it would stand still, too.
    apart(|_| {
        let server = Server::start();
        // With the default limit: 50 ms.
        let client = Client::new(server.url()).unwrap();
        run(async {
            let limiter =
                client.rate_limit("api", Rate { limit: 1_000_000, per: ms(60_000), ..Rate::default() }).unwrap();
            assert!(limiter.take(1).await.unwrap().allowed);
            for round in 0..5 {
                let lease = client.lock(format!("{round}")).acquire().await.unwrap();
                let stood = Arc::new(AtomicBool::new(false));
                let told = stood.clone();
                // It runs where the connections are read.
                lease.on_lost(Some(Box::new(move |_| {
                    std::thread::sleep(ms(200));
                    told.store(true, Ordering::SeqCst);
                })));
                server.cmd(&["DEL", &format!("lock:{{{round}}}")]);
                let asking = (0..300).map(|_| {
                    let limiter = limiter.clone();
                    tokio::spawn(async move { limiter.take(1).await })
                });
                let (lost, asked) = tokio::join!(lease.confirm(), futures_util::future::join_all(asking));
                assert!(lost.is_err());
                eventually("it has stood still", || stood.load(Ordering::SeqCst));
                for taken in asked {
                    assert!(taken.unwrap().unwrap().allowed);
                }
            }
        });
    });
}

/// A process was frozen, and goes on: a gateway has forgotten its connections without a word, or the server has closed them.
#[test]
fn the_first_call_after_a_rest_does_not_need_the_old_connection() {
    let server = Server::start();
    let proxy = server.proxy();
    run(async {
        for ended in [quorlock_tests::Proxy::swallow, quorlock_tests::Proxy::cut] {
            for verb in ["lock", "limit", "set", "transaction", "job", "inspect", "ping"] {
                let client = Client::with_options(proxy.url(), patient(ms(4000))).unwrap();
                let limiter = client.rate_limit("api", Rate { limit: 9, per: ms(1), ..Rate::default() }).unwrap();
                let transaction = async || {
                    let transaction = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
                    transaction.attempt().await?;
                    transaction.commit().await
                };
                assert!(transaction().await.unwrap() && limiter.take(1).await.unwrap().allowed);
                let began = Instant::now();
                client.ping(ms(5000)).await.unwrap();
                let rest = began.elapsed() * 20;
                // Whoever had used them just now would be told that a call may have taken effect. A busy machine hears the last answers late.
                tokio::time::sleep(ms(350) + rest).await;
                ended(&proxy);
                let failed = match verb {
                    "lock" => client.lock("a").acquire().await.err(),
                    "limit" => limiter.take(1).await.err(),
                    "set" => client.atomic().compare_and_set("k", None, Some(b"v"), None).await.err(),
                    "transaction" => transaction().await.err(),
                    "job" => client.run_once("j", ms(1), RunOnceOptions::default()).unwrap().begin().await.err(),
                    "inspect" => client.inspect("a").await.err(),
                    _ => client.ping(ms(2000)).await.unwrap().remove(0).answer.err().map(|why| panic!("{why}")),
                };
                assert!(failed.is_none(), "{verb}: {failed:?}");
            }
        }
    });
}

#[test]
fn a_server_that_is_slow_after_a_rest_keeps_its_connection() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = quorlock::blocking::Client::with_options(proxy.url(), patient(ms(4000))).unwrap();
    assert!(client.lock("a").acquire().unwrap().release().unwrap());
    let before = server.clients();
    for _ in 0..3 {
        std::thread::sleep(ms(150));
        // Longer than a call waits before it looks for another connection.
        proxy.delay(ms(150));
        assert!(client.lock("a").acquire().unwrap().release().unwrap());
        proxy.pass();
    }
    eventually("no other is left", || server.clients() == before);
}

#[test]
fn who_was_frozen_beyond_the_end_of_a_wait_gets_what_is_free() {
    let server = Server::start();
    let client = quorlock::blocking::Client::with_options(server.url(), patient(ms(4000))).unwrap();
    let held = client.lock("a").acquire().unwrap();
    let mut waiter = Dialogue::start(env!("CARGO_BIN_EXE_quorlock-worker"), &[&server.url(), "hold", "a", "wait=2000"]);
    eventually("it waits", || waiting(&server, "a") == 1);
    waiter.process.freeze();
    held.release().unwrap();
    std::thread::sleep(ms(2200));
    waiter.process.thaw();
    let said = waiter.hear().unwrap();
    assert!(said.starts_with("acquired"), "{said}");
}

/// A connection may rest for 20 round trips: that is the shortest one, not the first.
#[test]
fn a_slow_first_answer_does_not_make_a_dead_connection_trusted() {
    let server = Server::start();
    let proxy = server.proxy();
    for by_ping in [false, true] {
        let client = quorlock::blocking::Client::with_options(proxy.url(), patient(ms(4000))).unwrap();
        let limiter = client.rate_limit("api", Rate { limit: 1000, per: ms(1), ..Rate::default() }).unwrap();
        let ping = || client.ping(ms(5000)).unwrap()[0].answer.is_ok();
        proxy.delay(ms(150));
        assert!(ping());
        proxy.pass();
        eventually("an answer is quick", || {
            let began = Instant::now();
            let answered = if by_ping { ping() } else { limiter.take(1).unwrap().allowed };
            answered && began.elapsed() < ms(15)
        });
        std::thread::sleep(ms(500));
        proxy.swallow();
        assert!(limiter.take(1).unwrap().allowed);
    }
}
