//! Leader election.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, OutText, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{duration, lock_options, quorlock_lock_options};
use core_::{Election, ElectionOptions, LeaderWatch, LockInfo, Result};
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// The buffer size that fits any label, including its NUL.
pub const QUORLOCK_LABEL_SIZE: usize = 257;
const _: () = assert!(QUORLOCK_LABEL_SIZE == core_::MAX_LABEL_BYTES + 1);

/// A leader election. The leader holds a lease, whose fencing token is the term number. Losing the lease ends the term.
/// Releasing it resigns, and the next candidate takes over immediately.
pub struct quorlock_election(pub(crate) Election, pub(crate) Request, pub(crate) LeaderWatch);

/// Creates a leader election. This makes no network call. The handle may outlive the client's handle.
///
/// In `options`, which may be NULL, ttl_ms is how long a crashed leader keeps its term, wait_ms is the timeout for campaigning,
/// and label describes the leader to others. After a term is lost rather than resigned, nobody becomes leader for
/// `lock_delay_ms`, so that the old leader's work can finish. It may be 0, and should be the same for all candidates.
///
/// The leader holds the lock `name`, so quorlock_client_inspect shows it and quorlock_client_break_lock deposes it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_election_new(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lock_delay_ms: u32,
    election: Option<&mut MaybeUninit<Option<Box<quorlock_election>>>>,
) -> quorlock_status {
    status(client, || {
        let out = output("election", election, None)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?;
        // SAFETY: the caller passes NULL, or a struct that begins with its size.
        let lock = unsafe { lock_options(options) }?;
        let options = ElectionOptions { lock, lock_delay: duration("lock_delay_ms", lock_delay_ms)? };
        let quorlock_client(client, request, _) = required("client", client)?;
        let election = client.election(name, options)?;
        let watch = election.watch();
        *out = Some(Box::new(quorlock_election(election, request.clone(), watch)));
        Ok(())
    })
}

/// Waits to become the leader, in FIFO order, and stores the term's lease in `lease`. Call it again after a loss. The statuses
/// are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_campaign(
    election: Option<&quorlock_election>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    boundary(election, || {
        let lease = Out::required("lease", lease, None)?;
        let quorlock_election(election, request, _) = required("election", election)?;
        let election = election.clone();
        request.perform_acquire(lease, async move { election.campaign().await })
    })
}

/// Reads the current leader. `term` receives its fencing token, or 0 if there is no leader. `label`, a buffer of `len` bytes or
/// NULL, receives its label or ""; QUORLOCK_LABEL_SIZE is enough. The errors are those of quorlock_client_inspect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_election_leader(
    election: Option<&quorlock_election>,
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
) -> quorlock_status {
    let read = |election: &quorlock_election| {
        let election = election.0.clone();
        async move { election.leader().await }
    };
    // SAFETY: the caller passes `len` writable bytes, or NULL.
    unsafe { report_leader(election, term, label, len, read) }
}

/// Waits for the leader or term to change, and reports it like quorlock_election_leader. The first call returns the current
/// leader immediately. It polls once per second and retries through outages. Each change is reported once per handle.
///
/// The errors are QUORLOCK_CANCELLED after quorlock_client_interrupt, QUORLOCK_REFUSED and QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_election_watch(
    election: Option<&quorlock_election>,
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
) -> quorlock_status {
    let read = |election: &quorlock_election| {
        let watch = election.2.clone();
        async move { watch.next().await }
    };
    // SAFETY: the caller passes `len` writable bytes, or NULL.
    unsafe { report_leader(election, term, label, len, read) }
}

/// Writes the term and the label of the leader that `read` returns.
///
/// # Safety
/// `label` is as in [`OutText::new`].
unsafe fn report_leader<F: Future<Output = Result<Option<LockInfo>>> + Send + 'static>(
    election: Option<&quorlock_election>,
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
    read: impl FnOnce(&quorlock_election) -> F,
) -> quorlock_status {
    boundary(election, || {
        let term = Out::required("term", term, 0)?;
        // SAFETY: guaranteed by the caller.
        let label = unsafe { OutText::new(label, len) };
        let election = required("election", election)?;
        election.1.perform(read(election), move |leader| {
            let Some(leader) = leader else { return Ok(()) };
            label.set(&leader.holder.and_then(|holder| holder.label).unwrap_or_default());
            term.set(leader.fence.unwrap_or_default())
        })
    })
}

/// Frees the election's handle. Its leases are not affected.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_free(election: Option<Box<quorlock_election>>) {
    boundary((), || {
        drop(election);
        Ok(())
    })
}
