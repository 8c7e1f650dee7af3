//! Sends WAIT. It covers only the writes of its own connection, so a write that changes nothing precedes it.

use super::policy::PROMPT;
use super::state::Replication;
use crate::backend::hash_tag::key_in_slot;
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::errors::{classify, connection_lost};
use crate::backend::redis::info::{RunId, parse_time};
use crate::backend::redis::script::{Call, TOUCH};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use redis::{Pipeline, Value};
use tokio::time::Instant;

pub(super) const PRIMARY_CHANGED: &str = "the primary changed";

/// The answer to one WAIT.
#[derive(Default)]
pub(super) struct Confirmation {
    pub replicas: usize,
    /// Whether they have confirmed the write within [`PROMPT`], by the server's clock.
    pub is_prompt: bool,
}

/// A connection that has made its write, so that each further WAIT is for the same one.
pub(super) type Written = Option<DedicatedConnection>;

impl Replication {
    /// Waits up to [`PROMPT`] for `count` replicas. An error means that WAIT does not work. Other trouble counts as no confirmation.
    pub(super) async fn wait(&self, written: &mut Written, count: usize) -> Result<Confirmation, BackendError> {
        let is_first = written.is_none();
        let mut connection = match written.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        // After a failover, a new connection may lead to the new primary, whose replicas prove nothing about a write on the old one.
        let run_id = self.state.locked().run_id.filter(|_| connection.begin_use());
        let mut commands = Pipeline::with_capacity(4);
        if run_id.is_some() {
            commands.cmd("INFO").arg("server");
        }
        if is_first {
            let key = self.state.locked().key.clone().unwrap_or_else(|| self.key_in(0));
            commands.add_command(Call::new(&TOUCH, [key]).with_source());
        }
        commands.cmd("WAIT").arg(count).arg(PROMPT.as_millis()).cmd("TIME");
        // An idle server looks for timeouts only ten times a second.
        let mut replies = match connection.run_blocking(&commands, 4 * PROMPT).await {
            Ok(replies) => replies.into_iter(),
            Err(error) if connection.is_broken() || error == connection_lost() => return Err(error),
            Err(_) => return Ok(Confirmation::default()),
        };
        if run_id.is_some() && run_id != replies.next().map(RunId::from_reply) {
            return Err(BackendError::outcome_unknown(PRIMARY_CHANGED));
        }
        let began = if is_first { replies.next() } else { None };
        let (waited, ended) = (replies.next(), replies.next());
        if let Some(Value::ServerError(error)) = [&began, &waited].into_iter().flatten().find(is_error) {
            return self.on_error(classify(&error.clone().into())).await;
        }
        let took = ended.and_then(parse_time).zip(began.and_then(parse_time));
        let took = took.map(|(ended, began)| ended.saturating_sub(began));
        let replicas = if let Some(Value::Int(replicas @ 0..)) = waited { replicas as usize } else { 0 };
        if replicas < count && took.is_some_and(|took| took < PROMPT / 2) {
            return Err(BackendError::not_sent("WAIT returns before its timeout"));
        }
        *written = Some(connection);
        Ok(Confirmation { replicas, is_prompt: is_first && took.is_none_or(|took| took <= PROMPT) })
    }

    pub(super) async fn connect(&self) -> Result<DedicatedConnection, BackendError> {
        let dial = async {
            self.state.locked().connected_at = None;
            let connection = self.route.dial_dedicated_within(self.timeouts.for_dedicated_connection()).await;
            self.state.locked().connected_at = Some(Instant::now());
            connection
        };
        self.pool.take(self.route.process, &self.timeouts, self.timeouts.request(), false, dial).await
    }

    pub(super) fn key_in(&self, slot: u16) -> String {
        key_in_slot(&format!("{}client:wait:", self.settings.prefix), slot)
    }

    async fn on_error(&self, error: BackendError) -> Result<Confirmation, BackendError> {
        if error.redirect.is_some() {
            let server = self.server();
            let view = ClusterView::read(&self.connection, &self.route.risks, &server);
            let slot = within(self.timeouts.request(), view).await.ok().and_then(|view| view.own_slot());
            self.state.locked().key = slot.map(|slot| self.key_in(slot));
        } else if !error.is_temporary() && error.code != "UNBLOCKED" {
            return Err(error);
        }
        Ok(Confirmation::default())
    }
}

fn is_error(reply: &&Value) -> bool {
    matches!(reply, Value::ServerError(_))
}
