//! What goes wrong, and which promises the manual takes back for it. No other is excused.

use crate::clock::{MS, SECOND, Us, now};
use crate::history::{Event, Promise};
use crate::network::KEEPALIVE;
use crate::plan::{Plan, Servers, Use};
use crate::servers::Keys;
use crate::world::{World, after};
use quorlock::memory_parts::Engine;

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Kind {
    /// Between one process and one server.
    Delay,
    Partition,
    /// A connection swallows everything from this command on, and nobody is told.
    LostCommand,
    /// The same, but only the answers.
    LostAnswer,
    /// A process's connections break; mostly again, as soon as a subscription is confirmed.
    Cut,
    /// One breaks with a command under way, which is run or not.
    CutUnderWay,
    /// One breaks, and its last command is run much later.
    LateCommand,
    /// Of a process, between any two polls.
    Pause,
    Kill,
    ClientClock,
    /// A program lets a lease go without a release.
    Abandon,
    /// `break_lock`.
    Break,
    /// Of a server.
    Freeze,
    RestartWithAll,
    RestartWithoutLastSecond,
    RestartEmpty,
    Flush,
    Eviction,
    ClockForward,
    ClockBack,
    ReadOnly,
    ReplicaLag,
    Failover,
    SlotMove,
}

#[derive(Debug, Clone, Copy, Hash)]
pub struct Fault {
    pub at: Us,
    pub kind: Kind,
    pub lasts: Us,
    pub process: usize,
    pub node: usize,
    /// For what else there is to choose.
    pub chance: u32,
}

impl Kind {
    /// Those of a plan's own servers are there several times.
    pub fn possible(plan: &Plan) -> Vec<Kind> {
        use Kind::*;
        let mut kinds =
            vec![Delay, Partition, LostCommand, LostAnswer, Cut, CutUnderWay, LateCommand, Pause, Pause, Kill];
        kinds.extend([ClientClock, Freeze, RestartWithAll, RestartWithoutLastSecond, RestartEmpty, Flush, Eviction]);
        kinds.extend([ClockForward, ClockBack]);
        kinds.extend(if plan.what == Use::RateLimit { &[][..] } else { &[Abandon, Break] });
        kinds.extend(match plan.servers {
            Servers::One | Servers::Quorum(_) => vec![ReadOnly],
            Servers::Named | Servers::Sentinels => [ReplicaLag, Failover, Failover].repeat(5),
            Servers::Cluster | Servers::Listed => [ReplicaLag, Failover, SlotMove, SlotMove].repeat(5),
        });
        kinds
    }
}

impl World {
    /// A fault's time has come. Some wait for their occasion: a poll, a command, a program's next step.
    pub fn begin(&mut self, fault: Fault) {
        use Kind::*;
        let process = self.machines.iter().rposition(|machine| machine.place == fault.process).expect("one");
        let passing = match fault.kind {
            Pause | Kill => fault.chance % 60,
            LostCommand | LostAnswer | CutUnderWay | LateCommand => fault.chance % 7,
            Abandon | Break => 0,
            _ => return self.strike(Fault { process, ..fault }),
        };
        self.machines[process].lurking.push((fault, passing));
    }

    pub fn tell(&mut self, fault: Fault) {
        self.count(format!("fault {:?}", fault.kind));
        self.note(Event::Fault(fault));
    }

    /// For so long, and for the aftermath, calls may fail and leases run out.
    pub fn trouble(&mut self, time: Us) {
        self.excuse(Promise::Service, time + self.plan.aftermath());
        self.excuse(Promise::Renewal, time + self.plan.aftermath());
    }

    pub fn strike_connection(&mut self, id: usize, fault: Fault) {
        self.tell(Fault { node: self.connections[id].node, ..fault });
        let connection = &mut self.connections[id];
        match fault.kind {
            Kind::CutUnderWay => {
                connection.answered = false;
                after(Us::from(fault.chance % 2) * self.plan.latency, move |world| world.close(id));
                self.trouble(0);
            }
            Kind::LateCommand => {
                (connection.late, connection.replies) = (now() + fault.lasts, None);
                self.trouble(fault.lasts);
            }
            kind => {
                connection.heard &= kind == Kind::LostAnswer;
                connection.answered = false;
                after(KEEPALIVE, move |world| world.close(id));
                self.trouble(KEEPALIVE);
            }
        }
    }

    pub fn strike(&mut self, fault: Fault) {
        let Fault { kind, mut lasts, process, chance, .. } = fault;
        let node = if self.is_primary(fault.node) { fault.node } else { fault.node ^ 1 };
        let (end, plan, server) = (now() + lasts, self.plan, &self.nodes[node]);
        if (kind == Kind::Failover && server.replicated.is_none()) || (kind == Kind::SlotMove && self.slots.moving) {
            return;
        }
        self.tell(Fault { node, ..fault });
        let (machine, server) = (&mut self.machines[process], &mut self.nodes[node]);
        match kind {
            Kind::Delay => {
                machine.slow[node] = (end, lasts / 4);
                lasts *= 2;
            }
            Kind::Partition => machine.apart[node] = machine.apart[node].max(end),
            Kind::Cut => {
                if chance % 4 > 0 {
                    machine.lurking.push((Fault { chance: chance / 4, ..fault }, 0));
                }
                self.connections_where(|it| it.process == process).into_iter().for_each(|id| self.close(id));
                return self.excuse(Promise::Service, plan.claim_window + 2 * SECOND);
            }
            Kind::Pause => {
                machine.paused_until = end;
                self.excuse(Promise::Signal, lasts);
            }
            Kind::Kill => {
                let place = machine.place;
                self.kill(process);
                // Or its machine, and nobody is told.
                lasts = Us::from(chance % 2) * KEEPALIVE + plan.latency;
                for id in self.connections_where(|it| it.process == process) {
                    after(lasts, move |world| world.close(id));
                }
                self.boot(place);
            }
            Kind::ClientClock => {
                let (stepped, by) = (&machine.system.stepped, [lasts, -lasts, 7200 * SECOND][chance as usize % 3]);
                stepped.set(by);
                after(lasts, |_| stepped.set(0));
            }
            Kind::Freeze => server.frozen_until = server.frozen_until.max(end),
            Kind::RestartWithAll | Kind::RestartWithoutLastSecond | Kind::RestartEmpty => {
                self.restart(node, kind, lasts)
            }
            Kind::Flush | Kind::Eviction => {
                let keys = &mut server.space().keys;
                let ours: Vec<_> = keys.keys().filter(|key| key.contains(&b'{')).cloned().collect();
                keys.retain(|key, _| {
                    kind == Kind::Eviction && Some(key) != ours.get(chance as usize % ours.len().max(1))
                });
                self.replicate(node);
                self.forget(0, false);
            }
            Kind::ClockForward => self.step_clock(node, lasts),
            Kind::ClockBack => self.step_clock(node, -lasts),
            Kind::ReadOnly => {
                server.engine.space.read_only = true;
                after(lasts, move |world| world.nodes[node].engine.space.read_only = false);
            }
            Kind::ReplicaLag => server.lags_until = server.lags_until.max(end),
            Kind::Failover => self.fail_over(node, lasts, chance),
            Kind::SlotMove => {
                self.move_slot(lasts);
                return self.excuse(Promise::Service, lasts + 7 * SECOND);
            }
            _ => unreachable!("it has an occasion of its own"),
        }
        self.trouble(lasts);
    }

    /// A server has lost keys, or for so long two have different ones. `guarded`: it is not trusted for `max_ttl`.
    fn forget(&mut self, time: Us, guarded: bool) {
        self.excuse(Promise::Memory, time);
        if !guarded {
            self.excuse(Promise::Exclusion, time);
        }
        self.fences.1 = self.fences.0;
        let behind = self.behind_forgotten_fences();
        if behind + time > if guarded { self.plan.ttl + SECOND } else { 0 } {
            self.excuse(Promise::Fences, time + behind.max(0));
        }
    }

    /// Fences that were forgotten rise by the clock: for how long a server may give one that is not above them.
    fn behind_forgotten_fences(&self) -> Us {
        let proposed = if self.plan.voters() > 1 { 500 * MS } else { MS };
        self.nodes.iter().map(|node| node.clock.when(self.fences.1.min(1 << 53) + proposed)).max().expect("one") - now()
    }

    fn restart(&mut self, node: usize, kind: Kind, takes: Us) {
        self.connections_where(|it| it.node == node).into_iter().for_each(|id| self.close(id));
        let young = |other: &usize| *other != node && now() < self.nodes[*other].started + self.plan.youth();
        let minority = 2 * ((0..self.plan.voters()).filter(young).count() + 1) < self.plan.voters();
        let server = &mut self.nodes[node];
        server.save();
        let old = std::mem::take::<Engine>(&mut server.engine).space;
        server.engine.space.read_only = old.read_only;
        server.engine.space.keys = match kind {
            Kind::RestartWithAll => old.keys,
            Kind::RestartWithoutLastSecond => server.saved.0.clone(),
            _ => Keys::new(),
        };
        server.saved.0 = server.engine.space.keys.clone();
        (server.started, server.promoted, server.replicated) = (server.started.max(now() + takes), 0, None);
        after(server.started - now(), move |world| {
            world.note(Event::Started { node });
            world.replicate(if world.is_primary(node) { node } else { node ^ 1 });
        });
        server.started_at = server.clock.shows() + server.started - now();
        // A cluster's slot may move to a server that is not guarded.
        let guarded = self.plan.restart_guard.unwrap_or(minority) && !self.is_cluster();
        if kind != Kind::RestartWithAll || (self.plan.voters() > 1 && !guarded && self.fences.1 > 0) {
            self.forget(0, guarded);
        }
    }

    fn step_clock(&mut self, node: usize, by: Us) {
        for node in if self.has_replicas() { 0..self.nodes.len() } else { node..node + 1 } {
            self.nodes[node].space().sweep();
            self.nodes[node].clock.ahead += by;
        }
        self.excuse(Promise::Timing, 0);
        if by > 0 {
            self.excuse(Promise::Memory, 0);
            self.excuse(Promise::Exclusion, 0);
        } else {
            // Whatever was to run out does so later.
            self.trouble((self.troubled - now()).max(0) - by);
            if self.behind_forgotten_fences() > 0 {
                self.excuse(Promise::Fences, self.behind_forgotten_fences());
            }
        }
    }

    /// The old primary is dead for a time, or a replica at once, or goes on as if nothing had happened.
    fn fail_over(&mut self, old: usize, lasts: Us, chance: u32) {
        let new = old ^ 1;
        (self.primaries[old / 2], self.nodes[new].promoted) = (new, now());
        (self.nodes[old].replicated, self.nodes[new].replicated) = (None, None);
        self.nodes[new].engine.space.read_only = false;
        self.slots.epoch += 1;
        self.note(Event::Started { node: new });
        let both = match (chance % 3, self.plan.servers) {
            (0, Servers::Sentinels) => lasts + 2 * self.plan.aftermath(),
            (0, Servers::Named) => lasts,
            _ => 0,
        };
        if chance % 3 == 1 {
            self.restart(old, Kind::RestartWithAll, lasts);
        }
        self.nodes[old].engine.space.read_only = both == 0;
        after(both, move |world| {
            world.nodes[old].engine.space.read_only = true;
            world.replicate(new);
        });
        if self.plan.confirm_replicas {
            self.trouble(both);
        }
        // Who is still connected to it from when it was the primary before does not notice.
        let noticed = self.connections_where(|it| it.node == new).is_empty();
        if self.plan.confirm_replicas && (noticed || self.fences.1 == 0) {
            self.excuse(Promise::Memory, both);
        } else {
            self.forget(both, self.plan.restart_guard == Some(true) && both == 0 && noticed && !self.is_cluster());
        }
    }
}
