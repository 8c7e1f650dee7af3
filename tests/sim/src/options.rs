//! The client options that a seed chooses. In half of the seeds they differ from client to client, as during a deploy.

use crate::clock::{SECOND, Us};
use crate::faults::Kind;
use crate::plan::{FLOOD_SEEDS, PERMITS, Plan, RATE, Servers, pick, seeded_rng};

/// The options that all clients of a seed share.
#[derive(Debug, Clone, Copy)]
pub struct SharedConfig {
    pub clients_differ: bool,
    /// A job's `keep`, `at_least_for` and `max_attempts`.
    pub keep: Us,
    pub at_least_for: Us,
    pub max_attempts: Option<u32>,
    pub forgets: bool,
    pub rate_use: RateUse,
    pub strict: bool,
}

/// How the programs use a rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RateUse {
    Plain,
    Batch,
    /// Together with a second limit, by `plus`.
    Combined,
    GiveBack,
    /// Waits without a timeout, most of which are cancelled.
    Overload,
    /// Calls of `take` at random times, at this multiple of the limit.
    Flood(i64),
}

/// The options of one client.
#[derive(Debug, Clone, Copy)]
pub struct ClientConfig {
    /// At most the plan's TTL.
    pub ttl: Us,
    pub keep_fence: Option<Us>,
    /// At most [`PERMITS`].
    pub permits: u32,
    pub limit: i64,
    pub per: Us,
    pub burst: i64,
}

pub const BATCH: i64 = 3;
/// The second limit allows `SECOND_LIMIT` tokens per TTL. Each token of the first limit takes `SECOND_EACH` of them.
pub const SECOND_LIMIT: i64 = 12;
pub const SECOND_EACH: i64 = 2;

impl SharedConfig {
    pub fn of(plan: &Plan) -> SharedConfig {
        use RateUse::*;
        let (rng, ttl) = (&mut seeded_rng(plan.seed, "common options", 0), plan.ttl);
        let rate_use = pick(rng, &[Plain, Plain, Batch, Combined, GiveBack, Overload]);
        let floods = FLOOD_SEEDS.contains(&plan.seed);
        let rate_use = if floods { Flood(pick(rng, &[4, 50])) } else { rate_use };
        SharedConfig {
            clients_differ: rng.bool() && !floods,
            keep: pick(rng, &[ttl / 2, ttl / 2, 4 * ttl]),
            at_least_for: pick(rng, &[0, 0, ttl / 4, ttl]),
            max_attempts: pick(rng, &[None, None, Some(1), Some(2)]),
            forgets: rng.bool(),
            rate_use,
            strict: rate_use != Batch
                && rng.bool()
                && !matches!(plan.servers, Servers::Quorum(_) | Servers::Misconfigured),
        }
    }
}

impl ClientConfig {
    pub fn of(plan: &Plan, process: usize) -> ClientConfig {
        let shared = SharedConfig::of(plan);
        let rng = &mut seeded_rng(plan.seed, "own options", if shared.clients_differ { process } else { 0 });
        let (limit, burst) = (pick(rng, &[RATE, RATE, RATE + 1, RATE / 2]), pick(rng, &[0, 0, BATCH, 2 * RATE]));
        // A clock must not be set back by more than `keep_fence`.
        let clocks_go_forward = || plan.faults().iter().all(|fault| fault.kind != Kind::ClockBack);
        ClientConfig {
            ttl: if shared.clients_differ && rng.bool() { plan.ttl / 2 } else { plan.ttl },
            keep_fence: (rng.bool() && clocks_go_forward()).then_some(plan.ttl.max(SECOND)),
            permits: PERMITS - u32::from(shared.clients_differ && rng.bool()),
            limit,
            per: pick(rng, &[plan.ttl, plan.ttl, plan.ttl / 2]),
            burst: if burst == 0 || shared.strict { limit } else { burst },
        }
    }
}
