//! A job that runs once, however many workers start it.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{optional_bytes, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{duration, lock_options, quorlock_lock_options};
use crate::value::quorlock_value;
use core_::blocking::{Begun, RunOnce};
use core_::{JobResult, RunOnceOptions, Value};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;

/// A job that runs once, by its name.
pub struct quorlock_run_once(pub(crate) RunOnce, pub(crate) Request);

/// What a job gave, as a value: bytes, or nil. JSON is its text.
fn given(result: JobResult) -> Option<Box<quorlock_value>> {
    Some(Box::new(result.map_or(Value::Nil, Value::Bytes).into()))
}

/// Names a job that is to run once; nothing is sent. `options` (NULL: as the client's say) tell how long a worker that has
/// died counts as running (ttl_ms), after how long one that hangs gives way to the next (max_hold_ms), and how long to wait
/// for one that runs it now (wait_ms; 0 not to). The times, each of which may be 0:
///
/// - `keep_ms`: the result is kept for so long, and so long it has run. With 0 it never runs twice at a time, but again each
///   time.
/// - `retry_after_ms`: after a failure or a crash nobody runs it for so long.
/// - `at_least_for_ms`: it counts as running for so long, however soon it ends: for schedulers whose clocks differ.
///
/// While it runs it holds the lock of the same name, which it can therefore not take itself. The handle may outlive that of
/// the client.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_run_once_new(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    keep_ms: u32,
    retry_after_ms: u32,
    at_least_for_ms: u32,
    job: Option<&mut MaybeUninit<Option<Box<quorlock_run_once>>>>,
) -> quorlock_status {
    status(client, || {
        let job = output("job", job, None)?;
        // SAFETY: the caller gives a string that ends in NUL.
        let name = unsafe { text("name", name) }?;
        let keep = duration("keep_ms", keep_ms)?.unwrap_or_default();
        let options = RunOnceOptions {
            // SAFETY: the caller gives NULL, or a struct that begins with its size.
            lock: unsafe { lock_options(options) }?,
            retry_after: duration("retry_after_ms", retry_after_ms)?,
            at_least_for: duration("at_least_for_ms", at_least_for_ms)?,
        };
        let quorlock_client(client, request) = required("client", client)?;
        *job = Some(Box::new(quorlock_run_once(client.run_once(name, keep, options)?, request.clone())));
        Ok(())
    })
}

/// Lets the job be begun `n` times without an end, be it that it fails or that it kills its worker. Then nobody runs it for
/// keep_ms, or until quorlock_run_once_forget: quorlock_run_once_begin gives QUORLOCK_REFUSED. Without this it is tried for
/// ever. Call it right after quorlock_run_once_new, before any other thread has the job.
///
/// QUORLOCK_INVALID: `n` is 0, or keep_ms is.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_set_max_attempts(job: Option<&mut quorlock_run_once>, n: u32) -> quorlock_status {
    let (job, request) = job.map(|quorlock_run_once(job, request)| (job, &*request)).unzip();
    status(request, || {
        let job = required("job", job)?;
        *job = job.clone().max_attempts(n)?;
        Ok(())
    })
}

/// Begins the job if it is to run now, and waits for a worker that runs it now, also while too few servers answer.
/// QUORLOCK_OK with a `lease`: it is yours to run; quorlock_run_once_finish tells of its success, and
/// quorlock_lease_release of its failure. QUORLOCK_OK with `lease` NULL: it has run, and `result` (which may be NULL) gets
/// what it gave, to be freed: bytes, or nil. What a job in another language gave as a value of its own is JSON: its text.
///
/// QUORLOCK_BUSY: it runs elsewhere, or has failed a moment ago, and the wait is over. QUORLOCK_REFUSED: also if it was
/// begun too often, see quorlock_run_once_set_max_attempts. Otherwise as quorlock_client_acquire.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_begin(
    job: Option<&quorlock_run_once>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    result: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    status(job, || {
        let result = result.map(|result| result.write(None));
        let lease = output("lease", lease, None)?;
        let quorlock_run_once(job, request) = required("job", job)?;
        match job.begin()? {
            Begun::Ours(ours) => *lease = Some(Box::new(quorlock_lease(ours, request.clone()))),
            Begun::Done(gave) => {
                if let Some(result) = result {
                    *result = given(gave);
                }
            }
        }
        Ok(())
    })
}

/// Tells the servers that the job that was begun under this lease has run, and keeps its result: `len` bytes, or none (NULL
/// and 0). Then it releases the lease, which is still to be freed. While too few servers answer it goes on telling them, until
/// the lease is over; from the call on the lease is no longer held here. A result of more than 64 KiB is not kept, with a
/// warning in the log: the job has run all the same.
///
/// QUORLOCK_LOST: the lease was over before enough servers knew, and the job may run again. QUORLOCK_INVALID: the lease is
/// that of something else. QUORLOCK_CLOSED. Never QUORLOCK_UNAVAILABLE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_run_once_finish(
    job: Option<&quorlock_run_once>,
    lease: Option<&quorlock_lease>,
    result: *const c_void,
    len: usize,
) -> quorlock_status {
    status(job, || {
        // SAFETY: the caller gives `len` bytes, or NULL.
        let result = unsafe { optional_bytes("result", result, len) }?;
        required("job", job)?.0.finish(&required("lease", lease)?.0, result)
    })
}

/// What the job gave, as quorlock_run_once_begin gives it, to be freed; NULL if it has not run, or that is no longer kept.
/// QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED, QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_result(
    job: Option<&quorlock_run_once>,
    result: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    status(job, || {
        let result = output("result", result, None)?;
        *result = required("job", job)?.0.result()?.and_then(given);
        Ok(())
    })
}

/// Forgets that the job has run, and how often it was begun, so that it runs again. What runs now goes on. Errors as those of
/// quorlock_run_once_result.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_forget(job: Option<&quorlock_run_once>) -> quorlock_status {
    status(job, || required("job", job)?.0.forget())
}

/// Frees the job: the handle. What the servers know stays, and a lease of it goes on.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_free(job: Option<Box<quorlock_run_once>>) {
    boundary((), || {
        drop(job);
        Ok(())
    })
}
