//! Reads a history, and reports the first promise that was broken without an excuse. A verdict begins with the name of its rule.

mod leases;
mod maintenance;
mod primitives;
mod recovery;
mod scripts;
mod waiting;

use crate::clock::Us;
use crate::faults::Fault;
use crate::history::{Call, End, Event, History, Name, Promise, Token, Wish};
use crate::plan::Plan;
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

/// A history, and what can be looked up in it.
struct Case<'a> {
    plan: Plan,
    history: &'a History,
    calls: BTreeMap<Call, Life>,
    excuses: Vec<(Promise, Us, Us)>,
    faults: Vec<(Us, Fault)>,
}

/// The outcome of a call.
struct Life {
    process: usize,
    wish: Wish,
    asked: Us,
    /// When it was granted or missed.
    answered: Us,
    fence: u64,
    tokens: BTreeMap<Name, Token>,
    ended: Option<(Us, End)>,
}

pub fn judge(plan: Plan, history: &History) -> Verdict {
    if plan.nonsense {
        return Ok(());
    }
    let case = Case::new(plan, history);
    let rules = [leases::RULES, maintenance::RULES, recovery::RULES, scripts::RULES, waiting::RULES, primitives::RULES]
        .concat();
    rules.into_iter().filter_map(|rule| rule(&case).err()).min().map_or(Ok(()), Err)
}

type Rules = &'static [fn(&Case) -> Verdict];

impl Case<'_> {
    fn new(plan: Plan, history: &History) -> Case<'_> {
        let (mut calls, mut excuses, mut faults) = (BTreeMap::new(), Vec::new(), Vec::new());
        for &(at, ref event) in history {
            let mut of = |call, change: &dyn Fn(&mut Life)| change(calls.get_mut(&call).expect("it was asked"));
            match *event {
                Event::Missed { call, .. } => of(call, &|life| life.answered = at),
                Event::Granted { call, fence } => of(call, &|life| (life.answered, life.fence) = (at, fence)),
                Event::Valid { call, name, token, .. } => of(call, &|life| _ = life.tokens.insert(name, token)),
                Event::Ended { call, how } => of(call, &|life| life.ended = Some((at, how))),
                Event::Asked { call, wish, process } => {
                    calls.insert(
                        call,
                        Life { process, wish, asked: at, answered: at, fence: 0, tokens: BTreeMap::new(), ended: None },
                    );
                }
                Event::Excuse { of, until } => excuses.push((of, at, until)),
                Event::Fault(fault) => faults.push((at, fault)),
                _ => {}
            }
        }
        Case { plan, history, calls, excuses, faults }
    }

    fn events(&self) -> impl Iterator<Item = (Us, &Event)> {
        self.history.iter().map(|(at, event)| (*at, event))
    }

    /// Whether `promise` was excused at any moment between `from` and `to`.
    fn excused(&self, promise: Promise, from: Us, to: Us) -> bool {
        self.excuses.iter().any(|(of, begins, ends)| *of == promise && *begins <= to && from <= *ends)
    }

    /// The call that was granted this token.
    fn owner(&self, token: Token) -> Option<&Life> {
        self.calls.values().find(|life| life.tokens.values().any(|it| *it == token))
    }

    fn calm(&self, from: Us, to: Us) -> bool {
        !self.excused(Promise::Service, from, to)
    }
}

/// Whether all of these may hold one name together.
fn fit(wishes: impl Iterator<Item = Wish> + Clone) -> bool {
    let permits = wishes.clone().map(|wish| if let Wish::Permits(n) = wish { n } else { crate::plan::PERMITS });
    permits.sum::<u32>() <= crate::plan::PERMITS || wishes.into_iter().all(Wish::reads)
}

impl Wish {
    fn reads(self) -> bool {
        matches!(self, Wish::Read | Wish::Inherit { reads: true })
    }

    fn is_alone(self) -> bool {
        matches!(self, Wish::Alone | Wish::Inherit { reads: false })
    }

    fn inherits(self) -> bool {
        matches!(self, Wish::Inherit { .. })
    }
}
