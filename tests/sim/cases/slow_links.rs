//! Distant servers, stalls and reconnects.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock::Rate;
use quorlock_sim::case::*;

fn rate() -> Rate {
    Rate { limit: 10, per: secs(1), ..Rate::default() }
}

#[test]
fn renewal_and_handoff_work_on_a_distant_server() {
    case(Single, async || {
        set_latency(ms(60));
        let client = client_with(|it| it.ttl(ms(1_500))).await;
        let lease = client.lock("a").acquire().await.unwrap();
        let next = queue_up(&client).await;
        advance(secs(5)).await;
        release(&lease).await;
        // The claim takes a second round trip, because the server does not have its script yet.
        finish(takes(240..=240, next).await.unwrap()).await;
    });
}

#[test]
fn the_default_timeout_is_named_in_the_error() {
    for (topology, timeout) in [(Single, 1_000), (Quorum(3), 50)] {
        case(topology, async || {
            let client = client().await;
            servers().for_each(|server| server.freeze(FOREVER));
            let error = assert_fails(Unavailable, takes(timeout..=timeout + 10, client.lock("a").try_acquire()).await);
            assert!(error.to_string().contains(&format!("no answer within {timeout} ms")), "{error}");
        });
    }
}

#[test]
fn an_explicit_timeout_does_not_grow_and_is_named_in_the_error() {
    case(Single, async || {
        set_latency(ms(60));
        let client = unconnected_client(|it| it.server_timeout(ms(50)));
        let error = assert_fails(Unavailable, takes(50..=60, client.spawn(client.lock("a").try_acquire())).await);
        assert!(error.to_string().contains("server_timeout"), "{error}");
    });
}

#[test]
fn the_timeout_grows_with_the_round_trip_time() {
    cases(ONE_AND_THREE, async || {
        let (client, _held) = holder().await;
        set_latency(ms(60));
        let lease = takes(120..=1_000, client.lock("b").acquire()).await.unwrap();
        for _ in 0..3 {
            takes(120..=120, lease.extend(None)).await.unwrap();
        }
    });
}

/// The distant server's timeout is longer than the new TTL.
#[test]
fn a_frozen_distant_server_does_not_cost_a_short_lease() {
    case(Quorum(3), async || {
        let client = client().await;
        client.delay(server(2), ms(500));
        let lease = client.lock("a").acquire().await.unwrap();
        while client.ping(secs(5)).await.unwrap()[2].answer.is_err() {
            advance(ms(100)).await;
        }
        server(2).freeze(FOREVER);
        lease.extend(Some(ms(1_500))).await.unwrap();
        // The first renewals are irregular, until the requests to the frozen server have timed out.
        advance(secs(2)).await;
        assert_every(480..=502, &server(0).watch("extend", secs(5)).await);
        assert!(lease.held());
    });
}

#[test]
fn the_wait_of_a_rate_limit_bounds_the_timeout() {
    case(Single, async || {
        let limit = client().await.rate_limit("api", rate()).unwrap();
        server(0).freeze(FOREVER);
        assert_fails(Unavailable, takes(150..=160, limit.acquire(1, ms(150))).await);
    });
}

#[test]
fn the_shortest_ttl_of_the_default_options_survives_closed_connections() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").ttl(ms(100)).acquire().await.unwrap();
        for pause in [250, 350, 800] {
            advance(ms(pause)).await;
            client.disconnect();
        }
        advance(secs(2)).await;
        finish(lease).await;
    });
}

/// Hundreds of clients that reconnect ten times a second would overload a server that is recovering.
#[test]
fn reconnects_back_off_to_once_a_second() {
    case(Single, async || {
        let client = client().await;
        drop(client.spawn(client.lock("a").try_acquire()));
        while now() < 20_000 {
            client.disconnect();
            advance(ms(1)).await;
        }
        // An attempt opens several connections, because it also tries an older protocol version.
        let mut attempts = server(0).connections();
        attempts.dedup_by(|later, first| *later - *first < 10);
        assert!(attempts.iter().filter(|at| **at < 1_000).count() > 8, "{attempts:?}");
        attempts.retain(|at| *at > 11_000);
        assert_every(500..=1_010, &attempts);
    });
}
