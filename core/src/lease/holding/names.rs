//! The names of a held lock. It has several if one request has granted a whole multi-lock, which only a single Redis server does.
//!
//! They share one state, one token, one fence and one watchdog. Each is still renewed, restored, counted and logged on its own.

use super::{held_lock::HeldLock, machine::LeaseState};
use crate::backend::{keys::Keys, request::Grant};

impl HeldLock {
    fn other_names(&self) -> &[(String, Keys)] {
        self.others.as_ref().map_or(&[], |others| &others.names)
    }

    pub(crate) fn name_count(&self) -> usize {
        1 + self.other_names().len()
    }

    /// Returns each name with its keys, in the order in which the program passed them.
    pub(crate) fn names(&self) -> impl Iterator<Item = (&str, &Keys)> + Clone {
        let others = self.other_names().iter().map(|(name, keys)| (name.as_str(), keys));
        std::iter::once((self.name.as_str(), &self.keys)).chain(others)
    }

    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &Keys> + Clone {
        self.names().map(|(_, keys)| keys)
    }

    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.all_keys().any(|keys| keys.lock == key)
    }

    pub(super) fn name_at(&self, index: usize) -> &str {
        index.checked_sub(1).map_or(&self.name, |other| &self.other_names()[other].0)
    }

    pub(in crate::lease) fn grant_at(&self, index: usize) -> Grant<'_> {
        let keys = index.checked_sub(1).map_or(&self.keys, |other| &self.other_names()[other].1);
        Grant { keys, ..self.grant() }
    }

    /// Makes the lease's errors cite this name, whose loss is about to be reported. An earlier loss keeps its name.
    pub(crate) fn record_lost_name(&self, index: usize) {
        if let Some(others) = self.others.as_ref().filter(|_| self.read(LeaseState::end).is_none()) {
            others.first_lost.get_or_init(|| index);
        }
    }

    /// Returns the name whose loss has ended the lease, or else the first.
    pub(super) fn lost_name(&self) -> &str {
        self.name_at(self.others.as_ref().and_then(|others| others.first_lost.get()).copied().unwrap_or(0))
    }
}
