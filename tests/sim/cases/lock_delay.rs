//! When a leader's lock delay applies, other than after a crash or a break.

use crate::support::*;
use quorlock::ErrorKind::{Lost, Unavailable};
use quorlock::{Election, ElectionOptions, LockOptions, LostReason};
use quorlock_sim::case::*;
use std::time::Duration;

async fn election(max_hold: Option<Duration>) -> Election {
    let lock = LockOptions { ttl: Some(secs(3)), max_hold, ..LockOptions::default() };
    client().await.election("a", ElectionOptions { lock, lock_delay: Some(secs(10)) }).unwrap()
}

#[test]
fn nobody_leads_during_the_lock_delay_of_an_abandoned_lease() {
    cases(ONE_AND_THREE, async || {
        let (leader, rival) = (election(None).await, election(None).await);
        let lease = leader.campaign().await.unwrap();
        lease.abandon();
        let start = Stopwatch::start();
        start.advance_to(2_980).await;
        assert!(rival.leader().await.unwrap().is_some());
        start.advance_to(3_000).await;
        assert_eq!(rival.leader().await.unwrap(), None);
        let next = start.ends_at(12_990..=13_020, rival.campaign()).await.unwrap();
        assert!(next.fence() > lease.fence());
        release(&next).await;
        assert!(servers().all(|server| !server.has("lock:{a}")));
    });
}

#[test]
fn the_lock_delay_applies_after_max_hold_even_if_the_lease_is_released() {
    case(Single, async || {
        let (leader, rival) = (election(Some(secs(3))).await, election(None).await);
        let lease = leader.campaign().await.unwrap();
        assert_eq!(lease.lost().await, LostReason::MaxHold);
        assert_fails(Lost, lease.release().await);
        release(&takes(10_000..=10_060, rival.campaign()).await.unwrap()).await;
    });
}

/// The outage is longer than the TTL, after which the release of a plain lock is no longer retried.
#[test]
fn resigning_during_an_outage_skips_the_lock_delay() {
    case(Single, async || {
        let lease = election(None).await.campaign().await.unwrap();
        let start = Stopwatch::start();
        server(0).stop(secs(4));
        assert_fails(Unavailable, lease.release().await);
        start.ends_at(4_000..=4_500, until(|| !server(0).has("lock:{a}"))).await;
    });
}
