//! The faults, and which promises the README disclaims for each. Faults that lose data are in `data_loss.rs`.

use crate::clock::{SECOND, Us, now};
use crate::history::{Event, Promise};
use crate::network::KEEPALIVE;
use crate::plan::{Plan, Servers, Use};
use crate::world::{World, after};

/// How many processes may join a run.
const MOST_JOINING: usize = 2;

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Kind {
    /// Between one process and one server.
    Delay,
    Partition,
    /// A connection swallows everything from this command on, and neither end notices.
    LostCommand,
    /// The same, but only the replies are lost.
    LostAnswer,
    /// A process's connections break; mostly again, as soon as a subscription is confirmed.
    Cut,
    /// A connection breaks with a command in flight, which may or may not run.
    CutUnderWay,
    /// A connection breaks, and its last command runs much later.
    LateCommand,
    /// Of a process, between any two polls.
    Pause,
    Kill,
    /// One more process starts, and reaches one server late.
    Join,
    ClientClock,
    /// A program abandons a lease without releasing it.
    Abandon,
    /// `break_lock`.
    Break,
    /// Of a server.
    Freeze,
    RestartWithAll,
    RestartWithoutLastSecond,
    RestartEmpty,
    /// It restarts from a snapshot, and answers LOADING for a while.
    RestartAndLoad,
    /// All servers of a quorum restart empty, one by one, without waiting for the restart guard.
    RollingRestart,
    /// A majority restarts one by one with a new password, which only one new process has.
    PasswordChange,
    /// An empty server that has been up for long takes over the address.
    Replace,
    Flush,
    Eviction,
    ClockForward,
    ClockBack,
    ReadOnly,
    ReplicaLag,
    Failover,
    SlotMove,
    /// `CLIENT PAUSE WRITE`. This and the following are in `maintenance.rs`.
    PauseWrites,
    /// The servers reject scripts with NOREPLICAS.
    NoReplicas,
    /// The name moves to the promoted replica, and the old primary keeps running.
    MoveName,
    /// A failover, or a restart from a snapshot, loses the writes of the last seconds.
    LoseRecentWrites,
}

#[derive(Debug, Clone, Copy, Hash)]
pub struct Fault {
    pub at: Us,
    pub kind: Kind,
    pub lasts: Us,
    pub process: usize,
    pub node: usize,
    /// A random number for the fault's remaining choices.
    pub chance: u32,
}

impl Kind {
    /// Returns the faults that can hit this plan. Those specific to its servers are repeated, so that they are chosen more often.
    pub fn possible(plan: &Plan) -> Vec<Kind> {
        use Kind::*;
        let mut kinds =
            vec![Delay, Partition, LostCommand, LostAnswer, Cut, CutUnderWay, LateCommand, Pause, Pause, Kill];
        kinds.extend([ClientClock, Freeze, RestartWithAll, RestartWithoutLastSecond, RestartEmpty, Flush, Eviction]);
        kinds.extend([ClockForward, ClockBack, Join]);
        kinds.extend(if matches!(plan.what, Use::RateLimit | Use::Atomic) { &[][..] } else { &[Abandon, Break] });
        kinds.extend(match plan.servers {
            Servers::One => vec![ReadOnly, RestartAndLoad, RestartAndLoad],
            Servers::Quorum(_) => {
                vec![ReadOnly, RestartAndLoad, RestartEmpty, Partition, Join, Replace, Replace, RollingRestart]
            }
            Servers::Named | Servers::Sentinels => [ReplicaLag, Failover, Failover].repeat(5),
            Servers::Cluster | Servers::Listed => [ReplicaLag, Failover, SlotMove, SlotMove].repeat(5),
        });
        kinds
    }
}

impl World {
    /// Starts a fault that is due. Some faults wait for a trigger: a poll, a command, or a program's next step.
    pub fn begin(&mut self, fault: Fault) {
        use Kind::*;
        let process = self.machines.iter().rposition(|machine| machine.place == fault.process).expect("one");
        let passing = match fault.kind {
            Pause | Kill => fault.chance % 60,
            LostCommand | LostAnswer | CutUnderWay | LateCommand => fault.chance % 7,
            Abandon | Break => 0,
            PauseWrites | NoReplicas | MoveName | LoseRecentWrites => return self.maintain(fault),
            _ => return self.strike(Fault { process, ..fault }),
        };
        self.machines[process].pending_faults.push((fault, passing));
    }

    pub fn record_fault(&mut self, fault: Fault) {
        self.count(format!("fault {:?}", fault.kind));
        self.note(Event::Fault(fault));
    }

    /// Allows calls to fail and leases to expire for `time` and the aftermath.
    pub fn trouble(&mut self, time: Us) {
        self.excuse(Promise::Service, time + self.plan.aftermath());
        self.excuse(Promise::Renewal, time + self.plan.aftermath());
    }

    pub fn strike_connection(&mut self, id: usize, fault: Fault) {
        self.record_fault(Fault { node: self.connections[id].node, ..fault });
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
        self.record_fault(Fault { node, ..fault });
        let (machine, server) = (&mut self.machines[process], &mut self.nodes[node]);
        match kind {
            Kind::Delay => {
                machine.slow[node] = (end, lasts / 4);
                lasts *= 2;
            }
            Kind::Partition => machine.apart[node] = machine.apart[node].max(end),
            Kind::Cut => {
                if chance % 4 > 0 {
                    machine.pending_faults.push((Fault { chance: chance / 4, ..fault }, 0));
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
                // Half of the time its machine dies too, and the servers notice only by the keepalive.
                lasts = Us::from(chance % 2) * KEEPALIVE + plan.latency;
                for id in self.connections_where(|it| it.process == process) {
                    after(lasts, move |world| world.close(id));
                }
                self.boot(place);
            }
            Kind::Join => {
                let place = self.machines.iter().map(|machine| machine.place).max().expect("one") + 1;
                if place >= plan.processes + MOST_JOINING || now() > plan.end {
                    return;
                }
                self.boot(place);
                self.machines.last_mut().expect("it has booted").apart[node] = end;
            }
            Kind::ClientClock => {
                let (stepped, by) = (&machine.system.stepped, [lasts, -lasts, 7200 * SECOND][chance as usize % 3]);
                stepped.set(by);
                self.losses.clock_stepped = true;
                after(lasts, |_| stepped.set(0));
            }
            Kind::Freeze => server.frozen_until = server.frozen_until.max(end),
            Kind::RestartWithAll | Kind::RestartWithoutLastSecond | Kind::RestartEmpty | Kind::Replace => {
                let tolerated = self.tolerates_a_restart();
                self.restart(node, kind, lasts);
                if tolerated {
                    return self.excuse(Promise::Service, lasts + plan.aftermath());
                }
            }
            Kind::RestartAndLoad => self.restart_and_load(node, lasts),
            Kind::RollingRestart => return self.restart_one_by_one(lasts),
            Kind::PasswordChange => return self.change_password(lasts),
            Kind::Flush => self.flush(node),
            Kind::Eviction => self.evict(node, chance),
            Kind::ClockForward => self.step_clock(node, lasts),
            Kind::ClockBack => self.step_clock(node, -lasts),
            Kind::ReadOnly => {
                server.engine.keyspace.read_only = true;
                after(lasts, move |world| world.nodes[node].engine.keyspace.read_only = false);
            }
            Kind::ReplicaLag => server.lags_until = server.lags_until.max(end),
            Kind::Failover => self.fail_over(node, lasts, chance),
            Kind::SlotMove => {
                self.move_slot(lasts);
                // A release has to wait for the move, and only then begins its lock delay.
                return self.excuse(Promise::Service, lasts + plan.delay + 7 * SECOND);
            }
            _ => unreachable!("this fault has its own trigger"),
        }
        self.trouble(lasts);
    }
}
