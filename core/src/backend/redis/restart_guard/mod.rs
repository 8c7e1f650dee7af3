//! The restart guard: protects against a server that may have lost locks that are still held.
//!
//! **Grace period.** After a restart or failover, holders restore their locks on the server. The guard notifies them, and reports the
//! restart to the [gate](super::gate), which gives them time for that.
//!
//! **Votes.** A quorum excludes a second lease because any two majorities share a server. A server that has lost the first lease breaks
//! that, so it counts as *young* until every lease that it may have lost has expired. [`Members`] decides how much a young server's vote
//! counts, and the quorum layer decides which votes make a majority. With `restart_guard` on, a young server has no vote at all.

mod age;
mod guard;
mod identification;
mod members;
mod quorum_clock;
mod roster;
mod roster_upkeep;

pub(crate) use guard::RestartGuard;
pub(crate) use identification::Identification;
pub(crate) use members::Members;
