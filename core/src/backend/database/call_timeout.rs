//! The timeout of a call: `server_timeout` if the program sets it, and otherwise one that grows while the database is slow.
//!
//! With a fixed timeout, a cluster on a slow disk would fail every renewal although it is working, and the reconnects would add to its load.

use crate::net::slow_calls::SlowCalls;
use crate::options::ClientSettings;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The default timeout of a call. It is long because a database writes to disk.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest timeout. A lease with the default TTL still has time to move from a frozen node to another.
const MAX_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct CallTimeout {
    pub configured: Duration,
    pub is_fixed: bool,
    /// No acquire has shown yet how fast the database writes.
    is_unmeasured: AtomicBool,
    slow_calls: SlowCalls,
}

impl CallTimeout {
    pub(super) fn new(settings: &ClientSettings) -> CallTimeout {
        let is_fixed = !settings.adaptive_timeout;
        CallTimeout {
            configured: if is_fixed { settings.server_timeout } else { CALL_TIMEOUT },
            is_fixed,
            is_unmeasured: AtomicBool::new(!is_fixed),
            slow_calls: SlowCalls::new(MAX_TIMEOUT),
        }
    }

    pub(super) fn at(&self, now: Instant) -> Duration {
        self.configured.max(self.slow_calls.timeout(now))
    }

    /// The timeout of a call that starts now. It is the longest at first, because a cron job makes one attempt and cannot adapt.
    pub(super) fn for_call(&self, now: Instant) -> Duration {
        if self.is_unmeasured.load(Ordering::Relaxed) { MAX_TIMEOUT } else { self.at(now) }
    }

    /// Call it when an acquire has been recorded.
    pub(super) fn mark_measured(&self) {
        self.is_unmeasured.store(false, Ordering::Relaxed);
    }

    /// Records a call that has ended or was abandoned. Later calls may take twice as long.
    pub(super) fn record(&self, began: Instant, now: Instant) {
        if !self.is_fixed && 2 * (now - began) > self.configured {
            self.slow_calls.record(now - began, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    /// Records calls that end at these seconds and took these milliseconds, and returns the timeout after each.
    fn timeouts_ms(server_timeout: Option<Duration>, calls: &[(u64, u64)]) -> Vec<u128> {
        let timeout = CallTimeout::new(&ClientOptions { server_timeout, ..Default::default() }.resolve().unwrap());
        let start = Instant::now();
        let after = |&(second, took_ms): &(u64, u64)| {
            let now = start + Duration::from_secs(second);
            timeout.record(now - Duration::from_millis(took_ms), now);
            timeout.at(now).as_millis()
        };
        calls.iter().map(after).collect()
    }

    #[test]
    fn slow_calls_lengthen_the_default_timeout_for_a_while() {
        let calls = [(1, 400), (2, 800), (4, 2000), (5, 1), (30, 1100), (59, 1), (61, 1), (70, 9000)];
        assert_eq!(timeouts_ms(None, &calls), [1000, 1600, 4000, 4000, 4000, 4000, 1000, 5000]);
    }

    #[test]
    fn server_timeout_is_a_hard_limit() {
        assert_eq!(timeouts_ms(Some(Duration::from_millis(300)), &[(2, 1300)]), [300]);
    }
}
