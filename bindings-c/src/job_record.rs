//! The record of a scheduled job, as C structs and as Prometheus gauges.

use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status};
use crate::ffi::{self, Out, OutText, User, c_string, owned, required, text};
use core_::{Error, ErrorKind, Result, RunOutcome, RunRecord};
use std::ffi::{CString, c_char, c_void};
use std::mem::MaybeUninit;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How a run of a scheduled job has ended.
#[repr(i32)]
#[derive(Clone, Copy)]
pub enum quorlock_run_outcome {
    /// It still holds the job's lock. After a crash, that lasts until the TTL expires.
    QUORLOCK_RUN_RUNNING = 0,
    /// It has completed.
    QUORLOCK_RUN_SUCCEEDED = 1,
    /// It has reported a failure.
    QUORLOCK_RUN_FAILED = 2,
    /// Its lease ended before it reported an outcome, for example after a crash or at max_hold_ms.
    QUORLOCK_RUN_LOST = 3,
}
use quorlock_run_outcome::*;

/// One run of a scheduled job.
#[repr(C)]
pub struct quorlock_run_record {
    /// The scheduled time that the run was for, in milliseconds since 1970.
    pub tick_ms: u64,
    /// When it started, in milliseconds since 1970 by the server's clock.
    pub started_ms: u64,
    /// How long it took. 0 if it is running or was lost.
    pub duration_ms: u64,
    /// Its fencing token.
    pub fence: u64,
    /// Which attempt at this tick it was, from 1.
    pub attempt: u32,
    /// How it ended.
    pub outcome: quorlock_run_outcome,
    /// 1 if it has failed and reported an exit status, as C programs and the quorlock command do.
    pub has_exit_status: u32,
    /// That exit status, or 0.
    pub exit_status: i32,
    /// The host name of its machine or container.
    pub host: *const c_char,
    /// The name of the exception or error type with which it failed in another language, or NULL.
    pub error_type: *const c_char,
}

/// The last success and the last attempt of a scheduled job.
#[repr(C)]
pub struct quorlock_job_record {
    /// The latest run that has succeeded, or NULL.
    pub last_success: *const quorlock_run_record,
    /// The latest run, whatever its outcome. NULL if the job has never started.
    pub last_attempt: *const quorlock_run_record,
    /// The time since the last success ended, by the server's clock. UINT64_MAX if there is none, so that it exceeds any limit.
    pub success_age_ms: u64,
}

/// Receives the result of quorlock_client_job_record. It is valid only during the call.
pub type quorlock_job_record_fn = Option<unsafe extern "C" fn(user: *mut c_void, record: *const quorlock_job_record)>;

/// A run as a C struct, with the strings that the struct points to.
struct OwnedRun {
    record: quorlock_run_record,
    _strings: (CString, Option<CString>),
}

impl OwnedRun {
    fn new(run: RunRecord) -> Result<OwnedRun> {
        let strings = (c_string(run.host), run.error_type.map(c_string));
        let record = quorlock_run_record {
            tick_ms: epoch_ms(run.tick),
            started_ms: epoch_ms(run.started),
            duration_ms: run.duration.map_or(0, long_ms),
            fence: run.fence,
            attempt: run.attempt,
            outcome: match run.outcome {
                RunOutcome::Running => QUORLOCK_RUN_RUNNING,
                RunOutcome::Succeeded => QUORLOCK_RUN_SUCCEEDED,
                RunOutcome::Failed => QUORLOCK_RUN_FAILED,
                RunOutcome::Lost => QUORLOCK_RUN_LOST,
                other => return Err(unmapped(other.name())),
            },
            has_exit_status: run.exit_status.is_some().into(),
            exit_status: run.exit_status.unwrap_or_default(),
            host: strings.0.as_ptr(),
            error_type: strings.1.as_ref().map_or(std::ptr::null(), |name| name.as_ptr()),
        };
        Ok(OwnedRun { record, _strings: strings })
    }
}

/// The error for a variant that was added to a non-exhaustive enum of the core, but not to the header.
pub(crate) fn unmapped(name: &str) -> Error {
    Error::new(ErrorKind::Internal, format!("a bug in quorlock: the C API has no constant for {name:?}"))
}

/// Converts a time to milliseconds since 1970.
pub(crate) fn epoch_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, long_ms)
}

fn long_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Reads the last success and the last attempt of the scheduled job `name`, and passes them to `found` on this thread. The
/// record expires 400 days after the last run.
///
/// On QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED, `found` is not called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_job_record(
    client: Option<&quorlock_client>,
    name: *const c_char,
    found: quorlock_job_record_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (found, user) = (required("found", found)?, User::new(user));
        let (client, request) = required("client", client)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?.to_owned();
        request.perform(async move { client.job_record(&name).await }, move |record| {
            let success_age_ms = record.success_age().map_or(u64::MAX, long_ms);
            let convert = |run: Option<RunRecord>| run.map(OwnedRun::new).transpose();
            let runs = [convert(record.last_success)?, convert(record.last_attempt)?];
            let [last_success, last_attempt] =
                runs.each_ref().map(|run| run.as_ref().map_or(std::ptr::null(), |run| &raw const run.record));
            // SAFETY: the caller guarantees the function's type; the structs and their strings outlive the call.
            unsafe { found(user.pointer(), &quorlock_job_record { last_success, last_attempt, success_age_ms }) };
            Ok(())
        })
    })
}

/// Reads the records of `n` scheduled jobs, at most 1000, and writes them to `buf` as Prometheus gauges. `length` receives the
/// full length of the text. If that is `len` or more, the text was truncated, so call again with a larger buffer. Each call
/// reads the records again, so allow for a slightly longer text.
///
/// The errors are those of quorlock_client_job_record.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_job_metrics(
    client: Option<&quorlock_client>,
    names: *const *const c_char,
    n: usize,
    buf: *mut c_char,
    len: usize,
    length: Option<&mut MaybeUninit<usize>>,
) -> quorlock_status {
    boundary(client, || {
        // SAFETY: the caller passes `len` writable bytes, or NULL.
        let page = unsafe { OutText::new(buf, len) };
        let length = Out::required("length", length, 0)?;
        // SAFETY: the caller passes `n` NUL-terminated strings.
        let names = owned(unsafe { ffi::names(names, n) }?);
        let (client, request) = required("client", client)?.parts();
        request.perform(async move { client.job_metrics(names).await }, move |text| length.set(page.set(&text)))
    })
}
