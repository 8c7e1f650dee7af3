//! What a client has noticed about the servers of one URL that can give a lock two holders. Each risk is logged once, and `ping` lists it.

use crate::runtime::{events, sync::Locked};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

/// Each risk's message, with the servers that have it.
#[derive(Default)]
pub(crate) struct Risks(Mutex<BTreeMap<&'static str, BTreeSet<String>>>);

impl Risks {
    /// Records a risk, and returns whether no server had it yet. The caller then logs it.
    pub(crate) fn add(&self, server: &str, message: &'static str) -> bool {
        let mut all = self.0.locked();
        let servers = all.entry(message).or_default();
        servers.insert(server.to_owned()) && servers.len() == 1
    }

    /// Records a risk, and logs it if it is new.
    pub(crate) fn warn(&self, server: &str, message: &'static str, cause: &str) {
        if self.add(server, message) {
            events::warn!(server, cause, "{message}");
        }
    }

    /// Records that a server no longer has this risk.
    pub(crate) fn remove(&self, server: &str, message: &'static str) {
        self.0.locked().get_mut(message).map(|servers| servers.remove(server));
    }

    pub(crate) fn messages(&self) -> Vec<&'static str> {
        self.0.locked().iter().filter(|(_, servers)| !servers.is_empty()).map(|(message, _)| *message).collect()
    }
}
