//! Runs and stops a job on Linux and macOS.
//!
//! ```text
//! quorlock          holds the lease, catches signals       supervisor.rs
//! ├─ lock-guard     kills the job if quorlock cannot       guard.rs, job.rs
//! │  └─ command     in quorlock's own process group        launch.rs
//! └─ lock-signals   detects signals to the whole group     witness.rs
//! ```
//!
//! The command stays in the caller's process group, as with flock, so terminals and job control work without our help. Where descendants
//! cannot be tracked (processes.rs), the job is a process group of its own and is lent the terminal (terminal.rs).

mod daemon;
mod guard;
mod helper;
mod job;
mod launch;
mod messages;
mod processes;
mod supervisor;
mod terminal;
mod witness;

pub(crate) use supervisor::Supervisor;

/// A shell only stops its loop after Ctrl-C if its child dies by the signal; an exit status of 130 is not enough.
pub(super) fn die_by(signal: libc::c_int) -> u8 {
    crate::signals::die_by(signal);
    128 + signal as u8
}
