//! The state of one run. It lives on a thread of its own, and is never dropped.

use crate::clock::{SECOND, Us, now, sleep};
use crate::cluster::Slots;
use crate::data_loss::Losses;
use crate::faults::Fault;
use crate::history::{Event, Guarantee, History, Name, Token};
use crate::machine::Machine;
use crate::names::Names;
use crate::network::Connection;
use crate::plan::Plan;
use crate::sentinels::{self, Sentinels};
use crate::servers::Node;
use quorlock::memory_parts::{Bytes, Interpreter};
use std::cell::RefCell;
use std::collections::BTreeMap;
use tokio::runtime::{Builder, RngSeed, UnhandledPanic};
use tokio::task::{LocalSet, spawn_local};

pub struct World {
    pub plan: Plan,
    pub lua: Interpreter,
    pub nodes: Vec<Node>,
    /// The current primary of each primary-replica pair.
    pub primaries: [usize; 2],
    pub slots: Slots,
    pub sentinels: Sentinels,
    pub names: Names,
    /// All processes, including those that were killed.
    pub machines: Vec<Machine>,
    pub connections: Vec<Connection>,
    /// The last lease that was exported, and how many may yet try to adopt it.
    pub export: (String, u8),
    pub calls: usize,
    /// The largest fence that a server has had, and the largest that one may have forgotten.
    pub fences: (Us, Us),
    /// The time until which calls may fail or be delayed.
    pub disrupted_until: Us,
    pub losses: Losses,
    pub history: History,
    /// How often each kind of event has happened.
    pub counts: BTreeMap<String, u64>,
    tokens: BTreeMap<(Name, Bytes), Token>,
    show: bool,
}

thread_local!(static WORLD: RefCell<Option<&'static mut World>> = const { RefCell::new(None) });

pub fn with<T>(work: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| work(world.as_mut().expect("the world is initialized")))
}

pub fn record_event(event: Event) {
    with(|world| world.record_event(event));
}

pub fn after(time: Us, work: impl FnOnce(&mut World) + 'static) {
    spawn_local(async move {
        sleep(time).await;
        with(work);
    });
}

/// Waits until a time that may be postponed meanwhile.
pub async fn until(time: impl Fn(&mut World) -> Us) {
    while let left @ 1.. = with(&time) - now() {
        sleep(left).await;
    }
}

/// Runs a plan to its end. With `show`, prints each event.
pub fn play(plan: Plan, faults: Vec<Fault>, show: bool) -> &'static mut World {
    run(plan, show, async {
        // Clients need time to connect and to load the scripts.
        with(|world| world.excuse(Guarantee::Availability, SECOND));
        with(World::deploy);
        (0..plan.processes).for_each(|instance| with(|world| world.boot(instance)));
        faults.into_iter().for_each(|fault| after(fault.at, move |world| world.begin(fault)));
        sentinels::start_faults(plan);
        sleep(plan.end).await;
        while with(|world| world.machines.iter().any(Machine::has_workers)) {
            sleep(plan.tolerance()).await;
            let limit = with(|world| world.disrupted_until.max(plan.end)) + 20 * plan.recovery_time();
            assert!(now() < limit, "a call never ends");
        }
        until(|world| world.disrupted_until).await;
        sleep(plan.tolerance()).await;
        with(World::check_leaked_keys);
    })
}

/// Creates this thread's world, and runs `main` in it on the simulated clock. A panic in any task ends the run.
pub fn run(plan: Plan, show: bool, main: impl Future<Output = ()>) -> &'static mut World {
    let seed = RngSeed::from_bytes(&plan.seed.to_le_bytes());
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).rng_seed(seed).build();
    let (runtime, tasks) = Box::leak(Box::new((runtime.expect("a runtime"), LocalSet::new())));
    tasks.unhandled_panic(UnhandledPanic::ShutdownRuntime);
    tasks.block_on(runtime, async {
        WORLD.set(Some(Box::leak(Box::new(World {
            plan,
            lua: Interpreter::default(),
            nodes: Node::all(&plan),
            primaries: [0, 2],
            slots: Slots::default(),
            sentinels: Sentinels::default(),
            names: Names::default(),
            machines: Vec::new(),
            connections: Vec::new(),
            export: Default::default(),
            calls: 0,
            fences: (0, 0),
            disrupted_until: 0,
            losses: Losses::default(),
            history: History::new(),
            counts: BTreeMap::new(),
            tokens: BTreeMap::new(),
            show,
        }))));
        main.await;
    });
    WORLD.take().expect("the world is initialized")
}

impl World {
    pub fn record_event(&mut self, event: Event) {
        if self.show {
            println!("{:>10} {event:?}", now());
        }
        self.history.push((now(), event));
    }

    pub fn count(&mut self, what: impl Into<String>) {
        *self.counts.entry(what.into()).or_default() += 1;
    }

    /// Excuses violations of a guarantee for `time`.
    pub fn excuse(&mut self, of: Guarantee, time: Us) {
        if of == Guarantee::Availability {
            self.disrupted_until = self.disrupted_until.max(now() + time);
        }
        self.record_event(Event::Excuse { of, until: now() + time });
    }

    /// The locks of a multi-lock may have the same token, but each gets its own number, so that they are checked separately.
    pub fn token(&mut self, name: Name, text: &[u8]) -> Token {
        let next = self.tokens.len();
        *self.tokens.entry((name, text.to_vec())).or_insert(next)
    }
}
