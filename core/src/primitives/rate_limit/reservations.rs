//! The tokens that this client's waiters have reserved for later.
//!
//! They share the server's queue with the reservations of other clients. When a wait is cancelled, this client's reservations directly
//! behind it advance, and the last of their positions is returned to the server.

use crate::runtime::Process;
use crate::runtime::sync::Locked;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// With more reservations than this, none advance after a cancellation: cancelling all of them would take quadratic time. A client has
/// that many only if they are due very soon.
const MAX_ADVANCED: usize = 16;

/// The reservations of a client, by the key of their limit, roughly in the order in which they are due.
#[derive(Default)]
pub(super) struct Reservations(Mutex<HashMap<String, VecDeque<Arc<Reservation>>>>);

/// The tokens of one waiter. Lengths and positions are in the server's unit of time, a quarter of a microsecond.
pub(super) struct Reservation {
    /// The refill time of one token, and of all the reserved ones.
    token_length: i64,
    length: i64,
    schedule: watch::Sender<Schedule>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Schedule {
    pub due: Instant,
    /// Where the reservation ends in the server's queue. 0 if that is unknown, as on a quorum.
    pub position: i64,
}

impl Reservations {
    pub(super) fn insert(&self, key: &str, token_length: i64, length: i64, schedule: Schedule) -> Arc<Reservation> {
        let reservation = Arc::new(Reservation { token_length, length, schedule: watch::Sender::new(schedule) });
        self.0.locked().entry(key.to_owned()).or_default().push_back(reservation.clone());
        reservation
    }

    /// Removes a reservation whose tokens were used or are being returned.
    pub(super) fn remove(&self, key: &str, reservation: &Arc<Reservation>) {
        let mut queues = self.0.locked();
        let Some(queue) = queues.get_mut(key) else { return };
        // It is usually the first.
        if let Some(index) = queue.iter().position(|other| Arc::ptr_eq(other, reservation)) {
            queue.remove(index);
        }
        if queue.is_empty() {
            queues.remove(key);
        }
    }

    /// Advances the reservations directly behind `cancelled` by its length. Returns the position that becomes free.
    pub(super) fn close_gap(&self, key: &str, cancelled: &Reservation) -> i64 {
        // Positions have rounding errors, but another client's reservation in between would be at least one token long.
        let tolerance = cancelled.token_length.unsigned_abs() / 2;
        let mut free = cancelled.schedule.borrow().position;
        let mut queues = self.0.locked();
        let Some(queue) = queues.get_mut(key).filter(|queue| queue.len() <= MAX_ADVANCED) else { return free };
        // Replies are not always handled in the server's order: calls that shared a request get theirs later.
        queue.make_contiguous().sort_by_key(|reservation| reservation.schedule.borrow().position);
        for reservation in &*queue {
            let position = reservation.schedule.borrow().position;
            if position > free && position.saturating_sub(reservation.length).abs_diff(free) <= tolerance {
                reservation.advance(cancelled.length);
                free = position;
            }
        }
        free
    }

    /// Advances all reservations by `length`, because tokens that were taken before them have been returned.
    pub(super) fn advance_all(&self, key: &str, length: i64) {
        self.0.locked().get(key).into_iter().flatten().for_each(|reservation| reservation.advance(length));
    }
}

impl Reservation {
    fn advance(&self, length: i64) {
        let by = Duration::from_nanos(length.unsigned_abs().saturating_mul(250));
        self.schedule.send_modify(|Schedule { due, position }| {
            (*due, *position) = (due.checked_sub(by).unwrap_or(*due), position.saturating_sub(length));
        });
    }

    /// Completes when the tokens are due.
    pub(super) async fn due(&self, process: &Process) {
        let mut changes = self.schedule.subscribe();
        loop {
            let due = changes.borrow_and_update().due;
            tokio::select! {
                () = process.precise_timer.sleep_until(due) => return,
                // This cannot fail, because `self` owns the sender.
                _ = changes.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_reservations_advance_and_free_the_last_position() {
        let (all, now) = (Reservations::default(), Instant::now());
        // One token takes a second, that is 4 million quarters of a microsecond.
        const SECOND: i64 = 4_000_000;
        let at = |s| now + Duration::from_secs(s);
        let reserve = |n: i64, s: u64| {
            all.insert("a", SECOND, n * SECOND, Schedule { due: at(s), position: (s as i64 + 100) * SECOND + 1 })
        };
        let queue = [reserve(2, 10), reserve(1, 11), reserve(3, 14), reserve(1, 16), reserve(1, 17)];
        let times = || queue.each_ref().map(|reservation| reservation.schedule.borrow().due);
        all.remove("a", &queue[0]);
        assert_eq!(all.close_gap("a", &queue[0]), 114 * SECOND + 1, "another client has taken the next token");
        assert_eq!(times(), [at(10), at(9), at(12), at(16), at(17)]);
        all.remove("a", &queue[3]);
        assert_eq!(all.close_gap("a", &queue[3]), 117 * SECOND + 1);
        assert_eq!(times()[4], at(16));
        all.advance_all("a", SECOND);
        assert_eq!((times()[1], times()[4]), (at(8), at(15)));
        for index in [1, 2, 4] {
            all.remove("a", &queue[index]);
        }
        assert!(all.0.locked().is_empty());
    }
}
