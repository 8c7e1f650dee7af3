//! A cluster node that clients reach, but the other nodes do not. It is the URL's first host, and has the lock `b`.

use crate::support::*;
use quorlock::ErrorKind;
use quorlock_sim::case::*;

async fn try_until_granted(client: &Process) {
    while client.lock("b").try_acquire().await.is_err() {
        advance(ms(100)).await;
    }
}

/// The grace period of 2 s starts when the client has found the new primary. An idle client looks for it every 5 s.
#[test]
fn a_running_client_leaves_a_node_that_is_cut_off() {
    for (before_failover, bounds) in [(0, 2_000..=2_500), (3, 2_000..=3_000), (20, 2_000..=3_000)] {
        case(Cluster, async || {
            let client = client().await;
            release(&client.lock("b").acquire().await.unwrap()).await;
            Cluster.cut_off(0);
            let start = Stopwatch::start();
            let fail_over = async {
                advance(secs(before_failover)).await;
                server(0).fail_over();
            };
            tokio::join!(fail_over, try_until_granted(&client));
            assert_within(bounds.clone(), ms(start.elapsed()) - secs(before_failover));
        });
    }
}

#[test]
fn an_idle_client_leaves_a_node_that_is_cut_off_before_its_next_call() {
    case(Cluster, async || {
        let client = client().await;
        advance(secs(1)).await;
        Cluster.cut_off(0);
        server(0).fail_over();
        advance(ms(7_100)).await;
        takes(2..=12, try_until_granted(&client)).await;
    });
}

/// The node grants the lock, and then rejects the write before WAIT, also on each new connection.
#[test]
fn a_cluster_that_goes_down_after_a_grant_does_not_hold_up_confirm_replicas() {
    case(Cluster, async || {
        let client = client_with(|it| it.confirm_replicas(1)).await;
        release(&client.lock("b").acquire().await.unwrap()).await;
        server(0).cut_off();
        let lock = client.lock("b");
        let cut = async {
            advance(ms(2)).await;
            Cluster.cut_off(0);
        };
        let (result, ()) = tokio::join!(takes(800..=1_900, lock.try_acquire()), cut);
        let error = assert_fails(ErrorKind::Unavailable, result);
        assert!(error.to_string().contains("granted, but only 0 of 1 replicas"), "{error}");
    });
}

#[test]
fn the_first_call_of_a_new_client_works_without_a_grace_period() {
    for (one_way, bounds) in [(1, 45..=72), (20, 820..=980), (50, 1_900..=2_250)] {
        case(Cluster, async || {
            Cluster.cut_off(0);
            server(0).fail_over();
            set_latency(ms(one_way));
            let client = unconnected_client(|options| options);
            let _lease = takes(bounds.clone(), client.lock("b").try_acquire()).await.unwrap().unwrap();
            assert!(server(1).has("lock:{b}"));
            let pings = unconnected_client(|options| options).ping(secs(5)).await.unwrap();
            assert!(pings[0].answer.is_ok(), "{pings:?}");
        });
    }
}

#[test]
fn a_failover_after_the_start_of_a_client_still_has_its_grace_period() {
    case(Cluster, async || {
        Cluster.cut_off(0);
        let client = unconnected_client(|options| options);
        assert_fails(ErrorKind::Unavailable, client.lock("b").try_acquire().await);
        server(0).fail_over();
        takes(2_000..=3_000, try_until_granted(&client)).await;
    });
}

#[test]
fn without_a_better_node_calls_report_that_the_cluster_is_down() {
    for is_other_frozen in [false, true] {
        case(Cluster, async || {
            (0..4).for_each(|node| Cluster.cut_off(node));
            if is_other_frozen {
                server(2).freeze(FOREVER);
            }
            let client = unconnected_client(|options| options);
            for _ in 0..100 {
                let result = takes(310..=375, client.lock("b").try_acquire()).await;
                let error = assert_fails(ErrorKind::Unavailable, result);
                assert!(error.to_string().contains("CLUSTERDOWN"), "{error}");
            }
        });
    }
}

#[test]
fn a_cluster_that_is_down_gets_one_more_connection_for_each_primary() {
    case(Cluster, async || {
        (0..4).for_each(|node| Cluster.cut_off(node));
        let (client, start) = (unconnected_client(|options| options), Stopwatch::start());
        while start.elapsed() < 8_000 {
            assert_fails(ErrorKind::Unavailable, client.lock("b").try_acquire().await);
        }
        // The first connection, to the URL's host, is closed when the table has been read.
        assert_eq!(servers().map(|server| server.connections().len()).collect::<Vec<_>>(), [2, 0, 1, 0]);
    });
}
