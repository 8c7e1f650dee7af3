//! The guarantees of a scheduled job. That its runs never overlap is a rule for all leases.

use crate::checker::{CallRecord, Rules, Trace, Verdict, ensure};
use crate::clock::{Clock, SECOND, Us};
use crate::faults::Kind;
use crate::history::{Call, Event, Guarantee};
use crate::options::SharedConfig;
use crate::plan::Servers;
use crate::reports::Report;
use quorlock::{ErrorKind, SkipReason};
use std::collections::BTreeMap;

pub const RULES: Rules =
    &[tick_selection, succeeds_once, attempts_per_tick, skips_are_explained, skips_promptly, errors, record_outcome];

/// How far a tick may be ahead of the server's clock.
const MAX_AHEAD: Us = 60 * SECOND;

impl Trace<'_> {
    /// The tick of each call, and whether it waits for other ticks.
    fn fired(&self) -> BTreeMap<Call, (Us, bool)> {
        let fired = |(_, report)| {
            if let Report::Fired { call, tick, waits } = report { Some((call, (tick, waits))) } else { None }
        };
        self.reports().filter_map(fired).collect()
    }

    /// Whether a server's clock may have been wrong at some time up to `at`.
    fn server_clock_is_wrong(&self, at: Us) -> bool {
        self.plan.clock_ahead
            || self.faults(0, at).any(|fault| matches!(fault.kind, Kind::ClockForward | Kind::ClockBack))
    }

    /// How far `tick` is ahead of a correct clock at `at`, at least and at most. A server's clock may drift.
    fn lead(&self, tick: Us, at: Us) -> (Us, Us) {
        let (lead, drift) = (Clock { offset: 0, drift_ppm: 0 }.true_time_of(tick) - at, at / 200 + SECOND);
        (lead - drift, lead + drift)
    }
}

fn end_of(record: &CallRecord) -> Us {
    record.ended.map_or(record.returned_at, |(at, _)| at)
}

/// A call has the tick that its timer fired for, and no tick runs far ahead of its time.
fn tick_selection(trace: &Trace) -> Verdict {
    let fired = trace.fired();
    for (at, report) in trace.reports() {
        let (Report::RunStarted { call, tick, .. } | Report::Skipped { call, tick, .. }) = report else { continue };
        ensure!(tick == fired[&call].0, at, "wrong tick: call {call} has {tick}");
        let is_early = matches!(report, Report::RunStarted { .. }) && trace.lead(tick, at).0 > MAX_AHEAD;
        ensure!(!is_early || trace.server_clock_is_wrong(at), at, "future tick: call {call} runs {tick}");
    }
    Ok(())
}

/// After a success, only later ticks run, and they receive it as their last tick.
fn succeeds_once(trace: &Trace) -> Verdict {
    let (fired, mut success) = (trace.fired(), None);
    for (at, report) in trace.reports() {
        match report {
            Report::RunEnded { call, began, succeeds: true } => success = Some((call, began)),
            Report::RunStarted { call, tick, last_tick } => {
                let Some((earlier, written)) = success else { continue };
                let (done, since) = (fired[&earlier].0, trace.calls[&earlier].requested_at);
                let excused = || trace.may_miss(written, written, at) || trace.excused(Guarantee::Exclusion, since, at);
                ensure!(
                    tick > done || excused(),
                    at,
                    "duplicate tick: call {call} runs {tick} after the success of {done}"
                );
                ensure!(last_tick >= done || excused(), at, "last tick: call {call} has not received {done}");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A tick starts at most `max_attempts` times, and not within `retry_after` of its last run.
fn attempts_per_tick(trace: &Trace) -> Verdict {
    let (limit, mut runs) = (SharedConfig::of(&trace.plan).max_attempts, BTreeMap::<Us, Vec<&CallRecord>>::new());
    for (at, report) in trace.reports() {
        let Report::RunStarted { call, tick, .. } = report else { continue };
        let earlier = runs.entry(tick).or_default();
        if let (Some(first), Some(last)) = (earlier.first(), earlier.last()) {
            let excused = [Guarantee::Durability, Guarantee::Exclusion]
                .into_iter()
                .any(|of| trace.excused(of, first.requested_at - 3 * trace.plan.ttl, at));
            let is_allowed = limit.is_none_or(|limit| earlier.len() < limit as usize);
            ensure!(is_allowed || excused, at, "tick attempts: call {call} runs after {} others", earlier.len());
            // A paused process reports the end of its run late.
            let is_due = at + trace.plan.tolerance() >= end_of(last) + trace.plan.retry_after() * 98 / 100
                || trace.excused(Guarantee::LossNotification, last.requested_at, at);
            ensure!(is_due || excused || trace.server_clock_is_wrong(at), at, "tick retry: call {call} is early");
        }
        earlier.push(&trace.calls[&call]);
    }
    Ok(())
}

/// Each skip has a true reason. So a waiting machine takes over from one that fails, and no tick is dropped silently.
fn skips_are_explained(trace: &Trace) -> Verdict {
    let (fired, tolerance) = (trace.fired(), trace.plan.tolerance());
    let (mut succeeding, mut skipped) = (Vec::new(), Vec::new());
    for (at, report) in trace.reports() {
        match report {
            Report::RunEnding { call, succeeds: true } => succeeding.push(fired[&call].0),
            Report::Skipped { call, began, tick, reason, last_tick } => {
                skipped.push(call);
                let others = || trace.calls.iter().filter(|(id, it)| **id != call && it.requested_at <= at);
                // A call that was cancelled or failed may have stored its attempt.
                let attempts = others().filter(|(id, _)| fired[id].0 == tick && !skipped.contains(id)).count();
                let is_disturbed = !trace.is_undisturbed(began, at);
                let mut concurrent = others().filter(|(_, it)| end_of(it) + 2 * tolerance >= began);
                let is_true = match reason {
                    SkipReason::Done => last_tick >= tick && succeeding.contains(&last_tick),
                    SkipReason::Overlap => {
                        !fired[&call].1 && (is_disturbed || concurrent.any(|(id, _)| fired[id].0 != tick))
                    }
                    SkipReason::Busy => is_disturbed || concurrent.next().is_some(),
                    SkipReason::RetryAfter => attempts > 0 && trace.plan.retry_after() > 0,
                    _ => {
                        let limit = SharedConfig::of(&trace.plan).max_attempts;
                        limit.is_some_and(|limit| attempts >= limit as usize || !trace.is_fault_free(began, at))
                    }
                };
                ensure!(is_true, at, "unexplained skip: call {call} skips {tick} as {reason:?}");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A call that does not wait for other ticks returns immediately while one is running.
fn skips_promptly(trace: &Trace) -> Verdict {
    let (fired, tolerance) = (trace.fired(), 2 * trace.plan.tolerance());
    let runs: Vec<_> = trace.calls.iter().filter(|(_, it)| it.ended.is_some()).collect();
    for (call, record) in trace.calls.iter().filter(|(call, _)| !fired[call].1) {
        let (began, due) = (record.requested_at, record.requested_at + tolerance);
        let overlaps =
            || runs.iter().any(|(id, it)| fired[id].0 != fired[call].0 && it.returned_at < began && end_of(it) > due);
        let is_prompt = record.returned_at <= due || !trace.is_undisturbed(began, due) || !overlaps();
        ensure!(is_prompt, due, "overlap: call {call} waits for another tick");
    }
    Ok(())
}

/// Without a fault, only a tick that is far ahead fails.
fn errors(trace: &Trace) -> Verdict {
    let fired = trace.fired();
    for (at, event) in trace.events().filter(|_| trace.plan.servers != Servers::Misconfigured) {
        let Event::NotGranted { call, error: Some((kind, message)) } = event else { continue };
        let began = trace.calls[call].requested_at;
        let is_ahead = trace.lead(fired[call].0, began).1 > MAX_AHEAD || trace.server_clock_is_wrong(at);
        let kept = (*kind == ErrorKind::Refused && is_ahead)
            || (*kind == ErrorKind::Closed && trace.is_closing(trace.calls[call].process, at))
            || !trace.is_undisturbed(began, at);
        ensure!(kept, at, "tick error: call {call} fails: {message}");
    }
    Ok(())
}

/// The record shows a run as running while it holds the lock, and as lost once that has expired.
fn record_outcome(trace: &Trace) -> Verdict {
    for (at, report) in trace.reports() {
        let Report::Observed { began, fence, is_lost } = report else { continue };
        let Some(run) = trace.calls.values().find(|it| it.fence == fence) else { continue };
        if is_lost {
            ensure!(
                end_of(run) <= at || !trace.is_fault_free(run.requested_at, at),
                at,
                "record: run {fence} is not lost"
            );
        } else if trace.plan.voters() == 1 {
            // The lock's state before the call, and each change during it.
            let states = || trace.scripts().filter(|(then, _)| *then <= at);
            let mut states = states()
                .filter(|(then, _)| *then < began)
                .last()
                .into_iter()
                .chain(states().filter(|(then, _)| *then >= began));
            let is_held =
                states.any(|(_, it)| it.after.holders.iter().any(|(_, until)| until + trace.plan.tolerance() >= began));
            ensure!(is_held || !trace.is_fault_free(began, at), at, "record: run {fence} is not running");
        }
    }
    Ok(())
}
