//! What a script may do to a lock, and what a client may send.

use super::{Case, Rules, Verdict, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::history::{Event, Promise, Ran};
use crate::plan::{Servers, Use};
use std::collections::BTreeSet;

pub const RULES: Rules = &[wrongs, ownership, queues, retries_after_subscribing, tokens];

impl Case<'_> {
    pub(super) fn scripts(&self) -> impl Iterator<Item = (Us, &Ran)> {
        self.events().filter_map(|(at, event)| if let Event::Ran(ran) = event { Some((at, &**ran)) } else { None })
    }

    fn is_shared(&self) -> bool {
        matches!(self.plan.what, Use::Semaphore | Use::ReadersWriters)
    }
}

fn wrongs(case: &Case) -> Verdict {
    case.events()
        .try_for_each(|(at, event)| if let Event::Wrong(what) = event { Err((at, what.clone())) } else { Ok(()) })
}

/// No script lowers a fence. Only a break, an adoption or the restore of a later lease touches what another holds.
fn ownership(case: &Case) -> Verdict {
    for (at, Ran { script, token, before, after, .. }) in case.scripts() {
        ensure!(after.fence >= before.fence, at, "fences: {script} lowers one");
        for (other, until) in
            before.holders.iter().filter(|(holder, _)| holder != token && !before.queue.contains(holder))
        {
            let untouched = after.until(*other) == Some(*until) && (after.fence == before.fence || case.is_shared());
            // The lease of a job that turns out not to be due belongs to no call.
            let later = || case.owner(*token).map_or(before.fence < after.fence, |life| before.fence <= life.fence);
            let stale = || *script == "repair" && later();
            ensure!(
                untouched || stale() || ["outdate", "break", "adopt"].contains(script),
                at,
                "ownership: {script} touches token {other}"
            );
        }
    }
    Ok(())
}

/// Only subscribed waiters join a queue, and a waiter that becomes the first is notified.
fn queues(case: &Case) -> Verdict {
    for (at, Ran { script, token, before, after, told, listens, deposed, .. }) in case.scripts() {
        let enters = after.queue.contains(token) && !before.queue.contains(token);
        // A call follows a slot that has moved; its subscription comes behind.
        let follows = case.plan.servers == Servers::Cluster && !case.calm(0.max(at - 4 * case.plan.ttl), at);
        ensure!(
            !enters || *listens || follows || !case.calm(at, at),
            at,
            "queue: token {token} enters it, and does not listen"
        );
        if let Some(first) = after.queue.first().filter(|first| *first != token && before.queue.first() != Some(first))
        {
            ensure!(
                told.contains(first) || case.plan.twins || !case.calm(at, at),
                at,
                "queue: {script} does not tell {first} that it is first"
            );
        }
        ensure!(
            !deposed || case.plan.servers != Servers::Sentinels || !case.calm(at, at),
            at,
            "failover: the old primary is still asked"
        );
    }
    Ok(())
}

/// A waiter that subscribes again, or on another server, may have been skipped. It must retry immediately.
fn retries_after_subscribing(case: &Case) -> Verdict {
    // A call whose slot was migrating may be backing off.
    let moment = case.plan.moment() + 200 * MS;
    for (place, (at, event)) in case.events().enumerate().filter(|_| case.plan.what != Use::Several) {
        let Event::Listens { process, connection } = *event else { continue };
        let waits =
            case.calls.values().any(|life| life.process == process && life.asked < at && life.answered > at + moment);
        let asks =
            case.history[place..].iter().take_while(|(then, _)| *then < at + moment).any(|(_, event)| match event {
                Event::Ran(ran) => ran.connection == connection,
                other => matches!(other, Event::Fault(_)),
            });
        // After a restart it lets the holders come first.
        let mut recent = case.history[..place].iter().rev().take_while(|(then, _)| *then > at - 4 * SECOND);
        let restarted = recent.any(|(_, event)| matches!(event, Event::Started { .. }));
        ensure!(
            asks || !waits || restarted || case.excused(Promise::Renewal, at, at),
            at,
            "listening: process {process} does not ask again"
        );
    }
    Ok(())
}

/// A token is never used again after its release, which may come twice.
fn tokens(case: &Case) -> Verdict {
    let mut released = BTreeSet::new();
    for (at, Ran { script, token, connection, .. }) in case.scripts() {
        let takes = ["try", "take_all", "repair", "adopt"].contains(script);
        ensure!(
            !takes || !released.contains(&(connection, token)),
            at,
            "tokens: {script} uses {token} after its release"
        );
        released.extend((*script == "release").then_some((connection, token)));
    }
    Ok(())
}
