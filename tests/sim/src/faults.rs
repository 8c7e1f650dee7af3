//! The faults, and which guarantees the manual disclaims for each. Faults that lose data are in `data_loss.rs`.

use crate::clock::{SECOND, Us, now};
use crate::history::{Event, Guarantee};
use crate::network::KEEPALIVE;
use crate::plan::{Plan, Servers, Workload};
use crate::world::{World, after};

/// How many processes may join a run.
const MAX_JOINING: usize = 2;

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Kind {
    /// Messages between one process and one server are delayed.
    Delay,
    Partition,
    /// A connection drops everything from this command on, and neither end notices.
    LostCommand,
    /// The same, but only the replies are lost.
    LostReply,
    /// A process's connections break. They usually break again as soon as a subscription is confirmed.
    Disconnect,
    /// A connection breaks with a command in flight, which may or may not run.
    DisconnectInFlight,
    /// A connection breaks, and its last command runs much later.
    LateCommand,
    /// A process is paused between two polls.
    Pause,
    Kill,
    /// One more process starts, and reaches one server late.
    Join,
    ClientClock,
    /// A program abandons a lease without releasing it.
    Abandon,
    /// `break_lock`.
    Break,
    /// A server stops responding.
    Freeze,
    RestartWithData,
    RestartWithoutLastSecond,
    RestartEmpty,
    /// A server restarts from a snapshot, and answers LOADING for a while.
    RestartAndLoad,
    /// All servers of a quorum restart empty, one by one, without waiting for the restart guard.
    RollingRestart,
    /// A majority restarts one by one with a new password, which only one new process has.
    PasswordChange,
    /// An empty server that has a long uptime takes over the address.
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
    /// The primary and the sentinel `node` lose the other servers. It is in `partitions.rs`.
    CutOffPrimary,
}

#[derive(Debug, Clone, Copy, Hash)]
pub struct Fault {
    pub at: Us,
    pub kind: Kind,
    pub lasts: Us,
    pub process: usize,
    pub node: usize,
    /// A random number for the fault's remaining choices.
    pub random: u32,
}

impl Kind {
    /// Returns the faults that can hit this plan. Those specific to its servers are repeated, so that they are chosen more often.
    pub fn possible(plan: &Plan) -> Vec<Kind> {
        use Kind::*;
        let mut kinds = vec![
            Delay,
            Partition,
            LostCommand,
            LostReply,
            Disconnect,
            DisconnectInFlight,
            LateCommand,
            Pause,
            Pause,
            Kill,
        ];
        kinds.extend([ClientClock, Freeze, RestartWithData, RestartWithoutLastSecond, RestartEmpty, Flush, Eviction]);
        kinds.extend([ClockForward, ClockBack, Join]);
        kinds.extend(if matches!(plan.workload, Workload::RateLimit | Workload::Atomic) {
            &[][..]
        } else {
            &[Abandon, Break]
        });
        kinds.extend(match plan.servers {
            Servers::Single => vec![ReadOnly, RestartAndLoad, RestartAndLoad],
            Servers::Quorum(_) => {
                vec![ReadOnly, RestartAndLoad, RestartEmpty, Partition, Join, Replace, Replace, RollingRestart]
            }
            Servers::DnsName | Servers::Sentinels => [ReplicaLag, Failover, Failover].repeat(5),
            Servers::Cluster | Servers::Misconfigured => [ReplicaLag, Failover, SlotMove, SlotMove].repeat(5),
        });
        kinds
    }
}

impl World {
    /// Starts a fault that is due. Some faults wait for a trigger: a poll, a command, or a program's next step.
    pub fn begin(&mut self, fault: Fault) {
        use Kind::*;
        let process = self.machines.iter().rposition(|machine| machine.instance == fault.process).expect("one");
        let skipped_triggers = match fault.kind {
            Pause | Kill => fault.random % 60,
            LostCommand | LostReply | DisconnectInFlight | LateCommand => fault.random % 7,
            Abandon | Break => 0,
            PauseWrites | NoReplicas | MoveName | LoseRecentWrites => return self.maintain(fault),
            CutOffPrimary => return self.partition_servers(fault),
            _ => return self.inject(Fault { process, ..fault }),
        };
        self.machines[process].pending_faults.push((fault, skipped_triggers));
    }

    pub fn record_fault(&mut self, fault: Fault) {
        self.count(format!("fault {:?}", fault.kind));
        self.record_event(Event::Fault(fault));
    }

    /// Allows calls to fail and leases to expire for `time` plus the recovery time.
    pub fn disrupt(&mut self, time: Us) {
        self.excuse(Guarantee::Availability, time + self.plan.recovery_time());
        self.excuse(Guarantee::Renewal, time + self.plan.recovery_time());
    }

    pub fn inject_on_connection(&mut self, id: usize, fault: Fault) {
        self.record_fault(Fault { node: self.connections[id].node, ..fault });
        let connection = &mut self.connections[id];
        match fault.kind {
            Kind::DisconnectInFlight => {
                connection.delivers_replies = false;
                after(Us::from(fault.random % 2) * self.plan.latency, move |world| world.close(id));
                self.disrupt(0);
            }
            Kind::LateCommand => {
                (connection.late, connection.replies) = (now() + fault.lasts, None);
                self.disrupt(fault.lasts);
            }
            kind => {
                connection.delivers_commands &= kind == Kind::LostReply;
                connection.delivers_replies = false;
                after(KEEPALIVE, move |world| world.close(id));
                self.disrupt(KEEPALIVE);
            }
        }
    }

    pub fn inject(&mut self, fault: Fault) {
        let Fault { kind, mut lasts, process, random, .. } = fault;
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
            Kind::Partition => machine.partitioned_until[node] = machine.partitioned_until[node].max(end),
            Kind::Disconnect => {
                if random % 4 > 0 {
                    machine.pending_faults.push((Fault { random: random / 4, ..fault }, 0));
                }
                self.connections_where(|it| it.process == process).into_iter().for_each(|id| self.close(id));
                return self.excuse(Guarantee::Availability, plan.claim_window + 2 * SECOND);
            }
            Kind::Pause => {
                machine.paused_until = end;
                self.excuse(Guarantee::LossNotification, lasts);
            }
            Kind::Kill => {
                self.kill(process);
                // Half of the time its machine dies too, and the servers notice only by the keepalive.
                lasts = Us::from(random % 2) * KEEPALIVE + plan.latency;
                for id in self.connections_where(|it| it.process == process) {
                    after(lasts, move |world| world.close(id));
                }
                self.replace_process(process);
            }
            Kind::Join => {
                let instance = self.machines.iter().map(|machine| machine.instance).max().expect("one") + 1;
                if instance >= plan.processes + MAX_JOINING || now() > plan.end {
                    return;
                }
                self.boot(instance);
                self.machines.last_mut().expect("it has booted").partitioned_until[node] = end;
            }
            Kind::ClientClock => {
                let (stepped, by) = (&machine.system.stepped, [lasts, -lasts, 7200 * SECOND][random as usize % 3]);
                stepped.set(by);
                self.losses.clock_stepped = true;
                after(lasts, |_| stepped.set(0));
            }
            Kind::Freeze => server.frozen_until = server.frozen_until.max(end),
            Kind::RestartWithData | Kind::RestartWithoutLastSecond | Kind::RestartEmpty | Kind::Replace => {
                let tolerated = self.tolerates_a_restart();
                self.restart(node, kind, lasts);
                if tolerated {
                    return self.excuse(Guarantee::Availability, lasts + plan.recovery_time());
                }
            }
            Kind::RestartAndLoad => self.restart_and_load(node, lasts),
            Kind::RollingRestart => return self.restart_one_by_one(lasts),
            Kind::PasswordChange => return self.change_password(lasts),
            Kind::Flush => self.flush(node),
            Kind::Eviction => self.evict(node, random),
            Kind::ClockForward => self.step_clock(node, lasts),
            Kind::ClockBack => self.step_clock(node, -lasts),
            Kind::ReadOnly => {
                server.engine.keyspace.read_only = true;
                after(lasts, move |world| world.nodes[node].engine.keyspace.read_only = false);
            }
            Kind::ReplicaLag => {
                server.lags_until = server.lags_until.max(end);
                self.excuse_replica_lag(lasts);
            }
            Kind::Failover => self.fail_over(node, lasts, random),
            Kind::SlotMove => {
                self.move_slot(lasts);
                // A release has to wait for the move, and only then begins its lock delay.
                return self.excuse(Guarantee::Availability, lasts + plan.delay + 7 * SECOND);
            }
            _ => unreachable!("this fault has its own trigger"),
        }
        self.disrupt(lasts);
    }
}
