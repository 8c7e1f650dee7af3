//! `quorlock run`: runs a job, which is a command and its descendants, for no longer than its lease.
//!
//! This file acquires, releases and chooses the exit status. Each platform has a `Supervisor`, which runs the job in between.

mod acquire;
#[cfg(unix)]
mod unix;
mod variables;
mod warnings;
#[cfg(windows)]
mod windows;

use crate::arguments::RunArguments;
use crate::exit::{self, Failure, Outcome, warn};
use crate::schedule;
use crate::settings::{SERVER_TIMEOUT, Settings};
use acquire::Acquired;
pub(crate) use platform::Supervisor;
use quorlock::ErrorKind;
use quorlock::bridge::{self, EXIT_BUDGET};
use std::io;
use std::time::{Duration, Instant};
#[cfg(unix)]
use unix as platform;
use warnings::Warnings;
#[cfg(windows)]
use windows as platform;
#[cfg(windows)]
pub(crate) use windows::serve_guard;

/// How long background processes may run before quorlock explains, on a terminal, why it has not exited.
const NOTICE_DELAY: Duration = Duration::from_secs(2);
const NOTICE: &str = "the command has exited; holding the lock until its background processes exit too";

/// How a job has ended.
enum End {
    /// With this exit status, which is 128 + N if signal N killed the command.
    Exited(u8),
    /// In a way that quorlock must repeat: by this signal, which quorlock received, or on Windows with this status above 255.
    Abnormal(i32),
    TimedOut,
    /// It was stopped because the lease or the guard was gone. `survivors` are processes that we could not kill.
    Unprotected {
        survivors: bool,
    },
}

/// The longest time between two checks of the lease.
fn tick(ttl: Duration) -> Duration {
    (ttl / 20).min(Duration::from_millis(100))
}

/// How long before the lease expires the job is killed. A busy machine needs some time for that, however short the TTL is.
fn kill_margin(ttl: Duration) -> Duration {
    (ttl / 6).min(Duration::from_secs(1)).max(ttl / 20)
}

/// The caller creates the `supervisor` because that may fork, which must happen before the client has threads and sockets.
pub(crate) fn run(settings: &Settings, arguments: &RunArguments, supervisor: io::Result<Supervisor>) -> Outcome {
    let supervisor = supervisor
        .map_err(|error| Failure::new(exit::NOT_EXECUTABLE, format_args!("cannot start a process: {error}")))?;
    let client = settings.client_with(SERVER_TIMEOUT.min(arguments.ttl / 3), Some(arguments.ttl))?;
    if settings.uses_memory() {
        warn("warning: a memory:// lock exists only inside this process, so it excludes nobody");
    }
    let acquired = bridge::wait(acquire::acquire(&client, arguments), || supervisor.check_signals());
    let grant = match acquired.and_then(|acquired| supervisor.check_signals().map(|()| acquired)) {
        Ok(Ok(Acquired::Granted(grant))) => grant,
        Ok(Ok(Acquired::AlreadyDone)) if arguments.skip => return Ok(0),
        Ok(Ok(Acquired::AlreadyDone)) => {
            return Err(Failure::new(0, format_args!("{:?} has run already (--once)", arguments.name)));
        }
        Ok(Ok(Acquired::Skipped(skip))) => return schedule::report(&arguments.name, &skip, arguments.skip),
        Ok(Err(error)) if error.kind() == ErrorKind::Busy && arguments.skip && !error.deadlock() => return Ok(0),
        Ok(Err(error)) => return Err(error.into()),
        Err(signal) => {
            drop(supervisor);
            return die_by(signal);
        }
    };
    let started = Instant::now();
    let warnings = Warnings::start();
    let end = supervisor.run(&grant, &warnings);
    let release = |status| bridge::block_on(grant.release(&client, arguments, status, started.elapsed()));
    let released = match end {
        End::Unprotected { survivors: true } => {
            grant.abandon();
            Ok(())
        }
        // Dropping the leases releases them without waiting for servers that may be down.
        End::Unprotected { survivors: false } => Ok(()),
        End::Exited(status) => release(status.into()),
        End::TimedOut => release(exit::TIMED_OUT.into()),
        End::Abnormal(cause) => release(if cfg!(unix) { 128 + cause } else { cause }),
    };
    drop(grant);
    warnings.flush();
    released?;
    match end {
        End::Exited(status) => Ok(status),
        End::TimedOut => Ok(exit::TIMED_OUT),
        End::Abnormal(cause) => die_by(cause),
        End::Unprotected { survivors: true } => {
            Err(Failure::new(exit::LOST, "the lock was lost, and a part of the job is still running"))
        }
        End::Unprotected { survivors: false } => {
            Err(Failure::new(exit::LOST, "the job was stopped because its lock could not be kept"))
        }
    }
}

fn die_by(cause: i32) -> Outcome {
    bridge::close_all(EXIT_BUDGET);
    Ok(platform::die_by(cause))
}
