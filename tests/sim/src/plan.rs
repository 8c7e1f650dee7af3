//! What a seed stands for: servers, programs, and the faults that hit them.

use crate::clock::{Clock, MS, SECOND, Us};
use crate::faults::{Fault, Kind};
use crate::maintenance::{self, Maintenance};
use fastrand::Rng;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Servers {
    One,
    Quorum(usize),
    /// A primary and its replica, behind a name that moves.
    Named,
    /// The same behind three sentinels.
    Sentinels,
    /// Two primaries, each with a replica.
    Cluster,
    /// The same, whose nodes are configured as a quorum by mistake.
    Listed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    Lock,
    Several,
    ReadersWriters,
    Semaphore,
    Adoption,
    Election,
    RunOnce,
    RateLimit,
    Atomic,
}

pub const CLOCK_LEAD: Us = 300 * SECOND;
pub const PERMITS: u32 = 3;
/// How many tokens a rate limit grants in one TTL.
pub const RATE: i64 = 8;

#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub seed: u64,
    pub servers: Servers,
    pub what: Use,
    pub processes: usize,
    /// In each process.
    pub workers: usize,
    pub ttl: Us,
    /// On some quorums it is below `ttl`.
    pub max_ttl: Us,
    pub claim_window: Us,
    /// An election's `lock_delay`, a job's `retry_after`.
    pub delay: Us,
    pub restart_guard: Option<bool>,
    pub confirm_replicas: bool,
    /// Every second process has `exact_keys`, and so takes another lock of the same name.
    pub twins: bool,
    /// The servers of a quorum start with the run, at most this far apart.
    pub new_deployment: Option<Us>,
    /// Whether clocks differ in their rates, by as much as the option `drift` allows.
    pub drift: bool,
    /// Whether the clock of a quorum's first server is [`CLOCK_LEAD`] ahead throughout.
    pub clock_ahead: bool,
    /// The longest one-way delay of a message, without faults.
    pub latency: Us,
    /// Whether some replies are malformed. Then the only promise is that calls end without a panic.
    pub nonsense: bool,
    pub maintenance: Maintenance,
    /// No work and no fault begins later.
    pub end: Us,
}

pub fn pick<T: Copy>(rng: &mut Rng, of: &[T]) -> T {
    of[rng.usize(..of.len())]
}

impl Plan {
    pub fn of(seed: u64) -> Plan {
        use {Servers::*, Use::*};
        let rng = &mut seeded_rng(seed, "plan", 0);
        let usual = [One, One, One, Quorum(3), Quorum(3), Quorum(3), Quorum(5), Named, Sentinels, Cluster, Cluster];
        let servers = if rng.u8(..100) == 0 { Listed } else { pick(rng, &usual) };
        let uses = [Lock, Lock, Lock, Several, ReadersWriters, Adoption, Election, RunOnce, RateLimit, Semaphore];
        let what = pick(rng, &uses[..uses.len() - usize::from(matches!(servers, Quorum(_) | Listed))]);
        // The simulated cluster does not redirect transactions.
        let atomic = matches!(servers, One | Named | Sentinels) && seeded_rng(seed, "atomic", 0).u8(..8) == 0;
        let what = if atomic { Atomic } else { what };
        let ttl = pick(rng, &[1, 2, 3, 5, 10, 30]) * SECOND;
        let plan = Plan {
            seed,
            servers,
            what,
            processes: rng.usize(2..=4),
            workers: rng.usize(1..=2),
            ttl,
            max_ttl: ttl,
            clock_ahead: false,
            claim_window: pick(rng, &[SECOND, SECOND, 200 * MS]),
            delay: if matches!(what, Election | RunOnce) { pick(rng, &[0, ttl / 4, ttl]) } else { 0 },
            restart_guard: pick(rng, &[None, None, None, Some(true), Some(true), Some(false)]),
            confirm_replicas: matches!(servers, Named | Sentinels) && rng.bool(),
            new_deployment: pick(&mut seeded_rng(seed, "deployment", 0), &[None, None, None, Some(0), Some(ttl)])
                .filter(|_| matches!(servers, Quorum(_))),
            twins: what == Lock && seeded_rng(seed, "twins", 0).u8(..5) == 0,
            drift: rng.u8(..3) == 0,
            latency: pick(rng, &[1, 2, 5]) * MS,
            nonsense: rng.u8(..16) == 0,
            maintenance: Maintenance::of(seed, servers),
            end: 30 * SECOND + 15 * ttl,
        };
        let one_in = |n, part| plan.guards_quorum() && seeded_rng(seed, part, 0).u8(..n) == 0;
        let max_ttl = if ttl > SECOND && one_in(4, "max_ttl") { ttl / 2 } else { ttl };
        let new_deployment = plan.new_deployment.map(|apart| apart.min(max_ttl));
        Plan { max_ttl, new_deployment, clock_ahead: one_in(5, "clock ahead"), ..plan }
    }

    pub fn guards_quorum(&self) -> bool {
        matches!(self.servers, Servers::Quorum(_)) && self.restart_guard != Some(false)
    }

    /// By how much a server's clock is ahead from the start.
    pub fn clock_lead(&self, node: usize) -> Us {
        Us::from(self.clock_ahead && node == 0) * CLOCK_LEAD
    }

    /// Returns the faults, which come in bursts of a few kinds, with time to recover in between.
    pub fn faults(&self) -> Vec<Fault> {
        let rng = &mut seeded_rng(self.seed, "faults", 0);
        let possible = Kind::possible(self);
        let kinds: Vec<_> = (0..rng.usize(1..=5)).map(|_| pick(rng, &possible)).collect();
        let mut faults = Vec::new();
        for storm in 0..rng.usize(1..=5) {
            let early = storm == 0 && self.new_deployment.is_some();
            let begins = rng.i64(0..if early { self.ttl } else { self.end - 2 * self.ttl });
            let lasts = pick(rng, &[100 * MS, self.ttl, 2 * self.ttl]);
            for _ in 0..rng.usize(1..=10) {
                let longest = pick(rng, &[20 * MS, 200 * MS, self.ttl / 2, 2 * self.ttl]);
                faults.push(Fault {
                    at: begins + rng.i64(0..lasts),
                    kind: pick(rng, &kinds),
                    lasts: rng.i64(MS..=longest),
                    process: rng.usize(..self.processes),
                    node: rng.usize(..self.nodes()),
                    chance: rng.u32(..1000),
                });
            }
        }
        if (self.servers, self.what, self.ttl) == (Servers::One, Use::Lock, 30 * SECOND) {
            // Several waiters freeze together, and one process goes on.
            for at in (self.ttl..self.end - 2 * self.ttl).step_by(self.ttl as usize) {
                let pause =
                    |process| Fault { at, kind: Kind::Pause, lasts: 2 * self.ttl / 3, process, node: 0, chance: 0 };
                faults.extend((1..self.processes).map(pause));
            }
        }
        if self.guards_quorum() {
            faults.extend(self.rolling_restart());
        }
        maintenance::schedule(self, &mut faults);
        faults.sort_by_key(|fault| fault.at);
        faults
    }

    /// Returns the planned work on a quorum, if any.
    fn rolling_restart(&self) -> Option<Fault> {
        let rng = &mut seeded_rng(self.seed, "maintenance", 0);
        let (at, lasts) = (rng.i64(self.young_period()..self.end / 2), rng.i64(MS..self.ttl));
        let kind = if self.clock_ahead { Kind::RollingRestart } else { Kind::PasswordChange };
        (self.clock_ahead || rng.u8(..4) == 0).then_some(Fault { at, kind, lasts, process: 0, node: 0, chance: 0 })
    }

    /// The number of servers that store keys.
    pub fn nodes(&self) -> usize {
        match self.servers {
            Servers::One => 1,
            Servers::Quorum(n) => n,
            Servers::Named | Servers::Sentinels => 2,
            Servers::Cluster | Servers::Listed => 4,
        }
    }

    pub fn urls(&self) -> Vec<String> {
        match self.servers {
            Servers::Named => vec!["redis://primary".to_owned()],
            Servers::Sentinels => vec!["redis+sentinel://n2,n3,n4/primary".to_owned()],
            Servers::Cluster => vec!["redis://n0,n1".to_owned()],
            _ => (0..self.voters()).map(|node| format!("redis://n{node}")).collect(),
        }
    }

    pub fn has_exact_keys(&self, process: usize) -> bool {
        self.twins && process % 2 == 1
    }

    pub fn voters(&self) -> usize {
        match self.servers {
            Servers::Quorum(n) => n,
            Servers::Listed => 3,
            _ => 1,
        }
    }

    pub fn clock(&self, rng: &mut Rng) -> Clock {
        let gains = pick(rng, &[-4900, 0, 4900]);
        Clock { ahead: rng.i64(-2 * MS..2 * MS), gains: if self.drift { gains } else { 0 } }
    }

    /// What a few round trips take.
    pub fn moment(&self) -> Us {
        20 * self.latency + 20 * MS
    }

    /// The longest time for which clients treat a server as recently restarted.
    pub fn young_period(&self) -> Us {
        self.ttl + self.ttl / 40 + 4 * SECOND
    }

    /// The time after which a fault has no effect left: every orphaned lock has expired, and every waiter has checked.
    pub fn aftermath(&self) -> Us {
        self.young_period() + self.delay + 4 * SECOND
    }
}

/// Returns a separate RNG for each part of the simulation, so that leaving out a fault changes little else.
pub fn seeded_rng(seed: u64, part: &str, number: usize) -> Rng {
    let mixed = |hash: u64, more: u64| Rng::with_seed(hash ^ more).u64(..);
    Rng::with_seed([seed, number as u64].into_iter().chain(part.bytes().map(u64::from)).fold(0, mixed))
}
