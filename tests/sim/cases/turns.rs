//! The calls of one turn share requests. The first call on an idle connection goes ahead alone.

use crate::support::*;
use futures_util::FutureExt;
use futures_util::future::join_all;
use quorlock::{Client, ErrorKind, Lease, Rate, RateLimit, Result};
use quorlock_sim::case::*;

/// Returns a client whose scripts the server has cached.
async fn warm_client() -> Process {
    let (client, lease) = holder().await;
    finish(lease).await;
    client.inspect("other").await.unwrap();
    assert!(limit(&client, "other").take(1).await.unwrap().allowed);
    advance(ms(1)).await;
    client
}

fn limit(client: &Client, name: &str) -> RateLimit {
    client.rate_limit(name, Rate { limit: 10, per: secs(3600), ..Rate::default() }).unwrap()
}

async fn try_all(client: &Client, names: &[&str]) -> Vec<Result<Lease>> {
    join_all(names.iter().map(|name| client.lock(*name).wait(ms(0)).acquire())).await
}

#[test]
fn like_calls_share_a_script_and_take_one_round_trip() {
    cases(ONE_AND_THREE, async || {
        let client = warm_client().await;
        let before = server(0).requests();
        let leases = takes(2..=2, try_all(&client, &["a", "b", "c", "d", "e"])).await;
        assert!(leases.iter().all(Result::is_ok));
        assert_eq!(server(0).requests() - before, 2);
    });
}

#[test]
fn a_lock_that_is_twice_in_a_list_is_granted_once() {
    case(Single, async || {
        let client = warm_client().await;
        let results = try_all(&client, &["first", "a", "a"]).await;
        assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false]);
        assert!(server(0).ttl("lock:{a}:fence") > secs(60));
    });
}

#[test]
fn a_call_that_shares_no_request_stays_behind_those_of_its_turn() {
    case(Single, async || {
        let client = warm_client().await;
        let limit = limit(&client, "api");
        let (_, taken, reset) = tokio::join!(biased; client.inspect("other"), limit.take(3), limit.reset());
        assert!(taken.unwrap().allowed && reset.is_ok());
        assert_eq!(limit.peek().await.unwrap().remaining, 10, "the reset has overtaken the take");
    });
}

#[test]
fn calls_keep_their_order_while_the_server_lacks_their_scripts() {
    case(Single, async || {
        let client = client().await;
        let later = client.lock_all(["a", "z"], Default::default()).unwrap().wait(ms(0));
        let (earlier, later) = tokio::join!(biased; try_all(&client, &["first", "a", "b"]), later.acquire());
        assert!(earlier.iter().all(Result::is_ok));
        assert_fails(ErrorKind::Busy, later);
    });
}

#[test]
fn a_caller_that_leaves_before_the_server_has_asked_for_the_script_is_not_sent_again() {
    case(Single, async || {
        let client = client().await;
        let leaves = tokio::time::timeout(ms(1), client.lock("a").acquire());
        let (stayed, left) = tokio::join!(biased; try_all(&client, &["first", "b"]), leaves);
        assert!(stayed.iter().all(Result::is_ok) && left.is_err());
        advance(ms(10)).await;
        assert!(!server(0).has("lock:{a}"), "it was sent behind its rollback");
    });
}

#[test]
fn a_caller_that_leaves_within_its_turn_is_rolled_back() {
    cases(ONE_AND_THREE, async || {
        let client = warm_client().await;
        let leave = async { assert!(client.lock("a").acquire().now_or_never().is_none()) };
        let (inspected, ()) = tokio::join!(biased; client.inspect("other"), leave);
        inspected.unwrap();
        advance(ms(10)).await;
        assert_eq!(lock_keys().into_iter().filter(|key| key.contains("{a}")).count(), 0, "the rollback came first");
    });
}

#[test]
fn after_a_broken_connection_only_callers_that_still_wait_are_sent_again() {
    case(Single, async || {
        let client = warm_client().await;
        client.lose_replies();
        let leaves = tokio::time::timeout(ms(3), client.lock("a").acquire());
        let breaks = advance(ms(5)).map(|()| client.disconnect());
        let (stayed, left, ()) = tokio::join!(biased; try_all(&client, &["first", "b"]), leaves, breaks);
        assert!(stayed.iter().all(Result::is_ok) && left.is_err());
        advance(ms(200)).await;
        assert!(server(0).has("lock:{b}") && !server(0).has("lock:{a}"));
    });
}

#[test]
fn a_shared_take_is_never_sent_twice() {
    case(Single, async || {
        let client = warm_client().await;
        let limit = limit(&client, "api");
        client.lose_replies();
        let breaks = advance(ms(5)).map(|()| client.disconnect());
        let (takes, ()) = tokio::join!(biased; join_all((0..4).map(|_| limit.take(1))), breaks);
        advance(ms(200)).await;
        assert_eq!(limit.peek().await.unwrap().remaining, 6, "a take has counted twice");
        takes.into_iter().for_each(|take| drop(assert_fails(ErrorKind::Unavailable, take)));
    });
}

#[test]
fn identical_reads_of_a_result_share_one_reply() {
    case(Single, async || {
        let client = warm_client().await;
        let job = client.run_once("job", secs(60), Default::default()).unwrap();
        let before = count("GET");
        assert!(join_all((0..5).map(|_| job.result())).await.into_iter().all(|result| result.unwrap().is_none()));
        assert_eq!(count("GET") - before, 2);
    });
}
