//! The risks that a deployment can have, and those that a client has noticed on the servers of one URL. A client logs each of them once,
//! `ping` lists them, and `quorlock doctor` adds them to its own findings.

use crate::runtime::{events, sync::Locked};
use std::collections::BTreeMap;
use std::sync::Mutex;

macro_rules! checks {
    ($($variant:ident $name:literal,)*) => {
        /// A question that `quorlock doctor` asks about a deployment.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Check {
            $(#[doc = $name] $variant,)*
        }

        impl Check {
            /// The name of each check. Deploy scripts use them, so they never change.
            pub const NAMES: &[&str] = &[$($name),*];

            /// Returns the check's name.
            pub fn name(self) -> &'static str {
                Check::NAMES[self as usize]
            }
        }
    };
}

checks! {
    Reachable "reachable",
    TestLock "test-lock",
    Permissions "permissions",
    RestartDetection "restart-detection",
    Eviction "eviction",
    Persistence "persistence",
    Replication "replication",
    MinReplicas "min-replicas",
    Sentinels "sentinels",
    Independence "independence",
    Fifo "fifo",
    Connections "connections",
    Version "version",
    Clock "clock",
    Latency "latency",
    Members "members",
}

/// Something that can give a lock two holders, lose it, or break the order of its waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Risk {
    /// What can happen. If a client logs it, it may end with the fix.
    pub(crate) message: &'static str,
    fix: &'static str,
    pub(crate) check: Check,
}

impl Risk {
    pub(crate) const fn new(check: Check, message: &'static str, fix: &'static str) -> Risk {
        Risk { message, fix, check }
    }

    /// Returns what can happen.
    pub fn effect(&self) -> &'static str {
        self.message.trim_end_matches(self.fix).trim_end_matches([':', ';', ' '])
    }

    /// Returns the setting or the step that removes the risk.
    pub fn fix(&self) -> &'static str {
        self.fix
    }
}

/// Each risk, with the servers that have it and what has revealed it there.
#[derive(Default)]
pub(crate) struct Risks(Mutex<BTreeMap<Risk, BTreeMap<String, String>>>);

impl Risks {
    /// Records a risk, and returns whether no server had it yet. The caller then logs it.
    pub(crate) fn add(&self, server: &str, risk: Risk, cause: &str) -> bool {
        let mut all = self.0.locked();
        let servers = all.entry(risk).or_default();
        servers.insert(server.to_owned(), cause.to_owned()).is_none() && servers.len() == 1
    }

    /// Records a risk, and logs it if it is new.
    pub(crate) fn warn(&self, server: &str, risk: Risk, cause: &str) {
        if self.add(server, risk, cause) {
            let message = risk.message;
            events::warn!(server, cause, "{message}");
        }
    }

    /// Records that a server no longer has this risk.
    pub(crate) fn remove(&self, server: &str, risk: Risk) {
        self.0.locked().get_mut(&risk).map(|servers| servers.remove(server));
    }

    pub(crate) fn messages(&self) -> Vec<&'static str> {
        self.0.locked().iter().filter(|(_, servers)| !servers.is_empty()).map(|(risk, _)| risk.message).collect()
    }

    pub(crate) fn all(&self) -> BTreeMap<Risk, BTreeMap<String, String>> {
        self.0.locked().clone()
    }
}
