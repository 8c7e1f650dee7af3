//! Limits how long a new client waits for a majority of the sentinels.
//!
//! The announced addresses may drop packets, as behind NAT. That wait then never succeeds, so it must not make a first call time out.

use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The longest wait. It begins when the client has connected to the primary.
pub(super) const MAJORITY_TIMEOUT: Duration = Duration::from_millis(250);

/// The deadlines of the calls that wait for a connection, each with the round trips that the call needs after the dial.
#[derive(Default)]
pub(super) struct Deadlines(watch::Sender<BTreeSet<(Instant, u32)>>);

impl Deadlines {
    pub(super) fn add(&self, deadline: Instant, round_trips: u32) {
        self.0.send_modify(|deadlines| {
            while deadlines.first().is_some_and(|(first, _)| *first <= Instant::now()) {
                deadlines.pop_first();
            }
            deadlines.insert((deadline, round_trips));
        });
    }

    pub(super) fn clear(&self) {
        self.0.send_modify(BTreeSet::clear);
    }

    /// Sleeps until `end`, but for at most half of the time that any call can spare. That includes calls which begin meanwhile.
    pub(super) async fn sleep_until(&self, mut end: Instant, round_trip: Duration) {
        let mut changes = self.0.subscribe();
        loop {
            let now = Instant::now();
            let spare = |&(deadline, round_trips): &(Instant, u32)| {
                Some(deadline.checked_duration_since(now)?.saturating_sub(round_trip * round_trips))
            };
            let least = changes.borrow_and_update().iter().filter_map(spare).min();
            end = least.map_or(end, |spare| end.min(now + spare / 2));
            if timeout_at(end, changes.changed()).await.is_err() || Instant::now() >= end {
                return;
            }
        }
    }
}
