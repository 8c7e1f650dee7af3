//! Watches the lease, `--max-time` and Ctrl-C while the job runs.
//!
//! Windows has no equivalent of SIGTERM for a single job, so the job gets no notice. It runs for as long as the lease safely covers it, which
//! gives a late renewal the most time, and is then terminated.

use super::guard::Guard;
use super::job::{self, Job};
use super::program;
use crate::arguments::RunArguments;
use crate::console;
use crate::exit::{NOT_EXECUTABLE, NOT_FOUND};
use crate::run::acquire::Grant;
use crate::run::warnings::Warnings;
use crate::run::{End, NOTICE, NOTICE_DELAY, kill_margin, tick};
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::process::Child;
use std::time::{Duration, Instant};

/// How often to check whether the rest of the job has exited. A job object has no reliable notification for that.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// One Ctrl-C reaches the command and quorlock at slightly different times. For this long after the command's exit, it is not a second one.
const INTERRUPT_SKEW: Duration = Duration::from_millis(200);
/// How long terminated processes may take to disappear after the lease has ended. A process that is stuck in a driver may never do so.
const SURVIVOR_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Supervisor<'a> {
    arguments: &'a RunArguments,
    job: Job,
    guard: Guard,
}

impl<'a> Supervisor<'a> {
    /// Creates the job object and its guard, and starts catching Ctrl-C.
    pub(crate) fn new(arguments: &'a RunArguments, launcher: &[OsString]) -> io::Result<Supervisor<'a>> {
        let job = Job::new()?;
        let guard = Guard::start(&job, launcher)?;
        console::catch_interrupts();
        Ok(Supervisor { arguments, job, guard })
    }

    /// Before the job starts: returns the status with which this process should exit after a Ctrl-C.
    pub(in crate::run) fn check_signals(&self) -> Result<(), i32> {
        if console::take_interrupt() { Err(console::INTERRUPTED) } else { Ok(()) }
    }

    /// Runs the job to its end.
    pub(in crate::run) fn run(self, grant: &Grant, warnings: &Warnings) -> End {
        let end = self.start_and_watch(grant, warnings).unwrap_or_else(|error| {
            warnings.warn(self.arguments.cannot_run(&error));
            End::Exited(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE })
        });
        if self.terminate(grant) { end } else { End::Unprotected { survivors: true } }
    }

    fn start_and_watch(&self, grant: &Grant, warnings: &Warnings) -> io::Result<End> {
        let mut command = program::command(&self.arguments.command)?;
        grant.variables().set(&self.arguments.name, &mut command);
        let child = self.job.spawn_suspended(&mut command, 0)?;
        // Creating a process can take seconds, for example while a virus scanner reads its file.
        if let Some(end) = self.check_signals().err().map(End::Abnormal).or_else(|| self.check_lease(grant, warnings)) {
            return Ok(end);
        }
        job::resume(&child)?;
        Ok(self.watch(child, grant, warnings))
    }

    /// Returns when the job is over, or must be terminated.
    fn watch(&self, mut command: Child, grant: &Grant, warnings: &Warnings) -> End {
        let started = Instant::now();
        let (mut status, mut notice_at, mut running_at) = (None, None, started);
        loop {
            if status.is_none() {
                status = job::wait(&mut command, tick(grant.ttl()));
                // The command has got that Ctrl-C from the console, and decides what it means.
                console::take_interrupt();
                running_at = Instant::now();
                notice_at = (status.is_some() && io::stderr().is_terminal()).then(|| Instant::now() + NOTICE_DELAY);
            } else {
                std::thread::sleep(POLL_INTERVAL);
            }
            if let Some(status) = status {
                if self.job.is_empty() && !self.guard.has_expired() {
                    return u8::try_from(status).map_or(End::Abnormal(status), End::Exited);
                }
                if console::take_interrupt() && running_at.elapsed() > INTERRUPT_SKEW {
                    return End::Abnormal(console::INTERRUPTED);
                }
            }
            if let Some(end) = self.check_lease(grant, warnings) {
                return end;
            }
            if let Some(max_time) = self.arguments.max_time.filter(|max_time| started.elapsed() >= *max_time) {
                let (name, max_time) = (&self.arguments.name, crate::time::format_duration(max_time));
                warnings.warn(format_args!("{name:?}: the job has exceeded --max-time {max_time}; terminating it"));
                return End::TimedOut;
            }
            if notice_at.take_if(|time| Instant::now() >= *time).is_some() {
                warnings.warn(NOTICE);
            }
        }
    }

    /// Updates the guard's deadline. Returns an end if the lease may not last until the next check and the termination of the job.
    fn check_lease(&self, grant: &Grant, warnings: &Warnings) -> Option<End> {
        let allowed = || grant.remaining().saturating_sub(kill_margin(grant.ttl()));
        self.guard.allow(allowed);
        let reason = if allowed() <= tick(grant.ttl()) {
            &grant.describe_failure()
        } else if self.guard.has_expired() {
            "quorlock was suspended until the lease had almost expired"
        } else if self.guard.has_exited() {
            "the guard process was killed"
        } else {
            return None;
        };
        // This comes first, because printing may block.
        self.job.terminate();
        let error = grant.ensure_held().err();
        let reason = error.as_ref().map_or(reason, |error| error.message());
        warnings.warn(format_args!("{:?}: {reason}; stopping the job", self.arguments.name));
        Some(End::Unprotected { survivors: false })
    }

    /// Terminates what is left of the job, and returns whether all of it is gone. The lock stays held meanwhile, if it can.
    fn terminate(&self, grant: &Grant) -> bool {
        let mut held_at = Instant::now();
        while !self.job.is_empty() {
            self.job.terminate();
            if !grant.remaining().is_zero() {
                held_at = Instant::now();
            } else if held_at.elapsed() > SURVIVOR_TIMEOUT {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }
}
