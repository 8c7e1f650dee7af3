//! The client's read-only methods: inspection and metrics.

use crate::client::Client;
use crate::error::{Failure, or_failure};
use crate::inspect::{LockInfo, NameStatus};
use crate::stats::{RateLimitStats, Stats};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

#[napi]
impl Client {
    /// Starts reading a lock's state.
    #[napi(catch_unwind)]
    pub fn inspect(&self, call: f64, name: String) {
        let client = (*self.client).clone();
        let inspect = async move { client.inspect(&name).await };
        self.port.run(call, inspect, LockInfo::from);
    }

    /// Starts reading the holders and waiters of a name.
    #[napi(catch_unwind)]
    pub fn status(&self, call: f64, name: String) {
        let client = (*self.client).clone();
        self.port.run(call, async move { client.status(&name).await }, NameStatus::from);
    }

    /// Starts listing the names in use.
    #[napi(catch_unwind)]
    pub fn names(&self, call: f64, prefix: String) {
        let client = (*self.client).clone();
        self.port.run(call, async move { client.names(&prefix).await }, |found| found.names);
    }

    /// Returns the client's counters and histograms.
    #[napi(catch_unwind)]
    pub fn stats(&self) -> Stats {
        self.client.stats().into()
    }

    /// Returns the stats in Prometheus's text format.
    #[napi(catch_unwind)]
    pub fn prometheus(&self, labels: Vec<(String, String)>) -> Either<String, Failure> {
        let labels: Vec<_> = labels.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        or_failure(self.client.prometheus(&labels))
    }

    /// Returns the counters of the client's rate limits.
    #[napi(catch_unwind)]
    pub fn rate_limit_stats(&self) -> RateLimitStats {
        RateLimitStats::default().plus(&self.client)
    }
}
