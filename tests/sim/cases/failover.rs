//! How soon a client follows a failover, and how often it checks for one.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock_sim::case::*;

/// Returns the primary that has the lock `a`, and its replica.
fn shard() -> (Server, Server) {
    let primary = servers().position(|server| server.has("lock:{a}")).unwrap();
    (server(primary), server(primary + 1))
}

#[test]
fn a_release_that_a_restart_undoes_is_repeated_after_two_seconds() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        advance(secs(2)).await;
        server(0).stall_copies(secs(1));
        lease.release().await.unwrap();
        server(0).restart_from_snapshot();
        takes(2_000..=2_120, until(|| !server(0).has("lock:{a}"))).await;
    });
}

#[test]
fn a_release_that_a_failover_undoes_is_repeated_after_the_grace_period() {
    for (servers, bounds) in [(Sentinels, 4_000..=6_000), (Cluster, 2_000..=8_000), (DnsName, 17_000..=22_600)] {
        case(servers, async || {
            let client = client().await;
            let lease = client.lock("a").acquire().await.unwrap();
            advance(ms(10)).await;
            let (primary, replica) = shard();
            primary.stall_copies(secs(1));
            lease.release().await.unwrap();
            primary.fail_over();
            takes(bounds.clone(), until(|| !replica.has("lock:{a}"))).await;
        });
    }
}

/// It moves at its next check. A moved name needs eight checks, 50 ms apart.
#[test]
fn a_holder_leaves_an_old_primary_that_keeps_running() {
    for (servers, bounds) in [(Sentinels, 950..=1_020), (DnsName, 15_350..=20_450)] {
        case(servers, async || {
            let client = client_with(|it| it.confirm_replicas(0)).await;
            server(0).stall_copies(secs(1));
            let lease = client.lock("a").acquire().await.unwrap();
            server(0).fail_over_and_keep_running();
            takes(bounds.clone(), until(|| server(1).has("lock:{a}"))).await;
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn the_address_is_checked_every_15_to_20_seconds() {
    case(DnsName, async || {
        let _client = client().await;
        advance(secs(300)).await;
        assert_every(15_000..=20_010, &server(0).connections());
    });
}

#[test]
fn sentinels_are_queried_every_second() {
    case(Sentinels, async || {
        let _client = client().await;
        let mut queries = server(2).watch("SENTINEL", secs(10)).await;
        queries.dedup();
        assert_every(1_000..=1_004, &queries);
    });
}

/// The next query starts within a second. The one after its timeout connects again.
#[test]
fn a_silent_sentinels_connection_is_replaced_after_two_seconds() {
    case(Sentinels, async || {
        let _client = client().await;
        server(2).freeze(FOREVER);
        takes(2_950..=4_020, until(|| server(2).connections().len() == 2)).await;
    });
}

/// Once the first has lost its vote, the third is half of the voters. The second counts as silent 3 s after it freezes.
#[test]
fn a_sentinel_that_is_silent_for_30_seconds_loses_its_vote() {
    for (silence, moves) in [(26, false), (30, true)] {
        case(Sentinels, async || {
            let client = client().await;
            server(0).stall_copies(FOREVER);
            let _lease = client.lock("a").acquire().await.unwrap();
            server(2).freeze(FOREVER);
            advance(secs(silence)).await;
            server(3).freeze(FOREVER);
            advance(secs(4)).await;
            server(0).fail_over_and_keep_running();
            advance(secs(5)).await;
            assert_eq!(server(1).has("lock:{a}"), moves);
        });
    }
}

#[test]
fn no_lock_is_granted_for_four_seconds_after_sentinels_announce_a_primary() {
    case(Sentinels, async || {
        advance(secs(10)).await;
        server(0).fail_over();
        let start = Stopwatch::start();
        let client = client_with(|it| it.ttl(secs(1))).await;
        assert!(start.ends_at(4_000..=4_020, client.lock("a").try_acquire()).await.unwrap().is_some());
    });
}

#[test]
fn a_lease_that_expires_within_two_seconds_of_the_announcement_is_not_renewed() {
    case(Sentinels, async || {
        let client = client().await;
        advance(secs(10)).await;
        let short = client.lock("a").ttl(ms(1_950)).renew(false).acquire().await.unwrap();
        let long = client.lock("b").ttl(ms(2_100)).renew(false).acquire().await.unwrap();
        advance(ms(5)).await;
        server(0).fail_over_and_keep_running();
        advance(ms(1_500)).await;
        assert_fails(Unavailable, short.extend(None).await);
        long.extend(None).await.unwrap();
    });
}

#[test]
fn a_ttl_of_five_seconds_survives_a_planned_failover() {
    for age in (10..3_400).step_by(400) {
        case(Sentinels, async || {
            let client = client().await;
            let lease = client.lock("a").ttl(secs(5)).acquire().await.unwrap();
            advance(ms(age)).await;
            server(0).fail_over_and_keep_running();
            advance(secs(10)).await;
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn the_slot_table_is_read_more_often_while_a_lease_is_held() {
    for (holds, interval) in [(true, 800), (false, 5_600)] {
        case(Cluster, async || {
            let client = client().await;
            let _lease = holds.then_some(client.lock("a").acquire().await.unwrap());
            advance(secs(120)).await;
            // A check of the address reads the table too, on a new connection.
            let checks: Vec<_> = servers().flat_map(Server::connections).collect();
            let is_check = |at: Millis| checks.iter().any(|check| (*check..check + 10).contains(&at));
            let commands = servers().flat_map(Server::commands);
            let mut reads: Vec<_> = commands
                .filter(|(at, name)| name == "CLUSTER" && *at > 60_000 && !is_check(*at))
                .map(|(at, _)| at)
                .collect();
            reads.sort_unstable();
            // Each read takes two commands.
            reads.dedup_by(|second, first| *second - *first <= 2);
            assert_every(interval..=interval + 4, &reads);
        });
    }
}

#[test]
fn an_idle_client_runs_no_script_for_ten_minutes_and_then_needs_one_round_trip() {
    case(Single, async || {
        let client = client().await;
        release(&client.lock("a").acquire().await.unwrap()).await;
        advance(secs(1)).await;
        let start = now();
        advance(secs(600)).await;
        assert_eq!(servers().map(|server| scripts_after(server, start).len()).sum::<usize>(), 0);
        assert!(servers().all(|server| server.connections().len() <= 41));
        assert_eq!(warnings(), [""; 0]);
        release(&takes(2..=2, client.lock("a").acquire()).await.unwrap()).await;
    });
}

#[test]
fn a_release_is_repeated_only_within_one_ttl() {
    for (age, releases) in [(25, 1), (31, 0)] {
        case(Single, async || {
            let (client, lease) = holder().await;
            let _other = client.lock("b").acquire().await.unwrap();
            advance(secs(40)).await;
            release(&lease).await;
            advance(secs(age)).await;
            server(0).restart_from_snapshot();
            assert_eq!(server(0).watch("release", secs(10)).await.len(), releases);
        });
    }
}

#[test]
fn an_idle_client_follows_a_moved_name_within_30_seconds() {
    for idle in [0, 14] {
        case(DnsName, async || {
            let client = client().await;
            advance(secs(idle)).await;
            server(0).stall_copies(FOREVER);
            server(0).fail_over_and_keep_running();
            takes(350..=30_000, until(|| !warnings().is_empty())).await;
            let _lease = client.lock("a").acquire().await.unwrap();
            assert!(server(1).has("lock:{a}") && !server(0).has("lock:{a}"));
        });
    }
}

#[test]
fn a_holder_restores_its_lock_within_the_grace_period_of_a_cluster() {
    for age in (10..1_700).step_by(800) {
        case(Cluster, async || {
            let (holder, rival) = (client().await, client().await);
            servers().for_each(|server| server.stall_copies(FOREVER));
            let lease = holder.lock("a").acquire().await.unwrap();
            advance(ms(age)).await;
            let primary = servers().position(|server| server.has("lock:{a}")).unwrap();
            server(primary).fail_over();
            let _waiting = rival.spawn(rival.lock("a").acquire());
            takes(2..=830, until(|| server(primary + 1).has("lock:{a}"))).await;
            lease.confirm().await.unwrap();
        });
    }
}
