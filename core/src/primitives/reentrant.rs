//! Reentrant locks: which of its leases a holder can enter again, without a server call.
//!
//! Each language decides who the holder is, and passes that holder's leases. For the blocking API it is the thread.

use crate::backend::mode::Mode;
use crate::error::{Error, Result};
use crate::lease::handle::Lease;
use crate::lease::handle::nesting::{Coverage, coverage};
use crate::lease::handle::reentrancy::Level;
use crate::primitives::lock::Lock;
use std::cell::RefCell;
use std::sync::{Arc, Weak};

/// Marks a lease that was just acquired, so that [`reenter`] can add levels to it.
pub fn make_reentrant(lease: &Lease) {
    lease.make_reentrant();
}

/// Returns the index of the first of the caller's reentrant `leases` that covers `lock`, if any.
///
/// # Errors
/// Busy, as a deadlock: the caller holds only part of `lock`, or wants to write while it reads. Lost: the lease that covers `lock` was
/// lost. Invalid: `lock` is a semaphore, or has an invalid name or option. Closed.
pub fn find_reentrant(lock: &Lock, leases: &[&Lease]) -> Result<Option<usize>> {
    find(lock, leases.iter().map(|lease| lease.level().map(Arc::as_ref)))
}

/// Adds a level for `lock` to the lease that [`find_reentrant`] returned. Returns `None` if that lease has been released since.
pub fn reenter(lock: &Lock, lease: &Lease) -> Option<Lease> {
    enter(lock, lease.level()?)
}

fn enter(lock: &Lock, outer: &Level) -> Option<Lease> {
    outer.enter(lock.names().map(str::to_owned).collect()).map(Lease::from_level)
}

fn find<'a>(lock: &Lock, levels: impl Iterator<Item = Option<&'a Level>>) -> Result<Option<usize>> {
    let (wanted, _) = lock.resolve()?;
    if wanted.iter().any(|(_, keys)| matches!(keys.mode, Mode::Permits { .. })) {
        let reason = "a semaphore cannot be reentrant, because each acquire takes more permits";
        return Err(Error::invalid("reentrant", true, reason));
    }
    let client = lock.handle.state().map_err(|error| error.with_name(lock.name()))?;
    let mut deadlock = None;
    for (index, level) in levels.enumerate() {
        // A forked child has its own `ClientState`, so this also skips the leases of its parent.
        let Some(level) = level.filter(|level| Arc::ptr_eq(&level.locks()[0].client, client)) else { continue };
        if !level.is_open() {
            level.locks().iter().try_for_each(|lock| lock.refuse_reentry_in_transaction(&wanted))?;
            continue;
        }
        let ended = level.locks().iter().find(|held| !held.held());
        match (coverage(&level.held_names(), &wanted), ended) {
            (Coverage::Complete, None) => return Ok(Some(index)),
            // A lease that was exported or downgraded has ended without a loss.
            (Coverage::Complete, Some(ended)) if ended.lost_reason().is_some() => return Err(ended.lost_error()),
            (Coverage::Deadlock(error), None) => deadlock = Some(error),
            _ => {}
        }
    }
    deadlock.map_or(Ok(None), Err)
}

thread_local! {
    /// The levels that this thread has entered, each with the tokio task that it was running, if any.
    static ENTERED: RefCell<Vec<(Weak<Level>, Option<tokio::task::Id>)>> = const { RefCell::new(Vec::new()) };
}

/// Enters a lease of the calling thread that covers `lock`, if there is one. The errors are those of [`find_reentrant`].
pub(crate) fn reenter_on_this_thread(lock: &Lock) -> Result<Option<Lease>> {
    // Tasks share a thread, and must still exclude each other.
    let task = tokio::task::try_id();
    let levels = ENTERED.try_with(|entered| {
        let entered = entered.borrow();
        entered.iter().filter(|(_, id)| *id == task).filter_map(|(level, _)| level.upgrade()).collect::<Vec<_>>()
    });
    let levels = levels.unwrap_or_default();
    let found = find(lock, levels.iter().map(|level| Some(level.as_ref())))?;
    Ok(found.and_then(|index| enter(lock, &levels[index])).inspect(own_on_this_thread))
}

/// Makes the calling thread the owner of `lease`.
pub(crate) fn own_on_this_thread(lease: &Lease) {
    let Some(level) = lease.make_reentrant() else { return };
    let entry = (Arc::downgrade(level), tokio::task::try_id());
    let _ = ENTERED.try_with(|entered| {
        let mut entered = entered.borrow_mut();
        entered.retain(|(level, _)| level.upgrade().is_some_and(|level| level.is_open()));
        entered.push(entry);
    });
}
