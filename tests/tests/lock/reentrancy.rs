//! Acquires that name their outer lease with `within`. The scenarios cover what all languages share.

use quorlock::blocking::{Begun, Client};
use quorlock::{ElectionOptions, ErrorKind, RunOnceOptions};
use quorlock_tests::{Server, eventually, ms};
use std::sync::{Barrier, mpsc};

#[test]
fn a_callback_that_was_set_before_the_nesting_still_runs() {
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
fn an_entry_that_races_with_the_release_either_fails_or_keeps_the_lock() {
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
    let Begun::Ours(lease) = job.begin().unwrap() else { panic!("it has not run yet") };
    let inner = client.lock("report").within(&lease).acquire().unwrap();
    job.finish(&lease, Some(b"done")).unwrap();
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
    let job = |name| client.run_once(name, ms(1000), RunOnceOptions::default()).unwrap().within(&outer).begin();
    let campaign = |name| client.election(name, ElectionOptions::default()).unwrap().within(&outer).campaign();
    assert_eq!(job("a").unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(campaign("a").unwrap_err().kind(), ErrorKind::Invalid);
    assert!(job("b").is_ok() && campaign("c").is_ok());
    assert!(outer.release().unwrap() && !server.exists("lock:{a}"));
}
