//! Leader election.

use crate::support::{LONG, async_client_with_ttl, start_call};
use quorlock::{ElectionOptions, ErrorKind, LockOptions, Wait};
use quorlock_tests::{Server, eventually, leftover_keys, ms, queue_length, run, wait_until_held_on_all};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

fn labelled(label: &str) -> ElectionOptions {
    let lock = LockOptions { label: Some(label.to_owned()), ..LockOptions::default() };
    ElectionOptions { lock, ..ElectionOptions::default() }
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
        let mut monitor = servers[0].monitor();
        let next = start_call(&servers[0], watch.next());
        eventually("the watch polls", || monitor.calls() > 0);
        // Replies come in order, so the watch now has the result of its poll, which is dropped with the future.
        election.leader().await.unwrap();
        drop(next);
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
