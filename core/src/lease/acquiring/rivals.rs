//! Tracks who has the lock on the servers that did not grant it. On a quorum, this distinguishes a held lock from a split vote.

use crate::backend::reply::{Busy, Fingerprint};
use crate::quorum::votes::majority;

/// The holder that each server reported last. It is empty for a single server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rivals(Vec<Option<Fingerprint>>);

impl Rivals {
    pub(super) fn new(servers: usize) -> Rivals {
        Rivals(vec![None; if servers > 1 { servers } else { 0 }])
    }

    pub(super) fn record(&mut self, server: usize, busy: &Busy) {
        if let Some(rival) = self.0.get_mut(server) {
            rival.clone_from(&busy.holder);
        }
    }

    /// Whether other libraries have every server. That is no split vote, because some libraries use a different token on each server.
    pub(super) fn are_all_foreign(&self) -> bool {
        self.0.iter().all(|rival| rival.as_ref().is_some_and(|rival| rival.is_foreign))
    }

    /// Whether one rival has a majority. That is always true of a single server that is busy.
    pub(super) fn has_holder(&self) -> bool {
        let servers_of = |rival| self.0.iter().flatten().filter(|other| *other == rival).count();
        self.0.is_empty() || self.0.iter().flatten().any(|rival| servers_of(rival) >= majority(self.0.len()))
    }
}
