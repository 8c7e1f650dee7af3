//! A network partition between the servers of a Sentinel deployment: the primary and one sentinel lose the replica and the other two.
//!
//! Two primaries then run until it heals. That is no excuse for two holders, because the old primary has no replica to confirm a grant.

use crate::clock::{MS, SECOND, Us, now};
use crate::faults::{Fault, Kind};
use crate::plan::{Plan, pick, seeded_rng};
use crate::sentinels::NODES;
use crate::world::{World, after};

/// How much later than the cut-off sentinel the others may get each message of a new client. Their answers still come within its wait.
const DETOUR: Us = 20 * MS;

/// Returns the partitions of a run, with time to recover in between.
pub fn schedule(plan: &Plan) -> Vec<Fault> {
    let rng = &mut seeded_rng(plan.seed, "partitions", 0);
    let (mut faults, mut at) = (Vec::new(), 0);
    loop {
        at += rng.i64(6 * SECOND..12 * SECOND);
        let lasts = rng.i64(20 * SECOND..25 * SECOND + 2 * plan.ttl);
        if at + lasts > plan.end {
            return faults;
        }
        let (node, random) = (cut_off_sentinel(plan), rng.u32(..1000));
        faults.push(Fault { at, kind: Kind::CutOffPrimary, lasts, process: 0, node, random });
        at += lasts + plan.recovery_time();
    }
}

/// Returns the URL of a process. Most have only one sentinel, which is usually the one that gets cut off.
pub fn url(plan: &Plan, process: usize) -> String {
    let rng = &mut seeded_rng(plan.seed, "hosts", process);
    match rng.u8(..4) {
        0 => plan.urls().remove(0),
        1 => format!("redis+sentinel://n{}/primary", rng.usize(NODES)),
        _ => format!("redis+sentinel://n{}/primary", cut_off_sentinel(plan)),
    }
}

fn cut_off_sentinel(plan: &Plan) -> usize {
    seeded_rng(plan.seed, "cut-off sentinel", 0).usize(NODES)
}

impl World {
    /// Cuts the primary and this sentinel off from the other servers. Clients still reach all of them.
    pub fn cut_off_primary(&mut self, sentinel: usize, lasts: Us) {
        let old = self.primaries[0];
        self.nodes[old].stall_copies(now() + lasts);
        (self.nodes[old].cut_off_since, self.sentinels.stale) = (Some(now()), Some((sentinel, old, self.slots.epoch)));
        after(lasts, move |world| (world.nodes[old].cut_off_since, world.sentinels.stale) = (None, None));
    }

    /// Puts each running process on either side or on both, fails over, and starts new processes that reach both sides.
    pub fn partition_servers(&mut self, fault: Fault) {
        let Fault { lasts, node: stale, random, .. } = fault;
        let (old, end) = (self.primaries[0], now() + lasts);
        let rng = &mut seeded_rng(self.plan.seed, "sides", random as usize);
        let others: Vec<_> = NODES.filter(|node| *node != stale).collect();
        self.record_fault(fault);
        self.cut_off_primary(stale, lasts);
        self.disrupt(lasts);
        let unreachable: [&[usize]; 3] = [&[old ^ 1, others[0], others[1]], &[old, stale], &[]];
        for machine in &mut self.machines {
            pick(rng, &unreachable).iter().for_each(|node| machine.partitioned_until[*node] = end);
        }
        let down_after = rng.i64(SECOND..8 * SECOND);
        after(down_after, move |world| world.promote_replica(old, None, end - now(), 0));
        for _ in 0..2 {
            let others = others.clone();
            after(rng.i64(0..lasts), move |world| {
                world.boot(world.machines.len());
                let machine = world.machines.last_mut().expect("it has booted");
                others.into_iter().for_each(|node| machine.slow[node] = (now() + SECOND, DETOUR));
            });
        }
    }
}
