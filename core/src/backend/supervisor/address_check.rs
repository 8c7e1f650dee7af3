//! Follows a DNS name, a virtual IP or a proxy that moves to another primary while the old one keeps running.
//!
//! Nothing on an open connection reveals such a move, so old clients and new ones would grant the same locks on two servers. The client
//! therefore checks at intervals where a new connection leads. A load balancer may lead to another server each time, so the client moves
//! only when several checks in a row have found the same other primary. It then reconnects, and treats the change as a failover.

use crate::error::backend::BackendError;
use crate::runtime::events;
use crate::runtime::rng::{Rng, SystemRng};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// The longest time between two checks. With the confirmations, a move is followed within the 30 s that the manual states.
const INTERVAL: Duration = Duration::from_secs(20);
/// The delay before a check that confirms a move.
const CONFIRM_DELAY: Duration = Duration::from_millis(50);
/// The first delay after a check that found no primary. It doubles up to [`INTERVAL`].
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// After this many checks in a row have found a replica, the checks back off.
const MAX_REPLICAS_IN_A_ROW: u32 = 16;
/// How many checks in a row must find the same other primary.
const CONFIRMATIONS: u32 = 8;
/// The same, once the address has led to several primaries. A balancer that picks one of two at random does that once in a million times.
const CONFIRMATIONS_IF_BALANCED: u32 = 20;

/// Where a new connection to the host would lead, compared with the server that is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination<Id> {
    Current,
    Other(Id),
    /// One address leads to the current server, and another to a different primary.
    Several,
}

/// The consecutive checks that have found the same other primary.
struct Streak<Id>(Option<(Id, u32)>);

#[derive(Debug, PartialEq, Eq)]
enum Finding {
    Unchanged,
    /// The address leads to several primaries.
    Balanced,
    Unconfirmed,
    Moved,
}

impl<Id: PartialEq> Streak<Id> {
    fn record(&mut self, destination: Destination<Id>, is_balanced: bool) -> Finding {
        let (other, count) = match (destination, self.0.take()) {
            (Destination::Current, None) => return Finding::Unchanged,
            (Destination::Other(other), None) => (other, 1),
            (Destination::Other(other), Some((before, count))) if other == before => (other, count + 1),
            _ => return Finding::Balanced,
        };
        self.0 = Some((other, count));
        let needed = if is_balanced { CONFIRMATIONS_IF_BALANCED } else { CONFIRMATIONS };
        if count < needed { Finding::Unconfirmed } else { Finding::Moved }
    }
}

/// Returns the time until the next regular check. Clients that have reconnected together must not stay in step.
fn next_interval() -> Duration {
    INTERVAL / 2 + SystemRng.jitter(INTERVAL / 2)
}

/// The checks of one address.
#[derive(Default)]
pub(crate) struct AddressCheck {
    /// The address has led to several primaries in turn.
    is_balanced: AtomicBool,
}

impl AddressCheck {
    /// Runs `check` at intervals, and returns when the address has moved.
    pub(crate) async fn until_moved<Id: PartialEq, F>(&self, server: &str, check: impl Fn() -> F)
    where
        F: Future<Output = Result<Destination<Id>, BackendError>>,
    {
        let (mut streak, mut retry_delay, mut has_warned) = (Streak(None), RETRY_DELAY, false);
        let (mut delay, mut replicas) = (INTERVAL, 0);
        loop {
            sleep(if delay < INTERVAL { delay } else { next_interval() }).await;
            let destination = match check().await {
                Ok(destination) => destination,
                // A balancer may have the primary among replicas.
                Err(error) if error.is_from_replica() && replicas < MAX_REPLICAS_IN_A_ROW => {
                    (delay, replicas) = (CONFIRM_DELAY, replicas + 1);
                    continue;
                }
                Err(error) => {
                    delay = if error.permanent { INTERVAL } else { retry_delay };
                    retry_delay = (retry_delay * 2).min(INTERVAL);
                    if delay == INTERVAL && !error.is_from_replica() && !std::mem::replace(&mut has_warned, true) {
                        events::warn!(server, cause = %error.cause,
                            "cannot check whether the address has moved: staying on the open connection");
                    }
                    continue;
                }
            };
            (delay, retry_delay, has_warned, replicas) = (INTERVAL, RETRY_DELAY, false, 0);
            match streak.record(destination, self.is_balanced.load(Ordering::Relaxed)) {
                Finding::Unchanged => {}
                Finding::Balanced if self.is_balanced.swap(true, Ordering::Relaxed) => {}
                Finding::Balanced => events::warn!(
                    server,
                    "the address leads to several primaries: unless they share their data, two clients can hold the same lock"
                ),
                Finding::Unconfirmed => delay = CONFIRM_DELAY,
                Finding::Moved => {
                    return events::warn!(server, "the address now leads to another primary: moving to it");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Destination::Other;

    #[test]
    fn a_move_needs_more_confirmations_behind_a_balancer() {
        for (is_balanced, needed) in [(false, CONFIRMATIONS), (true, CONFIRMATIONS_IF_BALANCED)] {
            let mut streak = Streak(None);
            assert_eq!(streak.record(Destination::Current, is_balanced), Finding::Unchanged);
            assert!((1..needed).all(|_| streak.record(Other(1), is_balanced) == Finding::Unconfirmed));
            assert_eq!(streak.record(Other(1), is_balanced), Finding::Moved);
        }
    }

    #[test]
    fn any_other_primary_ends_the_streak() {
        for interruption in [Destination::Current, Destination::Several, Other(2)] {
            let mut streak = Streak(None);
            for _ in 0..3 {
                assert!((1..CONFIRMATIONS).all(|_| streak.record(Other(1), false) == Finding::Unconfirmed));
                assert_eq!(streak.record(interruption, false), Finding::Balanced);
            }
        }
    }
}
