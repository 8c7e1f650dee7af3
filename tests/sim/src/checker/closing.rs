//! Rules for `close` and its drain. That a lock stays taken while its holder outlasts the drain is a part of mutual exclusion.

use super::{Rules, Trace, Verdict, ensure};
use crate::clock::Us;
use crate::history::{Call, End, Event};
use crate::plan::Workload;
use crate::reports::Report;

pub const RULES: Rules = &[acquires_end, leases_last_for_the_drain, close_returns];

/// One call of `close`.
struct Drain {
    process: usize,
    began: Us,
    deadline: Us,
}

impl Trace<'_> {
    fn drains(&self) -> impl Iterator<Item = Drain> {
        self.events().filter_map(|(began, event)| match *event {
            Event::Reported(Report::Closing { process, drain }) => {
                Some(Drain { process, began, deadline: began + drain })
            }
            _ => None,
        })
    }

    /// Whether the process has called `close` by then.
    pub(super) fn is_closing(&self, process: usize, at: Us) -> bool {
        self.plan.closes && self.drains().any(|drain| drain.process == process && drain.began <= at)
    }

    /// Returns when the holder was notified that `close` has ended its lease.
    pub(super) fn lost_by_close(&self, call: Call) -> Option<Us> {
        let is_loss = |event: &Event| matches!(*event, Event::Reported(Report::LostByClose { call: it }) if it == call);
        self.events().find(|(_, event)| is_loss(event)).map(|(at, _)| at)
    }

    /// Returns the leases that were held during the drain, and when each ended.
    fn drained_leases(&self, drain: &Drain) -> impl Iterator<Item = (Call, Us)> {
        self.calls.iter().filter(|(_, record)| record.process == drain.process).filter_map(|(call, record)| {
            let (ended, _) = record.ended.filter(|(ended, _)| *ended >= drain.began)?;
            Some((*call, self.lost_by_close(*call).unwrap_or(ended)))
        })
    }
}

/// A drain ends the waiting acquires, and rejects new ones.
fn acquires_end(trace: &Trace) -> Verdict {
    for Drain { process, began, .. } in trace.drains() {
        for (call, record) in trace.calls.iter().filter(|(_, it)| it.process == process && !it.mode.is_transfer()) {
            let (from, at) = (began.max(record.requested_at), record.returned_at);
            let is_admitted = record.requested_at > began && record.ended.is_some();
            ensure!(!is_admitted, at, "drain: call {call} is admitted after close");
            let in_time = at <= from + trace.time_to_finish(process, from, at) || trace.was_paused(process, began, at);
            ensure!(in_time, at, "drain: call {call} has kept waiting since {from}");
        }
    }
    Ok(())
}

/// `close` ends a lease when the drain is over, neither before nor after.
fn leases_last_for_the_drain(trace: &Trace) -> Verdict {
    for drain in trace.drains() {
        for (call, at) in trace.drained_leases(&drain) {
            let is_early = at < drain.deadline && trace.lost_by_close(call).is_some();
            ensure!(!is_early, at, "drain: call {call} loses its lease before {}", drain.deadline);
            let record = &trace.calls[&call];
            // The end of an exported lease is recorded only after the export.
            let in_time = at <= drain.deadline.max(record.returned_at)
                || matches!(record.ended, Some((_, End::Transferred)))
                || trace.was_paused(drain.process, drain.began, at);
            ensure!(in_time, at, "drain: call {call} holds its lease beyond {}", drain.deadline);
        }
    }
    Ok(())
}

/// `close` returns when the last lease has ended. A rate limit's reservation may use up the whole drain.
fn close_returns(trace: &Trace) -> Verdict {
    for drain @ Drain { process, began, deadline } in trace.drains() {
        let is_return =
            |event: &Event| matches!(*event, Event::Reported(Report::Closed { process: it }) if it == process);
        // Without a return, the process was killed: a run does not end while a `close` is in progress.
        let Some((at, _)) = trace.events().find(|(_, event)| is_return(event)) else { continue };
        let idle = trace.drained_leases(&drain).map(|(_, ended)| ended).max().unwrap_or(began);
        // During a fault, so may the attempts to store a job's result.
        let soon = idle + 2 * trace.plan.tolerance();
        let is_prompt = trace.plan.workload != Workload::RateLimit && trace.is_undisturbed(began, soon);
        let due = if is_prompt { soon } else { deadline + trace.time_to_finish(process, began, at) };
        let in_time = at <= due || trace.was_paused(process, began, at);
        ensure!(in_time, at, "drain: process {process} has been closing since {began}, and was due at {due}");
    }
    Ok(())
}
