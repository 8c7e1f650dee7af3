//! What an hour on a healthy system costs. The budgets are those of `tests/faults/operations/README.md`.

use crate::support::*;
use quorlock_sim::case::Database::*;
use quorlock_sim::case::*;

/// Lets an hour pass, and returns the connections and the commands that the servers, without the sentinels, have got in it.
async fn cost_of_an_hour() -> (usize, usize) {
    let totals = || (servers().flat_map(Server::connections).count(), servers().flat_map(Server::commands).count());
    advance(secs(90)).await;
    let before = totals();
    advance(secs(3_600)).await;
    assert_eq!(warnings(), [""; 0]);
    (totals().0 - before.0, totals().1 - before.1)
}

#[test]
fn an_idle_client_of_a_database_only_renews_its_registration() {
    database_cases([Sql, Hosts, Name, Proxy, Consensus], async || {
        let (_client, lease) = holder().await;
        release(&lease).await;
        assert_eq!(cost_of_an_hour().await, (0, 1));
    });
}

#[test]
fn a_holder_logs_in_to_a_sql_server_at_most_12_times_an_hour() {
    for (database, most_logins) in [(Sql, 12), (Hosts, 12), (Name, 12), (Proxy, 12), (Consensus, 0)] {
        // A SQL server is probed every 2 s.
        let most_requests = if database == Consensus { 630 } else { 2_200 };
        database_cases([database], async || {
            let (_client, _lease) = holder().await;
            let (logins, requests) = cost_of_an_hour().await;
            assert!(logins <= most_logins && requests <= most_requests, "{logins} logins, {requests} requests");
        });
    }
}

#[test]
fn a_job_that_runs_every_minute_logs_in_at_most_12_times_an_hour() {
    database_cases([Name], async || {
        let client = client().await;
        for _ in 0..60 {
            release(&takes(4..=4, client.lock("a").acquire()).await.unwrap()).await;
            advance(secs(60)).await;
        }
        assert!(count("login") <= 1 + 12, "{} logins", count("login"));
    });
}

#[test]
fn an_idle_client_of_redis_checks_each_url_at_most_240_times_an_hour() {
    for (topology, most_logins, most_requests) in
        [(Single, 240, 500), (Quorum(3), 720, 3_000), (Sentinels, 0, 750), (Cluster, 240, 1_600)]
    {
        case(topology, async || {
            let (_client, lease) = holder().await;
            release(&lease).await;
            let (logins, requests) = cost_of_an_hour().await;
            assert!(logins <= most_logins && requests <= most_requests, "{logins} logins, {requests} requests");
        });
    }
}
