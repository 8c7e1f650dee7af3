//! Reentrant locks, and nested acquires with `within`. The scenarios `reentrant*` and `within*` cover the rules that
//! all languages share.

use crate::support::client;
use quorlock::blocking::Client;
use quorlock::bridge::block_on;
use quorlock::{Begun, ElectionOptions, ErrorKind, RunOnceOptions};
use quorlock_tests::{Server, eventually, ms};
use std::sync::{Barrier, mpsc};

#[test]
fn the_thread_owns_a_reentrant_lock_and_the_last_drop_releases_it() {
    let server = Server::start();
    let lock = client(server.url()).lock("job").reentrant(true).ttl(ms(60_000));
    let outer = lock.acquire().unwrap();
    let inner = lock.try_acquire().unwrap().unwrap();
    assert_eq!(inner.fence(), outer.fence());
    assert!(std::thread::scope(|scope| scope.spawn(|| lock.try_acquire().unwrap().is_none()).join().unwrap()));
    drop(outer);
    inner.confirm().unwrap();
    drop(inner);
    eventually("the lock is free", || !server.exists("lock:{job}"));
}

#[test]
fn tasks_on_one_thread_exclude_each_other() {
    let server = Server::start();
    let lock = client(server.url()).lock("job").reentrant(true);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let try_in_a_task = || {
        let lock = lock.clone();
        runtime.block_on(runtime.spawn(async move { lock.try_acquire().unwrap() })).unwrap()
    };
    let first = try_in_a_task();
    assert!(first.is_some() && try_in_a_task().is_none());
}

#[test]
fn a_semaphore_cannot_be_reentrant() {
    let server = Server::start();
    let error = client(server.url()).semaphore("pool", 2).unwrap().permit().reentrant(true).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("semaphore"), "{error}");
}

#[test]
fn a_loss_callback_set_before_nesting_still_runs() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let outer = client.lock_all(["a", "b"], Default::default()).unwrap().acquire().unwrap();
    let (sender, calls) = mpsc::channel();
    let on_lost = |lease: &quorlock::blocking::Lease, name| {
        let sender = sender.clone();
        lease.as_async().on_lost(Some(Box::new(move |_| sender.send(name).unwrap())));
    };
    on_lost(&outer, "outer");
    let inner = client.lock("a").within(&outer).acquire().unwrap();
    on_lost(&inner, "inner");
    client.break_lock("b").unwrap();
    assert_eq!(outer.confirm().unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!([(); 2].map(|()| calls.recv_timeout(ms(20_000)).unwrap()), ["inner", "outer"]);
}

#[test]
fn a_nested_acquire_that_races_with_the_release_either_fails_or_keeps_the_lock() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    for _ in 0..300 {
        let (outer, start) = (client.lock("a").acquire().unwrap(), Barrier::new(2));
        let entered = std::thread::scope(|scope| {
            scope.spawn(|| (start.wait(), outer.release().unwrap()));
            start.wait();
            client.lock("a").within(&outer).acquire()
        });
        match entered {
            Ok(inner) => assert!(inner.confirm().is_ok() && inner.release().unwrap()),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Invalid),
        }
        assert!(!server.exists("lock:{a}"));
    }
}

#[test]
fn a_finished_job_keeps_its_lock_for_nested_work() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let job = client.run_once("report", ms(60_000), RunOnceOptions::default()).unwrap();
    let Begun::Ours(lease) = block_on(job.as_ref().begin()).unwrap() else { panic!("it has not run yet") };
    let lease = quorlock::blocking::Lease::from(lease);
    let inner = client.lock("report").within(&lease).acquire().unwrap();
    block_on(job.as_ref().finish(lease.as_ref(), Some(b"done"))).unwrap();
    assert_eq!(job.result().unwrap(), Some(Some(b"done".to_vec())));
    assert!(!lease.held() && inner.confirm().is_ok());
    drop(inner);
    eventually("the lock is free", || !server.exists("lock:{report}"));
}

#[test]
fn a_job_or_an_election_cannot_share_the_outer_lease() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let outer = client.lock("a").acquire().unwrap();
    let job = |name| {
        client
            .run_once(name, ms(1000), RunOnceOptions::default())
            .unwrap()
            .within(&outer)
            .run(|_| Ok::<_, quorlock::Error>(None))
    };
    let campaign = |name| client.election(name, ElectionOptions::default()).unwrap().within(&outer).campaign();
    assert_eq!(job("a").unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(campaign("a").unwrap_err().kind(), ErrorKind::Invalid);
    assert!(job("b").is_ok() && campaign("c").is_ok());
    assert!(outer.release().unwrap() && !server.exists("lock:{a}"));
}
