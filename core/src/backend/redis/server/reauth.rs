//! Re-authenticates an open connection when the credentials change.
//!
//! Azure closes a connection when its token expires, and ElastiCache after twelve hours, unless it sends AUTH with a new token. A
//! rejected AUTH leaves the connection as it was.

use super::state::ServerState;
use crate::backend::redis::errors::send_command;
use crate::net::credentials::CredentialCache;
use crate::runtime::events;
use redis::aio::MultiplexedConnection;
use std::sync::Arc;

impl ServerState {
    /// Runs for as long as the connection is in use.
    pub(super) async fn reauthenticate(&self, connection: &MultiplexedConnection, cache: &Arc<CredentialCache>) {
        let (mut credentials, mut accepted, mut has_warned) = (cache.latest(), None, false);
        loop {
            credentials = cache.refreshed(credentials).await;
            if credentials == accepted {
                continue;
            }
            let login = self.route.login(credentials.as_ref());
            match send_command(connection.clone(), redis::cmd("AUTH").arg(login.username).arg(login.password)).await {
                Ok(_) => (accepted, has_warned) = (credentials.clone(), false),
                Err(error) if !error.code.is_empty() && !std::mem::replace(&mut has_warned, true) => {
                    events::warn!(server = %self.address(), cause = %error.cause, "the server rejected the new credentials");
                }
                Err(_) => {}
            }
        }
    }
}
