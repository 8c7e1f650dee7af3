//! A client for one request of a server: its waits can be ended alone, and any thread can ask why its last call failed.

use crate::call::quorlock_call;
use crate::caller::{Caller, Request};
use crate::client::quorlock_client;
use crate::election::quorlock_election;
use crate::error::{last, quorlock_outcome, quorlock_status, remember, status};
use crate::ffi::{copy_out, output, required, whole_ms};
use crate::lease::quorlock_lease;
use crate::options::known_size;
use crate::rate_limit::quorlock_rate_limit;
use crate::replacement::quorlock_replacement;
use crate::run_once::quorlock_run_once;
use crate::transaction::quorlock_transaction;
use core_::Error;
use std::ffi::c_char;
use std::mem::{MaybeUninit, offset_of};
use std::sync::Arc;

macro_rules! made_for_a_request {
    ($($t:ident),*) => { $(impl Caller for Option<&$t> {
        fn failed(self, error: &Arc<Error>) {
            self.map(|object| &object.1).failed(error);
        }
    })* };
}
made_for_a_request!(
    quorlock_call,
    quorlock_client,
    quorlock_lease,
    quorlock_rate_limit,
    quorlock_election,
    quorlock_run_once,
    quorlock_transaction,
    quorlock_replacement
);

/// Why a call failed: all that the quorlock_last_error functions tell, but for what each server said, which is in the
/// message too. Begin with QUORLOCK_ERROR_INIT, or set the size.
#[repr(C)]
pub struct quorlock_error {
    /// sizeof(quorlock_error): tells which fields your program knows.
    pub size: usize,
    /// QUORLOCK_OK if no call has failed. All else is 0 and "" then.
    pub status: quorlock_status,
    /// For a write that failed: whether it took effect.
    pub outcome: quorlock_outcome,
    /// As quorlock_last_error_attempts.
    pub attempts: u32,
    /// How long the failed call took.
    pub elapsed_ms: u32,
    /// For QUORLOCK_STALE: the largest fencing token that the store or the gate has seen.
    pub current_fence: u64,
    /// As quorlock_last_error_message, cut at a whole character.
    pub message: [c_char; 2048],
    /// The name of the lock, or the key, that it is about; "" if it is about none.
    pub name: [c_char; 1032],
}
const _: () = assert!(1032 > core_::MAX_NAME_BYTES);
// No room at the end: a field that is added there changes the size.
const _: () = assert!(size_of::<quorlock_error>() == offset_of!(quorlock_error, name) + 1032);

/// Writes a text, cut to what there is room for.
///
/// # Safety
/// `to` is writable.
unsafe fn fill<const N: usize>(text: &str, to: *mut [c_char; N]) {
    // SAFETY: as promised to this function.
    unsafe { copy_out(text, to.cast(), N) };
}

/// Makes the same client for one request of a server, say, to be freed as any client. It has no connection of its own, and to
/// close it closes the client. quorlock_last_error tells any thread why the last call failed that was made through it, or
/// through what came of it: its leases, rate limits, elections, …
///
/// quorlock_client_interrupt of `request` ends the waits of these calls only, and those of later ones at once.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_for_request(
    client: Option<&quorlock_client>,
    request: Option<&mut MaybeUninit<Option<Box<quorlock_client>>>>,
) -> quorlock_status {
    status(client, || {
        let request = output("request", request, None)?;
        let same = required("client", client)?.0.for_request();
        *request = Some(Box::new(quorlock_client(same, Request(Some(Arc::default())))));
        Ok(())
    })
}

/// Tells why the last call failed that was made for `request`, whichever thread made it: with NULL, why the last one on this
/// thread did. Like errno it stays until the next failure. It becomes the last error of this thread, so that
/// quorlock_last_error_server_cause and its like tell more of it.
///
/// QUORLOCK_INVALID: `request` was not made by quorlock_client_for_request, so that others may use it, too.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_last_error(
    request: Option<&quorlock_client>,
    error: *mut quorlock_error,
) -> quorlock_status {
    status((), || {
        // SAFETY: the caller gives NULL, or a struct that begins with its size.
        unsafe { known_size("error", error, &[]) }?;
        let known = match request {
            None => Ok(last(|error| Some(error.clone()))),
            Some(quorlock_client(_, Request(Some(last)))) => Ok(last.load_full()),
            Some(_) => {
                let why = "remembers no error; make one for the request by quorlock_client_for_request";
                Err(Error::invalid("request", "a client for all", why))
            }
        };
        // To who does not look at the status it tells its own error.
        let failed = known.clone().unwrap_or_else(|error| Some(Arc::new(error)));
        let e = failed.as_deref();
        let (message, name) =
            (e.map(Error::to_string).unwrap_or_default(), e.and_then(Error::name).unwrap_or_default());
        // SAFETY: it has the size of the struct, so all fields are there to be written.
        unsafe {
            (&raw mut (*error).status).write(e.map_or(quorlock_status::QUORLOCK_OK, |e| e.kind().into()));
            (&raw mut (*error).outcome).write(e.and_then(Error::outcome).into());
            (&raw mut (*error).attempts).write(e.map_or(0, Error::attempts));
            (&raw mut (*error).elapsed_ms).write(e.map_or(0, |e| whole_ms(e.elapsed())));
            (&raw mut (*error).current_fence).write(e.and_then(Error::current_fence).unwrap_or(0));
            fill(&message, &raw mut (*error).message);
            fill(name, &raw mut (*error).name);
        }
        known.map(|error| error.into_iter().for_each(remember))
    })
}
