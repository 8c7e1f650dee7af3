//! The gate: decides whether one server may grant a lock now.
//!
//! Whatever learns something about the server reports a [`Fact`]. A sender asks before it sends a request that may take a free lock, and
//! again after each wait and before each resend. Restores, renewals and releases never ask. The first row that applies decides:
//!
//! | What is known | Verdict |
//! |---|---|
//! | The server may be a sharding proxy, and the call needs one machine | Refuse. Any call with keys of several hash tags asks for this. |
//! | The server is not identified, or is unsuitable | Wait while it is being read, for one request timeout at most. Then refuse. |
//! | It is guarded, with `restart_guard` set | Refuse. |
//! | It rejects writes, as a replica or while loading | Refuse. |
//! | The sentinels have announced it in the last 4 s | Wait until then. Refuse a request that cannot wait that long. |
//! | This client has seen it restart or take over | The same, for 2 s after its first write, or for half of the lease's TTL. |
//! | Its record is being read, or shows a grace period | Wait, but only for a quarter of the TTL and half of the caller's time. |
//! | None of these | Grant. |
//!
//! A recorded grace period gives way to a caller in a hurry, because it is often needless: the first client of any new server, or of one
//! that was promoted long ago, records one.
//!
//! `state` has no I/O and no clock, and `shared` lets tasks wait for it. How much a grant counts in a quorum depends on all its servers,
//! and is decided by [`Members`](super::restart_guard::Members).

mod shared;
mod state;
#[cfg(test)]
mod tests;

pub(super) use shared::SharedGate;
pub(super) use state::{Fact, GRACE_PERIOD, Gate, GateDecision, GateRequest, ServerTraits};
