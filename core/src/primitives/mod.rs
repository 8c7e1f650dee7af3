//! The primitives that users build on: locks, semaphores, elections, jobs and rate limits.

pub(crate) mod admin;
pub(crate) mod adopt;
mod completion;
pub(crate) mod election;
mod get_or_run;
pub(crate) mod job_lock;
pub(crate) mod leader_watch;
pub(crate) mod lock;
mod lock_delay;
mod multi_lock;
pub(crate) mod plain_lock;
pub(crate) mod rate_limit;
pub(crate) mod reentrant;
pub(crate) mod run_once;
pub(crate) mod rw_lock;
pub(crate) mod scheduled;
pub(crate) mod scoped;
pub(crate) mod semaphore;
mod side_key;
