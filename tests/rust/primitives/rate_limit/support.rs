//! Helpers for the tests of rate limits.

use quorlock::{Client, ClientOptions, Rate, RateLimit, Wait};
use quorlock_tests::{Server, eventually, ms};
use std::time::Duration;
use tokio::task::JoinHandle;

/// How much slower than ours a server's clock may run while a test sleeps.
pub const CLOCKS: Duration = ms(5);
pub const MINUTE: Duration = Duration::from_secs(60);

pub fn per_hour(limit: u64) -> Rate {
    Rate { limit, per: Duration::from_secs(3600), ..Rate::default() }
}

pub fn run_on_one_thread<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Returns options with a long request timeout. A `take` is never resent, so one slow reply would fail a test.
pub fn options() -> ClientOptions {
    ClientOptions { server_timeout: Some(ms(10_000)), ..ClientOptions::default() }
}

pub fn async_client_of(servers: &[Server]) -> Client {
    Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options()).unwrap()
}

/// Returns the limit `api` on a new client.
pub fn limiter(servers: &[Server], rate: Rate, strict: bool) -> RateLimit {
    let limiter = async_client_of(servers).rate_limit("api", rate).unwrap();
    if strict { limiter.strict().unwrap() } else { limiter }
}

pub fn rate(limit: u64, per: Duration) -> Rate {
    Rate { limit, per, ..Rate::default() }
}

pub fn state(server: &Server, strict: bool) -> Option<String> {
    server.get(if strict { "lock:{api}:rate:queue" } else { "lock:{api}:rate" })
}

/// Waits until `change` has had an effect on every server.
pub fn observe<T>(servers: &[Server], strict: bool, change: impl FnOnce() -> T) -> T {
    let before: Vec<_> = servers.iter().map(|server| state(server, strict)).collect();
    let result = change();
    eventually("the state changes", || servers.iter().zip(&before).all(|(server, old)| state(server, strict) != *old));
    result
}

/// Starts a wait for `n` tokens, and returns when its client knows of the reservation.
pub async fn reserve(servers: &[Server], limiter: &RateLimit, n: u64, strict: bool) -> JoinHandle<()> {
    let waiting = limiter.clone();
    let wait = async move { assert!(waiting.acquire(n, Wait::Forever).await.unwrap().allowed) };
    let task = observe(servers, strict, || tokio::spawn(wait));
    // Replies come in order.
    let _ = limiter.peek().await.unwrap();
    task
}

pub async fn retry_after(limiter: &RateLimit) -> Duration {
    limiter.peek().await.unwrap().retry_after
}
