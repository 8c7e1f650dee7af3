//! The clock for every deadline. It keeps running while the machine is suspended, and the simulation can replace it.
//!
//! A lease can expire during a suspend, but `std::time::Instant` and tokio's timers stop then on Linux. So a deadline is a [`Moment`] of
//! `CLOCK_BOOTTIME`, and a timer is only a hint to check it.

use crate::runtime::sys;
use std::time::Duration;

/// A point on the local clock, in nanoseconds since an arbitrary start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Moment(pub u64);

impl Moment {
    pub(crate) fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Moment {
    type Output = Moment;
    fn add(self, d: Duration) -> Moment {
        Moment(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// The source of time. The simulation controls both clocks.
pub(crate) trait Clock: Send + Sync {
    /// Returns the monotonic time, which includes suspends.
    fn now(&self) -> Moment;
    /// Returns the wall clock in µs since 1970. It is used for fencing tokens and ticks, never for a deadline.
    fn wall_us(&self) -> u64;
}

/// The machine's clocks.
pub(crate) struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Moment {
        Moment(sys::now())
    }

    fn wall_us(&self) -> u64 {
        #[cfg(quorlock_sim)]
        return sys::machine().wall_us();
        #[cfg(not(quorlock_sim))]
        std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_is_monotonic() {
        let a = SystemClock.now();
        let b = SystemClock.now();
        assert!(b >= a);
        assert_eq!((a + Duration::from_millis(5)).since(a), Duration::from_millis(5));
        assert_eq!(a.since(a + Duration::from_millis(5)), Duration::ZERO);
        assert!(SystemClock.wall_us() > 1_700_000_000_000_000);
    }
}
