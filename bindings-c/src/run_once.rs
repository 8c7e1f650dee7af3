//! A job that runs once, however many workers start it.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, optional_bytes, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{duration, lock_options, quorlock_lock_options};
use crate::value::quorlock_value;
use core_::{Begun, JobResult, RunOnce, RunOnceOptions, Value};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;

/// A job that runs once across all workers.
pub struct quorlock_run_once(pub(crate) RunOnce, pub(crate) Request);

impl quorlock_run_once {
    /// Returns a copy of the job for an operation to own, and the context to perform that in.
    fn parts(&self) -> (RunOnce, &Request) {
        (self.0.clone(), &self.1)
    }
}

/// Converts a job's result to a value: bytes or nil. JSON is returned as its text.
fn to_value(result: JobResult) -> Option<Box<quorlock_value>> {
    Some(Box::new(result.map_or(Value::Nil, Value::Bytes).into()))
}

/// Creates a job that runs once across all workers. This makes no network call. The handle may outlive the client's handle. A
/// worker holds the lock `name` while it runs the job, so the job must not acquire that lock.
///
/// In `options`, which may be NULL, ttl_ms is how long a crashed worker counts as running, max_hold_ms is when a hanging worker
/// loses the job, and wait_ms is how long to wait for a running worker.
///
/// `keep_ms` is how long the job counts as done and its result is cached; with 0, every call runs it, but never concurrently.
/// `retry_after_ms` holds off the next attempt after a failure or crash. `at_least_for_ms` is the minimum time for which the
/// job counts as running, for schedulers whose clocks differ. Each may be 0.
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
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?;
        let keep = duration("keep_ms", keep_ms)?.unwrap_or_default();
        let options = RunOnceOptions {
            // SAFETY: the caller passes NULL, or a struct that begins with its size.
            lock: unsafe { lock_options(options) }?,
            retry_after: duration("retry_after_ms", retry_after_ms)?,
            at_least_for: duration("at_least_for_ms", at_least_for_ms)?,
        };
        let quorlock_client(client, request, _) = required("client", client)?;
        *job = Some(Box::new(quorlock_run_once(client.run_once(name, keep, options)?, request.clone())));
        Ok(())
    })
}

/// Limits the job to `n` failed or crashed attempts. After that, quorlock_run_once_begin returns QUORLOCK_REFUSED until keep_ms
/// elapses or you call quorlock_run_once_forget. There is no limit by default. Call this right after quorlock_run_once_new,
/// before you share the job with another thread.
///
/// Returns QUORLOCK_INVALID if `n` or keep_ms is 0.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_set_max_attempts(job: Option<&mut quorlock_run_once>, n: u32) -> quorlock_status {
    let (job, request) = job.map(|quorlock_run_once(job, request)| (job, &*request)).unzip();
    status(request, || {
        let job = required("job", job)?;
        *job = job.clone().max_attempts(n)?;
        Ok(())
    })
}

/// Claims the job unless it has already run. It waits for a worker that is running it, and retries through outages.
///
/// If `lease` receives a lease, run the job, then call quorlock_run_once_finish on success or quorlock_lease_release on
/// failure. If it receives NULL, the job has already run. `result`, which may be NULL, then receives the cached bytes or nil,
/// which you must free. A structured result from another language is JSON text.
///
/// Returns QUORLOCK_BUSY if, when the wait expires, the job is running elsewhere or waiting for retry_after_ms. Returns
/// QUORLOCK_REFUSED if it has used up its attempts, and QUORLOCK_INVALID if you ask for a result that could not be stored. The
/// other statuses are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_begin(
    job: Option<&quorlock_run_once>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    result: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    boundary(job, || {
        let (wants_result, result) = (result.is_some(), Out::optional(result, None));
        let lease = Out::required("lease", lease, None)?;
        let (job, request) = required("job", job)?.parts();
        let to_handle = request.lease_handle();
        let begin = async move {
            Ok(match job.begin_given().await? {
                Begun::Ours(lease) => Begun::Ours(lease),
                Begun::Done(stored) if wants_result => Begun::Done(stored.into_bytes(job.name())?),
                Begun::Done(_) => Begun::Done(None),
            })
        };
        request.perform(begin, move |begun| match begun {
            Begun::Ours(ours) => lease.set(Some(to_handle(ours)?)),
            Begun::Done(stored) => result.set(to_value(stored)),
        })
    })
}

/// Records that the job has completed, caches `len` bytes of `result` (or NULL and 0), and releases `lease`, which you must
/// still free. The lease counts as no longer held from the start of this call. A result above 64 KiB is not cached. The job is
/// still done, and later callers that ask for its result get QUORLOCK_INVALID.
///
/// It retries through outages, so it never returns QUORLOCK_UNAVAILABLE. Returns QUORLOCK_LOST if the lease ended first, in
/// which case the job may run again. Returns QUORLOCK_INVALID if the lease is not this job's, or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_run_once_finish(
    job: Option<&quorlock_run_once>,
    lease: Option<&quorlock_lease>,
    result: *const c_void,
    len: usize,
) -> quorlock_status {
    boundary(job, || {
        // SAFETY: the caller passes `len` bytes, or NULL.
        let result = unsafe { optional_bytes("result", result, len) }?.map(<[u8]>::to_vec);
        let ((job, request), lease) = (required("job", job)?.parts(), required("lease", lease)?.0.clone());
        request.perform(async move { job.finish(&lease, result.as_deref()).await }, Ok)
    })
}

/// Reads the job's cached result into `result`, which you must free. It receives NULL if the job has not run or the result has
/// expired. The errors are QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED, QUORLOCK_CLOSED, or QUORLOCK_INVALID if it could not be stored.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_result(
    job: Option<&quorlock_run_once>,
    result: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    boundary(job, || {
        let result = Out::required("result", result, None)?;
        let (job, request) = required("job", job)?.parts();
        request.perform_into(result, async move { Ok(job.result().await?.and_then(to_value)) })
    })
}

/// Clears the job's result and attempt count, so that it runs again. A run in progress continues. The errors are
/// QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_forget(job: Option<&quorlock_run_once>) -> quorlock_status {
    boundary(job, || {
        let (job, request) = required("job", job)?.parts();
        request.perform(async move { job.forget().await }, Ok)
    })
}

/// Frees the job's handle. Its leases and its state on the servers are not affected.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_free(job: Option<Box<quorlock_run_once>>) {
    boundary((), || {
        drop(job);
        Ok(())
    })
}
