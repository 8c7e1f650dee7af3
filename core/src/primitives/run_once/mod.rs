//! A job that runs once, however many workers start it.
//!
//! The worker that holds the job's lock runs it, and stores the result next to the lock, where later workers find it. The stored result
//! distinguishes a success from a crash: a crashed worker leaves none, and its lock stays taken until the job is due for a retry.
//!
//! With `max_attempts`, each start is counted before the job runs.

mod attempts;
mod delay;
mod encoding;
mod job;
mod results;
mod waiters;

pub use encoding::{Given, JobResult, MAX_RESULT_BYTES, RESULT_NOT_STORED};
pub use job::{Begun, RunOnce, RunOnceOptions};
