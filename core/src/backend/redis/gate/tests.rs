//! Walks every state of the gate under every fact, and checks each decision against the table in the module's comment.

use super::state::MAX_WAIT;
use super::{Fact, GRACE_PERIOD, Gate, GateDecision, GateRequest, ServerTraits};
use crate::backend::redis::layout::Layout;
use crate::error::backend::BackendError;
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::Instant;

const ANNOUNCEMENT: Duration = Duration::from_secs(4);
const GUARD: Duration = Duration::from_secs(62);
const TIMEOUT: Duration = Duration::from_secs(1);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The latest fact on each subject, kept apart from the gate's own state.
#[derive(Debug, Clone, Default)]
struct Latest {
    traits: Option<ServerTraits>,
    layout: Option<Layout>,
    restart: Option<Fact>,
    record: Option<Fact>,
    is_announced: bool,
    is_guarded: bool,
}

impl Latest {
    fn note(&mut self, fact: &Fact) {
        match fact {
            Fact::Identified(traits) => self.traits = Some(traits.clone()),
            Fact::Classified(layout) => self.layout = Some(*layout),
            Fact::NotIdentified(_) => {}
            Fact::Restarted | Fact::WriteRejected(_) | Fact::Writable => self.restart = Some(fact.clone()),
            Fact::Announced { .. } => self.is_announced = true,
            Fact::Guarded { .. } => self.is_guarded = true,
            Fact::RecordInDoubt | Fact::RecordShowsGrace | Fact::RecordShowsNoGrace | Fact::RecordUnreadable => {
                self.record = Some(fact.clone());
            }
        }
    }

    /// Returns how long after `start` the request may first be sent, or `None` for never.
    fn earliest_grant(&self, is_enforced: bool, request: &GateRequest, start: Instant) -> Option<Duration> {
        let is_suitable = self.traits.as_ref().is_some_and(|traits| traits.flaw.is_none());
        if is_enforced && request.needs_safe_server && !is_suitable {
            return None;
        }
        let is_one_machine = self.traits.is_some() && self.layout.is_some_and(|layout| layout != Layout::Proxy);
        if request.needs_one_machine && !is_one_machine {
            return None;
        }
        let Some(ttl) = request.lease_ttl else { return Some(Duration::ZERO) };
        let after_restart = match self.restart {
            None => Duration::ZERO,
            Some(Fact::Writable) => GRACE_PERIOD.min(ttl / 2),
            Some(_) => return None,
        };
        let is_recorded = matches!(self.record, None | Some(Fact::RecordInDoubt | Fact::RecordShowsGrace));
        let half_of_wait = request.deadline.map_or(Duration::MAX, |deadline| (deadline - request.asked) / 2);
        let periods = [
            (true, after_restart),
            (self.is_announced, ANNOUNCEMENT),
            (self.is_guarded, GUARD),
            (is_enforced && is_recorded, (request.asked - start) + ms(2500).min(ttl / 4).min(half_of_wait)),
        ];
        periods.into_iter().filter_map(|(applies, period)| applies.then_some(period)).max()
    }
}

fn facts(start: Instant) -> Vec<Fact> {
    let error = |code: &str| BackendError { code: code.into(), ..BackendError::outcome_unknown(code) };
    let mut facts = vec![
        Fact::NotIdentified(error("BUSY")),
        Fact::Classified(Layout::Standalone),
        Fact::Classified(Layout::ClusterNode),
        Fact::Classified(Layout::Proxy),
        Fact::Restarted,
        Fact::WriteRejected(error("LOADING")),
        Fact::Writable,
        Fact::Announced { ends: start + ANNOUNCEMENT },
        Fact::Guarded { ends: start + GUARD },
        Fact::RecordInDoubt,
        Fact::RecordShowsGrace,
        Fact::RecordShowsNoGrace,
        Fact::RecordUnreadable,
    ];
    for flaw in [None, Some("it evicts held locks".to_owned())] {
        facts.push(Fact::Identified(ServerTraits { evicts: flaw.is_some(), flaw }));
    }
    facts
}

fn requests(asked: Instant) -> Vec<GateRequest> {
    let mut requests = Vec::new();
    for lease_ttl in [None, Some(ms(400)), Some(ms(30_000))] {
        for deadline in [None, Some(asked + ms(100)), Some(asked + ms(10_000))] {
            requests.extend((0..8).map(|flags| GateRequest {
                lease_ttl,
                needs_safe_server: flags & 1 != 0,
                needs_one_machine: flags & 2 != 0,
                prefers_refusal: flags & 4 != 0,
                asked,
                reply_due: asked + TIMEOUT,
                deadline,
            }));
        }
    }
    requests
}

/// Follows one request until it is granted or refused, while no further fact arrives.
fn check(gate: &Gate, request: &GateRequest, start: Instant, earliest: Option<Duration>, latest: &Latest) {
    let context = || format!("{gate:?}\n{request:?}");
    let mut now = request.asked;
    loop {
        match gate.decide(request, now) {
            GateDecision::Grant => {
                let expected = earliest.map(|earliest| request.asked.max(start + earliest));
                assert_eq!(Some(now), expected, "granted at the wrong time: {}", context());
                return;
            }
            GateDecision::WaitUntil(end) => {
                assert!(now < end && end <= request.asked + MAX_WAIT, "an endless wait: {}", context());
                now = end;
            }
            GateDecision::Refuse(error) => {
                assert!(!error.maybe_applied, "a refused request was not sent: {}", context());
                let Some(end) = earliest.map(|earliest| start + earliest) else { return };
                assert!(now < end && !error.permanent, "a needless refusal: {}", context());
                let cannot_wait = request.prefers_refusal || request.deadline.is_some_and(|deadline| deadline <= end);
                assert!(cannot_wait || latest.is_guarded, "a caller that could wait was refused: {}", context());
                return;
            }
        }
    }
}

#[test]
fn every_state_grants_exactly_when_the_table_says() {
    let start = Instant::now();
    for is_enforced in [true, false] {
        let (mut seen, mut open) = (HashSet::new(), vec![(Gate::new(is_enforced), Latest::default())]);
        while let Some((gate, latest)) = open.pop() {
            if !seen.insert(format!("{gate:?} {latest:?}")) {
                continue;
            }
            for age in [0, 300, 3_000, 5_000, 70_000] {
                for request in requests(start + ms(age)) {
                    check(&gate, &request, start, latest.earliest_grant(is_enforced, &request, start), &latest);
                }
            }
            for fact in facts(start) {
                let (mut gate, mut latest) = (gate.clone(), latest.clone());
                latest.note(&fact);
                gate.learn(fact, start);
                open.push((gate, latest));
            }
        }
        assert!(seen.len() >= 256, "only {} states were reached", seen.len());
    }
}
