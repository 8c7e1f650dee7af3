//! A process with the production core in it, which may be paused between any two polls.

use crate::clock::{Clock, SECOND, Us, now};
use crate::faults::{Fault, Kind};
use crate::history::{Call, End, Event, name_of};
use crate::plan::seeded_rng;
use crate::world::{World, until, with};
use crate::{names, network, workers};
use fastrand::Rng;
use futures_util::future::BoxFuture;
use quorlock::{Lease, LostReason, sim};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Weak;
use std::task::ready;
use tokio::io::DuplexStream;
use tokio::task::spawn_local;

pub struct Machine {
    /// The process's number in the plan. A process that replaces another has the same number.
    pub instance: usize,
    pub system: &'static System,
    pub core: sim::Process,
    pub paused_until: Us,
    /// Faults that wait for a trigger, each with the number of triggers that it still skips.
    pub pending_faults: Vec<(Fault, u32)>,
    /// For each server: until when, and by how much at most, messages are delayed.
    pub slow: [(Us, Us); 5],
    /// For each server: until when no message gets through.
    pub partitioned_until: [Us; 5],
    /// For each server: until when it rejects the process's password.
    pub rejected: [Us; 5],
    /// How many of the program's tasks have not ended.
    pub workers: usize,
    /// Calls that are in progress or hold a lease, with the deadlines that were last recorded.
    pub calls: BTreeMap<Call, (Weak<Lease>, [u64; 2])>,
}

/// The core's view of the machine.
pub struct System {
    process: usize,
    clock: Clock,
    /// The current step of its wall clock.
    pub stepped: Cell<Us>,
    /// Whether its client has the ID that all copies of one memory snapshot share.
    pub is_copy: Cell<bool>,
    rng: RefCell<Rng>,
}

impl sim::Machine for System {
    fn now(&self) -> u64 {
        self.clock.read() as u64 * 1000
    }

    fn wall_us(&self) -> u64 {
        (self.clock.read() + self.stepped.get()) as u64
    }

    fn fill(&self, bytes: &mut [u8]) {
        self.rng.borrow_mut().fill(bytes);
        // Only a client's ID has this size. A copy gets its own random bytes for everything else.
        if self.is_copy.get() && bytes.len() == size_of::<u128>() {
            bytes.fill(0xc0);
        }
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, std::net::IpAddr> {
        Box::pin(names::resolve(host.to_owned()))
    }

    fn dial(&self, host: &str) -> BoxFuture<'static, std::io::Result<DuplexStream>> {
        Box::pin(network::dial(self.process, host.to_owned()))
    }
}

impl Machine {
    pub fn has_workers(&self) -> bool {
        self.workers > 0
    }

    /// Returns the last recorded deadline of this call's lease, in true time.
    pub fn last_deadline(&self, call: Call) -> Us {
        let earliest = self.calls[&call].1.into_iter().filter(|deadline| *deadline > 0).min().unwrap_or_default();
        self.system.clock.true_time_of((earliest / 1000) as Us)
    }
}

impl World {
    /// Starts a process with its workers.
    pub fn boot(&mut self, instance: usize) {
        let process = self.start_process(instance);
        for task in workers::of(self.plan, process) {
            self.machines[process].workers += 1;
            if self.plan.closes {
                // `close` tells holders from other callers by their tokio tasks.
                spawn_local(run_in(process, task));
            } else {
                self.machines[process].core.spawn(task);
            }
        }
    }

    /// Starts the successor of a process, unless it has one.
    pub fn replace_process(&mut self, process: usize) {
        let instance = self.machines[process].instance;
        if self.machines[process + 1..].iter().all(|later| later.instance != instance) {
            self.boot(instance);
        }
    }

    /// Starts a process that runs nothing yet, and returns its number.
    pub fn start_process(&mut self, instance: usize) -> usize {
        let process = self.machines.len();
        let mut rng = seeded_rng(self.plan.seed, "machine", process);
        let mut clock = self.plan.clock(&mut rng);
        clock.offset += self.plan.clock_error(instance);
        let (stepped, is_copy, rng) = (Cell::new(0), Cell::new(instance < self.plan.copies), RefCell::new(rng));
        let system = &*Box::leak(Box::new(System { process, clock, stepped, is_copy, rng }));
        let core = sim::Process::on(system);
        let (paused_until, pending_faults, slow, partitioned_until, rejected, calls) = Default::default();
        spawn_local(tokio::task::unconstrained(run(process, core)));
        self.machines.push(Machine {
            instance,
            system,
            core,
            paused_until,
            pending_faults,
            slow,
            partitioned_until,
            rejected,
            workers: 0,
            calls,
        });
        process
    }

    /// Ends the process immediately, without running any destructor.
    pub fn kill(&mut self, process: usize) {
        let machine = &mut self.machines[process];
        (machine.workers, machine.paused_until) = (0, 1_000_000 * SECOND);
        for (call, (lease, _)) in std::mem::take(&mut machine.calls) {
            let held = lease.strong_count() > 0;
            self.record_event(if held {
                Event::Ended { call, how: End::Abandoned }
            } else {
                Event::NotGranted { call, error: None }
            });
        }
    }

    /// Signals a trigger for faults of these kinds, and returns the fault that fires, if any.
    pub fn trigger(&mut self, process: usize, kinds: &[Kind]) -> Option<Fault> {
        let pending_faults = &mut self.machines[process].pending_faults;
        let index = pending_faults.iter().position(|(fault, _)| kinds.contains(&fault.kind))?;
        if pending_faults[index].1 > 0 || now() > self.plan.end {
            pending_faults[index].1 = pending_faults[index].1.saturating_sub(1);
            return None;
        }
        Some(Fault { process, ..pending_faults.remove(index).0 })
    }

    fn after_poll(&mut self, process: usize) {
        self.read_deadlines(process);
        if let Some(fault) = self.trigger(process, &[Kind::Pause, Kind::Kill]) {
            self.inject(fault);
        }
    }

    /// Records the deadlines of a process that have changed.
    pub fn read_deadlines(&mut self, process: usize) {
        let (Machine { calls, system, .. }, mut changed) = (&mut self.machines[process], Vec::new());
        for (call, (lease, known)) in calls {
            let Some(lease) = lease.upgrade() else { continue };
            for ((key, token, deadline), known) in sim::locks(&lease).zip(known) {
                // A holder that outlasts a drain may rely on the deadline that it had.
                if self.plan.closes && deadline < *known && lease.lost_reason() == Some(LostReason::Closed) {
                    continue;
                }
                if std::mem::replace(known, deadline) != deadline {
                    let until = system.clock.true_time_of((deadline / 1000) as Us);
                    changed.push((*call, name_of(key.as_bytes()), token.to_owned(), until));
                }
            }
        }
        for (call, name, token, until) in changed {
            let token = self.token(name, token.as_bytes());
            self.record_event(Event::Valid { call, name, token, until });
        }
    }
}

/// Runs `work` as a part of the process, so it is not polled while the process is paused. Its leases belong to the calling tokio task.
pub async fn run_in<T>(process: usize, work: impl Future<Output = T>) -> T {
    let (mut work, mut pause) = (pin!(work), None);
    poll_fn(|cx| {
        let resumed = || Box::pin(until(move |world| world.machines[process].paused_until));
        ready!(pause.get_or_insert_with(resumed).as_mut().poll(cx));
        pause = None;
        with(|world| world.machines[process].core).enter();
        let polled = work.as_mut().poll(cx);
        with(|world| world.after_poll(process));
        polled
    })
    .await
}

/// Runs the core's own tasks.
async fn run(process: usize, core: sim::Process) {
    let (mut since, mut steps) = (0, 0);
    loop {
        let step = core.next_step().await;
        until(|world| world.machines[process].paused_until).await;
        step();
        with(|world| world.after_poll(process));
        steps += 1;
        if steps % 100_000 == 0 {
            assert!(std::mem::replace(&mut since, now()) < now(), "a task spins");
        }
    }
}
