//! The quorum's time: the median of its servers' clocks. The client's own clock stands in for each one that it has not read yet.
//!
//! A restarted server continues above the fences that it has forgotten only if its clock has passed them. So fences must not follow a
//! clock that is ahead. One wrong clock, whether a server's or the client's, does not move the median once a majority has been read.

use super::age::Age;
use crate::runtime::clock::Moment;
use std::time::Duration;

/// The bounds that the servers' clocks put on the quorum's time. There are none while the unknown clocks could be a majority.
#[derive(Default)]
pub(super) struct QuorumClock {
    earliest: Option<Age>,
    latest: Option<Age>,
}

impl QuorumClock {
    /// `clocks` has the earliest and the latest current time of each clock that is known, out of `count`.
    pub(super) fn new(clocks: impl Iterator<Item = (Duration, Duration)>, count: usize) -> QuorumClock {
        let (mut earliest, mut latest): (Vec<_>, Vec<_>) = clocks.unzip();
        earliest.sort_unstable_by(|a, b| b.cmp(a));
        latest.sort_unstable();
        // The quorum's time is the latest that a majority has reached. Unknown clocks may be below all known ones, or above them.
        let at = |times: &[Duration], rank: usize| times.get(rank).copied().map(Age::now);
        QuorumClock { earliest: at(&earliest, count / 2), latest: at(&latest, (count - 1) / 2) }
    }

    /// Returns the quorum's time at `now`, when the client's clock shows `own_us`. Both are in µs since the epoch.
    pub(super) fn time_us(&self, own_us: u64, now: Moment) -> u64 {
        let us = |age: Age| u64::try_from(age.at(now).as_micros()).unwrap_or(u64::MAX);
        own_us.min(self.latest.map_or(u64::MAX, us)).max(self.earliest.map_or(0, us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock::{Clock, SystemClock};

    /// Returns the quorum's time, to the nearest 100 s. All arguments are in seconds.
    fn time(clocks: &[u64], error: u64, count: usize, own: u64) -> u64 {
        let bounds = clocks.iter().map(|clock| (Duration::from_secs(*clock), Duration::from_secs(clock + error)));
        let clock = QuorumClock::new(bounds, count);
        (clock.time_us(own * 1_000_000, SystemClock.now()) + 50_000_000) / 100_000_000 * 100
    }

    #[test]
    fn one_wrong_clock_does_not_move_the_time() {
        for wrong in [700, 1300] {
            assert_eq!(time(&[wrong], 0, 3, 1000), 1000);
            assert_eq!(time(&[wrong, 1000], 0, 3, 1000), 1000);
            assert_eq!(time(&[1000, 1000], 0, 3, wrong), 1000);
            assert_eq!(time(&[1000, 1000, 1000], 0, 5, wrong), 1000);
            assert_eq!(time(&[wrong, 1000, 1000], 0, 3, wrong), 1000, "the client runs on that server's host");
        }
        assert_eq!(time(&[1300, 1000], 0, 2, 1000), 1000);
    }

    #[test]
    fn a_pause_while_the_clocks_are_read_does_not_set_the_time_back() {
        assert_eq!(time(&[400, 400, 400], 600, 3, 1000), 1000);
    }
}
