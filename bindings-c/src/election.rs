//! Leader election.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{copy_out, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{duration, lock_options, quorlock_lock_options};
use core_::blocking::{Election, LeaderWatch};
use core_::{ElectionOptions, LockInfo, Result};
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// So many bytes hold every label, with its NUL.
pub const QUORLOCK_LABEL_SIZE: usize = 257;
const _: () = assert!(QUORLOCK_LABEL_SIZE == core_::MAX_LABEL_BYTES + 1);

/// An election by its name. To lead is to hold a lease: its fence is the term, which rises; that it is lost is the
/// demotion; to release it is to resign, and the next candidate leads at once.
pub struct quorlock_election(pub(crate) Election, pub(crate) Request, pub(crate) LeaderWatch);

/// Names an election; nothing is sent. `options` (NULL: as the client's say) tell how long a leader that has died still
/// leads (ttl_ms), how long a campaign may take (wait_ms), and what others see of the leader (label). After a leader was
/// lost, rather than resigned, nobody leads for `lock_delay_ms`: time for what it had begun to end; 0 for none, and the same
/// for all who take part.
///
/// It is the lock of the same name: quorlock_client_inspect tells more of its leader, and quorlock_client_break_lock deposes
/// it. The handle may outlive that of the client.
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
        // SAFETY: the caller gives a string that ends in NUL.
        let name = unsafe { text("name", name) }?;
        // SAFETY: the caller gives NULL, or a struct that begins with its size.
        let lock = unsafe { lock_options(options) }?;
        let options = ElectionOptions { lock, lock_delay: duration("lock_delay_ms", lock_delay_ms)? };
        let quorlock_client(client, request) = required("client", client)?;
        let election = client.election(name, options)?;
        let watch = election.watch();
        *out = Some(Box::new(quorlock_election(election, request.clone(), watch)));
        Ok(())
    })
}

/// Waits until we lead, in order of the candidates' arrival. QUORLOCK_OK gives the lease of this term; otherwise as
/// quorlock_client_acquire. To lead again after a loss, call it again.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_campaign(
    election: Option<&quorlock_election>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    status(election, || {
        let lease = output("lease", lease, None)?;
        let quorlock_election(election, request, _) = required("election", election)?;
        *lease = Some(Box::new(quorlock_lease(election.campaign()?, request.clone())));
        Ok(())
    })
}

/// Tells who leads now: `term` gets the leader's fence, or 0 if nobody leads; `label`, which may be NULL, its label in
/// `len` bytes (QUORLOCK_LABEL_SIZE is enough), "" if it has none. Errors as those of quorlock_client_inspect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_election_leader(
    election: Option<&quorlock_election>,
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
) -> quorlock_status {
    // SAFETY: the caller gives `len` writable bytes, or NULL.
    status(election, || unsafe { tell(term, label, len, || required("election", election)?.0.leader()) })
}

/// Tells who leads, as quorlock_election_leader, at the first call; then waits until another leads, or nobody, or the same
/// for another term. It looks once a second, and through outages. Each change is told once for the handle.
/// QUORLOCK_CANCELLED after quorlock_client_interrupt; QUORLOCK_REFUSED; QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_election_watch(
    election: Option<&quorlock_election>,
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
) -> quorlock_status {
    // SAFETY: the caller gives `len` writable bytes, or NULL.
    status(election, || unsafe { tell(term, label, len, || required("election", election)?.2.next()) })
}

/// Writes the term and the label of the leader that `ask` gives.
///
/// # Safety
/// `label` is as in [`copy_out`].
unsafe fn tell(
    term: Option<&mut MaybeUninit<u64>>,
    label: *mut c_char,
    len: usize,
    ask: impl FnOnce() -> Result<Option<LockInfo>>,
) -> Result<()> {
    let term = output("term", term, 0)?;
    // SAFETY: as promised to this function.
    unsafe { copy_out("", label, len) };
    if let Some(leader) = ask()? {
        *term = leader.fence.unwrap_or_default();
        let text = leader.holder.and_then(|holder| holder.label).unwrap_or_default();
        // SAFETY: as promised to this function.
        unsafe { copy_out(&text, label, len) };
    }
    Ok(())
}

/// Frees the election: the handle. A lease of it goes on.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_election_free(election: Option<Box<quorlock_election>>) {
    boundary((), || {
        drop(election);
        Ok(())
    })
}
