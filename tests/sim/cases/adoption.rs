//! An adoption during a stall. It is retried for 5 s or a third of the TTL, and the attempt that is running then may finish.

use crate::support::*;
use quorlock::{ErrorKind, Outcome};
use quorlock_sim::case::*;
use std::time::Duration;

/// Returns an exported lease on `a`. The servers have the script of an adoption afterwards.
async fn exported(adopter: &Process, ttl: Duration) -> String {
    let exporter = client().await;
    let export = async |name| exporter.lock(name).ttl(ttl).acquire().await.unwrap().export().await.unwrap();
    release(&adopter.adopt(&export("other").await).await.unwrap()).await;
    export("a").await
}

#[test]
fn an_adoption_outlasts_a_stall() {
    cases(ONE_AND_THREE, async || {
        let (adopter, rival) = (client().await, client().await);
        let export = exported(&adopter, secs(30)).await;
        servers().for_each(|server| server.freeze(secs(3)));
        let lease = takes(3_000..=3_250, adopter.adopt(&export)).await.unwrap();
        assert_fails(ErrorKind::Lost, rival.adopt(&export).await);
        advance(secs(60)).await;
        assert!(rival.lock("a").try_acquire().await.unwrap().is_none());
        finish(lease).await;
    });
}

#[test]
fn an_adoption_gives_up_after_five_seconds_or_a_third_of_the_ttl() {
    for (ttl, bounds) in [(30, 5_000..=6_050), (9, 3_000..=4_050)] {
        case(Single, async || {
            let adopter = client().await;
            let export = exported(&adopter, secs(ttl)).await;
            let start = Stopwatch::start();
            server(0).freeze(secs(7));
            let error = assert_fails(ErrorKind::Unavailable, takes(bounds.clone(), adopter.adopt(&export)).await);
            assert_eq!(error.outcome(), Some(Outcome::Unknown));
            start.ends_at(7_000..=8_500, until(|| lock_keys().is_empty())).await;
        });
    }
}

#[test]
fn the_votes_of_different_attempts_do_not_add_up() {
    case(Quorum(3), async || {
        let adopter = client().await;
        let export = exported(&adopter, secs(30)).await;
        server(1).freeze(secs(3));
        server(2).freeze(FOREVER);
        let adoption = adopter.spawn({
            let adopter = adopter.clone();
            async move { adopter.adopt(&export).await }
        });
        advance(secs(1)).await;
        server(0).freeze(FOREVER);
        assert_fails(ErrorKind::Unavailable, adoption.await);
    });
}

#[test]
fn close_ends_the_retries_of_an_adoption() {
    case(Single, async || {
        let adopter = client().await;
        let export = exported(&adopter, secs(30)).await;
        server(0).freeze(FOREVER);
        let close = async {
            advance(ms(1_500)).await;
            adopter.close(secs(1)).await
        };
        let (adopted, _) = tokio::join!(takes(2_500..=2_500, adopter.adopt(&export)), close);
        assert_eq!(assert_fails(ErrorKind::Closed, adopted).outcome(), Some(Outcome::Unknown));
    });
}

/// The first request uses up the string, so an adoption that has sent it must not be undone.
#[test]
fn a_drain_waits_for_an_adoption_in_flight_and_close_leaves_its_lock() {
    for drain in [20, 0] {
        case(Single, async || {
            let adopter = client_with(|it| it.server_timeout(secs(5))).await;
            let export = exported(&adopter, secs(30)).await;
            server(0).freeze(ms(300));
            let close = async {
                advance(ms(100)).await;
                adopter.close(secs(drain)).await
            };
            let adopt = async {
                let adopted = adopter.adopt(&export).await;
                advance(secs(2)).await;
                assert!(server(0).has("lock:{a}"));
                adopted.map(|lease| assert!(lease.held())).map_err(|error| error.kind())
            };
            assert_eq!(tokio::join!(adopt, close).0, if drain > 0 { Ok(()) } else { Err(ErrorKind::Closed) });
        });
    }
}
