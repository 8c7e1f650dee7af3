//! The plan that a seed determines: the servers, the workload and the faults.

use crate::clock::{Clock, MS, SECOND, Us};
use crate::database::Database;
use crate::faults::{Fault, Kind};
use crate::maintenance::{self, Maintenance};
use crate::partitions;
use fastrand::Rng;

/// The topology of the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Servers {
    /// One server.
    Single,
    /// Up to five independent servers.
    Quorum(usize),
    /// A primary and its replica, behind a DNS name that follows failovers.
    DnsName,
    /// The same behind three sentinels.
    Sentinels,
    /// Two primaries, each with a replica.
    Cluster,
    /// The same, whose nodes are configured as a quorum by mistake.
    Misconfigured,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Lock,
    MultiLock,
    RwLock,
    Semaphore,
    Adoption,
    Election,
    RunOnce,
    RateLimit,
    Atomic,
    JobLock,
    Scheduled,
}

pub const CLOCK_LEAD: Us = 300 * SECOND;
pub const PERMITS: u32 = 3;
pub const JOB_PERMITS: u32 = 2;
/// The seeds from here on run [`Workload::JobLock`], and no lower ones do.
const FIRST_JOB_SEED: u64 = 1_000_000_000;
/// The same for [`Workload::Scheduled`].
const FIRST_SCHEDULED_SEED: u64 = 2_000_000_000;
/// In these seeds, every process loses its connections every few seconds.
const RECONNECT_SEEDS: std::ops::Range<u64> = 900_000_000..FIRST_JOB_SEED;
/// In these seeds, clients are closed while they work. The range repeats among the seeds of scheduled jobs.
const CLOSING_SEEDS: std::ops::Range<u64> = 800_000_000..900_000_000;
/// In these seeds, the locks are in a database. The range repeats among the seeds of both kinds of job.
const DATABASE_SEEDS: std::ops::Range<u64> = 700_000_000..800_000_000;
/// In these seeds, a rate limit on a quorum gets far more calls than it allows.
pub const FLOOD_SEEDS: std::ops::Range<u64> = 600_000_000..700_000_000;
/// In these seeds, the primary and one sentinel are cut off from the other servers, and URLs may have only one sentinel.
const PARTITION_SEEDS: std::ops::Range<u64> = 500_000_000..600_000_000;
/// In these seeds, some processes are copies of one memory snapshot. The range repeats among the seeds of both kinds of job.
const COPY_SEEDS: std::ops::Range<u64> = 400_000_000..500_000_000;
/// How many tokens a rate limit grants in one TTL.
pub const RATE: i64 = 8;

#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub seed: u64,
    pub servers: Servers,
    /// Set if the servers are not Redis.
    pub database: Option<Database>,
    pub workload: Workload,
    pub processes: usize,
    /// The number of workers in each process.
    pub workers: usize,
    pub ttl: Us,
    /// The `max_ttl` option, which is below `ttl` on some quorums.
    pub max_ttl: Us,
    pub claim_window: Us,
    /// An election's `lock_delay`, or a job's `retry_after`.
    pub delay: Us,
    pub restart_guard: Option<bool>,
    pub confirm_replicas: bool,
    /// Without `confirm_replicas`, whether the option is 0 instead of unset.
    pub ignores_replicas: bool,
    /// Every second process has `exact_keys`, and so takes another lock of the same name.
    pub mixed_exact_keys: bool,
    /// The servers of a quorum start with the run, at most this far apart.
    pub new_deployment: Option<Us>,
    /// Whether clocks differ in their rates, by as much as the option `drift` allows.
    pub drift: bool,
    /// Whether the clock of a quorum's first server is [`CLOCK_LEAD`] ahead throughout.
    pub clock_ahead: bool,
    /// The longest one-way delay of a message, without faults.
    pub latency: Us,
    /// Whether some replies are malformed. The only guarantee is then that calls end without a panic.
    pub malformed_replies: bool,
    pub maintenance: Maintenance,
    /// Whether each process closes its client after a while, and is replaced.
    pub closes: bool,
    /// Whether its faults are those of [`partitions`].
    pub partitions: bool,
    /// How many of the first processes, and their successors, share one client ID.
    pub copies: usize,
    /// No work and no fault starts after this time.
    pub end: Us,
    /// Whether this is a scripted case. Its clocks are exact, and every message takes exactly `latency`.
    pub scripted: bool,
}

pub fn pick<T: Copy>(rng: &mut Rng, of: &[T]) -> T {
    of[rng.usize(..of.len())]
}

impl Plan {
    pub fn of(seed: u64) -> Plan {
        use {Servers::*, Workload::*};
        let rng = &mut seeded_rng(seed, "plan", 0);
        let usual =
            [Single, Single, Single, Quorum(3), Quorum(3), Quorum(3), Quorum(5), DnsName, Sentinels, Cluster, Cluster];
        let servers = if rng.u8(..100) == 0 { Misconfigured } else { pick(rng, &usual) };
        let workloads = [Lock, Lock, Lock, MultiLock, RwLock, Adoption, Election, RunOnce, RateLimit, Semaphore];
        let workload =
            pick(rng, &workloads[..workloads.len() - usize::from(matches!(servers, Quorum(_) | Misconfigured))]);
        // The simulated cluster does not redirect transactions.
        let atomic = matches!(servers, Single | DnsName | Sentinels) && seeded_rng(seed, "atomic", 0).u8(..8) == 0;
        let workload = if atomic { Atomic } else { workload };
        let workload = if seed >= FIRST_JOB_SEED { JobLock } else { workload };
        let workload = if seed >= FIRST_SCHEDULED_SEED { Scheduled } else { workload };
        let ttl = pick(rng, &[1, 2, 3, 5, 10, 30]) * SECOND;
        let plan = Plan {
            seed,
            servers,
            database: None,
            workload,
            processes: rng.usize(2..=4),
            workers: rng.usize(1..=2),
            ttl,
            max_ttl: ttl,
            clock_ahead: false,
            claim_window: pick(rng, &[SECOND, SECOND, 200 * MS]),
            delay: if matches!(workload, Election | RunOnce) { pick(rng, &[0, ttl / 4, ttl]) } else { 0 },
            restart_guard: pick(rng, &[None, None, None, Some(true), Some(true), Some(false)]),
            confirm_replicas: matches!(servers, DnsName | Sentinels) && rng.bool(),
            ignores_replicas: seeded_rng(seed, "replicas", 0).u8(..4) == 0,
            new_deployment: pick(&mut seeded_rng(seed, "deployment", 0), &[None, None, None, Some(0), Some(ttl)])
                .filter(|_| matches!(servers, Quorum(_))),
            mixed_exact_keys: workload == Lock && seeded_rng(seed, "twins", 0).u8(..5) == 0,
            drift: rng.u8(..3) == 0,
            latency: pick(rng, &[1, 2, 5]) * MS,
            malformed_replies: rng.u8(..16) == 0,
            maintenance: Maintenance::of(seed, servers),
            // `quorlock run` does not drain its client.
            closes: workload != JobLock && CLOSING_SEEDS.contains(&(seed % FIRST_JOB_SEED)),
            partitions: false,
            copies: if COPY_SEEDS.contains(&(seed % FIRST_JOB_SEED)) { 2 + seed as usize % 2 } else { 0 },
            end: 30 * SECOND + 15 * ttl,
            scripted: false,
        };
        let plan = if DATABASE_SEEDS.contains(&(seed % FIRST_JOB_SEED)) { plan.without_redis() } else { plan };
        let plan = if FLOOD_SEEDS.contains(&seed) { plan.flooded() } else { plan };
        let plan = if PARTITION_SEEDS.contains(&seed) { plan.partitioned() } else { plan };
        // Each job is a process.
        let plan = if workload == JobLock { Plan { processes: plan.processes + 2, workers: 1, ..plan } } else { plan };
        // Five machines fire a scheduled job, in one seed of ten for 200 ticks.
        let end = if seed.is_multiple_of(10) { 200 * ttl } else { plan.end };
        let plan = if workload == Scheduled { Plan { processes: 5, workers: 3, end, ..plan } } else { plan };
        let one_in = |n, part| plan.guards_quorum() && seeded_rng(seed, part, 0).u8(..n) == 0;
        let max_ttl = if ttl > SECOND && one_in(4, "max_ttl") { ttl / 2 } else { ttl };
        let new_deployment = plan.new_deployment.map(|spread| spread.min(max_ttl));
        Plan { max_ttl, new_deployment, clock_ahead: one_in(5, "clock ahead"), ..plan }
    }

    /// Moves a rate limit to a quorum, and leaves time to count its tokens after the faults.
    fn flooded(self) -> Plan {
        let servers = Servers::Quorum(pick(&mut seeded_rng(self.seed, "flood", 0), &[3, 5]));
        Plan {
            servers,
            workload: Workload::RateLimit,
            delay: 0,
            confirm_replicas: false,
            mixed_exact_keys: false,
            malformed_replies: false,
            maintenance: Maintenance::Never,
            end: 2 * self.end,
            ..self
        }
    }

    /// Moves the locks behind sentinels, and leaves time for several partitions. A cut-off client checks only its leases.
    fn partitioned(self) -> Plan {
        use Workload::*;
        let rng = &mut seeded_rng(self.seed, "partitioned", 0);
        Plan {
            servers: Servers::Sentinels,
            workload: pick(rng, &[Lock, Lock, MultiLock, RwLock, Semaphore, Election]),
            delay: 0,
            confirm_replicas: rng.u8(..4) == 0,
            ignores_replicas: false,
            new_deployment: None,
            mixed_exact_keys: false,
            malformed_replies: false,
            maintenance: Maintenance::Never,
            partitions: true,
            end: 90 * SECOND + 6 * self.ttl,
            ..self
        }
    }

    /// Chooses a database, and replaces what only Redis has.
    fn without_redis(self) -> Plan {
        use {Database::*, Workload::*};
        let rng = &mut seeded_rng(self.seed, "database", 0);
        Plan {
            workload: if matches!(self.workload, RateLimit | Atomic) { Semaphore } else { self.workload },
            restart_guard: None,
            confirm_replicas: false,
            new_deployment: None,
            mixed_exact_keys: false,
            malformed_replies: false,
            maintenance: Maintenance::of(self.seed, Servers::Single),
            closes: self.workload != JobLock && rng.u8(..6) == 0,
            ..self.on(pick(rng, &[Sql, Sql, Hosts, Name, Name, Proxy, Consensus, Consensus]))
        }
    }

    /// Moves the locks into a database.
    pub fn on(self, database: Database) -> Plan {
        let is_alone = matches!(database, Database::Sql | Database::Consensus);
        Plan { database: Some(database), servers: if is_alone { Servers::Single } else { Servers::DnsName }, ..self }
    }

    /// Returns the plan of a scripted case, which has no workers and no random faults.
    pub fn scripted(servers: Servers) -> Plan {
        Plan {
            seed: 0,
            servers,
            database: None,
            workload: Workload::Lock,
            processes: 0,
            workers: 0,
            ttl: 30 * SECOND,
            max_ttl: 60 * SECOND,
            claim_window: SECOND,
            delay: 0,
            restart_guard: None,
            confirm_replicas: false,
            ignores_replicas: false,
            mixed_exact_keys: false,
            new_deployment: None,
            drift: false,
            clock_ahead: false,
            latency: MS,
            malformed_replies: false,
            maintenance: Maintenance::Never,
            closes: false,
            partitions: false,
            copies: 0,
            end: 0,
            scripted: true,
        }
    }

    pub fn guards_quorum(&self) -> bool {
        matches!(self.servers, Servers::Quorum(_)) && self.restart_guard != Some(false)
    }

    /// Returns the initial offset of a server's clock.
    pub fn clock_lead(&self, node: usize) -> Us {
        Us::from(self.clock_ahead && node == 0) * CLOCK_LEAD
    }

    /// Returns the faults, which come in bursts of a few kinds, with time to recover in between.
    pub fn faults(&self) -> Vec<Fault> {
        // Other faults would only add excuses.
        if self.partitions {
            return partitions::schedule(self);
        }
        let rng = &mut seeded_rng(self.seed, "faults", 0);
        let possible = Kind::possible(self);
        let kinds: Vec<_> = (0..rng.usize(1..=5)).map(|_| pick(rng, &possible)).collect();
        let mut faults = Vec::new();
        for burst in 0..rng.usize(1..=5) {
            let early = burst == 0 && self.new_deployment.is_some();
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
                    random: rng.u32(..1000),
                });
            }
        }
        if (self.servers, self.workload, self.ttl) == (Servers::Single, Workload::Lock, 30 * SECOND) {
            // Several waiters freeze together, and one process keeps running.
            for at in (self.ttl..self.end - 2 * self.ttl).step_by(self.ttl as usize) {
                let pause =
                    |process| Fault { at, kind: Kind::Pause, lasts: 2 * self.ttl / 3, process, node: 0, random: 0 };
                faults.extend((1..self.processes).map(pause));
            }
        }
        if self.workload == Workload::JobLock && rng.u8(..3) == 0 {
            // Few breaks hit a job between two of its locks, so it takes many.
            for at in (0..self.end - 2 * self.ttl).step_by(self.ttl as usize / 2) {
                let process = rng.usize(..self.processes);
                faults.push(Fault { at, kind: Kind::Break, lasts: MS, process, node: 0, random: 0 });
            }
        }
        if self.workload == Workload::Scheduled && rng.bool() {
            for at in (0..self.end - 2 * self.ttl).step_by(12 * self.ttl as usize) {
                let (kind, process) = (pick(rng, &[Kind::Kill, Kind::Abandon]), rng.usize(..self.processes));
                faults.push(Fault { at, kind, lasts: MS, process, node: 0, random: 2 * rng.u32(..30) });
            }
        }
        if RECONNECT_SEEDS.contains(&self.seed) {
            // Few disconnects race with the confirmation of a subscription, so it takes many. Other faults would only add excuses.
            faults.clear();
            // With this number, the next 16 connections also break as soon as they confirm a subscription.
            let random = u32::MAX;
            for at in (SECOND..self.end).step_by(5 * SECOND as usize) {
                let disconnect = |process| Fault { at, kind: Kind::Disconnect, lasts: MS, process, node: 0, random };
                faults.extend((0..self.processes).map(disconnect));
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
        (self.clock_ahead || rng.u8(..4) == 0).then_some(Fault { at, kind, lasts, process: 0, node: 0, random: 0 })
    }

    /// The number of servers that store keys.
    pub fn nodes(&self) -> usize {
        match self.servers {
            Servers::Single => 1,
            Servers::Quorum(n) => n,
            Servers::DnsName | Servers::Sentinels => 2,
            Servers::Cluster | Servers::Misconfigured => 4,
        }
    }

    pub fn urls(&self) -> Vec<String> {
        if let Some(database) = self.database {
            let url = match database {
                Database::Sql => "postgresql://app@n0/shop",
                Database::Hosts => "postgresql://app@n0,n1/shop",
                Database::Name => "postgresql://app@primary/shop",
                Database::Proxy => "postgresql://app@proxy/shop",
                Database::Consensus => "etcd://n0",
            };
            return vec![url.to_owned()];
        }
        match self.servers {
            Servers::DnsName => vec!["redis://primary".to_owned()],
            Servers::Sentinels => vec!["redis+sentinel://n2,n3,n4/primary".to_owned()],
            Servers::Cluster => vec!["redis://n0,n1".to_owned()],
            _ => (0..self.voters()).map(|node| format!("redis://n{node}")).collect(),
        }
    }

    pub fn has_exact_keys(&self, process: usize) -> bool {
        self.mixed_exact_keys && process % 2 == 1
    }

    pub fn waits_for_replicas(&self) -> bool {
        let has_replicas = !matches!(self.servers, Servers::Single | Servers::Quorum(_)) && self.database.is_none();
        self.confirm_replicas || (has_replicas && !self.ignores_replicas)
    }

    pub fn voters(&self) -> usize {
        match self.servers {
            Servers::Quorum(n) => n,
            Servers::Misconfigured => 3,
            _ => 1,
        }
    }

    pub fn clock(&self, rng: &mut Rng) -> Clock {
        if self.scripted {
            return Clock { offset: 0, drift_ppm: 0 };
        }
        let drift_ppm = pick(rng, &[-4900, 0, 4900]);
        Clock { offset: rng.i64(-2 * MS..2 * MS), drift_ppm: if self.drift { drift_ppm } else { 0 } }
    }

    /// Returns a scheduled job's `retry_after`. Unlike [`Plan::delay`], it does not keep the lock taken.
    pub fn retry_after(&self) -> Us {
        pick(&mut seeded_rng(self.seed, "retry_after", 0), &[0, self.ttl / 4, self.ttl])
    }

    /// Returns how far a process's wall clock is off. Those that fire a scheduled job differ by up to 20 s, and one may be 2 h ahead.
    pub fn clock_error(&self, instance: usize) -> Us {
        let rng = &mut seeded_rng(self.seed, "clock error", instance);
        match self.workload {
            Workload::Scheduled if instance == 0 && rng.u8(..4) == 0 => 7200 * SECOND,
            Workload::Scheduled if seeded_rng(self.seed, "clocks differ", 0).u8(..3) > 0 => {
                rng.i64(-10 * SECOND..=10 * SECOND)
            }
            _ => 0,
        }
    }

    /// The tolerance of the timing rules: a few round trips.
    pub fn tolerance(&self) -> Us {
        20 * self.latency + 20 * MS
    }

    /// The longest time for which clients treat a server as recently restarted.
    pub fn young_period(&self) -> Us {
        self.ttl + self.ttl / 40 + 4 * SECOND
    }

    /// The time after which a fault has no effect left: every orphaned lock has expired, and every waiter has checked.
    pub fn recovery_time(&self) -> Us {
        // On a database, a call or a login may take several seconds to time out.
        self.young_period() + self.delay + if self.database.is_some() { 10 * SECOND } else { 4 * SECOND }
    }
}

/// Returns a separate RNG for each part of the simulation, so that removing a fault changes little else. `part` is hashed into the seed, so
/// renaming one changes the histories and the mutants' seeds.
pub fn seeded_rng(seed: u64, part: &str, number: usize) -> Rng {
    let mixed = |hash: u64, more: u64| Rng::with_seed(hash ^ more).u64(..);
    Rng::with_seed([seed, number as u64].into_iter().chain(part.bytes().map(u64::from)).fold(0, mixed))
}
