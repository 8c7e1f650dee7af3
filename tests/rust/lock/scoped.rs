//! `Lock::run`, async and blocking.

use crate::support::{LONG, async_client, client};
use futures_util::FutureExt;
use quorlock::{Client, ElectionOptions, ErrorKind, Lease, Lock, LockOptions, LostReason, RunOnceOptions};
use quorlock_tests::{Server, eventually, leftover_keys, ms, run};
use std::future::{pending, poll_fn};
use std::panic::AssertUnwindSafe;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Returns a lock of each kind, all of which exclude a second holder.
fn locks(client: &Client) -> [Lock; 4] {
    [
        client.lock("orders"),
        client.lock_all(["orders", "stock"], LockOptions::default()).unwrap(),
        client.rw_lock("orders").unwrap().write(),
        client.semaphore("orders", 4).unwrap().permits(3),
    ]
}

/// Records whether the lease was still held when the work was dropped.
struct Work<'a>(&'a Lease, &'a AtomicBool);

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.1.store(self.0.held(), Ordering::SeqCst);
    }
}

#[test]
fn run_holds_the_lock_during_the_body_and_frees_it_before_returning() {
    let server = Server::start();
    let (ours, theirs) = (async_client(server.url()), async_client(server.url()));
    run(async {
        for (lock, rival) in locks(&ours).into_iter().zip(locks(&theirs)) {
            let body = async |lease: &Lease| {
                assert!(rival.try_acquire().await.unwrap().is_none());
                Err::<(), u64>(lease.fence())
            };
            let fence = lock.run(body).await.unwrap().unwrap_err();
            let next = rival.try_acquire().await.unwrap().expect("the lock is free, although the body has failed");
            assert!(next.fence() > fence);
            next.release().await.unwrap();
        }
    });
}

#[test]
fn readers_run_concurrently() {
    let server = Server::start();
    let reader = async_client(server.url()).rw_lock("prices").unwrap().read().wait(LONG);
    let both = tokio::sync::Barrier::new(2);
    let read = || reader.run(async |_| both.wait().await.is_leader());
    run(async { tokio::try_join!(read(), read()) }).unwrap();
}

#[test]
fn run_does_not_call_the_body_without_the_lock() {
    let server = Server::start();
    let lock = async_client(server.url()).lock("orders").wait(ms(0));
    let _held = run(lock.acquire()).unwrap();
    assert_eq!(run(lock.run(async |_| unreachable!())).unwrap_err().kind(), ErrorKind::Busy);
    let lock = quorlock::blocking::Lock::from(lock);
    assert_eq!(lock.run(|_| unreachable!()).unwrap_err().kind(), ErrorKind::Busy);
}

#[test]
fn a_loss_drops_the_body_and_reports_the_reason() {
    let server = Server::start();
    let (ours, operator) = (async_client(server.url()), async_client(server.url()));
    run(async {
        for lock in locks(&ours) {
            let body = async |lease: &Lease| {
                operator.break_lock("orders").await.unwrap();
                // This finds the loss without waiting for the next renewal.
                lease.confirm().await.unwrap_err();
                pending::<()>().await;
            };
            let error = lock.run(body).await.unwrap_err();
            assert_eq!((error.kind(), error.lost_reason()), (ErrorKind::Lost, Some(LostReason::Taken)), "{error}");
        }
    });
    eventually("the rest of the multi-lock is released", || !server.exists("lock:{stock}"));
}

/// Starts `call`, whose body sets `started`, and polls it again only after the lock has expired, as a paused process does.
fn resume_after_expiry<T>(server: &Server, started: &AtomicBool, call: impl Future<Output = T>) -> T {
    let mut call = Box::pin(call);
    eventually("the body starts", || call.as_mut().now_or_never().is_none() && started.load(Ordering::SeqCst));
    eventually("the lock expires", || !server.exists("lock:{orders}"));
    run(call)
}

/// Sets `started`, and is ready when it is next polled after the loss. Its earlier wait for the loss is over by then.
async fn wait_until_not_held(lease: &Lease, started: &AtomicBool) {
    lease.lost().now_or_never();
    started.store(true, Ordering::SeqCst);
    poll_fn(|_| if lease.held() { Poll::Pending } else { Poll::Ready(()) }).await;
}

fn short_hold() -> LockOptions {
    LockOptions { max_hold: Some(ms(3000)), ..LockOptions::default() }
}

#[test]
fn a_body_that_is_ready_takes_no_step_after_a_loss() {
    let (server, started) = (Server::start(), AtomicBool::new(false));
    let call = async_client(server.url()).lock_with("orders", short_hold()).unwrap().run(async |lease| {
        wait_until_not_held(lease, &started).await;
        unreachable!("the body continues without the lock");
    });
    assert_eq!(resume_after_expiry(&server, &started, call).unwrap_err().lost_reason(), Some(LostReason::MaxHold));
}

/// The deadline has only just passed, so the watchdog has not run yet.
#[test]
fn the_first_poll_after_the_deadline_finds_the_loss() {
    let (server, deadline) = (Server::start(), OnceLock::new());
    let lock = async_client(server.url()).lock_with("orders", short_hold()).unwrap();
    let has_stepped = AtomicBool::new(false);
    let mut call = Box::pin(lock.run(async |lease| {
        let remaining = lease.remaining();
        deadline.set(Instant::now() + remaining + Duration::from_micros(20)).unwrap();
        let mut is_first_poll = true;
        poll_fn(|_| if std::mem::take(&mut is_first_poll) { Poll::Pending } else { Poll::Ready(()) }).await;
        has_stepped.store(true, Ordering::SeqCst);
    }));
    eventually("the body starts", || call.as_mut().now_or_never().is_none() && deadline.get().is_some());
    let remaining = || deadline.wait().saturating_duration_since(Instant::now());
    std::thread::sleep(remaining().saturating_sub(ms(20)));
    while !remaining().is_zero() {}
    let result = call.as_mut().now_or_never().unwrap_or_else(|| run(call));
    assert!(!has_stepped.load(Ordering::SeqCst), "the body continues without the lock");
    assert_eq!(result.unwrap_err().lost_reason(), Some(LostReason::MaxHold));
}

#[test]
fn the_body_of_a_run_once_job_takes_no_step_after_a_loss() {
    let (server, started) = (Server::start(), &AtomicBool::new(false));
    let options = RunOnceOptions { lock: short_hold(), ..RunOnceOptions::default() };
    let job = async_client(server.url()).run_once("orders", LONG, options).unwrap();
    let call = job.run::<quorlock::Error, _>(|lease| async move {
        wait_until_not_held(&lease, started).await;
        unreachable!("the body continues without the lock");
    });
    assert_eq!(resume_after_expiry(&server, started, call).unwrap_err().lost_reason(), Some(LostReason::MaxHold));
}

#[test]
fn a_leader_takes_no_step_after_a_loss() {
    let (server, started) = (Server::start(), &AtomicBool::new(false));
    let options = ElectionOptions { lock: short_hold(), ..ElectionOptions::default() };
    let election = async_client(server.url()).election("orders", options).unwrap();
    let call = election.run(|term| async move {
        if !started.load(Ordering::SeqCst) {
            wait_until_not_held(&term, started).await;
            unreachable!("the body continues after its term");
        }
    });
    resume_after_expiry(&server, started, call).unwrap();
}

#[test]
fn a_leader_that_is_waiting_for_the_loss_can_react_to_it() {
    let (server, started, reacted) = (Server::start(), &AtomicBool::new(false), &AtomicBool::new(false));
    let options = ElectionOptions { lock: short_hold(), ..ElectionOptions::default() };
    let election = async_client(server.url()).election("orders", options).unwrap();
    let call = election.run(|term| async move {
        if !started.swap(true, Ordering::SeqCst) {
            term.lost().await;
            reacted.store(true, Ordering::SeqCst);
        }
    });
    resume_after_expiry(&server, started, call).unwrap();
    assert!(reacted.load(Ordering::SeqCst));
}

#[test]
fn a_loss_that_only_the_release_finds_is_reported() {
    let server = Server::start();
    let delete = || server.cmd(&["DEL", "lock:{orders}"]);
    let from_async = run(async_client(server.url()).lock("orders").run(async |_| delete()));
    for result in [from_async, client(server.url()).lock("orders").run(|_| delete())] {
        assert_eq!(result.unwrap_err().lost_reason(), Some(LostReason::Taken));
    }
}

#[test]
fn an_unconfirmed_release_does_not_discard_the_output() {
    let server = Server::start();
    let proxy = server.proxy();
    let lock = Client::new(proxy.url()).unwrap().lock("orders");
    let body = async |_: &Lease| {
        proxy.refuse();
        "paid"
    };
    assert_eq!(run(lock.run(body)).unwrap(), "paid");
    assert!(server.exists("lock:{orders}"));
}

#[test]
fn cancelling_drops_the_body_before_the_lock_is_released() {
    let server = Server::start();
    let (held_at_drop, (started, has_started)) = (AtomicBool::new(false), oneshot::channel());
    let call = async_client(server.url()).lock("orders").run(async |lease| {
        let _work = Work(lease, &held_at_drop);
        started.send(()).unwrap();
        pending::<()>().await;
    });
    run(async {
        tokio::select! {
            result = call => panic!("{result:?}"),
            _ = has_started => {}
        }
    });
    assert!(held_at_drop.load(Ordering::SeqCst));
    eventually("the lock is released", || leftover_keys(&server).is_empty());
}

#[test]
fn a_panic_releases_the_lock() {
    let server = Server::start();
    let lock = async_client(server.url()).lock("orders").ttl(LONG * 20).wait(LONG);
    assert!(run(AssertUnwindSafe(lock.run(async |_| panic!("in the body"))).catch_unwind()).is_err());
    let lock = quorlock::blocking::Lock::from(lock);
    assert!(std::panic::catch_unwind(AssertUnwindSafe(|| lock.run(|_| panic!("in the body")))).is_err());
    lock.run(|_| ()).unwrap();
}

#[test]
fn closing_the_client_in_the_body_keeps_the_lock_until_the_body_ends() {
    let server = Server::start();
    let client = client(server.url());
    let result = client.lock("orders").run(|_| {
        client.close(ms(0)).unwrap();
        assert!(server.exists("lock:{orders}"));
    });
    assert_eq!(result.unwrap_err().lost_reason(), Some(LostReason::Closed));
    assert!(!server.exists("lock:{orders}"));
}

#[test]
fn run_can_be_spawned_and_nested() {
    async fn audit(client: &Client, outer: &Lease, label: &str) -> quorlock::Result<(u64, usize)> {
        client.lock("orders").within(outer).run(async |inner| (inner.fence(), label.len())).await
    }
    let server = Server::start();
    let client = async_client(server.url());
    let call = client.lock("orders").run(async move |outer| {
        assert_eq!(audit(&client, outer, "paid").await.unwrap(), (outer.fence(), 4));
        outer.confirm().await
    });
    run(async { tokio::spawn(call).await }).unwrap().unwrap().expect("the inner call leaves the lock held");
    assert!(!server.exists("lock:{orders}"));
}

#[test]
fn blocking_run_is_reentrant_if_the_lock_is() {
    let server = Server::start();
    let lock = client(server.url()).lock("orders").reentrant(true).wait(LONG);
    let (outer, inner) = lock.run(|outer| (outer.fence(), lock.run(|inner| inner.fence()).unwrap())).unwrap();
    assert_eq!(outer, inner);
    assert!(!server.exists("lock:{orders}"));
}
