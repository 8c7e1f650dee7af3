//! Notices a client that uses one name for two limits, such as 10 per second and 20 per hour.
//!
//! A name has one stream of tokens, so a call that takes from both counts twice. A real change of the limit does not switch back.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// Names are often per user. When the history has this many, it forgets a random half, so that some names stay however many there are.
const MAX_KEYS: usize = 1024;

/// The periods that a client has recently used.
#[derive(Default)]
pub(super) struct Periods {
    /// The last few periods of each key, newest first, by the key's hash.
    recent: HashMap<u64, [Duration; 4]>,
    has_reported: bool,
}

impl Periods {
    /// Records a use. If `key` returns to an earlier period, this returns the latest one, but only once per client.
    pub(super) fn record(&mut self, key: &str, per: Duration) -> Option<Duration> {
        if self.recent.len() > MAX_KEYS {
            let random = RandomState::new();
            self.recent.retain(|hash, _| random.hash_one(hash).is_multiple_of(2));
        }
        let periods = self.recent.entry(self.recent.hasher().hash_one(key)).or_insert([per; 4]);
        let [latest, earlier @ ..] = *periods;
        if per == latest {
            return None;
        }
        *periods = [per, latest, earlier[0], earlier[1]];
        (earlier.contains(&per) && !std::mem::replace(&mut self.has_reported, true)).then_some(latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports(seconds: &[u64]) -> usize {
        let mut periods = Periods::default();
        seconds.iter().filter_map(|per| periods.record("a", Duration::from_secs(*per))).count()
    }

    #[test]
    fn only_a_return_to_an_earlier_period_is_reported() {
        assert_eq!(reports(&[1, 1, 60, 60, 3600]), 0);
        assert_eq!(reports(&[1, 60, 1, 60, 1]), 1);
        assert_eq!(reports(&[1, 60, 3600, 86_400, 1]), 1);
        assert_eq!(reports(&[5, 1, 60, 1]), 1);
    }

    #[test]
    fn a_shared_name_is_noticed_among_more_users_than_the_history_holds() {
        let mut periods = Periods::default();
        let calls =
            (0..3).flat_map(|_| 0..2000).flat_map(|user: u32| [1, 3600].map(|per| (user, Duration::from_secs(per))));
        assert_eq!(calls.filter_map(|(user, per)| periods.record(&user.to_string(), per)).count(), 1);
    }

    #[test]
    fn names_are_independent_and_their_number_is_bounded() {
        let mut periods = Periods::default();
        for user in 0..5000 {
            assert_eq!(periods.record(&user.to_string(), Duration::from_secs(1 + user % 2)), None);
            assert!(periods.recent.len() <= MAX_KEYS + 1);
        }
    }
}
