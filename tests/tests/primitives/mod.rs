//! Everything that is built on the lock, and rate limits.

mod election;
mod faults;
mod inspect;
mod multi_lock;
mod rate_limit;
mod run_once;
mod semaphore;
