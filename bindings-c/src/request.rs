//! A client handle for one request of a server. Its waits can be interrupted separately, and any thread can read its last error.

use crate::call::quorlock_call;
use crate::caller::{Handle, Request};
use crate::client::quorlock_client;
use crate::election::quorlock_election;
use crate::error::{last, quorlock_outcome, quorlock_status, set_last_error, status};
use crate::ffi::{copy_out, output, required, whole_ms};
use crate::lease::quorlock_lease;
use crate::options::check_size;
use crate::rate_limit::quorlock_rate_limit;
use crate::replacement::quorlock_replacement;
use crate::run_once::quorlock_run_once;
use crate::scheduled::{quorlock_job_run, quorlock_scheduled_job};
use crate::transaction::quorlock_transaction;
use core_::Error;
use std::ffi::c_char;
use std::mem::{MaybeUninit, offset_of};
use std::sync::Arc;

macro_rules! impl_handle {
    ($($t:ident),*) => { $(impl Handle for $t {
        fn request(&self) -> &Request {
            &self.1
        }
    })* };
}
impl_handle!(
    quorlock_call,
    quorlock_client,
    quorlock_lease,
    quorlock_rate_limit,
    quorlock_election,
    quorlock_run_once,
    quorlock_scheduled_job,
    quorlock_job_run,
    quorlock_transaction,
    quorlock_replacement
);

/// The details of a failed call, from quorlock_last_error. Each server's response is part of the message. Initialize with
/// QUORLOCK_ERROR_INIT, or set the size.
#[repr(C)]
pub struct quorlock_error {
    /// sizeof(quorlock_error), so that the library knows which fields your program has.
    pub size: usize,
    /// The failed call's status. If no call has failed, it is QUORLOCK_OK and the other fields are 0 or "".
    pub status: quorlock_status,
    /// Whether a failed write took effect.
    pub outcome: quorlock_outcome,
    /// The number of attempts that were made.
    pub attempts: u32,
    /// How long the failed call took.
    pub elapsed_ms: u32,
    /// For QUORLOCK_STALE, the larger token that the protected resource or gate has seen.
    pub current_fence: u64,
    /// The error message, truncated at a character boundary.
    pub message: [c_char; 2048],
    /// The lock name or key that the error is about, or "".
    pub name: [c_char; 1032],
}
const _: () = assert!(1032 > core_::MAX_NAME_BYTES);
// The struct has no trailing padding, so appending a field changes its size.
const _: () = assert!(size_of::<quorlock_error>() == offset_of!(quorlock_error, name) + 1032);

/// Writes a string, truncated to fit.
///
/// # Safety
/// `to` is writable.
unsafe fn fill<const N: usize>(text: &str, to: *mut [c_char; N]) {
    // SAFETY: guaranteed by the caller.
    unsafe { copy_out(text, to.cast(), N) };
}

/// Creates a handle to the same client for a single request. Free it with quorlock_client_free. It shares the client's
/// connections and completion queue, and closing it closes the client.
///
/// quorlock_last_error reports, on any thread, the last failure of a call made through `request` or through its leases, rate
/// limits and other handles. quorlock_client_interrupt on `request` cancels only those calls' waits, including future ones.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_for_request(
    client: Option<&quorlock_client>,
    request: Option<&mut MaybeUninit<Option<Box<quorlock_client>>>>,
) -> quorlock_status {
    status(client, || {
        let request = output("request", request, None)?;
        let quorlock_client(client, shared, owner) = required("client", client)?;
        let own = Request { last_error: Some(Arc::default()), ..shared.clone() };
        *request = Some(Box::new(quorlock_client(client.for_request(), own, owner.clone())));
        Ok(())
    })
}

/// Fills `error` with the last failure of `request`, on whichever thread it happened, or with this thread's last failure if
/// `request` is NULL. Like errno, it remains until the next failure. It also becomes this thread's last error, so that
/// quorlock_last_error_server_cause and the related functions describe it.
///
/// Returns QUORLOCK_INVALID if `request` did not come from quorlock_client_for_request.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_last_error(
    request: Option<&quorlock_client>,
    error: *mut quorlock_error,
) -> quorlock_status {
    status((), || {
        // SAFETY: the caller passes NULL, or a struct that begins with its size.
        unsafe { check_size("error", error) }?;
        let known = match request {
            None => Ok(last(|error| Some(error.clone()))),
            Some(quorlock_client(_, Request { last_error: Some(last), .. }, _)) => Ok(last.load_full()),
            Some(_) => {
                let why = "does not record errors; create a request handle with quorlock_client_for_request";
                Err(Error::invalid("request", "a shared client", why))
            }
        };
        // If this call itself fails, the struct gets that error, for callers that ignore the status.
        let failed = known.clone().unwrap_or_else(|error| Some(Arc::new(error)));
        let e = failed.as_deref();
        let (message, name) =
            (e.map(crate::error::message).unwrap_or_default(), e.and_then(Error::name).unwrap_or_default());
        // SAFETY: the size is that of the struct, so all fields are writable.
        unsafe {
            (&raw mut (*error).status).write(e.map_or(quorlock_status::QUORLOCK_OK, |e| e.kind().into()));
            (&raw mut (*error).outcome).write(e.and_then(Error::outcome).into());
            (&raw mut (*error).attempts).write(e.map_or(0, Error::attempts));
            (&raw mut (*error).elapsed_ms).write(e.map_or(0, |e| whole_ms(e.elapsed())));
            (&raw mut (*error).current_fence).write(e.and_then(Error::current_fence).unwrap_or(0));
            fill(&message, &raw mut (*error).message);
            fill(name, &raw mut (*error).name);
        }
        known.map(|error| error.into_iter().for_each(set_last_error))
    })
}
