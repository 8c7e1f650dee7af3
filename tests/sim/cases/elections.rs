//! Leader election and its `lock_delay`.

use quorlock::{Election, ElectionOptions, ErrorKind, LostReason};
use quorlock_sim::case::*;

fn election(client: &Process, lock_delay: Millis) -> Election {
    client.election("a", ElectionOptions { lock_delay: Some(ms(lock_delay)), ..Default::default() }).unwrap()
}

#[test]
fn a_crashed_leader_is_replaced_after_the_ttl_and_lock_delay() {
    for delay in [0, 15_000] {
        cases(TOPOLOGIES, async || {
            let (holder, rival) = (client().await, client().await);
            let start = Stopwatch::start();
            let _term = election(&holder, delay).campaign().await.unwrap();
            holder.kill();
            let _granted =
                start.ends_at(30_000 + delay..=30_020 + delay, election(&rival, delay).campaign()).await.unwrap();
        });
    }
}

#[test]
fn a_resignation_has_no_delay() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        election(&holder, 15_000).campaign().await.unwrap().release().await.unwrap();
        let _granted = takes(4..=4, election(&rival, 15_000).campaign()).await.unwrap();
    });
}

#[test]
fn a_break_delays_the_takeover_by_a_third_of_the_ttl_and_lock_delay() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let _term = election(&holder, 15_000).campaign().await.unwrap();
        let start = Stopwatch::start();
        rival.break_lock("a").await.unwrap();
        advance(secs(1)).await;
        rival.break_lock("a").await.unwrap();
        let _granted = start.ends_at(25_000..=25_020, election(&rival, 15_000).campaign()).await.unwrap();
    });
}

#[test]
fn lock_delay_shortens_a_long_ttl_by_up_to_half_of_max_ttl() {
    for (delay, validity) in [(10_000, 49_498), (50_000, 29_698)] {
        case(Quorum(3), async || {
            let client = client_with(|it| it.ttl(secs(600))).await;
            let start = Stopwatch::start();
            let term = election(&client, delay).campaign().await.unwrap();
            client.partition(FOREVER);
            assert_eq!(start.ends_at(validity..=validity, term.lost()).await, LostReason::Expired);
        });
    }
}

#[test]
fn a_watch_notices_a_new_leader_within_a_second() {
    case(Single, async || {
        let (holder, rival) = (client().await, client().await);
        let watch = election(&rival, 0).watch();
        assert!(watch.next().await.unwrap().is_none());
        let change = rival.spawn(async move { watch.next().await });
        let start = Stopwatch::start();
        advance(ms(10)).await;
        let _term = election(&holder, 0).campaign().await.unwrap();
        assert!(start.ends_at(1_000..=1_010, change).await.unwrap().is_some());
    });
}

/// The last attempt starts when the wait expires. It gets 50 ms, and with one URL another 50 ms to connect.
#[test]
fn a_campaign_ends_with_its_wait_if_the_servers_stall_after_the_grant() {
    cases([Single, Quorum(3)], async || {
        let client = client_with(|it| it.wait(secs(5))).await;
        let election = election(&client, 15_000);
        election.campaign().await.unwrap().release().await.unwrap();
        client.spawn(async {
            advance(ms(2)).await;
            servers().for_each(|server| server.freeze(FOREVER));
        });
        assert_fails(ErrorKind::Unavailable, takes(5_000..=5_100, election.campaign()).await);
        assert!(server(0).has("lock:{a}"));
    });
}
