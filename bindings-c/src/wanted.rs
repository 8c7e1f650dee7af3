//! Tells a holder that somebody waits for its lock.

use crate::call::quorlock_call;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, output, required};
use crate::lease::quorlock_lease;
use crate::options::timeout;
use core_::{Error, ErrorKind};
use std::mem::MaybeUninit;

/// Waits until somebody waits for the lease's lock, for up to `timeout_ms` or QUORLOCK_FOREVER. `wanted` receives false if the
/// timeout expired, or if the lease was released or lost first. The lease stays held, and once it is wanted, it stays wanted.
///
/// Nothing is sent until the first call, which always waits for one check of the servers. After that, a timeout of 0 returns
/// immediately and sends nothing. Redis announces each waiter, and the other backends are checked twice a second. Waiters that
/// poll stay unseen, as may those of other libraries and of other MySQL users.
///
/// Returns QUORLOCK_INVALID if this client cannot subscribe to notifications, so that its own waiters would poll, and
/// QUORLOCK_CLOSED in a forked child.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_wait_wanted(
    lease: Option<&quorlock_lease>,
    timeout_ms: u32,
    wanted: Option<&mut MaybeUninit<bool>>,
) -> quorlock_status {
    boundary(lease, || {
        let (out, timeout) = (Out::required("wanted", wanted, false)?, timeout(timeout_ms)?);
        let (lease, request) = required("lease", lease)?.parts();
        request.perform_into(out, async move { lease.wait_wanted(timeout).await })
    })
}

/// Starts a call that ends with QUORLOCK_OK once somebody waits for the lease's lock; see quorlock_lease_wait_wanted. It ends with
/// QUORLOCK_LOST if the lease is lost first, and with QUORLOCK_CLOSED if it is released or freed first.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_wait_wanted_start(
    lease: Option<&quorlock_lease>,
    call: Option<&mut MaybeUninit<Option<Box<quorlock_call>>>>,
) -> quorlock_status {
    status(lease, || {
        let call = output("call", call, None)?;
        let quorlock_lease(lease, request) = required("lease", lease)?;
        let (wanted, end) = (lease.watch_wanted(), lease.end());
        let released = format!("{:?} was released before anybody waited for it", lease.name());
        let wait = || async move {
            if wanted.await? { Ok(None) } else { end.await.and(Err(Error::new(ErrorKind::Closed, released))) }
        };
        *call = Some(quorlock_call::start(request, wait)?);
        Ok(())
    })
}
