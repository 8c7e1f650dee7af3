//! Checks a history, and reports the first violation that has no excuse. A verdict starts with the name of its rule.

mod closing;
mod job_lock;
mod leases;
mod maintenance;
mod primitives;
mod recovery;
mod scripts;
mod timing;
mod waiting;

use crate::clock::Us;
use crate::faults::Fault;
use crate::history::{Call, End, Event, Guarantee, History, Mode, Name, Token};
use crate::plan::{Plan, Workload};
use std::collections::BTreeMap;

/// The time and the description of a violation.
pub type Verdict = Result<(), (Us, String)>;

macro_rules! ensure {
    ($holds:expr, $at:expr, $($why:tt)*) => {
        if !$holds {
            return Err(($at, format!($($why)*)));
        }
    };
}
use ensure;

/// A history, indexed by call, excuse and fault.
struct Trace<'a> {
    plan: Plan,
    history: &'a History,
    calls: BTreeMap<Call, CallRecord>,
    excuses: Vec<(Guarantee, Us, Us)>,
    faults: Vec<(Us, Fault)>,
}

/// The outcome of a call.
struct CallRecord {
    process: usize,
    mode: Mode,
    requested_at: Us,
    /// When the call returned, with or without a lease.
    returned_at: Us,
    fence: u64,
    tokens: BTreeMap<Name, Token>,
    ended: Option<(Us, End)>,
}

pub fn check(plan: Plan, history: &History) -> Verdict {
    if plan.malformed_replies {
        return Ok(());
    }
    let trace = Trace::new(plan, history);
    let rules = match plan.workload {
        Workload::JobLock => job_lock::RULES.to_vec(),
        Workload::Scheduled => [leases::RULES, primitives::scheduled::RULES, &[job_lock::server_violations]].concat(),
        _ => [leases::RULES, maintenance::RULES, recovery::RULES, scripts::RULES, waiting::RULES, primitives::RULES]
            .concat(),
    };
    rules
        .iter()
        .chain(timing::RULES)
        .chain(closing::RULES)
        .filter_map(|rule| rule(&trace).err())
        .min()
        .map_or(Ok(()), Err)
}

type Rules = &'static [fn(&Trace) -> Verdict];

impl Trace<'_> {
    fn new(plan: Plan, history: &History) -> Trace<'_> {
        let (mut calls, mut excuses, mut faults) = (BTreeMap::new(), Vec::new(), Vec::new());
        for &(at, ref event) in history {
            let mut of =
                |call, change: &dyn Fn(&mut CallRecord)| change(calls.get_mut(&call).expect("the call was recorded"));
            match *event {
                Event::NotGranted { call, .. } => of(call, &|record| record.returned_at = at),
                Event::Granted { call, fence } => of(call, &|record| (record.returned_at, record.fence) = (at, fence)),
                Event::Valid { call, name, token, .. } => of(call, &|record| _ = record.tokens.insert(name, token)),
                Event::Ended { call, how } => of(call, &|record| record.ended = Some((at, how))),
                Event::Requested { call, mode, process } => {
                    calls.insert(
                        call,
                        CallRecord {
                            process,
                            mode,
                            requested_at: at,
                            returned_at: at,
                            fence: 0,
                            tokens: BTreeMap::new(),
                            ended: None,
                        },
                    );
                }
                Event::Excuse { of, until } => excuses.push((of, at, until)),
                Event::Fault(fault) => faults.push((at, fault)),
                _ => {}
            }
        }
        Trace { plan, history, calls, excuses, faults }
    }

    fn events(&self) -> impl Iterator<Item = (Us, &Event)> {
        self.history.iter().map(|(at, event)| (*at, event))
    }

    /// Whether `promise` was excused at any moment between `from` and `to`.
    fn excused(&self, guarantee: Guarantee, from: Us, to: Us) -> bool {
        self.excuses.iter().any(|(of, begins, ends)| *of == guarantee && *begins <= to && from <= *ends)
    }

    /// The call that was granted this token.
    fn owner(&self, token: Token) -> Option<&CallRecord> {
        self.calls.values().find(|record| record.tokens.values().any(|it| *it == token))
    }

    fn is_undisturbed(&self, from: Us, to: Us) -> bool {
        !self.excused(Guarantee::Availability, from, to)
    }
}

/// Whether leases in all of these modes may be held on one name at the same time.
fn can_coexist(modes: impl Iterator<Item = Mode> + Clone) -> bool {
    let permits = modes.clone().map(|mode| if let Mode::Permits(n) = mode { n } else { crate::plan::PERMITS });
    permits.sum::<u32>() <= crate::plan::PERMITS || modes.into_iter().all(Mode::reads)
}

impl Mode {
    fn reads(self) -> bool {
        matches!(self, Mode::Read | Mode::Transfer { reads: true })
    }

    fn is_exclusive(self) -> bool {
        matches!(self, Mode::Exclusive | Mode::Transfer { reads: false })
    }

    pub fn is_transfer(self) -> bool {
        matches!(self, Mode::Transfer { .. })
    }
}
