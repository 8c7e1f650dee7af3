//! The `_start` functions: non-blocking calls whose only result is a lease, which `quorlock_call_finish` returns.

use crate::call::quorlock_call;
use crate::client::quorlock_client;
use crate::election::quorlock_election;
use crate::error::{quorlock_status, status};
use crate::ffi::{self, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{lock_options, quorlock_lock_options, wait};
use crate::rate_limit::quorlock_rate_limit;
use crate::run_once::quorlock_run_once;
use core_::{Begun, Client, Lock, Result};
use std::ffi::c_char;
use std::mem::MaybeUninit;

fn acquire(
    client: Option<&quorlock_client>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
    lock: impl FnOnce(&Client) -> Result<Lock>,
) -> quorlock_status {
    status(client, || {
        let call = output("call", call, None)?;
        let quorlock_client(client, request, _) = required("client", client)?;
        let lock = lock(client)?;
        *call = Some(quorlock_call::start(request, || async move { lock.acquire().await.map(Some) })?);
        Ok(())
    })
}

/// Starts quorlock_client_acquire and returns immediately; see quorlock_call. It reports invalid arguments itself, and
/// quorlock_call_finish reports everything else. The strings and options need not outlive this function, and the client's
/// handle need not outlive the call. To learn when it has completed, use quorlock_call_enqueue or quorlock_call_fd.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_start(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    acquire(client, call, |client| unsafe { client.lock_with(text("name", name)?, lock_options(options)?) })
}

/// Starts quorlock_client_acquire_all.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_all_start(
    client: Option<&quorlock_client>,
    names: *const *const c_char,
    n: usize,
    options: *const quorlock_lock_options,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes `n` NUL-terminated strings, and NULL or a struct that begins with its size.
    acquire(client, call, |client| unsafe { client.lock_all(ffi::names(names, n)?, lock_options(options)?) })
}

/// Starts quorlock_client_acquire_permits.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_permits_start(
    client: Option<&quorlock_client>,
    name: *const c_char,
    permits: u32,
    n: u32,
    options: *const quorlock_lock_options,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    acquire(client, call, |client| unsafe {
        client.semaphore(text("name", name)?, permits)?.taking(n)?.permit_with(lock_options(options)?)
    })
}

/// Starts quorlock_client_acquire_read.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_read_start(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    acquire(client, call, |client| unsafe { client.rw_lock(text("name", name)?)?.read_with(lock_options(options)?) })
}

/// Starts quorlock_client_acquire_write.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_write_start(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    acquire(client, call, |client| unsafe { client.rw_lock(text("name", name)?)?.write_with(lock_options(options)?) })
}

/// Starts quorlock_election_campaign.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_campaign_start(
    election: Option<&quorlock_election>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    status(election, || {
        let call = output("call", call, None)?;
        let quorlock_election(election, request, ..) = required("election", election)?;
        let election = election.clone();
        *call = Some(quorlock_call::start(request, || async move { election.campaign().await.map(Some) })?);
        Ok(())
    })
}

/// Starts quorlock_run_once_begin. If the call ends with QUORLOCK_OK and no lease, the job has already run; see
/// quorlock_run_once_result.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_run_once_begin_start(
    job: Option<&quorlock_run_once>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    status(job, || {
        let call = output("call", call, None)?;
        let quorlock_run_once(job, request) = required("job", job)?;
        let job = job.clone();
        let begin = || async move { Ok(if let Begun::Ours(lease) = job.begin().await? { Some(lease) } else { None }) };
        *call = Some(quorlock_call::start(request, begin)?);
        Ok(())
    })
}

/// Starts quorlock_rate_limit_acquire. quorlock_call_cancel does not give back tokens that were already taken.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_acquire_start(
    rate_limit: Option<&quorlock_rate_limit>,
    n: u64,
    wait_ms: u32,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    status(rate_limit, || {
        let call = output("call", call, None)?;
        let quorlock_rate_limit(limit, request) = required("rate_limit", rate_limit)?;
        let (limit, wait) = (limit.clone(), wait(wait_ms)?.unwrap_or_default());
        *call = Some(quorlock_call::start(request, || async move { limit.acquire(n, wait).await.map(|_| None) })?);
        Ok(())
    })
}

/// Starts a call that ends when the lease does: with QUORLOCK_LOST, or with QUORLOCK_OK if it is released or freed first.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_wait_lost_start(
    lease: Option<&quorlock_lease>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    status(lease, || {
        let call = output("call", call, None)?;
        let quorlock_lease(lease, request) = required("lease", lease)?;
        let end = lease.end();
        *call = Some(quorlock_call::start(request, || async { end.await.map(|()| None) })?);
        Ok(())
    })
}

/// Starts quorlock_lease_release, and frees the lease whatever the status is. If you do not need to know whether the lease was
/// held to the end, use quorlock_lease_free, which does not wait either.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_release_start(
    lease: Option<Box<quorlock_lease>>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    let request = lease.as_ref().map(|lease| lease.1.clone());
    status(request.as_ref(), || {
        let call = match output("call", call, None) {
            Ok(call) => call,
            Err(error) => {
                lease.into_iter().for_each(|lease| lease.0.release_in_background());
                return Err(error);
            }
        };
        let quorlock_lease(lease, request) = *required("lease", lease)?;
        // Remove the callback here rather than when the lease is dropped, because the executor must not wait for a running callback.
        lease.on_lost(None);
        let release = || async move {
            // If the lease was already released, `ensure_held` reports that.
            if lease.release().await? { Ok(None) } else { lease.ensure_held().map(|()| None) }
        };
        *call = Some(quorlock_call::start(&request, release)?);
        Ok(())
    })
}
