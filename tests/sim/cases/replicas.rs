//! With the default options, a write counts once the replica has it, and a missing replica is given up only if the primary is vouched for.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock::{Outcome, Rate, Result};
use quorlock_sim::case::*;
use tokio::time::Instant;

/// In each of them, server 0 is the primary for the hash tag `b`.
const REPLICATED: [Servers; 3] = [DnsName, Sentinels, Cluster];
const WITH_WITNESSES: [Servers; 2] = [Sentinels, Cluster];
const GIVEN_UP: &str = "continuing without it";

/// Starts a client that has its connections and scripts, and a stock of 100.
async fn running_client() -> Process {
    let client = client().await;
    release(&client.lock("b").acquire().await.unwrap()).await;
    client.atomic().increment_from("{b}stock", 100, 100, 0, Some(secs(3600))).await.unwrap();
    client
}

async fn sell(client: &Process) -> Result<Option<i64>> {
    client.atomic().decrement_if_at_least("{b}stock", 1, 0).await
}

async fn pair(client: &Process) {
    release(&client.lock("b").acquire().await.unwrap()).await;
}

#[track_caller]
fn assert_replicated(key: &str) {
    let get = format!("GET {key}");
    assert!(server(0).has(key) && server(1).run(&get) == server(0).run(&get), "the replica lacks {key}");
}

#[test]
fn every_kind_of_write_is_on_the_replica_when_it_is_reported() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        let atomic = client.atomic();
        server(0).delay_replica(ms(20));
        let lease = takes(22..=26, client.lock("b").acquire()).await.unwrap();
        assert_replicated("lock:{b}");
        lease.extend(Some(secs(60))).await.unwrap();
        assert!(server(1).ttl("lock:{b}") > secs(59));
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
        atomic.compare_and_set("{b}flag", None, Some(b"1"), None).await.unwrap();
        assert_replicated("{b}flag");
        atomic.fenced_set("{b}entry", b"paid", lease.fence(), None).await.unwrap();
        assert_replicated("{b}entry");
        atomic
            .transaction(["{b}order"], Default::default(), async |it| it.queue(&[b"SET".as_slice(), b"{b}order", b"1"]))
            .await
            .unwrap();
        assert_replicated("{b}order");
        let job = client.run_once("{b}job", secs(60), Default::default()).unwrap();
        job.run(async |_| Ok::<_, quorlock::Error>(Some(b"done".to_vec()))).await.unwrap();
        assert_replicated("lock:{b}job:result");
    });
}

#[test]
fn releases_rate_limits_and_rejected_updates_wait_for_no_replica() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        let limit = client.rate_limit("b", Rate { limit: 10, per: secs(60), ..Default::default() }).unwrap();
        assert!(limit.take(1).await.unwrap().allowed);
        let lease = client.lock("b").acquire().await.unwrap();
        server(0).delay_replica(ms(40));
        assert!(takes(2..=2, limit.take(1)).await.unwrap().allowed);
        takes(2..=2, release(&lease)).await;
        assert_eq!(takes(2..=2, client.atomic().decrement_if_at_least("{b}stock", 500, 0)).await.unwrap(), None);
    });
}

#[test]
fn concurrent_writes_share_their_wait() {
    case(Sentinels, async || {
        let (client, before) = (running_client().await, count("WAIT"));
        futures_util::future::try_join_all((0..50).map(|_| sell(&client))).await.unwrap();
        assert!(count("WAIT") - before <= 2, "{} times WAIT", count("WAIT") - before);
    });
}

#[test]
fn a_new_client_opens_its_connection_for_wait_before_it_gets_the_lock() {
    cases(REPLICATED, async || {
        let (holder, waiter) = (running_client().await, client().await);
        let (lease, lock) = (holder.lock("b").acquire().await.unwrap(), waiter.lock("b"));
        let waiting = waiter.spawn(async move { lock.acquire().await });
        advance(ms(500)).await;
        let before = server(0).connections();
        release(&lease).await;
        let _lease = waiting.await.unwrap();
        assert_eq!(server(0).connections(), before);
    });
}

#[test]
fn a_frozen_replica_delays_calls_once_and_is_awaited_again() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        server(0).freeze_replica(secs(20));
        takes(2_000..=2_250, pair(&client)).await;
        for _ in 0..20 {
            takes(4..=8, pair(&client)).await;
            advance(ms(500)).await;
        }
        takes(4..=30, pair(&quorlock_sim::case::client().await)).await;
        assert_eq!(warned(GIVEN_UP), 1);
        advance(secs(10)).await;
        server(0).delay_replica(ms(20));
        pair(&client).await;
        advance(ms(100)).await;
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_replica_that_has_closed_its_connection_costs_one_wait() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        server(1).stop(FOREVER);
        takes(52..=62, pair(&client)).await;
        takes(4..=4, pair(&client)).await;
    });
}

#[test]
fn a_short_wait_or_ttl_shortens_the_wait_for_a_replica() {
    case(DnsName, async || {
        let client = running_client().await;
        server(0).freeze_replica(FOREVER);
        let _leases = (
            takes(500..=510, client.lock("b").wait(secs(1)).acquire()).await.unwrap(),
            takes(250..=260, client.lock("c").ttl(secs(1)).acquire()).await.unwrap(),
        );
    });
}

#[test]
fn a_lost_replica_ends_no_lease() {
    for ttl in [500, 3_000, 6_000, 30_000] {
        cases(REPLICATED, async || {
            let client = running_client().await;
            let lease = client.lock("b").ttl(ms(ttl)).acquire().await.unwrap();
            server(0).freeze_replica(FOREVER);
            advance(secs(60)).await;
            assert!(lease.held());
        });
    }
}

#[test]
fn a_short_lease_outlives_a_replica_that_no_sentinel_can_vouch_for_yet() {
    case(Sentinels, async || {
        let client = running_client().await;
        let lease = client.lock("b").ttl(secs(1)).acquire().await.unwrap();
        server(0).freeze_replica(FOREVER);
        (2..5).for_each(|sentinel| server(sentinel).freeze(FOREVER));
        advance(secs(4)).await;
        assert!(lease.held());
        takes(500..=1_500, lease.lost()).await;
    });
}

#[test]
fn a_primary_that_is_cut_off_reports_no_write() {
    cases([Sentinels, Cluster], async || {
        let client = running_client().await;
        server(0).cut_off();
        let first = assert_fails(Unavailable, takes(6_000..=6_300, sell(&client)).await);
        assert!(first.to_string().contains("written, but replica n1:6379 is not responding"), "{first}");
        assert_eq!(first.outcome(), Some(Outcome::Unknown));
        let stock = server(0).run("GET {b}stock");
        let later = assert_fails(Unavailable, takes(500..=800, sell(&client)).await);
        assert_eq!((later.outcome(), server(0).run("GET {b}stock")), (Some(Outcome::NotApplied), stock));
        assert_fails(Unavailable, client.lock("b").try_acquire().await);
        assert_fails(Unavailable, quorlock_sim::case::client().await.lock("{b}new").try_acquire().await);
    });
}

#[test]
fn a_planned_failover_undoes_no_reported_write() {
    case(Sentinels, async || {
        let running = running_client().await;
        server(0).begin_planned_failover();
        let clients = [running, unconnected_client(|it| it)];
        let sales = clients.each_ref().map(|client| {
            let atomic = client.atomic();
            client.spawn(async move { atomic.decrement_if_at_least("{b}stock", 1, 0).await })
        });
        advance(secs(2)).await;
        server(0).fail_over_and_keep_running();
        let mut outcomes = Vec::new();
        for sale in sales {
            outcomes.push(assert_fails(Unavailable, sale.await).outcome());
        }
        assert_eq!(outcomes, [Some(Outcome::Unknown), Some(Outcome::NotApplied)]);
    });
}

#[test]
fn a_replica_that_returns_and_is_promoted_between_two_writes_is_awaited() {
    for attached in [50, 300, 600, 900, 1600] {
        case(Sentinels, async move || {
            let client = running_client().await;
            server(1).stop(secs(5));
            let returns = Instant::now() + secs(5);
            sell(&client).await.unwrap();
            advance(returns + ms(attached) - Instant::now()).await;
            server(0).begin_planned_failover();
            advance(ms(100)).await;
            assert_fails(Unavailable, sell(&client).await);
        });
    }
}

#[test]
fn an_idle_client_awaits_a_replica_that_has_returned() {
    case(Sentinels, async || {
        let client = running_client().await;
        server(1).stop(secs(5));
        sell(&client).await.unwrap();
        advance(secs(8)).await;
        server(0).delay_replica(ms(20));
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_replica_that_is_slow_when_it_returns_is_awaited() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        server(1).stop(secs(5));
        sell(&client).await.unwrap();
        server(0).delay_replica(ms(70));
        advance(secs(8)).await;
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_planned_failover_to_a_replica_that_was_slow_when_it_returned_undoes_no_reported_write() {
    case(Sentinels, async || {
        let client = running_client().await;
        server(1).stop(secs(5));
        sell(&client).await.unwrap();
        server(0).delay_replica(ms(70));
        advance(secs(8)).await;
        sell(&client).await.unwrap();
        server(0).begin_planned_failover();
        assert_fails(Unavailable, sell(&client).await);
    });
}

#[test]
fn a_distant_replica_that_returns_fails_no_short_wait() {
    case(Sentinels, async || {
        let client = running_client().await;
        server(1).stop(secs(5));
        sell(&client).await.unwrap();
        server(0).delay_replica(ms(400));
        advance(secs(8)).await;
        // Real sentinels need up to a second to vouch for the primary.
        (2..5).for_each(|sentinel| server(sentinel).freeze(FOREVER));
        for _ in 0..10 {
            release(&takes(2..=290, client.lock("b").wait(ms(300)).acquire()).await.unwrap()).await;
            advance(ms(500)).await;
        }
    });
}

#[test]
fn a_short_wait_needs_a_returned_replica_once_that_has_been_prompt() {
    case(Sentinels, async || {
        let client = running_client().await;
        server(1).stop(secs(5));
        sell(&client).await.unwrap();
        advance(secs(8)).await;
        server(0).cut_off();
        assert_fails(Unavailable, client.lock("b").wait(ms(300)).acquire().await);
    });
}

#[test]
fn a_distant_replica_is_given_up_after_five_writes() {
    case(DnsName, async || {
        let client = running_client().await;
        server(0).delay_replica(ms(70));
        for _ in 0..5 {
            takes(72..=90, pair(&client)).await;
        }
        for _ in 0..30 {
            takes(4..=4, pair(&client)).await;
            advance(ms(200)).await;
        }
        assert_eq!(warned("too slow to wait for"), 1);
    });
}

#[test]
fn a_slow_replica_is_awaited_again_once_it_is_prompt() {
    case(DnsName, async || {
        let client = running_client().await;
        server(0).delay_replica(ms(70));
        for _ in 0..5 {
            pair(&client).await;
        }
        takes(4..=4, pair(&client)).await;
        server(0).delay_replica(ms(20));
        advance(secs(2)).await;
        pair(&client).await;
        advance(ms(100)).await;
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn without_wait_a_primary_that_is_cut_off_stops_after_three_seconds() {
    cases([Sentinels, Cluster], async || {
        server(0).deny("WAIT");
        let client = running_client().await;
        takes(4..=4, pair(&client)).await;
        assert_eq!(warned("allow WAIT"), 1);
        server(0).cut_off();
        advance(secs(3)).await;
        assert_fails(Unavailable, client.lock("b").try_acquire().await);
    });
}

#[test]
fn confirm_replicas_0_sends_no_wait() {
    cases(REPLICATED, async || {
        let client = client_with(|it| it.confirm_replicas(0)).await;
        pair(&client).await;
        server(0).freeze_replica(FOREVER);
        takes(4..=4, pair(&client)).await;
        assert_eq!(count("WAIT"), 0);
    });
}

#[test]
fn a_fixed_confirm_replicas_gives_no_replica_up_and_sends_no_update_in_vain() {
    cases(REPLICATED, async || {
        let _stock = running_client().await;
        let client = client_with(|it| it.confirm_replicas(1).server_timeout(ms(50))).await;
        pair(&client).await;
        server(0).freeze_replica(secs(10));
        for _ in 0..5 {
            assert_fails(Unavailable, takes(42..=42, client.lock("b").try_acquire()).await);
            assert_eq!(assert_fails(Unavailable, sell(&client).await).outcome(), Some(Outcome::NotApplied));
            advance(secs(1)).await;
        }
        advance(secs(5)).await;
        assert_eq!(sell(&client).await.unwrap(), Some(99));
    });
}

#[test]
fn a_distant_replica_that_can_be_promoted_stays_awaited() {
    cases(WITH_WITNESSES, async || {
        let client = running_client().await;
        server(0).delay_replica(ms(120));
        for _ in 0..10 {
            sell(&client).await.unwrap();
            assert_replicated("{b}stock");
        }
        let before = count("WAIT");
        for _ in 0..30 {
            sell(&client).await.unwrap();
            assert_replicated("{b}stock");
        }
        assert_eq!((count("WAIT") - before, warned("replica-priority"), warnings().len()), (30, 1, 1));
        takes(122..=128, sell(&client)).await.unwrap();
    });
}

#[test]
fn a_distant_replica_is_given_up_only_while_it_cannot_be_promoted() {
    cases(WITH_WITNESSES, async || {
        let client = running_client().await;
        server(0).allow_promotion(false);
        server(0).delay_replica(ms(70));
        for _ in 0..5 {
            takes(72..=90, pair(&client)).await;
        }
        for _ in 0..60 {
            takes(4..=4, pair(&client)).await;
            advance(ms(200)).await;
        }
        server(0).allow_promotion(true);
        for _ in 0..60 {
            pair(&client).await;
            advance(ms(200)).await;
        }
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_distant_replica_stays_awaited_if_the_sentinels_do_not_list_it() {
    case(Sentinels, async || {
        (2..5).for_each(|sentinel| server(sentinel).deny("SENTINEL REPLICAS"));
        let client = running_client().await;
        server(0).allow_promotion(false);
        server(0).delay_replica(ms(70));
        for _ in 0..20 {
            sell(&client).await.unwrap();
            assert_replicated("{b}stock");
        }
    });
}

#[test]
fn a_distant_replica_that_was_silent_is_awaited_once_it_has_caught_up() {
    cases(WITH_WITNESSES, async || {
        let client = running_client().await;
        server(0).delay_replica(ms(120));
        server(0).stall_copies(secs(3));
        takes(2_000..=2_300, pair(&client)).await;
        for _ in 0..10 {
            pair(&client).await;
            advance(ms(200)).await;
        }
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_replica_that_is_given_up_does_not_confirm_in_place_of_another() {
    cases(WITH_WITNESSES, async || {
        server(0).add_reader(ms(70));
        let client = running_client().await;
        for _ in 0..5 {
            pair(&client).await;
        }
        takes(6..=8, pair(&client)).await;
        server(0).add_reader(ms(1));
        server(0).delay_replica(ms(20));
        takes(22..=28, sell(&client)).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_tool_does_not_confirm_in_place_of_the_replica() {
    for confirm_replicas in [None, Some(1)] {
        cases(REPLICATED, async || {
            let _stock = running_client().await;
            let client = client_with(|it| confirm_replicas.into_iter().fold(it, |it, n| it.confirm_replicas(n))).await;
            sell(&client).await.unwrap();
            server(0).add_tool();
            server(0).delay_replica(ms(20));
            advance(secs(1)).await;
            takes(22..=28, sell(&client)).await.unwrap();
            assert_replicated("{b}stock");
        });
    }
}

#[test]
fn a_busy_primary_does_not_make_its_replica_count_as_slow() {
    cases(REPLICATED, async || {
        let client = running_client().await;
        // The acknowledgement arrives during the next slow command.
        server(0).delay_replica(ms(2));
        let keep_busy = async {
            loop {
                server(0).freeze(ms(60));
                advance(ms(61)).await;
            }
        };
        let sales = async {
            for _ in 0..20 {
                sell(&client).await.unwrap();
            }
        };
        tokio::select! {
            biased;
            () = keep_busy => {}
            () = sales => {}
        }
        assert_eq!(warned("too slow to wait for"), 0, "the primary is slow");
    });
}

#[test]
fn io_threads_do_not_delay_a_confirmation() {
    cases(REPLICATED, async || {
        server(0).use_io_threads();
        let client = running_client().await;
        for (delay, bounds) in [(0, 4..=9), (30, 34..=48)] {
            server(0).delay_replica(ms(delay));
            for _ in 0..10 {
                takes(bounds.clone(), sell(&client)).await.unwrap();
                advance(ms(13)).await;
            }
        }
    });
}

#[test]
fn without_io_threads_no_ping_accompanies_a_wait() {
    case(DnsName, async || {
        let client = running_client().await;
        server(0).delay_replica(ms(30));
        let before = count("PING");
        pair(&client).await;
        assert_eq!(count("PING"), before);
    });
}

/// Stops the replica, and returns a client that has gone on without it just before it connects again.
async fn client_at_return_of_replica() -> Process {
    let (client, start) = (running_client().await, Stopwatch::start());
    server(1).stop(secs(5));
    sell(&client).await.unwrap();
    start.advance_to(4_990).await;
    sell(&client).await.unwrap();
    start.advance_to(5_000).await;
    client
}

#[test]
fn a_replica_is_awaited_from_the_start_of_its_snapshot() {
    cases(REPLICATED, async || {
        let (client, start) = (client_at_return_of_replica().await, Stopwatch::start());
        server(0).resync_replica(secs(5), secs(1));
        while start.elapsed() < 4_980 {
            takes(2..=12, sell(&client)).await.unwrap();
            pair(&client).await;
            client.atomic().increment_from("{b}stock", 1, 100, 0, None).await.unwrap();
        }
        start.advance_to(5_000).await;
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn under_sentinel_a_snapshot_that_begins_without_a_delay_is_noticed_by_the_next_write() {
    case(Sentinels, async || {
        let client = client_at_return_of_replica().await;
        server(0).resync_replica(ms(0), secs(1));
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_long_snapshot_delays_calls_once() {
    cases(REPLICATED, async || {
        let client = client_at_return_of_replica().await;
        server(0).resync_replica(ms(0), secs(20));
        advance(secs(1)).await;
        takes(2_000..=2_300, pair(&client)).await;
        for _ in 0..30 {
            takes(4..=4, pair(&client)).await;
            advance(ms(500)).await;
        }
        server(0).delay_replica(ms(20));
        advance(secs(4)).await;
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_cluster_without_automatic_failover_goes_on_without_a_replica() {
    case(Cluster, async || {
        server(0).allow_promotion(false);
        let client = running_client().await;
        server(1).stop(FOREVER);
        release(&takes(52..=62, client.lock("b").try_acquire()).await.unwrap().unwrap()).await;
    });
}

#[test]
fn a_balancer_that_leads_to_replicas_fails_no_call_and_closes_no_connection() {
    case(DnsName, async || {
        spread_name_over_replicas();
        let client = client().await;
        server(0).delay_replica(ms(20));
        client.atomic().increment_from("{b}stock", 100, 100, 0, None).await.unwrap();
        assert_replicated("{b}stock");
        advance(secs(1)).await;
        pair(&client).await;
        assert_eq!((server(0).connections().len(), server(1).connections().len(), warnings()), (2, 2, vec![]));
    });
}

#[test]
fn behind_a_plain_address_server_timeout_limits_the_wait_for_a_frozen_replica() {
    case(DnsName, async || {
        let _stock = running_client().await;
        let client = client_with(|it| it.server_timeout(ms(250))).await;
        pair(&client).await;
        server(0).freeze_replica(FOREVER);
        let _lease = takes(200..=250, client.lock("b").try_acquire()).await.unwrap();
        takes(200..=250, sell(&client)).await.unwrap();
    });
}

#[test]
fn server_timeout_skips_no_replica_that_witnesses_can_promote() {
    cases(WITH_WITNESSES, async || {
        let _stock = running_client().await;
        let client = client_with(|it| it.server_timeout(ms(50))).await;
        server(0).delay_replica(ms(120));
        sell(&client).await.unwrap();
        assert_replicated("{b}stock");
    });
}

#[test]
fn a_wait_that_ends_during_a_confirmation_names_the_replica() {
    for is_queued in [false, true] {
        cases(WITH_WITNESSES, async || {
            let (client, holder) = (running_client().await, running_client().await);
            let lease = holder.lock("b").acquire().await.unwrap();
            let attempt = client.spawn(client.lock(if is_queued { "b" } else { "{b}free" }).wait(secs(1)).acquire());
            server(0).cut_off();
            advance(ms(100)).await;
            release(&lease).await;
            let error = assert_fails(Unavailable, takes(880..=910, attempt).await).to_string();
            assert!(error.contains("granted, but replica n1:6379 did not confirm it"), "the cause is missing: {error}");
        });
    }
}
