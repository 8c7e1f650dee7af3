//! Helpers that tests in several folders use. Servers and proxies are in the library `quorlock_tests`.

pub mod certificates;
pub mod crowd;
pub mod locks;
pub mod random;
pub mod scripts;
pub mod waiters;

use quorlock::blocking::Client;
use quorlock::{ClientOptions, IntoUrls};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::time::{Duration, Instant};

pub const WORKER: &str = env!("CARGO_BIN_EXE_quorlock-worker");
pub const HOUR: Duration = Duration::from_secs(3600);
/// A TTL or claim window that outlasts any test.
pub const LONG: Duration = ms(30_000);
/// The delay that a loaded machine may add to something that should happen immediately. It is shorter than the server
/// timeout of [`client`] and than a waiter's polling interval, so a bound that uses it still detects either.
pub const SLACK: Duration = ms(700);
/// The bound to prefer: set the test up so that the fault would cost a [`LONG`] TTL, claim window or wait.
pub const SOON: Duration = ms(6000);

pub fn urls(servers: &[Server]) -> Vec<String> {
    servers.iter().map(Server::url).collect()
}

/// Returns a blocking client with a server timeout of one second.
pub fn client(urls: impl IntoUrls) -> Client {
    Client::with_options(urls, options_for_ttl(LONG)).unwrap()
}

pub fn client_of(servers: &[Server]) -> Client {
    client(urls(servers))
}

/// Returns an async client with a server timeout of one second.
pub fn async_client(urls: impl IntoUrls) -> quorlock::Client {
    quorlock::Client::with_options(urls, options_for_ttl(LONG)).unwrap()
}

pub fn async_client_of(servers: &[Server]) -> quorlock::Client {
    async_client(urls(servers))
}

pub fn async_client_with_ttl(servers: &[Server], ttl: Duration) -> quorlock::Client {
    quorlock::Client::with_options(urls(servers), ClientOptions { ttl: Some(ttl), ..options_for_ttl(ttl) }).unwrap()
}

/// Returns the call's result, and how long it took.
pub fn timed<T>(call: impl FnOnce() -> T) -> (T, Duration) {
    let begin = Instant::now();
    let result = call();
    (result, begin.elapsed())
}

/// Waits until the servers have no lock keys, except for fences and client registrations.
pub fn assert_no_keys_remain(servers: &[Server]) {
    eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
}
