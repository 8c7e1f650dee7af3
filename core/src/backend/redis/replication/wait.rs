//! Sends WAIT. It covers only the writes of its own connection, so a write that changes nothing precedes it.

use super::listing::Replication;
use super::machine::{Confirmation, PROMPT, WaitFailure};
use crate::backend::hash_tag::{hash_slot, key_in_slot};
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::connection::{dedicated::DedicatedConnection, dedicated::Pool, dial::Route};
use crate::backend::redis::errors::{classify, connection_lost};
use crate::backend::redis::info::{RunId, parse_time};
use crate::backend::redis::script::{Call, TOUCH};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use redis::{Pipeline, Value};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

pub(super) const PRIMARY_CHANGED: &str = "the primary changed";

/// The connections for WAIT, and what they need to know about their server.
pub(super) struct WaitConnections {
    pool: Arc<Pool>,
    /// The run ID of the server that has answered the writes, if it reports one.
    run_id: Mutex<Option<RunId>>,
    /// The key that is written before WAIT. The primary serves its cluster slot, as far as is known.
    key: Mutex<Option<String>>,
    /// When a connection was last opened, or `None` while that is in progress.
    connected_at: Mutex<Option<Instant>>,
}

impl WaitConnections {
    pub(super) fn new(route: &Route) -> WaitConnections {
        WaitConnections {
            pool: Arc::new(Pool::for_wait(route)),
            run_id: Mutex::default(),
            key: Mutex::default(),
            connected_at: Mutex::new(Some(Instant::now())),
        }
    }

    pub(super) fn expect_server(&self, run_id: RunId) {
        *self.run_id.locked() = Some(run_id);
    }

    pub(super) fn connected_at(&self) -> Option<Instant> {
        *self.connected_at.locked()
    }
}

/// A WAIT that has not worked.
pub(super) struct WaitError {
    pub failure: WaitFailure,
    pub error: BackendError,
}

impl From<BackendError> for WaitError {
    fn from(error: BackendError) -> WaitError {
        WaitError { failure: if error.permanent { WaitFailure::Refused } else { WaitFailure::Broken }, error }
    }
}

/// A connection that has made its write, so that each further WAIT is for the same one.
pub(super) type Written = Option<DedicatedConnection>;

impl Replication {
    /// Waits up to [`PROMPT`] for `count` replicas. An error means that WAIT does not work. Other trouble counts as no confirmation.
    pub(super) async fn wait(&self, written: &mut Written, count: usize) -> Result<Confirmation, WaitError> {
        let is_first = written.is_none();
        let mut connection = match written.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        // After a failover, a new connection may lead to the new primary, whose replicas prove nothing about a write on the old one.
        let run_id = self.wait_connections.run_id.locked().filter(|_| connection.begin_use());
        let mut commands = Pipeline::with_capacity(4);
        if run_id.is_some() {
            commands.cmd("INFO").arg("server");
        }
        if is_first {
            let key = self.wait_connections.key.locked().clone().unwrap_or_else(|| self.key_in(0));
            commands.add_command(Call::new(&TOUCH, [key]).with_source());
        }
        commands.cmd("WAIT").arg(count).arg(PROMPT.as_millis()).cmd("TIME");
        // An idle server looks for timeouts only ten times a second.
        let mut replies = match connection.run_blocking(&commands, 4 * PROMPT).await {
            Ok(replies) => replies.into_iter(),
            Err(error) if connection.is_broken() || error == connection_lost() => return Err(error.into()),
            Err(_) => return Ok(Confirmation::default()),
        };
        if run_id.is_some() && run_id != replies.next().map(RunId::from_reply) {
            let error = BackendError::outcome_unknown(PRIMARY_CHANGED);
            return Err(WaitError { failure: WaitFailure::OtherServer, error });
        }
        let began = if is_first { replies.next() } else { None };
        let (waited, ended) = (replies.next(), replies.next());
        if let Some(Value::ServerError(error)) = [&began, &waited].into_iter().flatten().find(is_error) {
            return Ok(self.on_error(classify(&error.clone().into())).await?);
        }
        let took = ended.and_then(parse_time).zip(began.and_then(parse_time));
        let took = took.map(|(ended, began)| ended.saturating_sub(began));
        let replicas = if let Some(Value::Int(replicas @ 0..)) = waited { replicas as usize } else { 0 };
        if replicas < count && took.is_some_and(|took| took < PROMPT / 2) {
            return Err(BackendError::not_sent("WAIT returns before its timeout").into());
        }
        *written = Some(connection);
        Ok(Confirmation { replicas, is_prompt: is_first && took.is_none_or(|took| took <= PROMPT) })
    }

    pub(super) async fn connect(&self) -> Result<DedicatedConnection, BackendError> {
        let dial = async {
            *self.wait_connections.connected_at.locked() = None;
            let connection = self.route.dial_dedicated_within(self.timeouts.for_dedicated_connection()).await;
            *self.wait_connections.connected_at.locked() = Some(Instant::now());
            connection
        };
        self.wait_connections.pool.take(self.route.process, &self.timeouts, self.timeouts.request(), false, dial).await
    }

    /// Takes the cluster slot for the write before WAIT from a key that the primary has just served, unless one is known.
    pub(super) fn suggest_slot_of(&self, key: &str) {
        self.wait_connections.key.locked().get_or_insert_with(|| self.key_in(hash_slot(key)));
    }

    fn key_in(&self, slot: u16) -> String {
        key_in_slot(&format!("{}client:wait:", self.settings.prefix), slot)
    }

    async fn on_error(&self, error: BackendError) -> Result<Confirmation, BackendError> {
        if error.redirect.is_some() {
            let server = self.server();
            let view = ClusterView::read(&self.connection, &self.route.risks, &server);
            let slot = within(self.timeouts.request(), view).await.ok().and_then(|view| view.own_slot());
            *self.wait_connections.key.locked() = slot.map(|slot| self.key_in(slot));
        } else if !error.is_temporary() && error.code != "UNBLOCKED" {
            return Err(error);
        }
        Ok(Confirmation::default())
    }
}

fn is_error(reply: &&Value) -> bool {
    matches!(reply, Value::ServerError(_))
}
