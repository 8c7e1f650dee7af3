//! Tokens of rate limits that this client has reserved for later, and who waits for them.
//!
//! They stand in one line with the reservations of other clients, and `end` is their place by the server's clock. When a wait is cancelled,
//! the waits of this client that stand right behind it move up, and the last of their places is returned to the server.

use crate::runtime::Process;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// All that wait, by the key of their limit, in order of arrival.
#[derive(Default)]
pub(crate) struct Reservations(Mutex<HashMap<String, Vec<Arc<Spot>>>>);

/// Tokens that are reserved. Times by the server's clock are in quarters of a microsecond, as it keeps them.
pub(crate) struct Spot {
    /// How long the limit takes for one token, and for all of these.
    pub step: i64,
    pub size: i64,
    place: watch::Sender<Place>,
}

/// Where they stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    /// When they are there.
    pub at: Instant,
    /// 0 if it is not known: on several servers.
    pub end: i64,
}

impl Reservations {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Vec<Arc<Spot>>>> {
        self.0.locked()
    }

    /// Notes tokens of the limit with this key.
    pub(crate) fn enter(&self, key: &str, step: i64, size: i64, place: Place) -> Arc<Spot> {
        let spot = Arc::new(Spot { step, size, place: watch::Sender::new(place) });
        self.lock().entry(key.to_owned()).or_default().push(spot.clone());
        spot
    }

    /// Takes it out: its tokens are used, or given back.
    pub(crate) fn leave(&self, key: &str, spot: &Arc<Spot>) {
        let mut all = self.lock();
        if let Some(spots) = all.get_mut(key) {
            // Mostly it is the first.
            if let Some(place) = spots.iter().position(|other| Arc::ptr_eq(other, spot)) {
                spots.remove(place);
            }
            if spots.is_empty() {
                all.remove(key);
            }
        }
    }

    /// Lets those that stand right behind `gone` move up by its size. Gives the end of what is then free.
    pub(crate) fn move_up(&self, key: &str, gone: &Spot) -> i64 {
        let mut end = gone.place().end;
        for spot in self.lock().get(key).into_iter().flatten() {
            let own = spot.place().end;
            // Sums may differ in the last digits, but others would have taken a whole token at least.
            if own > end && own.saturating_sub(spot.size).abs_diff(end) <= gone.step.unsigned_abs() / 2 {
                spot.earlier(gone.size);
                end = own;
            }
        }
        end
    }

    /// Lets all of them move up by so much, as tokens came back that were taken before.
    pub(crate) fn move_all_up(&self, key: &str, size: i64) {
        self.lock().get(key).into_iter().flatten().for_each(|spot| spot.earlier(size));
    }
}

impl Spot {
    pub(crate) fn place(&self) -> Place {
        *self.place.borrow()
    }

    fn earlier(&self, size: i64) {
        let by = Duration::from_nanos(size.unsigned_abs().saturating_mul(250));
        self.place.send_modify(|place| {
            *place = Place { at: place.at.checked_sub(by).unwrap_or(place.at), end: place.end.saturating_sub(size) };
        });
    }

    /// Ends when the tokens are there.
    pub(crate) async fn come(&self, process: &Process) {
        let mut changes = self.place.subscribe();
        loop {
            let at = changes.borrow_and_update().at;
            tokio::select! {
                () = process.punctual.sleep_until(at) => return,
                // It lives as long as this.
                _ = changes.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_right_behind_move_up_and_the_end_is_free() {
        let (all, now) = (Reservations::default(), Instant::now());
        // One token takes a second, that is 4 million quarters of a microsecond.
        const SECOND: i64 = 4_000_000;
        let at = |s| now + Duration::from_secs(s);
        let enter = |n: i64, s: u64| {
            all.enter("a", SECOND, n * SECOND, Place { at: at(s), end: (s as i64 + 100) * SECOND + 1 })
        };
        let spots = [enter(2, 10), enter(1, 11), enter(3, 14), enter(1, 16), enter(1, 17)];
        let times = || spots.each_ref().map(|spot| spot.place().at);
        all.leave("a", &spots[0]);
        assert_eq!(all.move_up("a", &spots[0]), 114 * SECOND + 1, "somebody else has taken the next token");
        assert_eq!(times(), [at(10), at(9), at(12), at(16), at(17)]);
        all.leave("a", &spots[3]);
        assert_eq!(all.move_up("a", &spots[3]), 117 * SECOND + 1);
        assert_eq!(times()[4], at(16));
        all.move_all_up("a", SECOND);
        assert_eq!((times()[1], times()[4]), (at(8), at(15)));
        for place in [1, 2, 4] {
            all.leave("a", &spots[place]);
        }
        assert!(all.lock().is_empty());
    }
}
