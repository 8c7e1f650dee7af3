//! Leader election.

use crate::support::{LONG, async_client_with_ttl};
use quorlock::{Client, ClientOptions, ElectionOptions, ErrorKind, LockOptions, LostReason, Wait};
use quorlock_tests::{
    Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, run, wait_until_held_on_all,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

fn labelled(label: &str) -> ElectionOptions {
    let lock = LockOptions { label: Some(label.to_owned()), ..LockOptions::default() };
    ElectionOptions { lock, ..ElectionOptions::default() }
}

fn client_with(urls: Vec<String>, ttl: Duration) -> Client {
    Client::with_options(urls, ClientOptions { ttl: Some(ttl), ..options_for_ttl(ttl) }).unwrap()
}

#[test]
fn the_standby_leads_a_new_term_when_the_leader_resigns() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (async_client_with_ttl(&servers, ms(30_000)), async_client_with_ttl(&servers, ms(30_000)));
            let (a, b) = (a.election("sched", labelled("a")).unwrap(), b.election("sched", labelled("b")).unwrap());
            let watch = b.watch();
            assert_eq!(b.leader().await.unwrap(), None);
            assert_eq!(watch.next().await.unwrap(), None, "nobody yet");
            let first = a.campaign().await.unwrap();
            let seen = watch.next().await.unwrap().expect("somebody leads");
            assert_eq!((seen.fence, seen.holder.unwrap().label.as_deref()), (Some(first.fence()), Some("a")));

            wait_until_held_on_all(&servers, "sched");
            let standby = b.clone();
            let standby = tokio::spawn(async move { standby.campaign().await });
            eventually("it waits", || servers.iter().all(|server| queue_length(server, "sched") == 1));
            assert!(first.release().await.unwrap());
            let second = standby.await.unwrap().unwrap();
            assert!(second.fence() > first.fence());
            let leader = a.leader().await.unwrap().unwrap();
            assert_eq!((leader.fence, leader.holder.unwrap().label.as_deref()), (Some(second.fence()), Some("b")));
            assert_eq!(watch.next().await.unwrap().unwrap().fence, Some(second.fence()));
            second.release().await.unwrap();
            assert_eq!(watch.next().await.unwrap(), None);
        });
    }
}

#[test]
fn nobody_leads_during_the_lock_delay_after_a_lost_leader() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (ttl, delay) = (ms(3000), ms(3500));
            let options = ElectionOptions { lock_delay: Some(delay), ..ElectionOptions::default() };
            let a = async_client_with_ttl(&servers, ttl).election("sched", options.clone()).unwrap();
            let b = async_client_with_ttl(&servers, ttl).election("sched", options).unwrap();
            let lost = a.campaign().await.unwrap();
            lost.abandon();
            let abandoned = Instant::now();
            // The lock was acquired before `abandoned`, and has not been renewed since.
            let next = b.campaign().await.unwrap();
            assert!(abandoned.elapsed() > delay, "{:?}", abandoned.elapsed());
            assert!(next.fence() > lost.fence());
            // A leader that resigns causes no delay.
            assert!(next.release().await.unwrap());
            let resigned = Instant::now();
            a.campaign().await.unwrap().release().await.unwrap();
            assert!(resigned.elapsed() < delay);
            eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
        });
    }
}

#[test]
fn no_leader_is_reported_during_the_lock_delay() {
    let servers = [Server::start()];
    run(async {
        let options = ElectionOptions { lock_delay: Some(ms(60_000)), ..ElectionOptions::default() };
        let election = async_client_with_ttl(&servers, ms(500)).election("sched", options).unwrap();
        election.campaign().await.unwrap().abandon();
        let deadline = Instant::now() + ms(10_000);
        while election.leader().await.unwrap().is_some() {
            assert!(Instant::now() < deadline);
            tokio::time::sleep(ms(10)).await;
        }
        assert!(servers[0].pttl("lock:{sched}") > 30_000);
    });
}

#[test]
fn the_lock_delay_applies_after_max_hold_even_if_the_lease_is_released() {
    let servers = Server::several::<1>();
    run(async {
        let delay = ms(1500);
        let lock = LockOptions { max_hold: Some(ms(2000)), ..LockOptions::default() };
        let options = ElectionOptions { lock, lock_delay: Some(delay) };
        let lease =
            async_client_with_ttl(&servers, ms(2000)).election("a", options.clone()).unwrap().campaign().await.unwrap();
        assert_eq!(lease.lost().await, LostReason::MaxHold);
        let lost = Instant::now();
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
        let _next = async_client_with_ttl(&servers, ms(2000)).election("a", options).unwrap().campaign().await.unwrap();
        assert!(lost.elapsed() >= delay, "{:?}", lost.elapsed());
    });
}

#[test]
fn resigning_during_an_outage_skips_the_lock_delay() {
    let servers = Server::several::<1>();
    let proxy = servers[0].proxy();
    run(async {
        let options = ElectionOptions { lock_delay: Some(LONG), ..ElectionOptions::default() };
        let leader = client_with(vec![proxy.url()], ms(1000));
        let lease = leader.election("a", options.clone()).unwrap().campaign().await.unwrap();
        proxy.refuse();
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Unavailable);
        // This is longer than the TTL, after which the release of a plain lock is no longer retried.
        tokio::time::sleep(ms(1500)).await;
        assert!(servers[0].exists("lock:{a}"));
        proxy.pass();
        eventually("it is free", || !servers[0].exists("lock:{a}"));
    });
}

#[test]
fn run_campaigns_again_after_each_loss_and_through_outages() {
    let servers = [Server::start()];
    run(async {
        let election = async_client_with_ttl(&servers, ms(1000)).election("sched", ElectionOptions::default()).unwrap();
        let terms = Arc::new(AtomicUsize::new(0));
        let (running, counted) = (election.clone(), terms.clone());
        let led = tokio::spawn(async move {
            running
                .run(|lease| {
                    let term = counted.fetch_add(1, Ordering::SeqCst);
                    async move {
                        if term < 2 {
                            std::future::pending::<()>().await;
                        }
                        lease.fence()
                    }
                })
                .await
        });
        eventually("it leads", || terms.load(Ordering::SeqCst) == 1);
        async_client_with_ttl(&servers, ms(1000)).break_lock("sched").await.unwrap();
        eventually("it leads again", || terms.load(Ordering::SeqCst) == 2);
        servers[0].kill();
        // The outage is longer than a TTL, after which a plain campaign would fail.
        tokio::time::sleep(ms(1500)).await;
        servers[0].start_empty();
        let fence = led.await.unwrap().unwrap();
        assert_eq!(terms.load(Ordering::SeqCst), 3);
        assert!(fence > 0);
        eventually("it has resigned", || leftover_keys(&servers[0]).is_empty());
    });
}

#[test]
fn interrupt_and_close_end_a_watch() {
    let servers = [Server::start()];
    run(async {
        let client = async_client_with_ttl(&servers, ms(30_000));
        let watch = client.election("sched", ElectionOptions::default()).unwrap().watch();
        assert_eq!(watch.next().await.unwrap(), None);
        let (ended, ()) = tokio::join!(watch.next(), async { client.interrupt() });
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::Cancelled);
        let (ended, ()) = tokio::join!(watch.next(), async { client.close(ms(0)).await.unwrap() });
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn a_cancelled_watch_reports_the_leader_on_the_next_call() {
    let servers = Server::several::<1>();
    run(async {
        let election = async_client_with_ttl(&servers, LONG).election("a", ElectionOptions::default()).unwrap();
        let watch = election.watch();
        assert_eq!(watch.next().await.unwrap(), None);
        let lease = election.campaign().await.unwrap();
        {
            let mut next = Box::pin(watch.next());
            assert!(tokio::time::timeout(Duration::ZERO, &mut next).await.is_err());
            // The watch polls once a second. The result of that poll is dropped with the future.
            tokio::time::sleep(ms(1500)).await;
        }
        let leader =
            tokio::time::timeout(ms(10_000), watch.next()).await.expect("the watch reports the leader").unwrap();
        assert_eq!(leader.unwrap().fence, Some(lease.fence()));
    });
}

#[test]
fn invalid_options_are_rejected() {
    let servers = [Server::start()];
    let client = async_client_with_ttl(&servers, ms(1000));
    let long = Duration::from_secs(400 * 24 * 3600);
    let error = client.election("x", ElectionOptions { lock_delay: Some(long), ..Default::default() }).unwrap_err();
    assert!(error.kind() == ErrorKind::Invalid && error.message().starts_with("lock_delay = "), "{error}");
    let lock = LockOptions { wait: Some(Wait::For(long)), ..Default::default() };
    let error = client.election("x", ElectionOptions { lock, ..Default::default() }).unwrap_err();
    assert!(error.message().starts_with("wait = "), "{error}");
}
