//! Makes the outvoted servers of a quorum count the same tokens as the majority.
//!
//! Each server grants its next token to the next request that it sees. Under overload, servers that are out of step would therefore spend
//! their tokens on different requests, and none would get a majority.

use super::handle::{Part, limits};
use crate::backend::interface::using;
use crate::backend::rate_limiter::{Correction, RateReply};
use crate::quorum::{ballot::Ballot, context::ClientContext};
use crate::runtime::clock::Moment;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// What the majority has decided on a request for up to `max` tokens.
#[derive(Clone, Copy)]
pub(super) struct Grant {
    /// 0 for a denial.
    pub taken: u64,
    pub max: u64,
    pub due_in: Duration,
}

/// Keeps the [`RateReply::position`] at which a server has counted the tokens, so that they can be returned.
fn record(position: &OnceLock<i64>, reply: &RateReply) {
    reply.position.inspect(|value| _ = position.set(*value));
}

/// Records each server's position so far. In the background, it then awaits the other replies, and sends each outvoted server one correction.
/// A server that has failed gets none, because its count is unknown.
pub(super) fn correct_outvoted(
    client: &ClientContext,
    parts: &[Part],
    mut ballot: Ballot<RateReply>,
    sent_at: Moment,
    grant: Grant,
    positions: Arc<[OnceLock<i64>]>,
) {
    for (server, result) in ballot.results.iter().enumerate() {
        result.iter().flatten().for_each(|reply| record(&positions[server], reply));
    }
    if ballot.is_complete() && ballot.replies().all(|reply| reply.taken == grant.taken) {
        return;
    }
    let (process, backends, parts) = (client.process, client.backends.clone(), parts.to_vec());
    // Used tokens matter only until they have refilled, which takes less than a period for a small burst.
    let refill_time = |Part { rate, .. }: &Part| rate.time_for(rate.capacity() as f64).min(rate.per);
    let period = parts.iter().map(refill_time).max().unwrap_or_default();
    process.spawn(async move {
        loop {
            for (server, backend) in backends.iter().enumerate() {
                let Some(Ok(reply)) = ballot.results[server].take() else { continue };
                record(&positions[server], &reply);
                let restart = backend.connection().restarted_at();
                let Some(correction) = correction(grant, &reply, restart.0 != 0 && sent_at < restart + period) else {
                    continue;
                };
                let sent = using(backend.rate_limiter(), |it| it.correct_tokens(&limits(&parts), correction));
                let positions = positions.clone();
                process.spawn(async move { sent.await.iter().for_each(|reply| record(&positions[server], reply)) });
            }
            if !ballot.next().await {
                break;
            }
        }
    });
}

/// Returns what makes the server that sent `reply` count the granted tokens, if it does not already.
///
/// A server that has `restarted` within the refill time may have forgotten the used tokens. It gets no refund, so denied requests use
/// them up again.
fn correction(grant: Grant, reply: &RateReply, restarted: bool) -> Option<Correction> {
    // A malformed reply may claim any number.
    let (granted, counted) = (grant.taken.min(grant.max), reply.taken.min(grant.max));
    if counted < granted {
        return Some(Correction::Charge(granted - counted, grant.due_in));
    }
    (counted > granted && !restarted).then(|| Correction::Refund(counted - granted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Correction::{Charge, Refund};

    #[test]
    fn a_server_is_corrected_by_its_difference_from_the_majority() {
        let due_in = Duration::from_millis(30);
        // The most that was requested, the majority's tokens, the server's, and its correction before and after a restart.
        let table = [
            (1, 1, 1, None, None),
            (1, 0, 0, None, None),
            (0, 0, 0, None, None),
            (1, 1, 0, Some(Charge(1, due_in)), Some(Charge(1, due_in))),
            (3, 0, 3, Some(Refund(3)), None),
            (10, 6, 4, Some(Charge(2, due_in)), Some(Charge(2, due_in))),
            (10, 4, 10, Some(Refund(6)), None),
            (0, 0, 5, None, None),
            (2, 2, u64::MAX, None, None),
            (2, 0, u64::MAX, Some(Refund(2)), None),
            (2, u64::MAX, 0, Some(Charge(2, due_in)), Some(Charge(2, due_in))),
        ];
        for (max, taken, counted, usual, after_restart) in table {
            let reply = RateReply { taken: counted, ..RateReply::default() };
            let corrections =
                [false, true].map(|restarted| correction(Grant { taken, max, due_in }, &reply, restarted));
            assert_eq!(corrections, [usual, after_restart], "{counted} counted and {taken} granted, of {max}");
        }
    }
}
