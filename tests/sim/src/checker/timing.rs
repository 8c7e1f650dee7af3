//! No call outlasts its `wait`. Only a pause of the caller's own process is an excuse, for its length, and a moving queue, for its overtime.

use super::{Rules, Trace, Verdict, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::database::Database;
use crate::faults::Kind;
use crate::history::Event;
use crate::plan::Workload;
use crate::reports::Report;
use quorlock::ErrorKind;

pub const RULES: Rules = &[waits];

/// How many requests or connections of one attempt may time out in a row.
const MAX_TIMEOUTS: Us = 4;
/// A split vote is retried for 1.5 s, with pauses of up to 200 ms.
const SPLIT_VOTE: Us = 1700 * MS;
/// How long a shared job of `quorlock run` waits for another that has stalled in the queue.
const STALLED_JOB: Us = 10 * SECOND;

impl Trace<'_> {
    /// Whether the process was paused at any moment between `from` and `to`.
    pub(super) fn was_paused(&self, process: usize, from: Us, to: Us) -> bool {
        self.pauses(process, from, to).next().is_some()
    }

    /// Returns how much of each pause of the process lies between `from` and `to`.
    fn pauses(&self, process: usize, from: Us, to: Us) -> impl Iterator<Item = Us> {
        let pauses = self.faults.iter().filter(move |(_, it)| it.kind == Kind::Pause && it.process == process);
        pauses.map(move |(began, pause)| to.min(began + pause.lasts) - from.max(*began)).filter(|time| *time >= 0)
    }

    /// Returns how long a wait may continue after its `deadline`. That is 0 unless a queue has moved during the call, or in the second before it.
    fn overtime(&self, began: Us, deadline: Us) -> Us {
        // A fault can delay the news of a move, and lengthens the measured round trip.
        let is_calm = self.is_undisturbed(0, deadline);
        let from = if is_calm { began - SECOND - self.plan.tolerance() } else { 0 };
        let has_moved = self.scripts().any(|(at, run)| {
            (from..=deadline).contains(&at)
                && (!run.notified.is_empty() || run.before.queue.iter().any(|token| !run.after.queue.contains(token)))
        });
        match (has_moved, is_calm) {
            (false, _) => 0,
            (true, true) if self.plan.database == Some(Database::Consensus) => SECOND.min(5 * self.plan.tolerance()),
            (true, true) => (2 * self.plan.tolerance()).max(50 * MS),
            (true, false) => SECOND,
        }
    }

    /// The timeout of a call grows while a database is slow.
    pub(super) fn longest_timeout(&self) -> Us {
        if self.plan.database.is_some() { 5 * SECOND } else { SECOND }
    }

    /// Returns how long the remaining requests of a call may take, if it runs from `from` to `to`.
    pub(super) fn time_to_finish(&self, process: usize, from: Us, to: Us) -> Us {
        if self.is_undisturbed(from, to) {
            // A job takes about ten round trips to start, and more with `confirm_replicas`.
            return 2 * self.plan.tolerance();
        }
        // On a slow link, a timeout is four round trips. Each takes up to half as long as the fault.
        let delays = self.faults.iter().filter(|(began, it)| {
            it.kind == Kind::Delay && it.process == process && *began <= to && from <= began + 2 * it.lasts
        });
        // An attempt on a primary that is cut off fails once its confirmation has been overdue for 6 s.
        let overdue = if self.plan.waits_for_replicas() && !self.plan.confirm_replicas { 6 * SECOND } else { 0 };
        MAX_TIMEOUTS * delays.map(|(_, delay)| 2 * delay.lasts).fold(self.longest_timeout(), Us::max)
            + overdue
            + self.plan.tolerance()
    }
}

/// Waiting for one lock on one server ends exactly on time, unless its queue is moving. Other calls finish their attempt first.
fn waits(trace: &Trace) -> Verdict {
    use Workload::*;
    let plan = trace.plan;
    let is_one_step = matches!(plan.workload, Lock | RwLock | Semaphore | Adoption | Election) && plan.delay == 0;
    for (at, event) in trace.events() {
        let Event::Reported(Report::Waited { process, began, wait, error }) = *event else { continue };
        let late = at - began - wait;
        let is_early = late < 0 && is_one_step && matches!(error, Some(ErrorKind::Busy | ErrorKind::Unavailable));
        ensure!(!is_early, at, "wait: process {process} gives up the call of {began} before its wait of {wait}");
        if late <= 0 {
            continue;
        }
        let paused: Us = trace.pauses(process, began, at).sum();
        // A caller that resumes after its wait makes one more attempt.
        let is_exact = is_one_step && wait > 0 && plan.voters() == 1 && !trace.was_paused(process, began, at);
        let requests = if is_exact { 0 } else { trace.time_to_finish(process, began, at) };
        let split_vote = if plan.voters() > 1 { SPLIT_VOTE } else { 0 };
        let turnstile = match plan.workload {
            JobLock if trace.is_undisturbed(began, at) => plan.claim_window + SECOND,
            JobLock => STALLED_JOB,
            _ => 0,
        };
        ensure!(
            late <= paused + requests + split_vote + turnstile + trace.overtime(began, began + wait),
            at,
            "wait: the call of process {process} at {began} outlasts its wait of {wait} by {late}, with {error:?}"
        );
    }
    Ok(())
}
