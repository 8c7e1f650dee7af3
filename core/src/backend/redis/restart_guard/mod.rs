//! The restart guard: protects against a server that may have lost locks that are still held.
//!
//! **Grace period.** After a restart or failover, holders restore their locks on the server. To give them time, the client acquires no
//! free lock there for 2 s, or half of the lock's TTL if that is shorter. The grace period begins when the server accepts writes.
//!
//! **Votes.** A quorum excludes a second lease because any two majorities share a server. A server that has lost the first lease breaks
//! that, so it counts as *young* until every lease that it may have lost has expired. [`Members`] decides how much a young server's vote
//! counts, and the quorum layer decides which votes make a majority. With `restart_guard` on, a young server has no vote at all.

mod age;
mod guard;
mod members;
mod quorum_clock;
mod roster;

pub(crate) use guard::{GRACE_PERIOD, Identification, RestartGuard};
pub(crate) use members::{CHANGED_URL, Members, SAME_SERVER};
