//! `get_or_run`, async and blocking.

use crate::support::{LONG, assert_no_keys_remain, async_client, client};
use futures_util::{FutureExt, future::join_all};
use quorlock::{Client, ErrorKind, Lease, Lock, LockOptions};
use quorlock_tests::{Server, ms, run};
use std::error::Error;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Barrier, OnceLock};
use tokio::sync::Semaphore;

type Outcome = quorlock::Result<Result<u32, &'static str>>;
type Call<'a> = Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

/// Its `make` waits for a permit of `proceed`, and adds one to `running` before that.
struct Store {
    value: OnceLock<u32>,
    runs: AtomicUsize,
    running: Semaphore,
    proceed: Semaphore,
}

impl Store {
    fn new() -> Store {
        Store { value: OnceLock::new(), runs: 0.into(), running: Semaphore::new(0), proceed: Semaphore::new(0) }
    }

    fn call(&self, lock: &Lock, result: Result<u32, &'static str>) -> Call<'_> {
        let make = async move |_: &Lease| {
            self.runs.fetch_add(1, Ordering::SeqCst);
            self.running.add_permits(1);
            self.proceed.acquire().await.unwrap().forget();
            result.inspect(|value| self.value.set(*value).unwrap())
        };
        Box::pin(lock.get_or_run(|| async { Ok(self.value.get().copied()) }, make))
    }

    /// Returns a call that is running `make`.
    async fn start(&self, lock: &Lock, result: Result<u32, &'static str>) -> Call<'_> {
        let mut call = self.call(lock, result);
        tokio::select! {
            outcome = &mut call => panic!("{outcome:?}"),
            permit = self.running.acquire() => permit.unwrap().forget(),
        }
        call
    }

    /// Returns a call that waits in its client's queue.
    fn queue(&self, lock: &Lock) -> Call<'_> {
        let mut call = self.call(lock, Ok(2));
        assert!(call.as_mut().now_or_never().is_none());
        call
    }
}

fn error_kind(outcome: Outcome) -> ErrorKind {
    outcome.unwrap_err().kind()
}

#[test]
fn a_hit_needs_no_server() {
    let client = Client::new(Server::start().url()).unwrap();
    let hit = client.get_or_run("a", async || Ok(Some(1)), async |_| Err("it ran"));
    assert_eq!(run(hit).unwrap(), Ok(1));
    let client = quorlock::blocking::Client::from(client);
    assert_eq!(client.get_or_run("a", || Ok(Some(1)), |_| Err("it ran")).unwrap(), Ok(1));
}

#[test]
fn an_invalid_lock_is_refused_before_read() {
    let client = Client::new(Server::start().url()).unwrap();
    let locks = [
        client.lock(""),
        client.lock("a").ttl(ms(0)),
        client.lock_all(["a", "b"], LockOptions::default()).unwrap(),
        client.rw_lock("a").unwrap().read(),
        client.semaphore("a", 2).unwrap().permits(1),
    ];
    for lock in locks {
        assert_eq!(error_kind(run(lock.get_or_run(async || unreachable!(), async |_| Ok(1)))), ErrorKind::Invalid);
        let lock = quorlock::blocking::Lock::from(lock);
        assert_eq!(error_kind(lock.get_or_run(|| unreachable!(), |_| Ok(1))), ErrorKind::Invalid);
    }
}

#[test]
fn one_caller_takes_the_lock_and_the_others_read() {
    let (server, store) = (Server::start(), Store::new());
    let client = async_client(server.url());
    let lock = client.lock("a").wait(LONG);
    run(async {
        let mut calls = vec![store.start(&lock, Ok(1)).await];
        calls.extend((0..100).map(|_| store.queue(&lock)));
        store.proceed.add_permits(1);
        assert!(join_all(calls).await.into_iter().all(|outcome| outcome.unwrap() == Ok(1)));
    });
    assert_eq!((store.runs.into_inner(), client.stats().acquired), (1, 1));
    assert_no_keys_remain(&[server]);
}

#[test]
fn the_callers_that_waited_share_a_failure() {
    let (server, store) = (Server::start(), Store::new());
    let lock = async_client(server.url()).lock("a").wait(LONG);
    run(async {
        let (first, second) = (store.start(&lock, Err("no quota")).await, store.queue(&lock));
        store.proceed.add_permits(2);
        assert_eq!(first.await.unwrap(), Err("no quota"));
        let shared = second.await.unwrap_err();
        assert_eq!((shared.kind(), shared.name()), (ErrorKind::Conflict, Some("a")));
        assert_eq!(shared.source().unwrap().to_string(), "no quota");
        assert_eq!(store.call(&lock, Ok(3)).await.unwrap(), Ok(3));
    });
}

#[test]
fn callers_can_leave_at_any_point() {
    let (server, store) = (Server::start(), Store::new());
    let client = async_client(server.url());
    let lock = client.lock("a").wait(LONG);
    run(async {
        let making = store.start(&lock, Ok(1)).await;
        let [waiting, never_polled_again, last] = [(); 3].map(|()| store.queue(&lock));
        assert_eq!(error_kind(store.call(&lock.clone().wait(ms(50)), Ok(1)).await), ErrorKind::Busy);
        drop((waiting, making));
        store.proceed.add_permits(1);
        assert_eq!(last.await.unwrap(), Ok(2));
        drop(never_polled_again);
    });
    assert_no_keys_remain(&[server]);
}

#[test]
fn an_interrupt_ends_the_waiters_but_not_make() {
    let (server, store) = (Server::start(), Store::new());
    let client = async_client(server.url());
    let lock = client.lock("a").wait(LONG);
    run(async {
        let (making, waiting) = (store.start(&lock, Ok(1)).await, store.queue(&lock));
        client.interrupt();
        assert_eq!(error_kind(waiting.await), ErrorKind::Cancelled);
        store.proceed.add_permits(1);
        assert_eq!(making.await.unwrap(), Ok(1));
    });
}

#[test]
fn threads_of_two_clients_run_make_once() {
    let server = Server::start();
    let clients = [client(server.url()), client(server.url())];
    let (value, missed) = (OnceLock::new(), Barrier::new(16));
    let call = |index: usize| {
        let mut is_first = true;
        let read = || {
            let found = value.get().copied();
            if std::mem::take(&mut is_first) {
                missed.wait();
            }
            Ok(found)
        };
        clients[index % 2].get_or_run("a", read, |_| value.set(index).map(|()| index)).unwrap()
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..16).map(|index| scope.spawn(move || call(index))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(results, [Ok(value.into_inner().unwrap()); 16]);
}

#[test]
fn a_holder_enters_its_own_lock() {
    let server = Server::start();
    let lock = client(server.url()).lock("a").wait(LONG).reentrant(true);
    let fence_under =
        |lock: &quorlock::blocking::Lock| lock.get_or_run(|| Ok(None), |lease| Ok::<_, u8>(lease.fence()));
    let nest = |outer: &quorlock::blocking::Lease| {
        assert_eq!(fence_under(&lock).unwrap(), Ok(outer.fence()));
        assert_eq!(fence_under(&lock.clone().reentrant(false).within(outer)).unwrap(), Ok(outer.fence()));
        Ok::<_, u8>(())
    };
    lock.get_or_run(|| Ok(None), nest).unwrap().unwrap();
    assert_no_keys_remain(&[server]);
}
