//! Detecting dead connections, and reconnecting with backoff.

use crate::support::client_with_timeout;
use crate::support::locks::try_once;
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Rate, RunOnceOptions};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, run};

use std::time::{Duration, Instant};

/// A call opens a second connection after half of its timeout. The other half must outlast a stall of the machine.
const TIMEOUT: Duration = ms(4000);

#[test]
fn a_slow_reply_after_an_idle_period_keeps_the_connection() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = client_with_timeout(proxy.url(), TIMEOUT);
    assert!(client.lock("a").acquire().unwrap().release().unwrap());
    let before = server.clients();
    for _ in 0..3 {
        std::thread::sleep(ms(150));
        // The round trip is longer than a call waits before it opens a second connection.
        proxy.delay(TIMEOUT / 4 + ms(50));
        let lease = client.lock("a").acquire().unwrap();
        proxy.pass();
        assert!(lease.release().unwrap());
    }
    eventually("the extra connections are closed", || server.clients() == before);
}

#[test]
fn ping_replaces_a_connection_that_never_answers() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::with_options(proxy.url(), options_for_ttl(ms(2000))).unwrap();
    assert!(client.ping(ms(5000)).unwrap()[0].answer.is_ok());
    // New connections are not muted.
    proxy.mute();
    eventually("the client reconnects", || client.ping(ms(2000)).unwrap()[0].answer.is_ok());
}

#[test]
fn no_request_is_buffered_for_a_server_that_is_down() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    client.ping(ms(1000)).unwrap();
    server.kill();
    assert_eq!(try_once(&client).err().unwrap().kind(), ErrorKind::Unavailable);
    server.start_empty();
    let mut monitor = server.monitor();
    eventually("the client is connected again", || client.ping(ms(200)).unwrap()[0].answer.is_ok());
    // The only write is the client's registration, which every new connection sends.
    let set = monitor.commands().iter().filter(|seen| seen.args[0].eq_ignore_ascii_case("SET"));
    assert!(set.into_iter().all(|seen| seen.args[1].starts_with("lock:client:")));
    assert_eq!(server.keys("*{a}*"), [""; 0]);
}

/// A call replaces a dead connection in the second half of its timeout. On a busy machine, the first half can use up all of it.
mod timing {
    use super::*;

    /// While the client was idle, a gateway silently dropped its connections, or the server closed them.
    #[test]
    fn the_first_call_after_an_idle_period_replaces_a_dead_connection() {
        let server = Server::start();
        let proxy = server.proxy();
        run(async {
            for ended in [quorlock_tests::Proxy::swallow, quorlock_tests::Proxy::cut] {
                for operation in ["lock", "limit", "set", "transaction", "job", "inspect", "ping"] {
                    let client = quorlock::Client::with_options(proxy.url(), options_for_ttl(ms(4000))).unwrap();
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
                    // On a recently used connection, the outcome would be unknown. A loaded machine reads the last replies
                    // late.
                    tokio::time::sleep(ms(350) + rest).await;
                    ended(&proxy);
                    let failed = match operation {
                        "lock" => client.lock("a").acquire().await.err(),
                        "limit" => limiter.take(1).await.err(),
                        "set" => client.atomic().compare_and_set("k", None, Some(b"v"), None).await.err(),
                        "transaction" => transaction().await.err(),
                        "job" => client.run_once("j", ms(1), RunOnceOptions::default()).unwrap().begin().await.err(),
                        "inspect" => client.inspect("a").await.err(),
                        _ => client.ping(ms(2000)).await.unwrap().remove(0).answer.err().map(|why| panic!("{why}")),
                    };
                    assert!(failed.is_none(), "{operation}: {failed:?}");
                }
            }
        });
    }

    /// The check is due after 20 round trips, measured by the fastest reply and not by the first.
    #[test]
    fn a_slow_first_reply_does_not_delay_the_liveness_check() {
        let server = Server::start();
        let proxy = server.proxy();
        for by_ping in [false, true] {
            let client = Client::with_options(proxy.url(), options_for_ttl(ms(4000))).unwrap();
            let limiter = client.rate_limit("api", Rate { limit: 1000, per: ms(1), ..Rate::default() }).unwrap();
            let ping = || client.ping(ms(5000)).unwrap()[0].answer.is_ok();
            proxy.delay(ms(150));
            assert!(ping());
            proxy.pass();
            eventually("a reply is fast", || {
                let began = Instant::now();
                let answered = if by_ping { ping() } else { limiter.take(1).unwrap().allowed };
                answered && began.elapsed() < ms(15)
            });
            std::thread::sleep(ms(500));
            proxy.swallow();
            assert!(limiter.take(1).unwrap().allowed);
        }
    }

    #[test]
    fn a_connection_that_goes_silent_while_in_use_is_replaced_within_the_call() {
        let server = Server::start();
        let proxy = server.proxy();
        let client = Client::new(proxy.url()).unwrap();
        let lease = client.lock("a").wait(ms(10_000)).acquire().unwrap();
        lease.confirm().unwrap();
        proxy.swallow();
        lease.confirm().unwrap();
    }
}
