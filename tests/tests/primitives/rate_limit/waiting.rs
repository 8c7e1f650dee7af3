//! What must not grow faster than the work does.

use futures_util::future::try_join_all;
use quorlock::{Client, Rate};
use quorlock_tests::{Server, apart, events, left, ms, patient, run};
use std::time::Instant;

fn client(url: &str) -> Client {
    Client::with_options(url, patient(ms(2000))).unwrap()
}

#[test]
fn closing_with_many_leases_is_one_command_each_and_a_few_warnings() {
    apart(|_| {
        let server = Server::start();
        let client = client(&server.url());
        run(async {
            let takes = (0..2000).map(|i| client.lock(i.to_string()).ttl(ms(600_000)).acquire());
            let leases = try_join_all(takes).await.unwrap();
            assert!(events("reason", "closed").is_empty());
            let before = client.stats().servers[0].calls;
            client.close(ms(0)).await.unwrap();
            assert_eq!(client.stats().servers[0].calls - before, 2000);
            assert!(leases.iter().all(|lease| lease.lost_reason().is_some()));
        });
        assert_eq!((events("reason", "closed").len(), events("count", "1990").len()), (10, 1));
        assert_eq!(left(&server), [""; 0]);
    });
}

#[test]
fn holders_asks_once_for_each_client() {
    let server = Server::start();
    let clients = [client(&server.url()), client(&server.url())];
    let pools = clients.each_ref().map(|client| client.semaphore("pool", 50).unwrap());
    run(async {
        let takes = (0..50).map(|i| pools[i % 2].permit().ttl(ms(600_000)).label(i.to_string()).acquire());
        let _permits = try_join_all(takes).await.unwrap();
        let before = clients[0].stats().servers[0].calls;
        let holders = pools[0].holders().await.unwrap();
        assert_eq!(clients[0].stats().servers[0].calls - before, 3);
        assert!(holders.iter().all(|holder| holder.pid == Some(std::process::id())));
        assert!((0..50).all(|i| holders.iter().any(|holder| holder.label == Some(i.to_string()))));
    });
}

#[test]
fn who_waits_for_a_quick_limit_does_not_oversleep() {
    apart(|url| {
        let client = quorlock::blocking::Client::with_options(url, patient(ms(2000))).unwrap();
        let limit = client.rate_limit("api", Rate { limit: 1000, per: ms(1000), burst: Some(1), batch: None }).unwrap();
        let ten = |_| {
            let began = Instant::now();
            (0..10).for_each(|_| assert!(limit.acquire(1, ms(10_000)).unwrap().allowed));
            began.elapsed()
        };
        // A busy machine has quiet moments, too. In one of them most of 15 rounds in a row have to be on time.
        let median = |_| {
            let mut rounds: Vec<_> = (0..15).map(ten).collect();
            rounds.sort();
            rounds[7]
        };
        let quick = (0..130).map(median).find(|took| *took < ms(12));
        assert!(quick.is_some_and(|took| took > ms(8)), "{quick:?}");
    });
}
