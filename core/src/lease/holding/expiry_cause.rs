//! Explains why a lease expired, for its Lost error and its warning.
//!
//! The watchdog retries a failed renewal quietly, so this is the only place where the program learns what went wrong.

use crate::error::{Error, ErrorKind, ServerReport, summary};
use crate::runtime::sync::Locked;
use std::sync::Mutex;

/// Each server's response to the last extension, if that failed. Empty otherwise.
#[derive(Default)]
pub(super) struct LastFailure(Mutex<Vec<ServerReport>>);

impl LastFailure {
    /// Records the error of an extension, and returns it.
    pub(super) fn record(&self, error: Error) -> Error {
        *self.0.locked() = error.servers().to_vec();
        error
    }

    pub(super) fn clear(&self) {
        self.0.locked().clear();
    }

    pub(super) fn servers(&self) -> Vec<ServerReport> {
        self.0.locked().clone()
    }

    /// Returns why the lease was not extended, or `None` if nobody wanted it to be. `is_unconfirmed` means that an extension was sent.
    pub(super) fn explain(&self, renews: bool, is_unconfirmed: bool) -> Option<String> {
        let describe = |servers| summary::describe_servers(ErrorKind::Unavailable, servers);
        match &self.servers()[..] {
            [] if !renews => None,
            [] if is_unconfirmed => Some("no answer before the deadline".to_owned()),
            [] => Some("none was sent in time; the process may have been paused".to_owned()),
            single @ [_] => Some(describe(single)),
            quorum => {
                Some(quorum.iter().fold(describe(quorum), |text, it| format!("{text}; {}: {}", it.address, it.cause)))
            }
        }
    }
}
