//! The lifetimes in `docs/redis.md` and `docs/fencing.md`.

use crate::support::*;
use quorlock::{Begun, ElectionOptions, Rate, RunOnceOptions};
use quorlock_sim::case::*;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// Asserts that the key got a TTL of `seconds` in the last 50 ms.
#[track_caller]
fn assert_lifetime(key: &str, seconds: u64) {
    assert_within(seconds * 1000 - 50..=seconds * 1000, server(0).ttl(key));
}

fn key_starting_with(server: Server, prefix: &str) -> String {
    server.keys().into_iter().find(|key| key.starts_with(prefix)).unwrap()
}

#[test]
fn a_lock_and_its_label_last_for_the_ttl() {
    case(Single, async || {
        let client = client().await;
        let _lease = client.lock("a").label("report").acquire().await.unwrap();
        assert_lifetime("lock:{a}", 30);
        assert_lifetime("lock:{a}:label", 30);
    });
}

#[test]
fn a_fence_lasts_an_hour_or_after_a_renewal_a_day() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        assert_lifetime("lock:{a}:fence", 30 + HOUR);
        lease.extend(None).await.unwrap();
        assert_lifetime("lock:{a}:fence", 30 + DAY);
    });
}

#[test]
fn a_queue_outlasts_its_lock_by_five_seconds_or_lasts_15() {
    for (lock, lifetime) in [("SET lock:{a} other PX 30000", 35), ("SET lock:{a} other", 15)] {
        case(Single, async || {
            let rival = client().await;
            server(0).run(lock);
            let _waiting = rival.spawn(rival.lock("a").acquire());
            advance(ms(10)).await;
            assert_lifetime("lock:{a}:queue", lifetime);
        });
    }
}

#[test]
fn a_registration_lasts_25_hours_or_until_the_client_closes() {
    case(Single, async || {
        let client = client().await;
        client.lock("a").acquire().await.unwrap().release().await.unwrap();
        let key = key_starting_with(server(0), "lock:client:");
        assert_lifetime(&key, 25 * HOUR);
        client.close(secs(0)).await.unwrap();
        assert!(!server(0).has(&key));
    });
}

#[test]
fn the_run_ids_of_a_quorum_last_30_days() {
    case(Quorum(3), async || {
        let _client = client().await;
        assert_lifetime("lock:client:servers:3", 30 * DAY);
    });
}

#[test]
fn the_time_of_a_promotion_lasts_30_days() {
    case(DnsName, async || {
        advance(secs(1)).await;
        server(0).fail_over();
        let _client = client_with(|it| it.restart_guard(true)).await;
        let key = key_starting_with(server(1), "lock:boot:");
        assert_within(0..=50, secs(30 * DAY) - server(1).ttl(&key));
    });
}

#[test]
fn a_lock_delay_is_stored_for_one_and_a_half_ttls_and_the_delay() {
    case(Single, async || {
        let client = client().await;
        let options = ElectionOptions { lock_delay: Some(secs(7)), ..Default::default() };
        let _term = client.election("a", options).unwrap().campaign().await.unwrap();
        assert_lifetime("lock:{a}:queue:label", 45 + 7);
    });
}

#[test]
fn a_tombstone_outlasts_its_result_by_a_minute() {
    case(Quorum(3), async || {
        let job = client().await.run_once("a", secs(40), RunOnceOptions::default()).unwrap();
        let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("the job is done") };
        job.finish(&lease, None).await.unwrap();
        job.forget().await.unwrap();
        assert_lifetime("lock:{a}:result:label", 40 + 60);
    });
}

#[test]
fn a_scheduled_jobs_record_lasts_400_days() {
    case(Single, async || {
        let job = client().await.scheduled("a").every(secs(60)).build().unwrap();
        let (run, lease) = job.begin().await.unwrap().into_result().unwrap();
        run.succeed(&lease).await.unwrap();
        assert_lifetime("lock:{a}:result:result", 400 * DAY);
    });
}

#[test]
fn the_usage_of_a_rate_limit_lasts_until_it_is_full() {
    case(Single, async || {
        let limit = client().await.rate_limit("a", Rate { limit: 5, per: secs(10), ..Rate::default() }).unwrap();
        assert!(limit.take(2).await.unwrap().allowed);
        assert_lifetime("lock:{a}:rate", 4);
    });
}

#[test]
fn a_fenced_writes_token_lasts_as_long_as_its_value_and_at_least_a_day() {
    for (ttl, lifetime) in [(60, DAY), (2 * DAY, 2 * DAY)] {
        case(Single, async || {
            client().await.atomic().fenced_set("stock", b"1", 1, Some(secs(ttl))).await.unwrap();
            let token = server(0).keys().into_iter().find(|key| key.contains("stock") && key != "stock").unwrap();
            assert_lifetime(&token, lifetime);
        });
    }
}

#[test]
fn keep_fence_sets_the_lifetime_of_a_fence_until_a_handoff_or_a_break() {
    case(Single, async || {
        let (holder, rival) = (client_with(|it| it.keep_fence(secs(60))).await, client().await);
        let _leases = (holder.lock("b").acquire().await.unwrap(), holder.lock("c").acquire().await.unwrap());
        let lease = holder.lock("a").acquire().await.unwrap();
        assert_within(89_990..=90_000, server(0).ttl("lock:{a}:fence"));
        let _next = hand_off(&lease, queue_up(&rival).await).await;
        rival.break_lock("b").await.unwrap();
        for key in ["lock:{a}:fence", "lock:{b}:fence"] {
            assert_within(12 * HOUR * 1000..=(DAY + 30) * 1000, server(0).ttl(key));
        }
    });
}
