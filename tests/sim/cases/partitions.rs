//! The primary and one sentinel are cut off from the replica and the other sentinels. Also the URL with one sentinel, which may be that one.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock::{ClientBuilder, Lease, LockOptions, Result, Wait};
use quorlock_sim::case::*;
use std::time::Duration;

const ALL_HOSTS: &str = "redis+sentinel://n2,n3,n4/primary";
const ONE_HOST: &str = "redis+sentinel://n2/primary";
const NO_WAIT: Duration = Duration::ZERO;

fn other_sentinels() -> [Server; 2] {
    [server(3), server(4)]
}

/// Starts a client with one host in its URL, whose packets to the announced sentinels are dropped.
fn client_behind_nat(options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Process {
    let client = unconnected_client_of(ONE_HOST, options);
    other_sentinels().into_iter().for_each(|sentinel| client.partition_from(sentinel, FOREVER));
    client
}

fn acquire(client: &Process, name: &str, wait: impl Into<Wait>) -> Task<Result<Lease>> {
    client.spawn(client.lock(name).wait(wait).acquire())
}

async fn running_client(url: &str) -> Process {
    let client = unconnected_client_of(url, |it| it);
    release(&acquire(&client, "b", NO_WAIT).await.unwrap()).await;
    client
}

/// Lets the other sentinels fail over, and returns a holder on the new primary once the grace period is over.
async fn holder_after_failover() -> (Process, Lease) {
    advance(secs(10)).await;
    server(0).cut_off_with(server(2));
    server(0).fail_over_and_keep_running();
    advance(secs(10)).await;
    let holder = holder().await;
    assert!(server(1).has("lock:{a}") && !server(0).has("lock:{a}"));
    holder
}

/// The clients start 250 ms apart, so that the cut meets their queries at every phase.
#[test]
fn a_client_that_is_cut_off_with_the_primary_gets_no_lock() {
    for url in [ALL_HOSTS, ONE_HOST] {
        case(Sentinels, async || {
            let (start, mut clients) = (Stopwatch::start(), Vec::new());
            for number in 0..20 {
                start.advance_to(250 * number).await;
                clients.push(running_client(url).await);
            }
            start.advance_to(12_000).await;
            server(0).cut_off_with(server(2));
            for client in &clients {
                [1, 3, 4].into_iter().for_each(|far| client.partition_from(server(far), FOREVER));
            }
            for time in [12_000, 30_000, 90_000] {
                start.advance_to(time).await;
                let attempts = clients.iter().enumerate().map(|(n, it)| acquire(it, &format!("{n}/{time}"), NO_WAIT));
                for attempt in attempts.collect::<Vec<_>>() {
                    assert_fails(Unavailable, attempt.await);
                }
            }
        });
    }
}

/// The replica's connection is reset, so it is gone before the client can know that the sentinels are unreachable.
#[test]
fn a_replica_that_leaves_together_with_the_sentinels_is_not_given_up() {
    for (age, pause) in [(100, 0), (4_900, 0), (4_900, 60)] {
        case(Sentinels, async || {
            let client = running_client(ALL_HOSTS).await;
            advance(ms(age)).await;
            server(1).stop(FOREVER);
            other_sentinels().into_iter().for_each(|sentinel| client.partition_from(sentinel, FOREVER));
            advance(secs(pause)).await;
            assert_fails(Unavailable, acquire(&client, "a", NO_WAIT).await);
        });
    }
}

#[test]
fn a_client_that_reaches_one_sentinel_gives_up_a_replica_only_if_that_reaches_its_peers() {
    case(Sentinels, async || {
        server(0).freeze_replica(FOREVER);
        advance(secs(10)).await;
        release(&acquire(&client_behind_nat(|it| it), "a", NO_WAIT).await.unwrap()).await;
    });
    case(Sentinels, async || {
        let _holder = holder_after_failover().await;
        assert_fails(Unavailable, acquire(&client_behind_nat(|it| it), "a", NO_WAIT).await);
    });
}

#[test]
fn slow_sentinels_still_vouch_for_the_primary() {
    for one_way in [350, 600] {
        case(Sentinels, async || {
            let client = running_client(ALL_HOSTS).await;
            advance(secs(6)).await;
            other_sentinels().into_iter().for_each(|sentinel| client.delay(sentinel, ms(one_way)));
            advance(secs(5)).await;
            server(1).stop(FOREVER);
            for _ in 0..150 {
                release(&acquire(&client, "a", NO_WAIT).await.unwrap()).await;
                advance(ms(100)).await;
            }
        });
    }
}

#[test]
fn slow_sentinels_do_not_count_as_unreachable() {
    case(Sentinels, async || {
        let client = running_client(ALL_HOSTS).await;
        other_sentinels().into_iter().for_each(|sentinel| client.delay(sentinel, ms(480)));
        advance(secs(300)).await;
        assert_eq!(warned("cannot reach the sentinels"), 0, "slow is not unreachable");
    });
}

/// The other sentinels need seven messages to answer.
#[test]
fn a_new_client_with_one_stale_sentinel_finds_the_holder_on_the_new_primary() {
    for detour in [0, 5, 30] {
        case(Sentinels, async || {
            let (_holder, lease) = holder_after_failover().await;
            let new = unconnected_client_of(ONE_HOST, |it| it);
            other_sentinels().into_iter().for_each(|sentinel| new.delay(sentinel, ms(detour)));
            assert_fails(quorlock::ErrorKind::Busy, acquire(&new, "a", NO_WAIT).await);
            advance(secs(20)).await;
            lease.confirm().await.unwrap();
            assert_eq!((scripts_after(server(0), 0), warnings()), (vec![], vec![]));
        });
    }
}

#[test]
fn a_distant_client_with_one_stale_sentinel_gets_no_lock_from_the_old_primary() {
    case(Sentinels, async || {
        let (_holder, lease) = holder_after_failover().await;
        set_latency(ms(50));
        assert!(acquire(&unconnected_client_of(ONE_HOST, |it| it), "a", secs(5)).await.is_err(), "two holders");
        lease.confirm().await.unwrap();
    });
}

#[test]
fn a_new_client_passes_over_a_stale_sentinels_primary_that_is_down_or_frozen() {
    for disturb in [Server::stop, Server::freeze] {
        case(Sentinels, async || {
            let _holder = holder_after_failover().await;
            disturb(server(0), FOREVER);
            let new = unconnected_client_of(ONE_HOST, |it| it);
            drop(takes(15..=30, acquire(&new, "b", NO_WAIT)).await.unwrap());
        });
    }
}

#[test]
fn one_more_sentinel_of_three_ends_the_wait_of_a_new_client() {
    case(Sentinels, async || {
        server(4).freeze(FOREVER);
        drop(takes(18..=25, acquire(&unconnected_client_of(ONE_HOST, |it| it), "a", NO_WAIT)).await.unwrap());
        drop(takes(15..=21, acquire(&unconnected_client_of(ALL_HOSTS, |it| it), "b", NO_WAIT)).await.unwrap());
    });
}

#[test]
fn unreachable_announced_sentinels_delay_only_the_first_connection_by_250_ms() {
    case(Sentinels, async || {
        let client = client_behind_nat(|it| it);
        drop(takes(265..=273, acquire(&client, "a", NO_WAIT)).await.unwrap());
        advance(secs(5)).await;
        client.disconnect();
        drop(takes(2..=23, acquire(&client, "b", NO_WAIT)).await.unwrap());
    });
}

#[test]
fn a_new_client_waits_for_more_sentinels_for_half_of_a_short_timeout() {
    for timeout in [30, 100, 300] {
        case(Sentinels, async || {
            let half = timeout / 2..=timeout / 2 + 12;
            drop(takes(half.clone(), acquire(&client_behind_nat(|it| it), "a", ms(timeout))).await.unwrap());
            let client = client_behind_nat(|it| it.server_timeout(ms(timeout)));
            drop(takes(half, acquire(&client, "b", NO_WAIT)).await.unwrap());
        });
    }
}

#[test]
fn a_new_client_waits_for_more_sentinels_for_half_of_a_short_ttl() {
    for ttl in [100, 250, 400] {
        case(Sentinels, async || {
            let options = |it: ClientBuilder| it.ttl(ms(ttl));
            drop(takes(ttl / 2..=ttl / 2 + 20, acquire(&client_behind_nat(options), "a", NO_WAIT)).await.unwrap());
            let client = client_behind_nat(options);
            let both = client.lock_all(["{b}1", "{b}2"], LockOptions::default()).unwrap().wait(NO_WAIT);
            drop(takes(ttl / 2..=ttl / 2 + 32, client.spawn(both.acquire())).await.unwrap());
        });
    }
}

#[test]
fn a_short_timeout_of_another_first_call_also_allows_for_unreachable_sentinels() {
    case(Sentinels, async || {
        let client = client_behind_nat(|it| it);
        let both = client.lock_all(["a", "b"], LockOptions::default()).unwrap().wait(ms(100));
        drop(client.spawn(both.acquire()).await.unwrap());
        let client = client_behind_nat(|it| it);
        let pinging = client.clone();
        assert!(client.spawn(async move { pinging.ping(ms(100)).await }).await.unwrap()[0].answer.is_ok());
    });
}

#[test]
fn a_call_that_begins_during_the_wait_for_more_sentinels_shortens_it() {
    case(Sentinels, async || {
        let client = client_behind_nat(|it| it);
        let patient = acquire(&client, "a", Wait::Forever);
        advance(ms(50)).await;
        drop(takes(45..=57, acquire(&client, "b", ms(100))).await.unwrap());
        drop(patient.await.unwrap());
    });
}

#[test]
fn a_call_that_has_timed_out_does_not_shorten_the_wait_for_more_sentinels() {
    case(Sentinels, async || {
        let client = client_behind_nat(|it| it);
        let (impatient, patient) = (acquire(&client, "a", ms(1)), acquire(&client, "b", Wait::Forever));
        drop(takes(262..=272, patient).await.unwrap());
        assert_fails(Unavailable, impatient.await);
    });
}

/// The round trip is 100 ms.
#[test]
fn the_first_call_of_a_distant_client_allows_for_unreachable_sentinels() {
    for wait in [NO_WAIT, ms(1_100)] {
        case(Sentinels, async || {
            set_latency(ms(50));
            drop(acquire(&client_behind_nat(|it| it), "a", wait).await.unwrap());
        });
    }
}

#[test]
fn a_new_client_waits_500_ms_for_a_sentinel_that_could_end_the_grace_period() {
    case(Sentinels, async || {
        advance(secs(10)).await;
        server(0).fail_over();
        let client = unconnected_client_of(ALL_HOSTS, |it| it);
        client.partition_from(server(4), FOREVER);
        let (start, lock) = (Stopwatch::start(), acquire(&client, "a", NO_WAIT));
        takes(490..=520, until(|| server(1).commands().iter().any(|(_, name)| name == "GET"))).await;
        drop(start.ends_at(4_000..=4_020, lock).await.unwrap());
    });
}

#[test]
fn one_of_two_sentinels_vouches_for_the_primary() {
    case(Sentinels, async || {
        server(4).remove_sentinel();
        let client = running_client("redis+sentinel://n2,n3/primary").await;
        advance(secs(2)).await;
        [server(1), server(3)].into_iter().for_each(|server| server.stop(FOREVER));
        advance(secs(3)).await;
        release(&takes(2..=600, acquire(&client, "a", NO_WAIT)).await.unwrap()).await;
    });
}
