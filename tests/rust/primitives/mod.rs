//! Everything that is built on the lock, and rate limits.

mod break_lock;
mod election;
mod faults;
mod get_or_run;
mod inspect;
mod multi_lock;
mod rate_limit;
mod run_once;
mod rw_lock;
mod scheduled;
mod semaphore;
mod stress;
mod support;
