//! A job that runs once, however many workers start it.
//!
//! Whoever has the lock of its name runs it, and keeps what it gave beside the lock, for a while; who comes later finds
//! that. A success is told apart from a crash by what is kept: a worker that dies leaves nothing, and its lock stays taken until the job is to be
//! tried again.
//!
//! A job that has ended is told to the servers until a majority has confirmed it or the lease is over, and only then is its lock released: the
//! lease ends here at once, so that nothing else can release it. What it gave is kept as `FENCE+BYTES`, `FENCE-` (nothing) or `FENCEjJSON`; a
//! version that does not know a letter takes it for nothing. With `max_attempts` each beginning is counted before the job runs.

mod attempts;
mod encoding;
mod job;
mod results;

pub use encoding::{Given, JobResult, MAX_RESULT_BYTES};
pub use job::{Begun, RunOnce, RunOnceOptions};
