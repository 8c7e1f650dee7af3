//! Nested acquires: whether a lease already covers the locks that its holder asks for.

use super::Lease;
use super::reentrancy::Level;
use crate::backend::{keys::Keys, mode::Mode};
use crate::error::{Error, ErrorKind, Result, excerpt};
use crate::lease::client_state::ClientState;
use std::sync::{Arc, Weak};

/// How the locks of a lease relate to those of an acquire.
pub(crate) enum Coverage {
    /// They have no lock in common.
    None,
    Complete,
    /// The acquire needs more of a lock than the lease has, and would wait for that lease.
    Deadlock(Error),
}

pub(crate) fn coverage(held: &[(&str, &Keys)], wanted: &[(String, Keys)]) -> Coverage {
    let held_lock = |keys: &Keys| held.iter().find(|(_, held)| held.lock == keys.lock);
    let Some((common_name, common)) = wanted.iter().find_map(|(_, keys)| held_lock(keys)) else {
        return Coverage::None;
    };
    let missing = wanted.iter().find(|(_, keys)| held_lock(keys).is_none());
    let reason = match (missing, common.mode, wanted[0].1.mode) {
        (Some((name, _)), ..) => {
            let name = excerpt(format_args!("{name:?}"));
            format!("the caller's lease has this lock but not {name}: acquire them together in the outermost call")
        }
        (None, Mode::Read, Mode::Write) => {
            "the caller holds the read lock, which cannot be upgraded: acquire the write lock first".to_owned()
        }
        (None, Mode::Permits { count: has, .. }, Mode::Permits { count: needs, .. }) if needs > has => {
            format!(
                "the caller's lease has only {has} of the {needs} permits: acquire them together in the outermost call"
            )
        }
        _ => return Coverage::Complete,
    };
    Coverage::Deadlock(Error::new(ErrorKind::Busy, reason).with_name(common_name).with_deadlock())
}

/// The lease that a caller has named as its own. It does not keep that lease alive.
#[derive(Clone)]
pub(crate) struct Within(Arc<(String, Weak<Level>)>);

impl Within {
    pub(in crate::lease) fn new(lease: &Lease) -> Within {
        Within(Arc::new((lease.name().to_owned(), lease.make_reentrant().map_or_else(Weak::new, Arc::downgrade))))
    }

    /// Returns a new level of the lease if it covers `wanted`, and `None` if the caller must ask the servers.
    pub(crate) fn enter(&self, client: Option<&Arc<ClientState>>, wanted: &[(String, Keys)]) -> Result<Option<Lease>> {
        let released = || self.invalid("the lease was already released, or belongs to another process");
        let level = self.0.1.upgrade().filter(|level| !level.is_released()).ok_or_else(released)?;
        let locks = level.locks();
        if !client.is_some_and(|client| Arc::ptr_eq(&locks[0].client, client)) {
            return Err(self.invalid("the lease belongs to another client, or to another process"));
        }
        if let Some(ended) = locks.iter().find(|lock| !lock.held()) {
            return Err(if ended.lost_reason().is_some() { ended.lost_error() } else { released() });
        }
        match coverage(&level.held_names(), wanted) {
            Coverage::None if level.is_open() => Ok(None),
            Coverage::None => Err(released()),
            Coverage::Deadlock(error) => Err(error),
            Coverage::Complete => {
                let names = wanted.iter().map(|(name, _)| name.clone()).collect();
                Ok(Some(Lease::from_level(level.enter(names).ok_or_else(released)?)))
            }
        }
    }

    pub(crate) fn invalid(&self, reason: &str) -> Error {
        Error::invalid("within", format_args!("the lease on {:?}", self.0.0), reason)
    }
}
