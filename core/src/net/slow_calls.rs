//! Lengthens a default timeout while a server is slow, for example because of its disk.

use crate::runtime::sync::Locked;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// How long a slow call lengthens the timeout. It covers several renewals with the default TTL.
const REMEMBER_FOR: Duration = Duration::from_secs(30);

pub(crate) struct SlowCalls {
    max_timeout: Duration,
    /// A longer timeout, and until when it applies.
    lengthened: Mutex<Option<(Duration, Instant)>>,
}

impl SlowCalls {
    pub(crate) fn new(max_timeout: Duration) -> SlowCalls {
        SlowCalls { max_timeout, lengthened: Mutex::default() }
    }

    /// The timeout that recent slow calls need, or zero if there were none.
    pub(crate) fn timeout(&self, now: Instant) -> Duration {
        self.lengthened.locked().filter(|(_, until)| now < *until).map_or(Duration::ZERO, |(timeout, _)| timeout)
    }

    /// Records a slow call that has ended at `now`. Later calls may take twice as long.
    pub(crate) fn record(&self, elapsed: Duration, now: Instant) {
        let (needed, current) = ((2 * elapsed).min(self.max_timeout), self.timeout(now));
        if 2 * needed >= current {
            *self.lengthened.locked() = Some((needed.max(current), now + REMEMBER_FOR));
        }
    }
}
