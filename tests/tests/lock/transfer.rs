//! A held lease given away to another client: one holder, one fence, one adopter, whatever fails.

use quorlock::{Client, ErrorKind, Lease, LostReason, Outcome, Wait};
use quorlock_tests::{Server, all_have, eventually, left, ms, patient, run, waiting};
use std::time::{Duration, Instant};

const TTL: Duration = ms(3000);

fn client(servers: &[Server]) -> Client {
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    Client::with_options(urls, patient(TTL)).unwrap()
}

async fn take(client: &Client) -> Lease {
    client.lock("job").ttl(TTL).acquire().await.unwrap()
}

#[test]
fn it_goes_on_elsewhere_with_the_same_fence() {
    for n in [1, 2, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (client(&servers), client(&servers));
            let given = a.lock("job").ttl(TTL).label("nightly ü").acquire().await.unwrap();
            let export = given.export().await.unwrap();
            assert!(!given.held() && given.remaining() == ms(0) && given.released());
            assert_eq!((given.lost_reason(), given.ended().await), (None, None));
            let error = given.ensure_held().unwrap_err();
            assert!(error.kind() == ErrorKind::Closed && error.to_string().contains("was exported"), "{error}");
            for error in [
                given.confirm().await.unwrap_err(),
                given.extend(None).await.unwrap_err(),
                given.export().await.unwrap_err(),
            ] {
                assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
            }
            assert!(!given.release().await.unwrap(), "there is nothing to release any more");
            assert_eq!(b.lock("job").try_acquire().await.unwrap().map(|lease| lease.fence()), None);

            let taken = b.adopt(&export).await.unwrap();
            drop(given);
            assert_eq!((taken.name(), taken.ttl(), taken.held()), ("job", TTL, true));
            assert!(taken.remaining() > ms(1500) && taken.remaining() < TTL, "{:?}", taken.remaining());
            let info = a.inspect("job").await.unwrap();
            assert_eq!((info.fence, info.holder.unwrap().label), (Some(taken.fence()), Some("nightly ü".to_owned())));
            // Renewed by whoever has it.
            let until = Instant::now() + TTL + ms(500);
            while Instant::now() < until {
                assert!(taken.held());
                tokio::time::sleep(ms(50)).await;
            }
            taken.confirm().await.unwrap();

            for client in [&a, &b] {
                let second = client.adopt(&export).await.unwrap_err();
                assert_eq!((second.kind(), second.name()), (ErrorKind::Lost, Some("job")), "{second}");
            }
            assert!(taken.held() && taken.confirm().await.is_ok(), "the second has not touched it");
            // On and on.
            let again = a.adopt(&taken.export().await.unwrap()).await.unwrap();
            assert_eq!(again.fence(), taken.fence());
            assert!(again.release().await.unwrap());
            eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
            assert!(take(&a).await.fence() > taken.fence());
        });
    }
}

#[test]
fn those_who_wait_are_served_after_the_adopter() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let [a, b, c] = [client(&servers), client(&servers), client(&servers)];
            let given = take(&a).await;
            all_have(&servers, "job");
            let waiter = tokio::spawn(async move { take(&c).await.fence() });
            eventually("it waits", || servers.iter().all(|server| waiting(server, "job") == 1));
            let taken = b.adopt(&given.export().await.unwrap()).await.unwrap();
            assert!(!waiter.is_finished());
            assert!(taken.release().await.unwrap());
            assert!(waiter.await.unwrap() > taken.fence());
        });
    }
}

#[test]
fn one_of_many_adopters_gets_it() {
    for n in [1, 3, 5] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let clients: Vec<_> = (0..8).map(|_| client(&servers)).collect();
            for _ in 0..5 {
                let export = take(&clients[0]).await.export().await.unwrap();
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
                // Of several servers none may have been given a majority; then they are free again.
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
fn what_nobody_adopts_runs_out() {
    let server = Server::start();
    run(async {
        let [a, b] = [(); 2].map(|()| client(std::slice::from_ref(&server)));
        let short = Client::with_options(server.url(), patient(ms(600))).unwrap();
        let export = short.lock("job").ttl(ms(600)).acquire().await.unwrap().export().await.unwrap();
        eventually("it has run out", || !server.exists("lock:{job}"));
        assert_eq!(short.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(left(&server).is_empty());
        // Others who have it are not touched.
        let lease = take(&a).await;
        assert_eq!(short.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        lease.confirm().await.unwrap();
        // Nor is who broke it.
        let export = lease.export().await.unwrap();
        a.break_lock("job").await.unwrap();
        assert_eq!(b.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(left(&server).is_empty());
    });
}

#[test]
fn limits_travel_with_it() {
    let server = Server::start();
    run(async {
        let [a, b] = [(); 2].map(|()| client(std::slice::from_ref(&server)));
        let given = a.lock("job").ttl(TTL).max_hold(ms(2500)).acquire().await.unwrap();
        let taken = b.adopt(&given.export().await.unwrap()).await.unwrap();
        assert!(taken.remaining() <= ms(2500), "{:?}", taken.remaining());
        assert_eq!(taken.wait_lost(Some(ms(20_000))).await.unwrap(), Some(LostReason::MaxHold));
        b.break_lock("job").await.unwrap();
        let given = a.lock("job").ttl(TTL).renew(false).acquire().await.unwrap();
        let taken = b.adopt(&given.export().await.unwrap()).await.unwrap();
        assert_eq!(taken.wait_lost(Some(ms(20_000))).await.unwrap(), Some(LostReason::Expired));
    });
}

#[test]
fn the_answer_may_be_lost_and_the_scripts_forgotten() {
    let server = Server::start();
    run(async {
        let [a, other] = [(); 2].map(|()| client(std::slice::from_ref(&server)));
        let proxy = server.proxy();
        let b = Client::with_options(proxy.url(), patient(TTL)).unwrap();
        b.ping(ms(5000)).await.unwrap();
        let export = take(&a).await.export().await.unwrap();
        server.cmd(&["SCRIPT", "FLUSH"]);
        // The request passes, the reply does not; the same is asked again.
        proxy.cut_after(usize::MAX, 10);
        let taken = b.adopt(&export).await.unwrap();
        taken.confirm().await.unwrap();
        assert_eq!(other.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(taken.release().await.unwrap());
    });
}

#[test]
fn a_minority_of_servers_may_be_down_and_a_majority_is_told() {
    let servers: [Server; 3] = Server::several();
    run(async {
        let [a, b] = [(); 2].map(|()| client(&servers));
        servers[0].kill();
        let given = take(&a).await;
        let export = given.export().await.unwrap();
        let taken = b.adopt(&export).await.unwrap();
        servers[1].freeze();
        let error = taken.export().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(taken.held(), "it goes on here");
        servers[1].thaw();
        servers[0].start_empty();
        eventually("renewed", || servers[0].exists("lock:{job}"));
        let export = taken.export().await.unwrap();
        servers[0].kill();
        servers[1].kill();
        let error = a.adopt(&export).await.unwrap_err();
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
        assert_eq!(error.servers().len(), 3);
        eventually("what was taken over is free", || !servers[2].exists("lock:{job}"));
    });
}

#[test]
fn one_that_is_dropped_half_way_frees_it() {
    let server = Server::start();
    run(async {
        let a = client(std::slice::from_ref(&server));
        let proxy = server.proxy();
        let b = Client::with_options(proxy.url(), patient(TTL)).unwrap();
        b.ping(ms(5000)).await.unwrap();
        let export = take(&a).await.export().await.unwrap();
        proxy.delay(ms(100));
        assert!(tokio::time::timeout(ms(50), b.adopt(&export)).await.is_err());
        eventually("it is free", || !server.exists("lock:{job}"));
        b.close(ms(0)).await.unwrap();
        let error = b.adopt(&export).await.unwrap_err();
        assert_eq!((error.kind(), error.name()), (ErrorKind::Closed, Some("job")), "{error}");
    });
}

#[test]
fn secrets_are_not_told() {
    let server = Server::start();
    run(async {
        let a = client(std::slice::from_ref(&server));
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
        // The TTL is too short for a client that waits so long for a server.
        let slow = quorlock::ClientOptions { server_timeout: Some(TTL), ..Default::default() };
        let slow = Client::with_options(server.url(), slow).unwrap();
        assert_eq!(slow.adopt(&export).await.unwrap_err().kind(), ErrorKind::Invalid);
        // Other keys, and a key of another kind.
        let elsewhere = quorlock::ClientOptions { prefix: Some("other:".into()), ..patient(TTL) };
        let elsewhere = Client::with_options(server.url(), elsewhere).unwrap();
        assert_eq!(elsewhere.adopt(&export).await.unwrap_err().kind(), ErrorKind::Lost);
        server.cmd(&["DEL", "lock:{job}"]);
        server.cmd(&["RPUSH", "lock:{job}", "x"]);
        let error = a.adopt(&export).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Refused && error.to_string().contains("holds a list"), "{error}");
        assert_eq!(a.lock("job").wait(Wait::For(ms(0))).acquire().await.unwrap_err().kind(), ErrorKind::Refused);
    });
}
