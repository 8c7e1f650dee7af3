//! Three sentinels and their faults: one is stale while the others are slow, two forget the primary, or connections to them hang.
//!
//! None of these faults excuses anything by itself, because the primary is healthy and the sentinels can still name it. Slow sentinels
//! only prolong the disruption that another fault has caused: a client that has to reconnect waits for them.

use crate::clock::{MS, SECOND, now, sleep};
use crate::followers::SECOND_HOST;
use crate::plan::{Plan, Servers, seeded_rng};
use crate::world::{World, with};
use fastrand::Rng;
use quorlock::memory_parts::{Bytes, Reply};
use std::ops::Range;
use tokio::task::spawn_local;

/// The sentinels' node numbers.
pub const NODES: Range<usize> = 2..5;

/// Where the sentinels' knowledge differs from the truth.
#[derive(Default)]
pub struct Sentinels {
    /// The sentinel that misses failovers, and the primary and epoch that it still reports.
    pub stale: Option<(usize, usize, u64)>,
    /// The only sentinel that knows the primary, while the others answer null.
    only_informed: Option<usize>,
    /// The primary that the first sentinel has begun to replace.
    pub failover_of: Option<usize>,
    /// The sentinel that is not part of the deployment.
    pub removed: Option<usize>,
}

/// Starts the one kind of sentinel fault that this seed has, if any.
pub fn start_faults(plan: Plan) {
    if plan.servers != Servers::Sentinels || plan.partitions {
        return;
    }
    let mut rng = seeded_rng(plan.seed, "sentinels", 0);
    let (kind, chosen) = (rng.u8(..5), rng.usize(NODES));
    spawn_local(async move {
        loop {
            sleep(rng.i64(3 * SECOND..10 * SECOND)).await;
            match kind {
                _ if now() > plan.end => return,
                0 | 1 => stale_and_slow(chosen, &mut rng).await,
                2 => forget(chosen, &mut rng).await,
                3 => with(hang),
                _ => return,
            }
        }
    });
}

/// `stale` learns of no more failovers, and the other two stall for a while.
async fn stale_and_slow(stale: usize, rng: &mut Rng) {
    let is_disrupted = with(|world| {
        world.sentinels.stale.get_or_insert((stale, world.primaries[0], world.slots.epoch));
        world.disrupted_until > now()
    });
    // Each stall would prolong the disruption until the next one, and nothing would ever be checked.
    if is_disrupted && rng.u8(..8) > 0 {
        return;
    }
    let end = now() + rng.i64(300 * MS..6 * SECOND);
    with(|world| {
        world.count("fault StaleSentinel");
        NODES.filter(|node| *node != stale).for_each(|node| world.nodes[node].frozen_until = end);
    });
    while now() < end {
        if with(|world| world.disrupted_until) > now() {
            return with(|world| world.disrupt(end - now()));
        }
        sleep(50 * MS).await;
    }
}

/// All but `informed` have restarted without their configuration.
async fn forget(informed: usize, rng: &mut Rng) {
    with(|world| {
        world.count("fault BlankSentinels");
        world.sentinels.only_informed = Some(informed);
    });
    sleep(rng.i64(SECOND..20 * SECOND)).await;
    with(|world| world.sentinels.only_informed = None);
}

/// The open connections to the sentinels never answer again, and are never closed. New ones work.
fn hang(world: &mut World) {
    world.count("fault HungSentinels");
    for id in world.connections_where(|connection| NODES.contains(&connection.node)) {
        world.connections[id].delivers_replies = false;
    }
    // A client goes on without a missing replica only once the sentinels have answered, on a new connection.
    if world.nodes[world.primaries[0]].replicated.is_none() {
        world.disrupt(0);
    }
}

impl World {
    /// The reply of the sentinel `node` to a SENTINEL command.
    pub fn sentinel_reply(&self, node: usize, command: &[Bytes]) -> Reply {
        let (primary, epoch) = match self.sentinels.stale {
            Some((stale, primary, epoch)) if stale == node => (primary, epoch),
            _ => (self.primaries[0], self.slots.epoch),
        };
        let list = |words: &[&str]| Reply::List(words.iter().map(Reply::text).collect());
        let blank = self.sentinels.only_informed.is_some_and(|informed| informed != node);
        match &command[1][..] {
            b"MYID" => Reply::text(format!("id{node}")),
            b"GET-MASTER-ADDR-BY-NAME" if blank => Reply::Nil,
            _ if blank => Reply::Error("ERR No such master with that name".to_owned()),
            b"GET-MASTER-ADDR-BY-NAME" => list(&[&format!("n{primary}"), "6379"]),
            b"MASTER" => {
                let (ip, epoch) = (format!("n{primary}"), epoch.to_string());
                let age = ((now() - self.nodes[primary].promoted) / MS).to_string();
                let server = &self.nodes[primary];
                let is_cut_off = self.sentinels.stale.is_none_or(|(stale, ..)| stale != node);
                let silence = server
                    .cut_off_since
                    .filter(|_| is_cut_off && !server.has_frozen_replica)
                    .map_or(now() % SECOND, |since| now() - since);
                let silence = (silence / MS).to_string();
                let fails_over = node == NODES.start && self.sentinels.failover_of == Some(primary);
                let flags = if fails_over { "master,failover_in_progress" } else { "master" };
                let fixed =
                    ["ip", &ip, "port", "6379", "num-slaves", "1", "flags", flags, "last-ok-ping-reply", &silence];
                let others = if self.sentinels.removed.is_some() { "1" } else { "2" };
                list(
                    &[&fixed[..], &["config-epoch", &epoch, "role-reported-time", &age, "num-other-sentinels", others]]
                        .concat(),
                )
            }
            b"REPLICAS" => {
                let replica = |host: &str| {
                    let is_barred = self.nodes[primary].followers.unpromotable.iter().any(|it| it == host);
                    list(&["ip", host, "port", "6379", "slave-priority", if is_barred { "0" } else { "100" }])
                };
                let second = self.nodes[primary].followers.second.iter().filter(|it| it.port != 0);
                Reply::List(
                    second.map(|_| replica(SECOND_HOST)).chain([replica(&format!("n{}", primary ^ 1))]).collect(),
                )
            }
            _ => {
                let cut = self.nodes[..2].iter().find_map(|it| it.cut_off_since.filter(|_| !it.has_frozen_replica));
                let peer = |peer: usize| {
                    let is_apart = self.sentinels.stale.is_some_and(|(stale, ..)| stale == node || stale == peer);
                    let silence = cut.filter(|_| is_apart).map_or(now() % SECOND, |since| now() - since);
                    let (ip, id, silence) = (format!("n{peer}"), format!("id{peer}"), (silence / MS).to_string());
                    let flags = if self.nodes[peer].started > now() { "sentinel,disconnected" } else { "sentinel" };
                    list(&["ip", &ip, "port", "26379", "runid", &id, "flags", flags, "last-ok-ping-reply", &silence])
                };
                Reply::List(
                    NODES.filter(|peer| *peer != node && Some(*peer) != self.sentinels.removed).map(peer).collect(),
                )
            }
        }
    }
}
