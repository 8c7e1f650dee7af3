//! Helpers for the tests of restricted and failing servers.

use crate::support::client;
use quorlock::blocking::{Client, Lease};
use quorlock::log::{Event, Level};
use quorlock::{Error, ErrorKind};
use quorlock_tests::{events, ms};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Returns the error of an acquire that is expected to fail, although the lock is free.
pub fn acquire_error(url: impl AsRef<str>, wait: Duration) -> Error {
    client(url.as_ref()).lock("a").wait(wait).acquire().err().unwrap()
}

/// Asserts that the acquire is refused with this text, long before its timeout.
pub fn assert_refused_immediately(url: impl AsRef<str>, text: &str) {
    let began = Instant::now();
    let error = acquire_error(&url, ms(20_000));
    assert!(began.elapsed() < ms(10_000), "{:?}: {error}", began.elapsed());
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains(text), "{error}");
}

/// Returns the warnings and errors that were logged about the server at this URL.
pub fn warnings(url: &str) -> Vec<String> {
    let address = url.rsplit(['/', '@']).next().expect("an address");
    events("server", address).iter().filter(|event| event.level >= Level::Warn).map(Event::to_string).collect()
}

/// Starts a waiter on a new thread, which returns the lease and when it was granted.
pub fn spawn_waiter(client: &Client, name: &str) -> JoinHandle<(Lease, Instant)> {
    let lock = client.lock(name).wait(ms(20_000));
    std::thread::spawn(move || {
        let lease = lock.acquire().unwrap();
        (lease, Instant::now())
    })
}
