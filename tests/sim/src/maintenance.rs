//! Planned maintenance of the servers: a write pause, missing replicas, a name that moves, and a failover or restart that loses recent writes.
//!
//! These faults last longer than the others, and their rules (`checker/maintenance.rs`) apply only while nothing else goes wrong. So some seeds
//! have no other faults.

use crate::clock::{MS, SECOND, Us, now};
use crate::database::{self, Database};
use crate::faults::{Fault, Kind};
use crate::history::Event;
use crate::plan::{Plan, Servers, pick, seeded_rng};
use crate::world::{World, after};
use quorlock::memory_parts::Bytes;

/// How long the old primary keeps running after its name has moved.
const OLD_PRIMARY_RUNS: Us = 50 * SECOND;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Maintenance {
    Never,
    AmongFaults,
    Alone,
}

impl Maintenance {
    pub fn of(seed: u64, servers: Servers) -> Maintenance {
        match seeded_rng(seed, "maintenance", 0).u8(..8) {
            _ if servers == Servers::Misconfigured => Maintenance::Never,
            0 => Maintenance::Alone,
            1 => Maintenance::AmongFaults,
            _ => Maintenance::Never,
        }
    }
}

/// Adds this seed's maintenance to its other faults, or replaces them.
pub fn schedule(plan: &Plan, faults: &mut Vec<Fault>) {
    match plan.maintenance {
        Maintenance::Never => return,
        Maintenance::Alone => faults.clear(),
        Maintenance::AmongFaults => {}
    }
    let rng = &mut seeded_rng(plan.seed, "maintenance", 1);
    let mut kinds = vec![Kind::PauseWrites, Kind::NoReplicas, Kind::LoseRecentWrites, Kind::LoseRecentWrites];
    let has_name = plan.database.map_or(plan.servers == Servers::DnsName, |it| it == Database::Name);
    kinds.extend([Kind::MoveName; 3].into_iter().filter(|_| has_name));
    for _ in 0..rng.usize(1..=3) {
        let kind = pick(rng, &kinds);
        let lasts = match kind {
            Kind::PauseWrites => rng.i64(100 * MS..12 * SECOND),
            Kind::NoReplicas => rng.i64(plan.ttl / 2..2 * plan.ttl),
            Kind::MoveName => OLD_PRIMARY_RUNS,
            _ => rng.i64(MS..(plan.ttl / 2).min(3 * SECOND)),
        };
        let at = rng.i64(plan.ttl + 5 * SECOND..plan.end - 2 * plan.ttl);
        faults.push(Fault { at, kind, lasts, process: 0, node: rng.usize(..plan.nodes()), random: 0 });
    }
}

impl World {
    pub fn maintain(&mut self, fault: Fault) {
        let node = if self.is_primary(fault.node) { fault.node } else { fault.node ^ 1 };
        let (lasts, end) = (fault.lasts, now() + fault.lasts);
        if fault.kind == Kind::MoveName && self.nodes[node].replicated.is_none() {
            return;
        }
        self.record_fault(Fault { node, ..fault });
        match fault.kind {
            Kind::PauseWrites => self.nodes[node].writes_paused_until = end,
            Kind::NoReplicas => self.nodes.iter_mut().for_each(|node| node.lacks_replicas_until = end),
            Kind::MoveName => self.fail_over(node, lasts, 0),
            _ => {
                self.nodes[node].stall_copies(end);
                self.excuse_unconfirmed_writes(lasts);
                after(lasts, move |world| world.lose_recent_writes(node));
            }
        }
        self.disrupt(lasts);
    }

    /// Promotes the replica, or else restarts from the snapshot. Records which locks the server then has, and which of them stay.
    fn lose_recent_writes(&mut self, mut node: usize) {
        if !self.has_replicas() {
            self.restart(node, Kind::RestartWithoutLastSecond, 50 * MS);
        } else if self.is_primary(node) && self.nodes[node].replicated.is_some() {
            self.fail_over(node, 0, 2);
            node ^= 1;
        } else {
            return;
        }
        self.disrupt(50 * MS);
        // The time in which a client that makes no call notices the change, and the grace period.
        let limit = match self.plan.servers {
            Servers::DnsName => 25 * SECOND,
            Servers::Sentinels => 15 * SECOND,
            Servers::Cluster => 9 * SECOND,
            _ => 4 * SECOND,
        };
        for (token, _) in self.holders(node) {
            let since = now();
            self.record_event(Event::Recovered { token });
            after(limit, move |world| {
                if world.holders(node).iter().any(|(holder, _)| *holder == token) {
                    world.record_event(Event::StillHolds { token, since });
                }
            });
        }
    }

    /// Until when the server postpones this command, as after `CLIENT PAUSE WRITE`.
    pub fn postponed_until(&self, node: usize, command: &[Bytes]) -> Us {
        let may_write = matches!(&command[0][..], b"EVAL" | b"EVALSHA" | b"SET" | b"DEL" | b"PEXPIRE" | b"PUBLISH");
        if may_write || database::is_write(&command[0]) { self.nodes[node].writes_paused_until } else { 0 }
    }
}
