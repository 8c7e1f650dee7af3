//! Faults that make a server lose locks: restarts, replacements, failovers, eviction and clock steps.
//!
//! Two holders are excused only by an [`Event::LockLost`] for the token of one of them. It is recorded for the tokens that a fault really removed or
//! shortened, and only if the manual does not promise that the restart guard covers the fault.

use crate::clock::{MS, SECOND, Us, now};
use crate::faults::Kind;
use crate::history::{Event, Guarantee, Token};
use crate::plan::{Servers, Workload};
use crate::servers::{Keys, LONG_UPTIME};
use crate::world::{World, after};
use quorlock::memory_parts::{Content, Engine};
use quorlock::sim::Machine;

/// The pause between the end of one restart and the next, in a fast rolling restart. It must outlast the grace period
/// of 2 s, in which new leases skip the restarted server, and the time that they need to restore their locks there.
pub const ROLLING_PAUSE: Us = 3 * SECOND;
/// The same in a password change. Uptime is in whole seconds, so after shorter pauses the servers may seem to have started together.
pub const PASSWORD_PAUSE: Us = 5 * SECOND;

/// How long a client needs to wait for a replica again after that has caught up, and to finish the calls that did not.
const REPLICA_RETURN: Us = 5 * SECOND;
/// A lag that ends well before a replica counts as silent.
const SHORT_LAG: Us = 1500 * MS;

/// The data loss so far.
#[derive(Default)]
pub struct Losses {
    /// Tokens that the restart guard protects for now, and when they were lost.
    guarded: Vec<(Us, Token)>,
    flushed: bool,
    rolling_until: Us,
    pub clock_stepped: bool,
    /// Until when clients may go on without a replica that was missing or slow.
    unconfirmed_until: Us,
}

impl World {
    /// Starts the servers of a new deployment. Locks must work once a majority is up, and keep working.
    pub fn deploy(&mut self) {
        if self.plan.new_deployment.is_none() {
            return;
        }
        let mut starts: Vec<_> = self.nodes.iter().map(|node| node.started).collect();
        starts.sort_unstable();
        if self.plan.restart_guard == Some(true) {
            self.disrupt(starts[starts.len() - 1]);
            for (node, server) in self.nodes.iter().enumerate() {
                after(server.started, move |world| world.record_event(Event::Started { node }));
            }
            return;
        }
        self.excuse(Guarantee::Availability, starts[starts.len() / 2]);
        // Clients take a moment to connect, and to join its queues.
        starts.into_iter().for_each(|start| after(start, |world| world.excuse(Guarantee::Availability, 3 * SECOND)));
    }

    /// Records that `node` has replaced a server with these holders. If `guarded`, it is not trusted for `max_ttl`.
    fn record_lost_locks(&mut self, before: &[(Token, Us)], node: usize, guarded: bool) {
        let left = self.holders(node);
        let kept = |(token, until): &&(Token, Us)| left.iter().any(|(it, its)| it == token && *its + MS >= *until);
        for &(token, _) in before.iter().filter(|holder| !kept(holder)) {
            if guarded {
                self.losses.guarded.push((now(), token));
            } else {
                self.record_event(Event::LockLost { token });
            }
        }
    }

    /// The restart guard no longer protects the tokens that were lost recently.
    fn defeat_guard(&mut self) {
        for (at, token) in std::mem::take(&mut self.losses.guarded) {
            if now() < at + self.plan.young_period() {
                self.record_event(Event::LockLost { token });
            }
        }
    }

    /// Records that a server has lost keys, or that two servers have different keys for `time`.
    fn record_data_loss(&mut self, time: Us, guarded: bool) {
        self.excuse(Guarantee::Durability, time);
        if !guarded {
            self.excuse(Guarantee::Exclusion, time);
        }
        self.fences.1 = self.fences.0;
        let behind = self.lag_behind_lost_fences();
        if behind + time > if guarded { self.plan.max_ttl + SECOND } else { 0 } {
            self.excuse(Guarantee::Fences, time + behind.max(0));
        }
    }

    /// Returns for how long a server may still grant a fence that is not above the lost ones. Fences follow the clock.
    fn lag_behind_lost_fences(&self) -> Us {
        let proposed = if self.plan.voters() > 1 { 500 * MS } else { MS };
        self.nodes.iter().map(|node| node.clock.true_time_of(self.fences.1.min(1 << 53) + proposed)).max().expect("one")
            - now()
    }

    /// Returns the largest fence whose loss can be an excuse now. One clock that is ahead is no excuse, so fences must follow the others.
    pub fn largest_excusable_fence(&self) -> Us {
        if !self.plan.clock_ahead || self.losses.clock_stepped {
            return Us::MAX;
        }
        let servers = self.nodes.iter().enumerate().map(|(node, it)| it.clock.read() - self.plan.clock_lead(node));
        let clients = self.machines.iter().map(|machine| machine.system.wall_us() as Us);
        servers.chain(clients).max().expect("one") + self.plan.tolerance()
    }

    pub fn flush(&mut self, node: usize) {
        self.losses.flushed = true;
        self.drop_keys(node, |_| true);
    }

    pub fn evict(&mut self, node: usize, random: u32) {
        let ours: Vec<_> = self.nodes[node].keyspace().keys.keys().filter(|key| key.contains(&b'{')).cloned().collect();
        if let Some(evicted) = ours.get(random as usize % ours.len().max(1)) {
            self.drop_keys(node, |key| key == evicted);
        }
    }

    fn drop_keys(&mut self, node: usize, drops: impl Fn(&[u8]) -> bool) {
        let before = self.holders(node);
        self.nodes[node].keyspace().keys.retain(|key, _| !drops(key));
        self.replicate(node);
        self.record_lost_locks(&before, node, false);
        self.record_data_loss(0, false);
    }

    /// Whether a new client can learn from each of the other servers that this one was in use. That holds once clients have worked undisturbed.
    fn is_witnessed(&mut self, node: usize) -> bool {
        let (run, key) = (self.run_id(node), format!("lock:client:servers:{}", self.plan.voters()));
        let undisturbed =
            now() > self.disrupted_until && !self.losses.flushed && self.nodes.iter().all(|it| it.started < now());
        let others: Vec<_> = (0..self.plan.voters()).filter(|other| *other != node).collect();
        let lists = |other: usize| {
            let owner = self.run_id(other);
            let Some(Content::Text(roster)) = self.nodes[other].keyspace().get(key.as_bytes()).map(|it| &it.content)
            else {
                return false;
            };
            let roster = String::from_utf8_lossy(roster);
            let mut runs = roster.split([' ', '@']);
            runs.next() == Some(&owner) && runs.any(|it| it == run)
        };
        undisturbed || others.into_iter().all(lists)
    }

    /// Whether the restart guard must cover the loss of this server's data.
    fn is_guarded(&mut self, node: usize, kind: Kind) -> bool {
        let (plan, young_period) = (self.plan, self.plan.young_period());
        let recent =
            |other: &usize| *other != node && self.nodes[*other].restarted.is_some_and(|at| now() < at + young_period);
        let minority = 2 * ((0..plan.voters()).filter(recent).count() + 1) < plan.voters();
        // Uptime reveals a restart, unless the strict guard is off and another server is as new.
        let among_new =
            self.nodes.iter().enumerate().any(|(other, it)| other != node && now() < it.started + young_period);
        // After a password change, the servers that reject the login show that this is no new deployment.
        let looks_new = plan.restart_guard.is_none() && among_new && kind != Kind::PasswordChange;
        let needs_witness = kind == Kind::Replace || looks_new;
        let noticed = !needs_witness || self.is_witnessed(node);
        if !noticed {
            self.excuse(Guarantee::RestartNoticed, (self.disrupted_until - now()).max(0) + 2 * plan.ttl);
        }
        // A cluster's slot may move to a server that is not guarded.
        plan.restart_guard.unwrap_or(minority) && noticed && !self.is_cluster()
    }

    pub fn restart(&mut self, node: usize, kind: Kind, takes: Us) {
        let (guarded, before) = (self.is_guarded(node, kind), self.holders(node));
        self.excuse_unconfirmed_writes(takes);
        self.connections_where(|it| it.node == node).into_iter().for_each(|id| self.close(id));
        let server = &mut self.nodes[node];
        server.save();
        let old = std::mem::take::<Engine>(&mut server.engine).keyspace;
        server.engine.keyspace.read_only = old.read_only;
        server.engine.keyspace.keys = match kind {
            Kind::RestartWithData => old.keys,
            Kind::RestartWithoutLastSecond => server.saved.0.clone(),
            _ => Keys::new(),
        };
        server.saved.0 = server.engine.keyspace.keys.clone();
        (server.started, server.promoted, server.replicated) = (server.started.max(now() + takes), 0, None);
        (server.restarted, server.loading_until) = (Some(server.started), 0);
        after(server.started - now(), move |world| {
            world.record_event(Event::Started { node });
            world.replicate(if world.is_primary(node) { node } else { node ^ 1 });
        });
        server.started_at =
            server.clock.read() + server.started - now() - Us::from(kind == Kind::Replace) * LONG_UPTIME;
        self.record_lost_locks(&before, node, guarded);
        if !guarded && self.plan.voters() > 1 {
            self.defeat_guard();
        }
        if kind != Kind::RestartWithData || (self.plan.voters() > 1 && !guarded && self.fences.1 > 0) {
            self.record_data_loss(0, guarded);
        }
    }

    /// Whether every lease must survive the restart of one server: the quorum is undisturbed, and holders have had time to reach all of it.
    pub fn tolerates_a_restart(&mut self) -> bool {
        if !matches!(self.plan.servers, Servers::Quorum(_)) || now() <= self.disrupted_until {
            return false;
        }
        let mut recent = self.history.iter().rev().take_while(|(at, _)| *at > now() - SECOND);
        let taking = recent.any(|(_, event)| matches!(event, Event::Requested { .. } | Event::Granted { .. }));
        let servers = 0..self.plan.voters();
        let tokens = |node| self.holders(node).into_iter().map(|(token, _)| token).collect::<Vec<_>>();
        let all: Vec<_> = servers.map(tokens).collect();
        self.nodes.iter().all(|node| node.started < now()) && (!taking || all.iter().all(|tokens| *tokens == all[0]))
    }

    pub fn restart_and_load(&mut self, node: usize, takes: Us) {
        self.restart(node, Kind::RestartWithoutLastSecond, takes / 10);
        let until = self.nodes[node].started.max(now() + takes);
        self.nodes[node].loading_until = until;
        after(until - now(), move |world| {
            if world.nodes[node].loading_until == until {
                world.record_event(Event::Loaded { node });
            }
        });
    }

    /// New locks may be delayed, but no lease may be lost. The strict guard needs longer pauses than these.
    pub fn restart_one_by_one(&mut self, lasts: Us) {
        if now() < self.losses.rolling_until {
            return;
        }
        let down = lasts.min(self.plan.ttl / 10);
        let total = (down + ROLLING_PAUSE) * self.plan.voters() as Us;
        self.losses.rolling_until = now() + total;
        for node in 0..self.plan.voters() {
            after((down + ROLLING_PAUSE) * node as Us, move |world| world.restart(node, Kind::RestartEmpty, down));
        }
        let starting = self.nodes.iter().any(|node| node.started + ROLLING_PAUSE > now());
        if self.plan.restart_guard == Some(true) || starting {
            self.disrupt(total);
        }
        self.excuse(Guarantee::Availability, total + self.plan.recovery_time());
    }

    /// The running processes lose the restarted servers, and a new one cannot use the others, until `lasts` after the last restart.
    pub fn change_password(&mut self, lasts: Us) {
        if now() <= self.disrupted_until
            || self.nodes.iter().any(|node| now() < node.started + self.plan.young_period())
        {
            return;
        }
        let (majority, down) = (self.plan.voters() / 2 + 1, self.plan.tolerance());
        let restarts = (down + PASSWORD_PAUSE) * (majority - 1) as Us + down;
        let end = now() + restarts + lasts;
        self.losses.rolling_until = end;
        for node in 0..majority {
            after((down + PASSWORD_PAUSE) * node as Us, move |world| {
                world.restart(node, Kind::PasswordChange, down);
                world.machines.iter_mut().for_each(|machine| machine.rejected[node] = end);
            });
        }
        after(restarts + MS, move |world| {
            world.boot(world.machines.iter().map(|machine| machine.instance).max().expect("one") + 1);
            world.machines.last_mut().expect("it has booted").rejected[majority..].fill(end);
        });
        self.disrupt(restarts + lasts);
    }

    pub fn step_clock(&mut self, node: usize, by: Us) {
        self.losses.clock_stepped = true;
        for node in if self.has_replicas() { 0..self.nodes.len() } else { node..node + 1 } {
            self.nodes[node].keyspace().remove_expired();
            let before = self.holders(node);
            self.nodes[node].clock.offset += by;
            self.record_lost_locks(&before, node, false);
        }
        self.excuse(Guarantee::Timing, 0);
        if by > 0 {
            // Its uptime jumps, too.
            self.defeat_guard();
            self.excuse(Guarantee::Durability, 0);
            self.excuse(Guarantee::Exclusion, 0);
        } else {
            // Every key expires later.
            self.disrupt((self.disrupted_until - now()).max(0) - by);
            if self.lag_behind_lost_fences() > 0 {
                self.excuse(Guarantee::Fences, self.lag_behind_lost_fences());
            }
        }
    }

    /// Records that a replica is missing or slow for `time`, so that clients with the default options go on without it.
    pub fn excuse_unconfirmed_writes(&mut self, time: Us) {
        self.losses.unconfirmed_until = self.losses.unconfirmed_until.max(now() + time + REPLICA_RETURN);
    }

    /// Under Sentinel and Cluster, no client gives up a replica for one short lag. Only calls with a short `wait` or TTL go on meanwhile.
    pub fn excuse_replica_lag(&mut self, time: Us) {
        let has_witnesses = matches!(self.plan.servers, Servers::Sentinels | Servers::Cluster);
        if has_witnesses && time < SHORT_LAG && now() > self.disrupted_until {
            self.losses.unconfirmed_until = self.losses.unconfirmed_until.max(now() + time + self.plan.tolerance());
        } else {
            self.excuse_unconfirmed_writes(time);
        }
    }

    /// Whether the default options cover a failover, after which the old primary stays one for the time `both`.
    fn awaits_replica(&self, both: Us) -> bool {
        let can_ask = both == 0 || self.plan.servers == Servers::Sentinels;
        let is_on = !self.plan.ignores_replicas && self.plan.database.is_none();
        is_on && can_ask && now() > self.losses.unconfirmed_until
    }

    /// Promotes the replica. The old primary is down for a while, becomes a replica immediately, or stays a primary.
    pub fn fail_over(&mut self, old: usize, lasts: Us, random: u32) {
        let both = match (random % 3, self.plan.servers) {
            (0, Servers::Sentinels) => lasts + 2 * self.plan.recovery_time(),
            (0, Servers::DnsName) => lasts,
            _ => 0,
        };
        self.promote_replica(old, (random % 3 == 1).then_some(lasts), both, both);
    }

    /// The old primary is `down_for` a while, or stays a primary for the time `both`. Clients may get locks from it for the time `overlap`.
    pub fn promote_replica(&mut self, old: usize, down_for: Option<Us>, both: Us, overlap: Us) {
        let (new, before) = (old ^ 1, self.holders(old));
        let is_confirmed = self.plan.confirm_replicas || self.awaits_replica(both);
        self.excuse_unconfirmed_writes(both.max(down_for.unwrap_or_default()));
        self.nodes[new].succeeded = self.replication_id(old);
        (self.primaries[old / 2], self.nodes[new].promoted) = (new, now());
        (self.nodes[old].replicated, self.nodes[new].replicated) = (None, None);
        self.nodes[new].engine.keyspace.read_only = false;
        self.slots.epoch += 1;
        self.record_event(Event::Started { node: new });
        if let Some(time) = down_for {
            self.restart(old, Kind::RestartWithData, time);
        }
        self.nodes[old].engine.keyspace.read_only = both == 0;
        after(both, move |world| {
            world.nodes[old].engine.keyspace.read_only = true;
            world.replicate(new);
        });
        if is_confirmed {
            self.disrupt(both);
        }
        // A client that is still connected from this server's previous term as primary does not notice the failover.
        let noticed = self.connections_where(|it| it.node == new).is_empty();
        if is_confirmed && (noticed || self.fences.1 == 0) {
            // The replica has every update and result that was reported. A rate limit waits for no replica.
            if !matches!(self.plan.workload, Workload::Atomic | Workload::RunOnce) {
                self.excuse(Guarantee::Durability, overlap);
            }
            return;
        }
        let guarded = self.plan.restart_guard == Some(true) && both == 0 && noticed && !self.is_cluster();
        self.record_lost_locks(&before, new, guarded);
        if !guarded {
            self.defeat_guard();
        }
        if both > 0 {
            self.excuse(Guarantee::OnePrimary, overlap);
        }
        self.record_data_loss(overlap, guarded);
    }
}
