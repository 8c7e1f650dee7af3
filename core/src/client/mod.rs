//! The client: its configuration, its connections and its shutdown.
//!
//! A [`Client`] survives a fork, but its connections and leases do not. They are in a
//! [`ClientState`](crate::lease::client_state::ClientState), which is created on first use in each process.

pub(crate) mod builder;
mod primitives;

use crate::backend::reply::Pong;
use crate::error::Result;
use crate::lease::{client_handle::ClientHandle, handle::Lease};
use crate::options::{self, ClientOptions};
use crate::runtime;
use crate::stats::{ServerStats, Stats, SuspiciousSkips, prometheus, rate_limits::RateLimitStats};
use futures_util::future::join_all;
use std::fmt;
use std::time::Duration;

/// A client for one deployment, or for a quorum of independent Redis servers.
///
/// Create one per process. It is thread-safe and cheap to clone, and clones share their connections and leases. It connects on first use,
/// reconnects automatically, and keeps working after a fork.
#[derive(Clone)]
pub struct Client {
    pub(crate) handle: ClientHandle,
}

/// One server's result in [`Client::ping`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerStatus {
    /// `host:port` or the socket's path, without credentials.
    pub address: String,
    /// The round-trip time, or why the ping failed.
    pub answer: std::result::Result<Duration, String>,
    /// `primary`, `replica` or `loading`, if the server reports its role. A replica grants no locks.
    pub role: Option<&'static str>,
    /// The time left in the server's restart guard. It restarted recently and may have lost locks, so its vote is restricted.
    pub guarded: Option<Duration>,
}

/// One URL, or a list of URLs for a quorum.
pub trait IntoUrls {
    /// Returns the URLs in order.
    fn into_urls(self) -> Vec<String>;
}

impl IntoUrls for &str {
    fn into_urls(self) -> Vec<String> {
        vec![self.to_owned()]
    }
}

impl IntoUrls for String {
    fn into_urls(self) -> Vec<String> {
        vec![self]
    }
}

impl IntoUrls for &String {
    fn into_urls(self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl<S: Into<String>> IntoUrls for Vec<S> {
    fn into_urls(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<S: Into<String>, const N: usize> IntoUrls for [S; N] {
    fn into_urls(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<S: AsRef<str>> IntoUrls for &[S] {
    fn into_urls(self) -> Vec<String> {
        self.iter().map(|s| s.as_ref().to_owned()).collect()
    }
}

impl Client {
    /// Creates a client for one URL, or for a quorum (Redlock) of several Redis URLs. This makes no network call, so it succeeds
    /// while the servers are down.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no URL or more than 1000, a URL is malformed, or a server appears twice.
    pub fn new(urls: impl IntoUrls) -> Result<Client> {
        Client::with_options(urls, ClientOptions::default())
    }

    /// Creates a client like [`Client::new`], with its options in a struct. [`Client::builder`] has all options, including future ones.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid), naming the URL or option that is invalid.
    pub fn with_options(urls: impl IntoUrls, options: ClientOptions) -> Result<Client> {
        ClientHandle::new(urls.into_urls(), options).map(|handle| Client { handle })
    }

    /// Pings every server and returns its status, for use in a health check. Takes at most `timeout`.
    ///
    /// # Errors
    /// [`Closed`](crate::ErrorKind::Closed) if the client is closed, and [`Invalid`](crate::ErrorKind::Invalid) if `timeout` is longer than
    /// a year. An unreachable server is not an error: its status has the cause.
    pub async fn ping(&self, timeout: Duration) -> Result<Vec<ServerStatus>> {
        options::check_duration("timeout", timeout)?;
        let client = self.handle.state()?.clone();
        runtime::run(Box::pin(async move {
            let pings = client.backends.iter().map(|backend| async {
                let (answer, role, guarded) = match backend.connection().ping(timeout).await {
                    Ok(Pong { round_trip, role, guarded }) => (Ok(round_trip), role, guarded),
                    Err(error) => (Err(client.settings.explain((&error).into()).text), error.code, None),
                };
                let role = match role.as_str() {
                    "master" => Some("primary"),
                    "slave" => Some("replica"),
                    "LOADING" => Some("loading"),
                    _ => None,
                };
                ServerStatus { address: backend.address().to_owned(), answer, role, guarded }
            });
            Ok(join_all(pings).await)
        }))
        .await
    }

    /// Shuts the client down gracefully. Calling it again can only shorten the drain.
    ///
    /// Waiting and new acquires fail with [`Closed`](crate::ErrorKind::Closed). Holders get up to `drain` to finish, and can keep using the
    /// client meanwhile. An acquire counts as a holder's if its thread, tokio task or [request](Client::for_request) holds a lease, or if
    /// it names one with [`Lock::within`](crate::Lock::within).
    ///
    /// Leases that are still held after the drain are reported as lost, and are no longer renewed. Their work may still be running, so this
    /// frees no lock. Each stays taken until its lease is released or dropped, the process exits, or its TTL expires.
    ///
    /// A job that is already storing its result is not lost: the client stays connected until that write succeeds or
    /// the lease expires.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the shutdown.
    pub async fn close(&self, drain: Duration) -> Result<()> {
        self.handle.close(drain).await
    }

    /// Returns this client's counters and histograms for the current process. This makes no network call, and also works on a closed
    /// client. The result has no lock names, so its size is bounded.
    pub fn stats(&self) -> Stats {
        match self.handle.existing_state() {
            Some(client) => client
                .counters
                .snapshot(client.backends.iter().map(|backend| backend.connection().traffic().stats()).collect()),
            None => {
                let server = |address| ServerStats { address, ..ServerStats::default() };
                Stats { servers: self.addresses().into_iter().map(server).collect(), ..Stats::default() }
            }
        }
    }

    /// Returns the counters of this client's rate limits, as [`Client::stats`] does for its locks.
    pub fn rate_limit_stats(&self) -> RateLimitStats {
        self.handle.existing_state().map(|client| client.counters.rate_limits.snapshot()).unwrap_or_default()
    }

    /// Returns [`Client::stats`] and [`Client::rate_limit_stats`] in the Prometheus text format, with `labels` on each sample. Serve it
    /// with `Content-Type: text/plain; version=0.0.4`. It also counts the skips of scheduled jobs that may be mistakes.
    ///
    /// # Errors
    /// As for [`Stats::prometheus`].
    pub fn prometheus(&self, labels: &[(&str, &str)]) -> Result<String> {
        let none = SuspiciousSkips::default();
        let skips = self.handle.existing_state().map_or(&none, |client| &client.counters.suspicious_skips);
        prometheus::format(&self.stats(), &self.rate_limit_stats(), skips, labels)
    }

    /// Returns the servers' addresses, without credentials.
    pub fn addresses(&self) -> Vec<String> {
        self.handle.addresses()
    }

    /// Returns whether [`Client::close`] has been called.
    pub fn closed(&self) -> bool {
        self.handle.is_closed()
    }

    /// Returns a handle to this client that is scoped to one request.
    ///
    /// [`Client::interrupt`] on the handle cancels only the waits made through it and through its locks and rate limits, including later
    /// ones. While the client drains, a request that holds a lock can acquire more. Closing the handle closes the client.
    pub fn for_request(&self) -> Client {
        Client { handle: self.handle.for_request() }
    }

    /// Returns a handle to this client whose locks, permits, elections and jobs are all acquired [within](crate::Lock::within) `lease`.
    pub fn within(&self, lease: &Lease) -> Client {
        Client { handle: self.handle.clone().within(lease) }
    }

    /// Makes all calls that are waiting now fail with [`Cancelled`](crate::ErrorKind::Cancelled). This is async-signal-safe.
    pub fn interrupt(&self) {
        self.handle.interrupt();
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.fmt(f)
    }
}
