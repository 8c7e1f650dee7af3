//! Helpers that tests in several folders use. Servers and proxies are in the library `quorlock_tests`.

pub mod certificates;
pub mod crowd;
pub mod locks;
pub mod random;
pub mod scripts;
pub mod waiters;

use futures_util::FutureExt;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, IntoUrls};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::pin::Pin;
use std::time::{Duration, Instant};

pub const WORKER: &str = env!("CARGO_BIN_EXE_quorlock-worker");
pub const HOUR: Duration = Duration::from_secs(3600);
/// A TTL or claim window that outlasts any test.
pub const LONG: Duration = ms(30_000);
/// A step that takes this long hangs, as in [`eventually`]. How long it should take is the subject of a case in `tests/sim/cases`.
pub const HANG_LIMIT: Duration = ms(10_000);

pub fn urls(servers: &[Server]) -> Vec<String> {
    servers.iter().map(Server::url).collect()
}

/// Returns a blocking client with a server timeout of one second.
pub fn client(urls: impl IntoUrls) -> Client {
    Client::with_options(urls, options_for_ttl(LONG)).unwrap()
}

/// Returns a blocking client whose server timeout is above [`HANG_LIMIT`], so that load cannot fail a request. Its TTL must be [`LONG`].
pub fn client_with_long_timeout(urls: impl IntoUrls) -> Client {
    client_with_timeout(urls, LONG / 2)
}

pub fn client_with_timeout(urls: impl IntoUrls, timeout: Duration) -> Client {
    Client::with_options(urls, options_with_timeout(timeout)).unwrap()
}

pub fn options_with_timeout(server_timeout: Duration) -> ClientOptions {
    ClientOptions { server_timeout: Some(server_timeout), ..Default::default() }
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

/// Like [`client_with_long_timeout`], but async.
pub fn async_client_with_long_timeout(servers: &[Server]) -> quorlock::Client {
    quorlock::Client::with_options(urls(servers), options_with_timeout(LONG / 2)).unwrap()
}

pub fn async_client_with_ttl(servers: &[Server], ttl: Duration) -> quorlock::Client {
    quorlock::Client::with_options(urls(servers), ClientOptions { ttl: Some(ttl), ..options_for_ttl(ttl) }).unwrap()
}

/// Starts a call, and returns its pending future. The call proceeds on quorlock's thread without further polls.
///
/// A call that is dropped early may never be sent, so wait until the server has seen its request.
pub fn start_call<F: Future>(server: &Server, call: F) -> Pin<Box<F>> {
    let mut call = Box::pin(call);
    // The server is frozen so that the first poll cannot find a reply, even if this thread stalls.
    server.freeze();
    assert!(call.as_mut().now_or_never().is_none(), "the call waits for the server");
    server.thaw();
    call
}

/// Returns the call's result, and how long it took.
pub fn timed<T>(call: impl FnOnce() -> T) -> (T, Duration) {
    let begin = Instant::now();
    let result = call();
    (result, begin.elapsed())
}

/// Asserts that the fastest of several measurements is less than 700 ms above `expected`. This is for faults that cost a fixed second,
/// such as a waiter's poll. Load slows some of the measurements, but such a fault slows all of them. Use it in a `mod timing`.
#[track_caller]
pub fn assert_fastest_is_about(expected: Duration, measured: &[Duration]) {
    assert!(measured.iter().any(|took| *took < expected + ms(700)), "expected {expected:?}: {measured:?}");
}

/// Waits until the servers have no lock keys, except for fences and client registrations.
pub fn assert_no_keys_remain(servers: &[Server]) {
    eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
}
