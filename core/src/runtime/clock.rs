//! The clock of every deadline: one that runs through suspend, replaceable in the simulation.
//!
//! A lease that was taken before the machine slept is over when it wakes. `std::time::Instant` and tokio's timers
//! stop in suspend on Linux, so a deadline is a [`Moment`] of `CLOCK_BOOTTIME`; a timer is only a hint to look at it.

use crate::runtime::sys;
use std::time::Duration;

/// A point on the local clock, in nanoseconds since an arbitrary start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

/// What another machine's clock showed at some time after a moment of ours.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub after: Moment,
    pub showed_us: u64,
}

impl Reading {
    /// A moment that is not after the one at which the other clock shows `us`, before or after this reading, if nobody sets it
    /// forward in between. `drift`: by which factor the two may differ in their rates.
    pub(crate) fn moment(self, us: u64, drift: f64) -> Moment {
        let later = Duration::from_micros(us.saturating_sub(self.showed_us)).mul_f64(1.0 - drift);
        let earlier = Duration::from_micros(self.showed_us.saturating_sub(us)).mul_f64(1.0 + drift);
        let at = self.after + later;
        Moment(at.0.saturating_sub(u64::try_from(earlier.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// The seam for time: the simulation moves both clocks.
pub(crate) trait Clock: Send + Sync {
    /// Monotonic, and running in suspend.
    fn now(&self) -> Moment;
    /// Wall clock in µs since 1970: only a proposal for fences, never a deadline.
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
    fn a_reading_of_another_clock_never_gives_a_moment_that_is_too_late() {
        let second = 1_000_000_000;
        let reading = Reading { after: Moment(10 * second), showed_us: 50_000_000 };
        assert_eq!(reading.moment(50_000_000, 0.01), Moment(10 * second));
        assert_eq!(reading.moment(52_000_000, 0.01), Moment(12 * second - second / 50));
        assert_eq!(reading.moment(48_000_000, 0.01), Moment(8 * second - second / 50));
        assert_eq!(reading.moment(0, 0.01), Moment(0));
    }

    #[test]
    fn it_advances() {
        let a = SystemClock.now();
        let b = SystemClock.now();
        assert!(b >= a);
        assert_eq!((a + Duration::from_millis(5)).since(a), Duration::from_millis(5));
        assert_eq!(a.since(a + Duration::from_millis(5)), Duration::ZERO);
        assert!(SystemClock.wall_us() > 1_700_000_000_000_000);
    }
}
