//! A client's completion queue, and the `_async` functions, whose handles start calls on it.

use crate::call::quorlock_call;
use crate::caller::{Handle, Request, Slot};
use crate::cancel;
use crate::client::quorlock_client;
use crate::election::quorlock_election;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{User, output, required};
use crate::lease::quorlock_lease;
use crate::options::timeout;
use crate::rate_limit::quorlock_rate_limit;
use crate::replacement::quorlock_replacement;
use crate::run_once::quorlock_run_once;
use crate::scheduled::{quorlock_job_run, quorlock_scheduled_job};
use crate::transaction::quorlock_transaction;
use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::Arc;

/// The common body of the `_async` functions. `copy` creates the handle that the call owns.
fn non_blocking<H: Handle + 'static>(
    parameter: &str,
    handle: Option<&H>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
    copy: impl FnOnce(&H, Request) -> H,
) -> *const H {
    boundary(handle, || {
        let call = output("call", call, None)?;
        let handle = required(parameter, handle)?;
        // `user` is checked when the call starts, because that function's error would replace the one from here.
        let slot = Arc::new(Slot { user: user.expose_provenance(), ..Slot::default() });
        let copy = Arc::new(copy(handle, Request { call: Some(slot.clone()), ..handle.request().clone() }));
        let pointer = Arc::as_ptr(&copy);
        *call = Some(Box::new(quorlock_call(slot, handle.request().clone(), Some(copy))));
        Ok(pointer)
    })
}

/// Returns a handle that makes one call non-blocking. Pass it as the first argument of any function that would wait:
///
///     status = quorlock_client_acquire(quorlock_client_async(client, job, &job->call), "a", NULL, &job->lease);
///
/// That function copies its inputs, starts the operation, and returns QUORLOCK_PENDING. When the operation has completed,
/// quorlock_client_next_completion reports `user`. quorlock_call_finish then returns the status and writes the outputs, which
/// must stay valid until you finish or cancel the call. With any other status than QUORLOCK_PENDING, nothing will be reported,
/// and you free the call with quorlock_call_cancel.
///
/// `user` must not be NULL. `call` owns the returned handle, so do not free that. The handles that you pass in need not outlive the
/// call, but freeing a client's last handle cancels it. The _reentrant functions have no non-blocking form; use
/// quorlock_client_acquire_within.
///
/// Returns NULL, and sets the last error to QUORLOCK_INVALID, if `client` or `call` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_async(
    client: Option<&quorlock_client>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_client {
    non_blocking("client", client, user, call, |it, request| quorlock_client(it.0.clone(), request, None))
}

/// Like quorlock_client_async, for a lease. Freeing the lease releases it, even while such a call is pending.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_async(
    lease: Option<&quorlock_lease>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_lease {
    non_blocking("lease", lease, user, call, |it, request| quorlock_lease(it.0.clone(), request))
}

/// Like quorlock_client_async, for an election.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_async(
    election: Option<&quorlock_election>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_election {
    non_blocking("election", election, user, call, |it, request| quorlock_election(it.0.clone(), request, it.2.clone()))
}

/// Like quorlock_client_async, for a run-once job.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_async(
    job: Option<&quorlock_run_once>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_run_once {
    non_blocking("job", job, user, call, |it, request| quorlock_run_once(it.0.clone(), request))
}

/// Like quorlock_client_async, for a scheduled job.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_scheduled_job_async(
    job: Option<&quorlock_scheduled_job>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_scheduled_job {
    non_blocking("job", job, user, call, |it, request| quorlock_scheduled_job(it.0.clone(), request))
}

/// Like quorlock_client_async, for a run of a scheduled job.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_async(
    run: Option<&quorlock_job_run>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_job_run {
    non_blocking("run", run, user, call, |it, request| quorlock_job_run(it.0.clone(), request))
}

/// Like quorlock_client_async, for a rate limit.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_async(
    rate_limit: Option<&quorlock_rate_limit>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_rate_limit {
    non_blocking("rate_limit", rate_limit, user, call, |it, request| quorlock_rate_limit(it.0.clone(), request))
}

/// Like quorlock_client_async, for a transaction. Finish each call before you use the transaction again.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_async(
    transaction: Option<&quorlock_transaction>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_transaction {
    non_blocking("transaction", transaction, user, call, |it, request| quorlock_transaction(it.0.clone(), request))
}

/// Like quorlock_client_async, for a replacement. Finish each call before you use the replacement again.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_replacement_async(
    replacement: Option<&quorlock_replacement>,
    user: *mut c_void,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> *const quorlock_replacement {
    non_blocking("replacement", replacement, user, call, |it, request| quorlock_replacement(it.0.clone(), request))
}

/// Takes the oldest completed call off the client's completion queue, and stores its pointer in `user`. End that call with
/// quorlock_call_finish. `user` receives NULL if no call completes within `timeout_ms`, which is 0 in an event loop and may be
/// QUORLOCK_FOREVER. Neither quorlock_client_interrupt nor quorlock_client_close ends this wait.
///
/// All handles of a client share one queue, and each call is reported once, to one thread. A forked child has its own queue.
///
/// Returns QUORLOCK_INVALID if `timeout_ms` is not 0 inside a callback.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_next_completion(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    user: Option<&mut MaybeUninit<*mut c_void>>,
) -> quorlock_status {
    status(client, || {
        let user = output("user", user, ptr::null_mut())?;
        let tag = required("client", client)?.1.queue.next(timeout(timeout_ms)?)?;
        *user = ptr::with_exposed_provenance_mut(tag.unwrap_or(0));
        Ok(())
    })
}

/// Stores in `fd` a descriptor for poll, epoll, kqueue or libuv, which is readable while the completion queue is not empty. When
/// it is, call quorlock_client_next_completion until that reports NULL. On Windows it is a SOCKET, for select, WSAPoll or
/// uv_poll_init_socket.
///
/// The client owns it, so do not read or close it. Stop watching it before you free the client's last handle.
///
/// Returns QUORLOCK_UNAVAILABLE if the process has no descriptor left.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_completion_fd(
    client: Option<&quorlock_client>,
    fd: Option<&mut MaybeUninit<c_int>>,
) -> quorlock_status {
    status(client, || {
        let fd = output("fd", fd, -1)?;
        *fd = required("client", client)?.1.queue.descriptor()?;
        Ok(())
    })
}

/// Called when a client's completion queue has new entries.
pub type quorlock_completion_fn = Option<unsafe extern "C" fn(user: *mut c_void)>;

/// Registers a `callback` that is called after calls have completed, and promptly if the queue is not empty. One run may stand
/// for many calls. It either wakes your event loop, or empties the queue itself with quorlock_client_next_completion. It may
/// start, finish and cancel calls.
///
/// It runs on a library thread, with the signal mask of the thread that registered it, and never concurrently with itself. A
/// slow callback delays neither renewals nor loss callbacks. It replaces the previous callback, and NULL removes it. Once this
/// returns, the previous callback is no longer running, unless you called this from inside it. A forked child has no callback
/// until it sets its own.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_on_completion(
    client: Option<&quorlock_client>,
    callback: quorlock_completion_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let user = User::new(user);
        let callback = callback.map(|callback| -> Box<dyn Fn() + Send + Sync> {
            Box::new(move || {
                cancel::disable();
                // SAFETY: the caller guarantees the function's type, and `user` is the caller's own pointer.
                unsafe { callback(user.pointer()) }
            })
        });
        required("client", client)?.1.queue.set_callback(callback)
    })
}
