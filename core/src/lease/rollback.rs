//! Background releases, which undo whatever a failed or cancelled attempt may have left on the servers.

use super::client_state::ClientState;
use crate::backend::{keys::Keys, request::Release, token};
use crate::quorum::context::ClientContext;
use smallvec::SmallVec;
use std::{sync::Arc, time::Duration};

/// Sends `release` in the background to the servers that `needs` selects, and retries it for about `retry_for`.
pub(crate) fn release_in_background(
    client: &ClientContext,
    release: Release,
    retry_for: Duration,
    needs: impl Fn(usize) -> bool,
) {
    let backends = client.backends.iter().enumerate().filter(|(server, _)| needs(*server));
    backends.for_each(|(_, backend)| backend.release_in_background(release, retry_for));
}

/// Removes the grant or queue entry of `token`, in the same way.
pub(crate) fn roll_back(
    client: &ClientContext,
    keys: &Keys,
    token: &str,
    retry_for: Duration,
    needs: impl Fn(usize) -> bool,
) {
    let release = Release { keys, token: token.as_bytes(), delay: Duration::ZERO };
    remember_release(client, release, retry_for, &needs);
    let backends = client.backends.iter().enumerate().filter(|(server, _)| needs(*server));
    backends.for_each(|(_, backend)| backend.roll_back(release, retry_for));
}

/// Makes the servers that `needs` selects get `release` again if a restart or a failover may have undone it within `ttl`.
pub(crate) fn remember_release(client: &ClientContext, release: Release, ttl: Duration, needs: impl Fn(usize) -> bool) {
    let backends = client.backends.iter().enumerate().filter(|(server, _)| needs(*server));
    backends.for_each(|(_, backend)| backend.remember_release(release, ttl));
}

/// An owner token that may have been granted a lock, or several. Dropping it rolls that back on every server.
pub(crate) struct TentativeToken {
    client: Arc<ClientState>,
    keys: SmallVec<Keys, 1>,
    pub token: String,
    server_ttl: Duration,
    needs_rollback: bool,
}

impl TentativeToken {
    /// Generates a fresh token.
    pub(crate) fn new(client: &Arc<ClientState>, keys: &Keys, server_ttl: Duration) -> Self {
        Self::from_token(client, keys, token::generate(&*client.rng, &client.uuid, keys), server_ttl)
    }

    pub(crate) fn from_token(client: &Arc<ClientState>, keys: &Keys, token: String, server_ttl: Duration) -> Self {
        Self { client: client.clone(), keys: [keys.clone()].into(), token, server_ttl, needs_rollback: true }
    }

    /// Generates one fresh token for all names of a multi-lock.
    pub(crate) fn for_all(client: &Arc<ClientState>, locks: &[(String, Keys)], server_ttl: Duration) -> Self {
        let mut tentative = Self::new(client, &locks[0].1, server_ttl);
        tentative.keys.extend(locks[1..].iter().map(|(_, keys)| keys.clone()));
        tentative
    }

    /// Returns the token without a rollback, because it was granted nothing or a lease takes it over.
    pub(crate) fn into_token(mut self) -> String {
        self.needs_rollback = false;
        std::mem::take(&mut self.token)
    }
}

impl Drop for TentativeToken {
    fn drop(&mut self) {
        if self.needs_rollback {
            self.keys.iter().for_each(|keys| roll_back(&self.client, keys, &self.token, self.server_ttl, |_| true));
        }
    }
}
