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

/// A reading of a remote clock, taken at some time after the local moment `taken_after`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReading {
    pub taken_after: Moment,
    pub remote_us: u64,
}

impl ClockReading {
    /// Converts the remote time `us`, before or after this reading, to a local moment that errs on the early side, provided that the remote
    /// clock is not set forward in between. `drift` is the maximum relative difference between the rates of the two clocks.
    pub(crate) fn to_local(self, us: u64, drift: f64) -> Moment {
        let later = Duration::from_micros(us.saturating_sub(self.remote_us)).mul_f64(1.0 - drift);
        let earlier = Duration::from_micros(self.remote_us.saturating_sub(us)).mul_f64(1.0 + drift);
        let at = self.taken_after + later;
        Moment(at.0.saturating_sub(u64::try_from(earlier.as_nanos()).unwrap_or(u64::MAX)))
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
    fn converting_a_remote_time_errs_on_the_early_side() {
        let second = 1_000_000_000;
        let reading = ClockReading { taken_after: Moment(10 * second), remote_us: 50_000_000 };
        assert_eq!(reading.to_local(50_000_000, 0.01), Moment(10 * second));
        assert_eq!(reading.to_local(52_000_000, 0.01), Moment(12 * second - second / 50));
        assert_eq!(reading.to_local(48_000_000, 0.01), Moment(8 * second - second / 50));
        assert_eq!(reading.to_local(0, 0.01), Moment(0));
    }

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
