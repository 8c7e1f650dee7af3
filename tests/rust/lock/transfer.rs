//! Transferring a lease with `export` and `adopt`. There is never more than one adopter, and the fence stays the same.

use crate::support::{
    HANG_LIMIT, LONG, async_client_of, async_client_with_long_timeout, options_with_timeout, start_call,
};
use quorlock::{Client, ErrorKind, Lease, LostReason, Outcome, Wait};
use quorlock_tests::{
    Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, run, wait_until_held_on_all,
};
use std::time::{Duration, Instant};

const TTL: Duration = ms(3000);

async fn take(client: &Client) -> Lease {
    client.lock("job").ttl(TTL).acquire().await.unwrap()
}

#[test]
fn an_adopted_lease_keeps_its_fence_and_is_renewed() {
    let with_servers = |n: usize| {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let [a, b] = [(); 2].map(|()| async_client_with_long_timeout(&servers));
            let start = Instant::now();
            let exported = a.lock("job").ttl(LONG).label("nightly ü").acquire().await.unwrap();
            let export = exported.export().await.unwrap();
            assert!(!exported.held() && exported.remaining() == ms(0) && exported.released());
            assert_eq!((exported.lost_reason(), exported.wait_lost(None).await.unwrap()), (None, None));
            let error = exported.ensure_held().unwrap_err();
            assert!(error.kind() == ErrorKind::Closed && error.to_string().contains("was exported"), "{error}");
            for error in [
                exported.confirm().await.unwrap_err(),
                exported.extend(None).await.unwrap_err(),
                exported.export().await.unwrap_err(),
            ] {
                assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
            }
            assert!(!exported.release().await.unwrap(), "there is nothing to release any more");
            assert_eq!(b.lock("job").try_acquire().await.unwrap().map(|lease| lease.fence()), None);

            let taken = b.adopt(&export).await.unwrap();
            drop(exported);
            assert_eq!((taken.name(), taken.ttl(), taken.held()), ("job", LONG, true));
            let remaining = taken.remaining();
            assert!(remaining + start.elapsed() > LONG - ms(1500) && remaining < LONG, "{remaining:?}");
            let info = a.inspect("job").await.unwrap();
            assert_eq!((info.fence, info.holder.unwrap().label), (Some(taken.fence()), Some("nightly ü".to_owned())));
            // The adopter renews the lease, which moves its deadline.
            let first_deadline = Instant::now() + taken.remaining();
            while Instant::now() + taken.remaining() < first_deadline + LONG / 4 {
                assert!(taken.held());
                tokio::time::sleep(ms(50)).await;
            }
            assert!(taken.held());
            taken.confirm().await.unwrap();

            for client in [&a, &b] {
                let second = client.adopt(&export).await.unwrap_err();
                assert_eq!((second.kind(), second.name()), (ErrorKind::Lost, Some("job")), "{second}");
            }
            assert!(taken.held() && taken.confirm().await.is_ok(), "the second adopt has not affected it");
            // An adopted lease can be exported again.
            let again = a.adopt(&taken.export().await.unwrap()).await.unwrap();
            assert_eq!(again.fence(), taken.fence());
            assert!(again.release().await.unwrap());
            eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
            assert!(a.lock("job").acquire().await.unwrap().fence() > taken.fence());
        });
    };
    std::thread::scope(|scope| (1..=3).for_each(|n| drop(scope.spawn(move || with_servers(n)))));
}

#[test]
fn waiters_are_served_after_the_adopter() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let [a, b, c] = [async_client_of(&servers), async_client_of(&servers), async_client_of(&servers)];
            let exported = take(&a).await;
            wait_until_held_on_all(&servers, "job");
            let waiter = tokio::spawn(async move { take(&c).await.fence() });
            eventually("it waits", || servers.iter().all(|server| queue_length(server, "job") == 1));
            let taken = b.adopt(&exported.export().await.unwrap()).await.unwrap();
            assert!(!waiter.is_finished());
            assert!(taken.release().await.unwrap());
            assert!(waiter.await.unwrap() > taken.fence());
        });
    }
}

#[test]
fn at_most_one_of_many_adopters_gets_the_lease() {
    for n in [1, 3, 5] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let clients: Vec<_> = (0..8).map(|_| async_client_with_long_timeout(&servers)).collect();
            for _ in 0..5 {
                let lease = clients[0].lock("job").ttl(LONG).wait(HANG_LIMIT).acquire().await.unwrap();
                let export = lease.export().await.unwrap();
                let mut adopting = tokio::task::JoinSet::new();
                for client in clients.clone() {
                    let export = export.clone();
                    adopting.spawn(async move { client.adopt(&export).await });
                }
                let mut taken = Vec::new();
                for adopted in adopting.join_all().await {
                    match adopted {
                        Ok(lease) => taken.push(lease),
                        Err(error) => assert_eq!(error.kind(), ErrorKind::Lost, "{error}"),
                    }
                }
                // On a quorum, no adopter may get a majority. The lock is then free again.
                assert!(taken.len() <= 1 && (n > 1 || taken.len() == 1), "{}", taken.len());
                for lease in taken {
                    lease.confirm().await.unwrap();
                    assert!(lease.release().await.unwrap());
                }
            }
        });
    }
}

#[test]
fn an_expired_or_broken_export_cannot_be_adopted() {
    let server = Server::start();
    run(async {
        let [a, b] = [(); 2].map(|()| async_client_of(std::slice::from_ref(&server)));
        let short = Client::with_options(server.url(), options_for_ttl(ms(600))).unwrap();
        let export = short.lock("job").ttl(ms(600)).acquire().await.unwrap().export().await.unwrap();
        eventually("it has expired", || !server.exists("lock:{job}"));
        assert_eq!(short.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(leftover_keys(&server).is_empty());
        // A later holder is not affected.
        let lease = take(&a).await;
        assert_eq!(short.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        lease.confirm().await.unwrap();
        // A broken lock cannot be adopted either.
        let export = lease.export().await.unwrap();
        a.break_lock("job").await.unwrap();
        assert_eq!(b.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(leftover_keys(&server).is_empty());
    });
}

#[test]
fn an_adopted_lease_keeps_its_max_hold_and_renew_options() {
    let server = Server::start();
    run(async {
        let [a, b] = [(); 2].map(|()| async_client_of(std::slice::from_ref(&server)));
        let exported = a.lock("job").ttl(TTL).max_hold(ms(2500)).acquire().await.unwrap();
        let taken = b.adopt(&exported.export().await.unwrap()).await.unwrap();
        assert!(taken.remaining() <= ms(2500), "{:?}", taken.remaining());
        assert_eq!(taken.wait_lost(Some(ms(20_000))).await.unwrap(), Some(LostReason::MaxHold));
        b.break_lock("job").await.unwrap();
        let exported = a.lock("job").ttl(TTL).renew(false).acquire().await.unwrap();
        let taken = b.adopt(&exported.export().await.unwrap()).await.unwrap();
        assert_eq!(taken.wait_lost(Some(ms(20_000))).await.unwrap(), Some(LostReason::Expired));
    });
}

#[test]
fn adopt_survives_a_lost_reply_and_flushed_scripts() {
    let server = Server::start();
    run(async {
        let [a, other] = [(); 2].map(|()| async_client_with_long_timeout(std::slice::from_ref(&server)));
        let proxy = server.proxy();
        let b = Client::with_options(proxy.url(), options_with_timeout(LONG / 2)).unwrap();
        b.ping(HANG_LIMIT).await.unwrap();
        let export = a.lock("job").ttl(LONG).acquire().await.unwrap().export().await.unwrap();
        server.cmd(&["SCRIPT", "FLUSH"]);
        // The request passes but its reply is cut, so the client resends it.
        proxy.cut_after(usize::MAX, 10);
        let taken = b.adopt(&export).await.unwrap();
        taken.confirm().await.unwrap();
        assert_eq!(other.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(taken.release().await.unwrap());
    });
}

#[test]
fn a_transfer_needs_only_a_majority_of_servers() {
    let servers: [Server; 3] = Server::several();
    run(async {
        let [a, b] = [(); 2].map(|()| async_client_of(&servers));
        servers[0].kill();
        // The lease must outlast the timeout on the frozen server, also on a loaded machine.
        let exported = a.lock("job").ttl(3 * TTL).acquire().await.unwrap();
        let export = exported.export().await.unwrap();
        let taken = b.adopt(&export).await.unwrap();
        servers[1].freeze();
        let error = taken.export().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(taken.held(), "the exporter keeps the lease");
        servers[1].thaw();
        servers[0].start_empty();
        eventually("renewed", || servers[0].exists("lock:{job}"));
        let export = taken.export().await.unwrap();
        servers[0].kill();
        servers[1].kill();
        let error = a.adopt(&export).await.unwrap_err();
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
        assert_eq!(error.servers().len(), 3);
        eventually("the partial adoption is undone", || !servers[2].exists("lock:{job}"));
    });
}

#[test]
fn a_cancelled_adopt_frees_the_lock() {
    let server = Server::start();
    run(async {
        let a = async_client_of(std::slice::from_ref(&server));
        let proxy = server.proxy();
        let b = Client::with_options(proxy.url(), options_with_timeout(LONG / 2)).unwrap();
        b.ping(ms(5000)).await.unwrap();
        // The TTL outlasts the test, so only a release frees the lock.
        let export = a.lock("job").ttl(LONG).acquire().await.unwrap().export().await.unwrap();
        let exported_token = server.get("lock:{job}");
        proxy.delay(ms(100));
        let adopt = start_call(&server, b.adopt(&export));
        eventually("the server has replaced the token", || server.get("lock:{job}") != exported_token);
        drop(adopt);
        eventually("it is free", || !server.exists("lock:{job}"));
        b.close(ms(0)).await.unwrap();
        let error = b.adopt(&export).await.unwrap_err();
        assert_eq!((error.kind(), error.name()), (ErrorKind::Closed, Some("job")), "{error}");
    });
}

#[test]
fn a_bad_export_is_rejected_without_showing_the_owner_token() {
    let server = Server::start();
    run(async {
        let a = async_client_of(std::slice::from_ref(&server));
        let lease = take(&a).await;
        let export = lease.export().await.unwrap();
        let token = server.get("lock:{job}").unwrap();
        for text in ["", "quorlock1-", &export[..40], &format!("{export}!"), "9"] {
            let error = a.adopt(text).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Invalid, "{text}");
            let shown = format!("{error} {error:?}");
            assert!(shown.contains("export") && !shown.contains(&token) && !shown.contains("quorlock1"), "{shown}");
        }
        assert!(!format!("{lease:?}").contains(&token));
        // The lease's TTL is too short for this client's server timeout.
        let slow = quorlock::ClientOptions { server_timeout: Some(TTL), ..Default::default() };
        let slow = Client::with_options(server.url(), slow).unwrap();
        assert_eq!(slow.adopt(&export).await.unwrap_err().kind(), ErrorKind::Invalid);
        // A client with another prefix does not find the lock, and a key of another type is refused.
        let elsewhere = quorlock::ClientOptions { prefix: Some("other:".into()), ..options_for_ttl(TTL) };
        let elsewhere = Client::with_options(server.url(), elsewhere).unwrap();
        assert_eq!(elsewhere.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        server.cmd(&["DEL", "lock:{job}"]);
        server.cmd(&["RPUSH", "lock:{job}", "x"]);
        let error = a.adopt(&export).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Refused && error.to_string().contains("holds a list"), "{error}");
        assert_eq!(a.lock("job").wait(Wait::For(ms(0))).acquire().await.unwrap_err().kind(), ErrorKind::Refused);
    });
}
