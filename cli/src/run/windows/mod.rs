//! Runs and stops a job on Windows.
//!
//! The command starts suspended, and only runs once it is in a job object (job.rs), which its descendants cannot leave. The kernel
//! terminates them all if quorlock dies, and a second process does if quorlock is suspended (guard.rs). The command shares quorlock's
//! console, so Ctrl-C reaches it directly.

mod guard;
mod job;
mod program;
mod supervisor;

pub(crate) use guard::serve as serve_guard;
pub(crate) use supervisor::Supervisor;

/// Exits with a status that does not fit into a byte. Cutting it short would turn 256 into a success.
pub(super) fn die_by(status: i32) -> u8 {
    std::process::exit(status)
}
