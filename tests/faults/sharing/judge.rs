//! Checks the record of a run. Each worker logs when its lease claimed to be held, and those claims are what is
//! checked.

use crate::{KEEP, PERMITS, TTL};
use quorlock_tests::ms;
use std::collections::{BTreeMap, HashMap, HashSet};

/// One line of a worker's log.
#[derive(Debug, Clone)]
pub struct Event {
    pub worker: usize,
    pub word: String,
    pub at: u64,
    pub thing: String,
    pub from: u64,
    pub detail: String,
}

impl Event {
    /// Returns `None` if the worker was killed while it wrote the line.
    pub fn read(worker: usize, line: &str) -> Option<Event> {
        let mut words = line.strip_suffix('\n')?.splitn(5, ' ');
        let mut word = || words.next().map(str::to_owned);
        let (word, at, thing, from) = (word()?, word()?.parse().ok()?, word()?, word()?.parse().ok()?);
        Some(Event { worker, word, at, thing, from, detail: words.next().unwrap_or_default().to_owned() })
    }
}

/// The time during which a process was frozen or dead.
pub struct Fault {
    pub worker: usize,
    pub from: u64,
    pub to: u64,
}

/// A time span throughout which a lease was held.
#[derive(Debug)]
struct Span {
    thing: String,
    from: u64,
    to: u64,
    fence: u64,
}

/// The events of all workers, in order, and the injected faults.
pub struct Record {
    pub events: Vec<Event>,
    pub faults: Vec<Fault>,
    /// Keys that should be gone.
    pub left: Vec<String>,
}

/// Maps readers and writers to the lock that they share.
fn shared(thing: &str) -> &str {
    if matches!(thing, "reader" | "writer") { "data" } else { thing }
}

impl Record {
    pub fn count(&self, word: &str, thing: &str) -> usize {
        self.events.iter().filter(|event| event.word == word && event.thing.starts_with(thing)).count()
    }

    fn spans(&self) -> Vec<Span> {
        let mut spans = BTreeMap::new();
        for event in self.events.iter().filter(|event| event.word == "in") {
            let key = (event.from, event.worker, event.thing.clone());
            let span = spans.entry(key).or_insert_with(|| Span {
                thing: event.thing.clone(),
                from: event.from,
                to: event.from,
                fence: event.detail.parse().expect("a fence"),
            });
            span.to = span.to.max(event.at);
        }
        spans.into_values().collect()
    }

    pub fn grants(&self, thing: &str) -> usize {
        self.spans().iter().filter(|span| span.thing.starts_with(thing)).count()
    }

    /// Returns each invariant with its violations.
    pub fn problems(&self) -> Vec<(&'static str, Vec<String>)> {
        let spans = self.spans();
        vec![
            ("no more holders than allowed", too_many(&spans)),
            ("fences rise", fences(&spans)),
            ("a job does not run while its result is kept", self.twice()),
            ("every result comes from a job", self.invented()),
            ("no waiter is overtaken for long", self.overtaken()),
            ("no waiter is blocked for long by a dead holder", self.stuck()),
            ("nothing is left", self.left.clone()),
        ]
    }

    fn twice(&self) -> Vec<String> {
        let mut kept = HashMap::<_, Vec<_>>::new();
        for event in self.events.iter().filter(|event| event.word == "kept") {
            kept.entry(&event.thing).or_default().push((event.at, event.from + KEEP.as_micros() as u64));
        }
        let begun = self.events.iter().filter(|event| event.word == "ours");
        let again = |event: &&Event| {
            // The call started after the result was stored, and ran the job before the result expired.
            kept.get(&event.thing)
                .is_some_and(|kept| kept.iter().any(|(from, to)| event.from > *from && event.at < *to))
        };
        begun.filter(again).map(|event| format!("{event:?}")).collect()
    }

    fn invented(&self) -> Vec<String> {
        let given: HashSet<_> = self
            .events
            .iter()
            .filter(|event| event.word == "keeping")
            .map(|event| (&event.thing, &event.detail))
            .collect();
        let found = self.events.iter().filter(|event| event.word == "found");
        found
            .filter(|event| !given.contains(&(&event.thing, &event.detail)))
            .map(|event| format!("{event:?}"))
            .collect()
    }

    /// Returns each call with its end time, if its process was running throughout.
    fn waits(&self) -> Vec<(&Event, u64)> {
        let mut open = HashMap::new();
        let mut waits = Vec::new();
        for event in &self.events {
            if event.word == "wait" {
                open.insert(event.worker, event);
            } else if let Some(wait) = open.remove(&event.worker) {
                waits.push((wait, event.at, event.word != "ended"));
            }
        }
        let end = self.events.last().map_or(0, |event| event.at);
        waits.extend(open.into_values().map(|wait| (wait, end, false)));
        let ran = |wait: &Event, end| {
            !self.faults.iter().any(|fault| fault.worker == wait.worker && fault.from < end && fault.to > wait.at)
        };
        waits.into_iter().filter(|(wait, end, _)| ran(wait, *end)).map(|(wait, end, _)| (wait, end)).collect()
    }

    /// Finds calls that were overtaken by many later calls with which they conflict.
    fn overtaken(&self) -> Vec<String> {
        let waits = self.waits();
        let of = |wait: &&(&Event, u64)| !wait.0.thing.starts_with("job");
        let passed = waits.iter().filter(of).filter_map(|(wait, end)| {
            let by = waits.iter().filter(|(other, other_end)| {
                shared(&other.thing) == shared(&wait.thing)
                    && (wait.thing != "reader" || other.thing != "reader")
                    && other.at > wait.at
                    && other_end < end
            });
            let by = by.count();
            (by > MAX_OVERTAKES).then(|| format!("by {by}: {wait:?}"))
        });
        passed.collect()
    }

    /// Finds calls that took longer than the killed and frozen processes can explain.
    fn stuck(&self) -> Vec<String> {
        let stuck = self.waits().into_iter().filter_map(|(wait, end)| {
            let took = end - wait.at;
            let since = wait.at.saturating_sub(TTL.as_micros() as u64);
            let faults = self.faults.iter().filter(|fault| fault.from < end && fault.to > since && fault.from > since);
            let allowed = TTL * (faults.count() as u32 + 1) + ms(2000);
            (u128::from(took) > allowed.as_micros()).then(|| format!("{} ms: {wait:?}", took / 1000))
        });
        stuck.collect()
    }
}

/// How many later calls may overtake a waiter: each other process once, plus some that lost their place with a
/// connection.
pub const MAX_OVERTAKES: usize = 40;

fn too_many(spans: &[Span]) -> Vec<String> {
    // Starts sort before ends, so spans that touch count as overlapping.
    let mut steps: Vec<_> = spans.iter().flat_map(|span| [(span.from, false, span), (span.to, true, span)]).collect();
    steps.sort_by_key(|(at, ends, _)| (*at, *ends));
    let mut inside = HashMap::<&str, usize>::new();
    let mut problems = Vec::new();
    for (_, ends, span) in steps {
        let count = inside.entry(&span.thing).or_default();
        if ends {
            *count -= 1;
            continue;
        }
        *count += 1;
        let of = |thing| inside.get(thing).copied().unwrap_or_default();
        let fine = match &*span.thing {
            "permit" => of("permit") <= PERMITS,
            "reader" => of("writer") == 0,
            "writer" => of("writer") == 1 && of("reader") == 0,
            job => of(job) == 1,
        };
        if !fine {
            problems.push(format!("{span:?} beside others"));
        }
    }
    problems
}

fn fences(spans: &[Span]) -> Vec<String> {
    let mut problems = Vec::new();
    let (mut highest, mut written, mut given) = (HashMap::<&str, u64>::new(), 0, HashSet::new());
    for span in spans {
        let highest = highest.entry(shared(&span.thing)).or_default();
        let fine = match &*span.thing {
            "permit" => given.insert(span.fence),
            "reader" => span.fence >= written,
            _ => span.fence > *highest,
        };
        if !fine {
            problems.push(format!("{span:?} after {highest}"));
        }
        if span.thing == "writer" {
            written = span.fence;
        }
        *highest = span.fence.max(*highest);
    }
    problems
}
