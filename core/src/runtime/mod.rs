//! The process-wide runtime: tasks, I/O readiness, timeouts, clocks, randomness, fork handling and shutdown.
//!
//! `sys` is at the bottom and hides the differences between operating systems. [`Process`] owns the executor, the reactor and the timers.
//! `entry` is at the top and creates all of it on first use.

pub(crate) mod backoff;
pub(crate) mod block_on;
pub(crate) mod body;
mod call;
pub(crate) mod callback_threads;
pub(crate) mod clock;
pub(crate) mod completion;
mod entry;
pub(crate) mod event_loop;
pub(crate) mod events;
pub(crate) mod executor;
mod finish;
mod fork;
pub(crate) mod interrupt;
pub(crate) mod owner_thread;
mod precise_sleep;
mod process;
mod reactor;
pub(crate) mod rng;
pub(crate) mod shutdown;
mod startup;
pub(crate) mod sync;
pub(crate) mod sys;
mod threads;
pub(crate) mod timeout;
pub(crate) mod wait_group;
pub(crate) mod weak_map;

pub(crate) use call::descriptors_closed_error;
pub use call::{catch_panic, panic_error, unless_dying};
pub use entry::{attach_runtime, release_on_signal};
pub(crate) use entry::{block_with_budget, process, run, run_to_completion};
pub(crate) use fork::InheritedMutex;
pub use fork::{PerProcess, ProcessIdentity, ProcessLocal, trust_descriptors};
#[cfg(quorlock_sim)]
pub(crate) use process::SIMULATED;
pub(crate) use process::{Process, ShutdownCause, ShutdownHook};
pub(crate) use threads::{on_large_stack, resource_error, spawn_thread};
