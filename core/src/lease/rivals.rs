//! Who has the lock on the servers that did not grant it. On a quorum that tells a held lock from a split vote.

use crate::backend::redis::reply::Reply;
use crate::quorum::votes::majority;

/// Where a busy reply of `try.lua` has the fingerprint of the holder's token.
const FINGERPRINT: usize = 5;

/// The fingerprint that each server reported last. Empty for a single server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rivals(Vec<Option<String>>);

impl Rivals {
    pub(crate) fn new(servers: usize) -> Rivals {
        Rivals(vec![None; if servers > 1 { servers } else { 0 }])
    }

    /// Reads a busy reply.
    pub(crate) fn note(&mut self, server: usize, reply: &Reply) {
        if let Some(rival) = self.0.get_mut(server) {
            *rival = reply.text(FINGERPRINT);
        }
    }

    /// Whether other libraries have every server. One that locks each server with another token holds the lock so.
    pub(crate) fn are_all_foreign(&self) -> bool {
        self.0.iter().all(|rival| rival.as_ref().is_some_and(|rival| rival.starts_with("foreign ")))
    }

    /// Whether one rival has a majority. A single server that is busy always has one.
    pub(crate) fn has_holder(&self) -> bool {
        let servers_of = |rival| self.0.iter().flatten().filter(|other| *other == rival).count();
        self.0.is_empty() || self.0.iter().flatten().any(|rival| servers_of(rival) >= majority(self.0.len()))
    }
}
