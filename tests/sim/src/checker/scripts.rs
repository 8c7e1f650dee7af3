//! Rules for what a script may do to a lock, and for what a client may send.

use super::{Rules, Trace, Verdict, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::history::{Event, Guarantee, ScriptRun};
use crate::plan::{Servers, Workload};
use std::collections::BTreeSet;

pub const RULES: Rules = &[recorded_violations, ownership, queues, retries_after_subscribing, token_reuse];

impl Trace<'_> {
    pub(super) fn scripts(&self) -> impl Iterator<Item = (Us, &ScriptRun)> {
        self.events()
            .filter_map(|(at, event)| if let Event::ScriptRun(run) = event { Some((at, &**run)) } else { None })
    }

    fn is_shared(&self) -> bool {
        matches!(self.plan.workload, Workload::Semaphore | Workload::RwLock)
    }
}

fn recorded_violations(trace: &Trace) -> Verdict {
    trace
        .events()
        .try_for_each(|(at, event)| if let Event::Violation(what) = event { Err((at, what.clone())) } else { Ok(()) })
}

/// No script lowers a fence. Only a break, an adoption or the restore of a later lease touches another client's lock.
fn ownership(trace: &Trace) -> Verdict {
    for (at, ScriptRun { script, token, before, after, .. }) in trace.scripts() {
        ensure!(after.fence >= before.fence, at, "fence order: {script} lowers a fence");
        for (other, until) in
            before.holders.iter().filter(|(holder, _)| holder != token && !before.queue.contains(holder))
        {
            let untouched = after.until(*other) == Some(*until) && (after.fence == before.fence || trace.is_shared());
            // The lease of a job that turns out not to be due belongs to no call.
            let later =
                || trace.owner(*token).map_or(before.fence < after.fence, |record| before.fence <= record.fence);
            let stale = || *script == "restore" && later();
            ensure!(
                untouched || stale() || ["next_fence", "force_release", "adopt"].contains(script),
                at,
                "ownership: {script} touches token {other}"
            );
        }
    }
    Ok(())
}

/// Only subscribed waiters join a queue, and a waiter that becomes the first is notified.
fn queues(trace: &Trace) -> Verdict {
    for (at, ScriptRun { script, token, before, after, notified, subscribed, deposed, .. }) in trace.scripts() {
        let enters = after.queue.contains(token) && !before.queue.contains(token);
        // A call follows a slot that has moved; its subscription follows later.
        let follows =
            trace.plan.servers == Servers::Cluster && !trace.is_undisturbed(0.max(at - 4 * trace.plan.ttl), at);
        ensure!(
            !enters || *subscribed || follows || !trace.is_undisturbed(at, at),
            at,
            "queue: token {token} is enqueued without a subscription"
        );
        // A database keeps a waiter in the queue until its claim, and has notified the next one before that.
        let must_notify = trace.plan.database.is_none();
        if let Some(first) =
            after.queue.first().filter(|first| must_notify && *first != token && before.queue.first() != Some(first))
        {
            ensure!(
                notified.contains(first) || trace.plan.mixed_exact_keys || !trace.is_undisturbed(at, at),
                at,
                "queue: {script} does not notify {first} that it is first"
            );
        }
        ensure!(
            !deposed || trace.plan.servers != Servers::Sentinels || !trace.is_undisturbed(at, at),
            at,
            "failover: the old primary is still used"
        );
    }
    Ok(())
}

/// A waiter that subscribes again, or on another server, may have been skipped. It must retry immediately.
fn retries_after_subscribing(trace: &Trace) -> Verdict {
    // A call whose slot was migrating may be backing off.
    let tolerance = trace.plan.tolerance() + 200 * MS;
    for (index, (at, event)) in trace.events().enumerate().filter(|_| trace.plan.workload != Workload::MultiLock) {
        let Event::Subscribed { process, connection } = *event else { continue };
        let waits = trace
            .calls
            .values()
            .any(|record| record.process == process && record.requested_at < at && record.returned_at > at + tolerance);
        let retries =
            trace.history[index..].iter().take_while(|(then, _)| *then < at + tolerance).any(
                |(_, event)| match event {
                    // A database notifies on a connection of its own.
                    Event::ScriptRun(run) if trace.plan.database.is_some() => run.process == process,
                    Event::ScriptRun(run) => run.connection == connection,
                    other => matches!(other, Event::Fault(_)),
                },
            );
        // After a restart, the waiter observes the grace period.
        let mut recent = trace.history[..index].iter().rev().take_while(|(then, _)| *then > at - 4 * SECOND);
        let restarted = recent.any(|(_, event)| matches!(event, Event::Started { .. }));
        ensure!(
            retries || !waits || restarted || trace.excused(Guarantee::Renewal, at, at),
            at,
            "resubscribe: process {process} does not retry"
        );
    }
    Ok(())
}

/// A token is never used again after its release, which may come twice.
fn token_reuse(trace: &Trace) -> Verdict {
    let mut released = BTreeSet::new();
    for (at, ScriptRun { script, token, connection, .. }) in trace.scripts() {
        let takes = ["acquire", "acquire_all", "restore", "adopt"].contains(script);
        ensure!(
            !takes || !released.contains(&(connection, token)),
            at,
            "token reuse: {script} uses {token} after its release"
        );
        released.extend((*script == "release").then_some((connection, token)));
    }
    Ok(())
}
