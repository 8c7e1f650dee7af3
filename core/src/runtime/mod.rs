//! The process-wide runtime: tasks, I/O readiness, clocks, randomness, forks and shutdown.

pub(crate) mod block_on;
pub(crate) mod callback_threads;
pub(crate) mod clock;
pub(crate) mod event_loop;
pub(crate) mod events;
pub(crate) mod executor;
pub(crate) mod fork;
pub(crate) mod interrupt;
pub(crate) mod owner_thread;
pub(crate) mod precise_sleep;
pub(crate) mod process;
pub(crate) mod reactor;
pub(crate) mod rng;
pub(crate) mod shutdown;
pub(crate) mod sync;
pub(crate) mod sys;
pub(crate) mod timeout;
pub(crate) mod wait_group;

pub use process::*;
