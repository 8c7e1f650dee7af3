//! Releasing a lease, explicitly or by dropping it.

use quorlock::blocking::Client;
use quorlock::{ErrorKind, LostReason};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::task::{Context, Poll, Waker};

#[test]
fn a_late_release_does_not_free_the_lock_of_the_next_holder() {
    let server = Server::start();
    let [a, b, c] = [200, 2000, 2000].map(|ttl| Client::with_options(server.url(), options_for_ttl(ms(ttl))).unwrap());
    let first = a.lock("a").ttl(ms(200)).renew(false).wait(ms(10_000)).acquire().unwrap();
    let second = b.lock("a").ttl(ms(30_000)).renew(false).wait(ms(10_000)).acquire().unwrap();
    let token = server.get("lock:{a}");
    assert_eq!(first.release().unwrap_err().kind(), ErrorKind::Lost);
    drop(first);
    assert_eq!(c.lock("a").wait(ms(0)).acquire().err().unwrap().kind(), ErrorKind::Busy);
    assert_eq!(server.get("lock:{a}"), token);
    assert!(server.pttl("lock:{a}") > 15_000);
    second.confirm().unwrap();
    assert!(second.release().unwrap());
}

#[test]
fn releasing_an_expired_lease_fails_without_a_request() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(1000))).unwrap();
    let lease = client.lock("a").ttl(ms(1000)).renew(false).acquire().unwrap();
    server.freeze();
    assert_eq!(lease.wait_lost(Some(ms(5000))).unwrap(), Some(LostReason::Expired));
    let before = client.stats().servers[0].calls;
    let error = lease.release().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
    assert_eq!(client.stats().servers[0].calls, before, "no request was sent");
}

#[test]
fn a_lease_can_be_released_on_another_thread() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let lease = std::thread::spawn(move || client.lock("a").acquire().unwrap()).join().unwrap();
    let lease = std::thread::spawn(move || {
        assert!(lease.release().unwrap());
        lease
    });
    let lease = lease.join().unwrap();
    assert!(!lease.release().unwrap(), "released already, not lost");
    assert_eq!(lease.as_async().lost_reason(), None);
    assert!(!server.exists("lock:{a}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_future_releases_its_lease() {
    let server = Server::start();
    let client = quorlock::Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let (acquired, has_acquired) = tokio::sync::oneshot::channel();
    let body = async {
        let _lease = client.lock("a").ttl(ms(30_000)).acquire().await.unwrap();
        acquired.send(()).unwrap();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = body => panic!("the body never ends"),
        _ = has_acquired => {}
    }
    eventually("the lock is free", || leftover_keys(&server).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_release_still_completes() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = quorlock::Client::with_options(proxy.url(), options_for_ttl(ms(2000))).unwrap();
    let lease = client.lock("a").ttl(ms(30_000)).acquire().await.unwrap();
    server.freeze();
    {
        let mut release = std::pin::pin!(lease.release());
        // One poll starts the release, and then its future is dropped.
        assert!(matches!(release.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Pending));
    }
    server.thaw();
    assert!(!lease.held());
    eventually("the lock is free", || leftover_keys(&server).is_empty());
    assert!(!lease.release().await.unwrap());
}
