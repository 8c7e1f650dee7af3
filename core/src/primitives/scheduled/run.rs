//! The two ways in which a call of a scheduled job can go: a run, which must report its outcome, or a skip.

use super::encoding;
use super::record::{JobRecord, RunOutcome};
use super::schedule::{format_time, to_ms, to_time};
use super::state::State;
use super::storage::Storage;
use crate::error::{Error, Result};
use crate::lease::handle::Lease;
use crate::primitives::completion;
use crate::runtime::clock::Moment;
use std::fmt;
use std::time::SystemTime;

const MAX_ERROR_TYPE_CHARS: usize = 100;

/// The result of calling a [scheduled job](crate::ScheduledJob).
#[derive(Debug)]
#[non_exhaustive]
pub enum Scheduled<T> {
    /// The tick is this caller's to run, or it has run here.
    Run(T),
    /// The tick does not run here.
    Skipped(Box<Skip>),
}

impl<T> Scheduled<T> {
    /// Returns the value of a run, or the skip as the error.
    pub fn into_result(self) -> Result<T, Box<Skip>> {
        match self {
            Scheduled::Run(value) => Ok(value),
            Scheduled::Skipped(skip) => Err(skip),
        }
    }
}

/// A call of a [scheduled job](crate::ScheduledJob) that did not run its tick. `Display` explains why.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Skip {
    /// The call's tick.
    pub tick: SystemTime,
    /// Why it did not run.
    pub reason: SkipReason,
    /// The job's record at that time.
    pub record: JobRecord,
}

/// Why a call of a [scheduled job](crate::ScheduledJob) did not run its tick.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SkipReason {
    /// This tick or a later one has succeeded.
    Done,
    /// Another tick was running, or something else held the job's lock, and the job has [`Overlap::Skip`](crate::Overlap::Skip).
    Overlap,
    /// The job's lock was still held when `wait` expired.
    Busy,
    /// This tick has failed, and its `retry_after` lasts until `wait` has expired or a later tick has started.
    RetryAfter,
    /// This tick has been attempted `max_attempts` times.
    MaxAttempts,
}

impl SkipReason {
    /// Returns `done`, `overlap`, `busy`, `retry_after` or `max_attempts`.
    pub const fn name(self) -> &'static str {
        match self {
            SkipReason::Done => "done",
            SkipReason::Overlap => "overlap",
            SkipReason::Busy => "busy",
            SkipReason::RetryAfter => "retry_after",
            SkipReason::MaxAttempts => "max_attempts",
        }
    }
}

crate::error::display_name!(SkipReason);

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |time| format_time(to_ms(time));
        write!(f, "skipped tick {}: ", time(self.tick))?;
        let running = self.record.last_attempt.as_ref().filter(|run| run.outcome == RunOutcome::Running);
        match (self.reason, &self.record.last_success, running) {
            (SkipReason::Done, Some(run), _) => write!(f, "tick {} has succeeded on {}", time(run.tick), run.host),
            (SkipReason::RetryAfter, ..) => f.write_str("it has failed, and may not be retried yet"),
            (SkipReason::MaxAttempts, ..) => f.write_str("it has used up its attempts"),
            (_, _, Some(run)) => write!(f, "tick {} is still running on {}", time(run.tick), run.host),
            (_, _, None) => f.write_str("another client holds the job's lock"),
        }
    }
}

/// Why a run has failed. It has no message, because that could contain secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobFailure {
    /// The exit status of a command, or a numeric error code.
    ExitStatus(i32),
    /// The name of an exception or error type. Only the identifier or path at its start is stored, up to 100 characters.
    ErrorType(String),
}

/// A run of a [scheduled job](crate::ScheduledJob) that has started.
///
/// End it with [`JobRun::succeed`] or [`JobRun::fail`]. If its lease ends without either, the run counts as lost.
#[derive(Clone)]
pub struct JobRun {
    pub(super) name: String,
    pub(super) storage: Storage,
    /// The state that this run has stored.
    pub(super) state: State,
    pub(super) tick: u64,
    pub(super) last_tick: Option<u64>,
    pub(super) attempt: u32,
    pub(super) fence: u64,
    /// The start, by the server's clock and by the local one.
    pub(super) started: (u64, Moment),
}

impl JobRun {
    /// Returns the scheduled time that this run is for.
    pub fn tick(&self) -> SystemTime {
        to_time(self.tick)
    }

    /// Returns the last tick that has succeeded, so that the run can catch up on those in between. `None` if there is none.
    ///
    /// For a [repeat](crate::ScheduledJob::again), it is the last success before the repeated tick.
    pub fn last_tick(&self) -> Option<SystemTime> {
        self.last_tick.map(to_time)
    }

    /// Returns which attempt at this tick it is, from 1.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the [fencing token](Lease::fence) of the run's lease.
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// Records that the tick has succeeded, and then releases `lease`.
    ///
    /// The write is retried until the servers confirm it or the lease expires. The lease reports that it is no longer held as soon as
    /// this call starts.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease ended before the write was confirmed. The tick may run again.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `lease` is not this run's.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the operation.
    pub async fn succeed(&self, lease: &Lease) -> Result<()> {
        self.end(lease, self.state.clone(), RunOutcome::Succeeded).await
    }

    /// Records that the attempt has failed, and then releases `lease`, so that a waiting machine takes over.
    ///
    /// Errors and cancel safety are as for [`JobRun::succeed`].
    pub async fn fail(&self, lease: &Lease, failure: JobFailure) -> Result<()> {
        let mut state = self.state.clone();
        if let Some(run) = &mut state.attempt {
            match failure {
                JobFailure::ExitStatus(status) => run.exit_status = Some(status),
                JobFailure::ErrorType(name) => run.error_type = identifier(&name),
            }
        }
        self.end(lease, state, RunOutcome::Failed).await
    }

    async fn end(&self, lease: &Lease, mut state: State, outcome: RunOutcome) -> Result<()> {
        if lease.name() != self.name || lease.fence() != self.fence {
            return Err(Error::invalid("lease", format_args!("{:?}", lease.name()), "does not belong to this run"));
        }
        let record = |remaining| {
            let (held, storage) = (lease.first_lock().clone(), self.storage.clone());
            state.end(outcome, self.started.0 + held.client.clock.now().since(self.started.1).as_millis() as u64);
            state.version.1 += 1;
            async move {
                let value = encoding::encode(&state);
                let stored =
                    completion::store(&held, remaining, "the outcome", |it| storage.send(it, held.token(), &value));
                stored.await?.detach(&held.client);
                Ok(())
            }
        };
        // Boxing keeps this large future off the caller's stack, which may be a coroutine's.
        Box::pin(completion::record_and_release(lease, record)).await
    }
}

impl fmt::Debug for JobRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("JobRun");
        fields.field("name", &self.name).field("tick", &format_time(self.tick));
        fields.field("attempt", &self.attempt).field("fence", &self.fence).finish()
    }
}

/// Returns the name at the start of `text`, so that a message after it is not stored.
fn identifier(text: &str) -> Option<String> {
    let name = text.chars().take_while(|c| c.is_alphanumeric() || "_.:$".contains(*c)).take(MAX_ERROR_TYPE_CHARS);
    let name: String = name.collect();
    // A single colon starts a message, and two are part of a Rust path.
    let mut path: Vec<_> = name.split("::").collect();
    if let Some(last) = path.iter().position(|part| part.contains(':')) {
        path.truncate(last + 1);
        path[last] = path[last].split(':').next().unwrap_or_default();
    }
    Some(path.join("::")).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_an_error_type_is_stored() {
        let table = [
            ("psycopg.OperationalError", Some("psycopg.OperationalError")),
            ("alloc::boxed::Box<dyn core::error::Error>", Some("alloc::boxed::Box")),
            ("Error: password secret", Some("Error")),
            ("Error:secret::more", Some("Error")),
            ("a\nsuccess 1", Some("a")),
            ("", None),
            ("-", None),
        ];
        for (text, expected) in table {
            assert_eq!(identifier(text).as_deref(), expected, "{text}");
        }
        assert_eq!(identifier(&"é".repeat(500)), Some("é".repeat(100)));
    }
}
