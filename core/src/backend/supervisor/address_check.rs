//! Follows a DNS name, a virtual IP or a proxy that moves to another primary while the old one keeps running.
//!
//! Nothing on an open connection reveals such a move, so old clients and new ones would grant the same locks on two servers. The client
//! therefore checks at intervals where a new connection leads. When that has changed, it reconnects, and treats the change as a failover.
//!
//! A needless move can split the clients too. So it takes more evidence if the address has led to several primaries, if the client has
//! moved twice already, or if the other server may be a crashed primary that has restarted empty.

use crate::error::backend::BackendError;
use crate::runtime::rng::{Rng, SystemRng};
use crate::runtime::{backoff::Backoff, events, sync::Locked};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The delay before a check that confirms a move.
const CONFIRM_DELAY: Duration = Duration::from_millis(50);
/// The delays after checks that found no primary.
const RETRY: Backoff = Backoff::from_millis(500, 20_000);
/// After this many checks in a row have found a replica, the checks back off.
const MAX_REPLICAS_IN_A_ROW: u32 = 16;
/// The confirmations once the address has led to several primaries. One of two at random is picked that often once in a million times.
const CONFIRMATIONS_IF_BALANCED: u32 = 20;
/// How long the address must lead to a [new server](Destination::New). Sentinels demote a former primary well within this time.
const NEW_SERVER_TIME: Duration = Duration::from_secs(60);
/// A switch and its rollback are followed without delay. Further moves suggest a balancer that prefers the least loaded server.
const FREE_MOVES: u32 = 2;
const MAX_DAMPING: Duration = Duration::from_hours(24);
/// After this many intervals in which no check has found another server, earlier findings and moves are forgotten.
const FORGET_AFTER: u32 = 30;

/// How one kind of address is checked.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    /// The shortest and the longest time between two regular checks.
    pub interval: (Duration, Duration),
    /// How many checks in a row must find the same other primary.
    pub confirmations: u32,
    /// Whether logins are scarce, so that only the first finding is checked again before the interval has passed.
    pub is_rationed: bool,
    /// Whether the servers may have different locks. If not, a move needs no warning.
    pub warns: bool,
}

impl Policy {
    /// With the confirmations, a move is followed within the 30 s that the manual states.
    pub(crate) const PROMPT: Policy = Policy {
        interval: (Duration::from_secs(15), Duration::from_secs(20)),
        confirmations: 8,
        is_rationed: false,
        warns: true,
    };

    /// Clients that have reconnected together must not stay in step.
    pub(crate) fn next_interval(&self) -> Duration {
        self.interval.0 + (self.interval.1 - self.interval.0).mul_f64(SystemRng.fraction())
    }
}

/// Where a new connection to the host would lead, compared with the server that is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination<Id> {
    Current,
    Other(Id),
    /// Another primary that started recently, and has not taken over from the one in use.
    New(Id),
    /// One address leads to the current server, and another to a different primary.
    Several,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Stay,
    /// Check again after this time, if that is before the next regular check.
    Confirm(Duration),
    Move,
}

/// What the checks of one address have found. It has no I/O and no clock.
struct Findings<Id> {
    /// The other primary that the latest checks have found, how often, and since when.
    streak: Option<(Id, u32, Instant)>,
    /// The address has led to several primaries in turn.
    is_balanced: bool,
    moves: u32,
    /// When a check last found another server than the one in use, and whether that was a new one.
    last_other: Option<(Instant, bool)>,
}

impl<Id: PartialEq> Findings<Id> {
    const NONE: Self = Findings { streak: None, is_balanced: false, moves: 0, last_other: None };

    fn record(&mut self, destination: Destination<Id>, policy: &Policy, now: Instant) -> Decision {
        if self.last_other.is_some_and(|(at, _)| now > at + FORGET_AFTER * policy.interval.1) {
            *self = Findings::NONE;
        }
        let (is_new, was_new) = (matches!(destination, Destination::New(_)), self.last_other.is_some_and(|it| it.1));
        if destination != Destination::Current {
            self.last_other = Some((now, is_new));
        }
        let least_time = if is_new { NEW_SERVER_TIME } else { Duration::ZERO };
        let (id, count, since) = match (destination, self.streak.take()) {
            // A new server that has gone again was a former primary, and is no sign of a balancer.
            (Destination::Current, streak) if streak.is_none() || was_new => return Decision::Stay,
            (Destination::Other(id) | Destination::New(id), None) => (id, 1, now),
            (Destination::Other(id) | Destination::New(id), Some((before, count, since))) if id == before => {
                (id, count + 1, since)
            }
            _ => {
                self.is_balanced = true;
                return Decision::Stay;
            }
        };
        self.is_balanced |= self.moves >= FREE_MOVES;
        // Each further move takes four times as long.
        let damping = self.moves.checked_sub(FREE_MOVES).map(|extra| policy.interval.1 * 4_u32.pow(1 + extra.min(8)));
        let least_time = least_time.max(damping.unwrap_or_default().min(MAX_DAMPING));
        let needed = if self.is_balanced { CONFIRMATIONS_IF_BALANCED } else { policy.confirmations };
        if count >= needed && now >= since + least_time {
            self.moves += 1;
            return Decision::Move;
        }
        self.streak = Some((id, count, since));
        if policy.is_rationed && self.is_balanced {
            Decision::Stay
        } else {
            Decision::Confirm(CONFIRM_DELAY.max(least_time / needed))
        }
    }
}

/// The checks of one address. They outlast its connections.
pub(crate) struct AddressCheck<Id> {
    policy: Policy,
    findings: Mutex<Findings<Id>>,
}

impl<Id: PartialEq> AddressCheck<Id> {
    pub(crate) fn new(policy: Policy) -> AddressCheck<Id> {
        AddressCheck { policy, findings: Mutex::new(Findings::NONE) }
    }

    /// Runs `check` at intervals, and returns when the address has moved.
    pub(crate) async fn until_moved<F>(&self, server: &str, check: impl Fn() -> F)
    where
        F: Future<Output = Result<Destination<Id>, BackendError>>,
    {
        self.findings.locked().streak = None;
        let (mut delay, mut retry, mut replicas, mut failed_since, mut has_warned) = (None, RETRY, 0, None, false);
        loop {
            sleep(
                delay.take().filter(|it| *it < self.policy.interval.0).unwrap_or_else(|| self.policy.next_interval()),
            )
            .await;
            match check().await {
                Ok(destination) => {
                    (retry, replicas, failed_since, has_warned) = (RETRY, 0, None, false);
                    match self.decide(server, destination) {
                        Decision::Stay => {}
                        Decision::Confirm(after) => delay = Some(after),
                        Decision::Move => return,
                    }
                }
                // A balancer may have the primary among replicas.
                Err(error) if error.is_from_replica() && replicas < MAX_REPLICAS_IN_A_ROW => {
                    (delay, replicas) = (Some(CONFIRM_DELAY), replicas + 1);
                }
                Err(error) => {
                    delay = (!error.permanent && !self.policy.is_rationed).then(|| retry.next());
                    let lasts =
                        error.permanent || failed_since.get_or_insert_with(Instant::now).elapsed() > RETRY.longest;
                    if lasts && !error.is_from_replica() && !std::mem::replace(&mut has_warned, true) {
                        events::warn!(server, cause = %error.cause,
                            "cannot check whether the address has moved: staying on the open connection");
                    }
                }
            }
        }
    }

    /// Records a finding, and logs what is new about it.
    fn decide(&self, server: &str, destination: Destination<Id>) -> Decision {
        let mut findings = self.findings.locked();
        let (was_balanced, is_first) = (findings.is_balanced, findings.streak.is_none());
        let is_new = matches!(destination, Destination::New(_));
        let decision = findings.record(destination, &self.policy, Instant::now());
        let message = match decision {
            _ if !self.policy.warns => return decision,
            Decision::Move => "the address now leads to another primary: moving to it",
            _ if findings.is_balanced && !was_balanced => {
                "the address leads to several primaries: unless they share their data, two clients can hold the same lock"
            }
            _ if is_new && is_first && !was_balanced => {
                "the address leads to a server that has just started: staying for a minute, in case it is a former primary"
            }
            _ => return decision,
        };
        events::warn!(server, "{message}");
        decision
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Destination::{Current, New, Other, Several};

    /// Finds `destination` at every check. Returns the number of checks, and the seconds from the first, until the client moves.
    fn until_move(findings: &mut Findings<u8>, destination: Destination<u8>, policy: Policy) -> (u32, u64) {
        let (start, mut elapsed) = (Instant::now(), Duration::ZERO);
        for checks in 1.. {
            elapsed += match findings.record(destination, &policy, start + elapsed) {
                Decision::Move => return (checks, elapsed.as_secs()),
                Decision::Confirm(delay) => delay.min(policy.interval.0),
                Decision::Stay => policy.interval.0,
            };
        }
        unreachable!()
    }

    #[test]
    fn a_new_server_must_be_found_for_a_minute() {
        assert_eq!(until_move(&mut { Findings::NONE }, Other(1), Policy::PROMPT), (8, 0));
        assert_eq!(until_move(&mut { Findings::NONE }, New(1), Policy::PROMPT), (9, 60));
    }

    #[test]
    fn any_other_primary_ends_the_streak_and_raises_the_confirmations() {
        for interruption in [Current, Several, Other(2)] {
            let (mut findings, now) = (Findings::NONE, Instant::now());
            for destination in [[Other(1); 7].as_slice(), &[interruption]].concat() {
                assert_ne!(findings.record(destination, &Policy::PROMPT, now), Decision::Move);
            }
            assert_eq!(until_move(&mut findings, Other(1), Policy::PROMPT), (20, 0));
        }
    }

    #[test]
    fn repeated_moves_take_ever_longer_until_the_address_has_settled() {
        let mut findings = Findings::NONE;
        let seconds: Vec<_> = (0..9).map(|id| until_move(&mut findings, Other(id), Policy::PROMPT).1).collect();
        assert_eq!(seconds, [0, 0, 80, 330, 1290, 5130, 20_490, 81_930, 86_400]);
        findings.record(Current, &Policy::PROMPT, Instant::now() + Duration::from_secs(86_400 + 601));
        assert_eq!(until_move(&mut findings, Other(1), Policy::PROMPT), (8, 0));
    }

    #[test]
    fn rationed_checks_keep_their_interval_behind_a_balancer() {
        let mut findings = Findings { is_balanced: true, ..Findings::NONE };
        assert_eq!(until_move(&mut findings, Other(1), Policy { is_rationed: true, ..Policy::PROMPT }), (20, 19 * 15));
    }
}
