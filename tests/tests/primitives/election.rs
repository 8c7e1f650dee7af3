//! Leader election on real servers.

use quorlock::{Client, ElectionOptions, ErrorKind, LockOptions, Wait};
use quorlock_tests::{Server, all_have, eventually, left, ms, patient, run, waiting};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

fn client(servers: &[Server], ttl: Duration) -> Client {
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    Client::with_options(urls, quorlock::ClientOptions { ttl: Some(ttl), ..patient(ttl) }).unwrap()
}

fn labelled(label: &str) -> ElectionOptions {
    let lock = LockOptions { label: Some(label.to_owned()), ..LockOptions::default() };
    ElectionOptions { lock, ..ElectionOptions::default() }
}

#[test]
fn one_leads_resigns_and_the_next_leads_another_term() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (client(&servers, ms(30_000)), client(&servers, ms(30_000)));
            let (a, b) = (a.election("sched", labelled("a")).unwrap(), b.election("sched", labelled("b")).unwrap());
            let watch = b.watch();
            assert_eq!(b.leader().await.unwrap(), None);
            assert_eq!(watch.next().await.unwrap(), None, "nobody yet");
            let first = a.campaign().await.unwrap();
            let seen = watch.next().await.unwrap().expect("somebody leads");
            assert_eq!((seen.fence, seen.holder.unwrap().label.as_deref()), (Some(first.fence()), Some("a")));

            all_have(&servers, "sched");
            let standby = b.clone();
            let standby = tokio::spawn(async move { standby.campaign().await });
            eventually("it waits", || servers.iter().all(|server| waiting(server, "sched") == 1));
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
fn after_a_leader_was_lost_nobody_leads_for_the_lock_delay() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (ttl, delay) = (ms(1000), ms(1500));
            let options = ElectionOptions { lock_delay: Some(delay), ..ElectionOptions::default() };
            let a = client(&servers, ttl).election("sched", options.clone()).unwrap();
            let b = client(&servers, ttl).election("sched", options).unwrap();
            let lost = a.campaign().await.unwrap();
            lost.abandon();
            let abandoned = Instant::now();
            // It was taken at most this long ago, and not renewed since.
            let next = b.campaign().await.unwrap();
            assert!(abandoned.elapsed() > delay, "{:?}", abandoned.elapsed());
            assert!(next.fence() > lost.fence());
            // Who resigns keeps nobody waiting.
            assert!(next.release().await.unwrap());
            let resigned = Instant::now();
            a.campaign().await.unwrap().release().await.unwrap();
            assert!(resigned.elapsed() < delay);
            eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
        });
    }
}

#[test]
fn while_the_lock_delay_lasts_nobody_is_shown_as_the_leader() {
    let servers = [Server::start()];
    run(async {
        let options = ElectionOptions { lock_delay: Some(ms(60_000)), ..ElectionOptions::default() };
        let election = client(&servers, ms(500)).election("sched", options).unwrap();
        election.campaign().await.unwrap().abandon();
        let patience = Instant::now() + ms(10_000);
        while election.leader().await.unwrap().is_some() {
            assert!(Instant::now() < patience);
            tokio::time::sleep(ms(10)).await;
        }
        assert!(servers[0].pttl("lock:{sched}") > 30_000);
    });
}

#[test]
fn run_campaigns_again_after_each_loss_and_through_outages() {
    let servers = [Server::start()];
    run(async {
        let election = client(&servers, ms(1000)).election("sched", ElectionOptions::default()).unwrap();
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
        client(&servers, ms(1000)).break_lock("sched").await.unwrap();
        eventually("it leads again", || terms.load(Ordering::SeqCst) == 2);
        servers[0].kill();
        // Longer than a TTL: a campaign without a limit would tell of it.
        tokio::time::sleep(ms(1500)).await;
        servers[0].start_empty();
        let fence = led.await.unwrap().unwrap();
        assert_eq!(terms.load(Ordering::SeqCst), 3);
        assert!(fence > 0);
        eventually("it has resigned", || left(&servers[0]).is_empty());
    });
}

#[test]
fn a_watch_can_be_ended() {
    let servers = [Server::start()];
    run(async {
        let client = client(&servers, ms(30_000));
        let watch = client.election("sched", ElectionOptions::default()).unwrap().watch();
        assert_eq!(watch.next().await.unwrap(), None);
        let (ended, ()) = tokio::join!(watch.next(), async { client.interrupt() });
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::Cancelled);
        let (ended, ()) = tokio::join!(watch.next(), async { client.close(ms(0)).await.unwrap() });
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn wrong_options_are_told_before_anything_is_sent() {
    let servers = [Server::start()];
    let client = client(&servers, ms(1000));
    let long = Duration::from_secs(400 * 24 * 3600);
    let error = client.election("x", ElectionOptions { lock_delay: Some(long), ..Default::default() }).unwrap_err();
    assert!(error.kind() == ErrorKind::Invalid && error.message().starts_with("lock_delay = "), "{error}");
    let lock = LockOptions { wait: Some(Wait::For(long)), ..Default::default() };
    let error = client.election("x", ElectionOptions { lock, ..Default::default() }).unwrap_err();
    assert!(error.message().starts_with("wait = "), "{error}");
}
