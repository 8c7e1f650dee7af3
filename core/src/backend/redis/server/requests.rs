//! Single requests on the shared connection and their timeouts, pings, and the way to a dedicated connection.

use super::state::{ServerState, Session};
use crate::backend::redis::errors::classify;
use crate::backend::redis::{gate::Gate, info, layout::Layout, link::Dedicated, sentinel};
use crate::backend::reply::Pong;
use crate::error::backend::BackendError;
use futures_util::FutureExt;
use redis::{RedisResult, Value};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

impl ServerState {
    /// Lets a call that finds no connection wait for the credential provider first, unless the program has set `server_timeout`. A cloud
    /// SDK can need seconds for its first token.
    pub(super) async fn await_credentials(&self) {
        if let Some(cache) = self.route.credentials.as_ref().filter(|_| !self.timeouts.is_fixed())
            && self.ready().is_none()
        {
            let _ = Box::pin(cache.get()).await;
        }
    }

    /// Sends a command, and returns `None` if no reply arrives by `deadline`. Replies arrive in order, so the deadline is extended while
    /// those to earlier calls keep arriving.
    pub(super) async fn exchange(
        &self,
        session: &mut Session,
        command: &redis::Cmd,
        timeout: Duration,
        mut deadline: Instant,
    ) -> Option<RedisResult<Value>> {
        let (started, mut seen) = (Instant::now(), session.health.replies());
        let is_stale = session.is_stale(&self.timeouts);
        let overdue_after =
            if is_stale { Some(self.timeouts.probe_delay()) } else { self.timeouts.probe_delay_when_busy(timeout) };
        let reply = session.connection.send_packed_command(command);
        let mut reply = pin!(reply.inspect(|_| self.timeouts.lengthen_if_late(started)));
        if let Some(delay) = overdue_after {
            if let Some(reply) = self.process.timeout_at(deadline.min(started + delay), reply.as_mut()).await {
                return Some(reply);
            }
            if session.health.replies() == seen {
                session.health.suspect.store(true, Ordering::Relaxed);
                self.probe.notify_one();
            }
        }
        loop {
            if let Some(reply) = self.process.timeout_at(deadline, reply.as_mut()).await {
                return Some(reply);
            }
            let replies = session.health.replies();
            if replies == seen || !self.timeouts.may_keep_waiting(timeout, started.elapsed()) {
                return None;
            }
            seen = replies;
            // The timeout counts from the last of those replies, which may have been the only one.
            let least = timeout.min(self.timeouts.when_healthy());
            deadline = Instant::now() + timeout.saturating_sub(session.health.silence()).max(least);
        }
    }

    /// Waits for the shared connection, and until its server is identified.
    pub(super) async fn identified_session(&self) -> Result<(Session, Layout), BackendError> {
        self.await_credentials().await;
        let session = self.wait_for_session(Instant::now(), self.timeouts.connect()).await?;
        let (gate, timeout) = (&self.guard.gate, self.timeouts.request());
        if gate.read(Gate::layout).is_none() {
            // An earlier attempt may have failed.
            gate.request_reading();
            self.process.timeout_at(Instant::now() + timeout, gate.until(|gate| gate.layout().is_some())).await;
        }
        let no_reply = || BackendError { maybe_applied: false, ..self.timeouts.no_reply_error(timeout) };
        Ok((session, gate.read(Gate::layout).ok_or_else(no_reply)?))
    }

    pub(super) async fn dedicated(&self, fresh: bool, wait: Duration) -> Result<Dedicated, BackendError> {
        // Fail early if the shared connection shows that the server is unreachable.
        let (session, layout) = self.identified_session().await?;
        let dial = self.route.dial_dedicated_within(self.timeouts.for_dedicated_connection());
        let connection = self.pool.take(self.process, &self.timeouts, wait, fresh, dial).await?;
        Ok(Dedicated { connection, replication: session.health.replication.clone(), layout })
    }

    pub(super) async fn ping(&self, timeout: Duration) -> Result<Pong, BackendError> {
        let started = Instant::now();
        let deadline = started + timeout;
        loop {
            let mut session = self.wait_for_session(started, timeout).await?;
            let (sent, replies) = (Instant::now(), session.health.replies());
            let reply = timeout_at(deadline, self.exchange(&mut session, &redis::cmd("PING"), timeout, deadline)).await;
            if let Ok(Some(Ok(_))) = reply {
                session.note_reply();
            }
            match reply.ok().flatten() {
                None => {
                    // This counts like the timeout of a call: a readiness probe alone must be able to detect a dead connection.
                    if timeout >= self.timeouts.when_healthy() {
                        self.note_timeout(&session, sent, replies);
                    }
                    return Err(BackendError::timed_out(timeout));
                }
                Some(Ok(Value::ServerError(error))) => return Err(classify(&error.into())),
                Some(Ok(_)) => {
                    let round_trip = sent.elapsed();
                    self.timeouts.record_reply(round_trip);
                    let info = timeout_at(deadline, info::fetch_role(&session.connection)).await.unwrap_or_default();
                    self.guard.record_cluster_mode(&info);
                    if info.role == "sentinel" {
                        return Err(sentinel::not_a_data_server());
                    }
                    return Ok(Pong { round_trip, role: info.role, guarded: self.guard.young_for() });
                }
                // A new connection may be ready in time.
                Some(Err(_)) => self.note_disconnect(&session),
            }
        }
    }
}
