//! Sends calls on the shared connection and waits for their replies: timeouts, resending, and the fallback from EVALSHA to EVAL.

use super::grace_state::Phase;
use super::state::{Inner, Session};
use crate::backend::redis::errors::{Outcome, classify, connection_lost};
use crate::backend::redis::{info, sentinel};
use crate::backend::redis::{link::Dedicated, priority::Priority, reply::Reply, reply_shape::Shape, script::Call};
use crate::backend::reply::Pong;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::REQUEST_ROUND_TRIPS;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::timeout::transfer_time;
use futures_util::FutureExt;
use redis::{Pipeline, RedisResult, Value};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const NO_SCRIPTING: &str = "the server does not run Lua scripts";
/// The longest time for which an acquire waits for a grace period, with some time to read its record.
const MAX_GRACE_WAIT: Duration = Duration::from_millis(2500);

impl Inner {
    /// Lets a call that finds no connection wait for the credential provider first, unless the program has set `server_timeout`. A cloud
    /// SDK can need seconds for its first token.
    async fn await_credentials(&self) {
        if let Some(cache) = self.route.credentials.as_ref().filter(|_| !self.timeouts.is_fixed())
            && self.ready().is_none()
        {
            let _ = Box::pin(cache.get()).await;
        }
    }

    pub(super) async fn run(&self, call: &Call) -> Result<Reply, BackendError> {
        let (reply, session) = self.send(call).await?;
        confirm(&session, call, reply).await
    }

    /// Returns the primary's reply, and the connection on which it came.
    async fn send(&self, call: &Call) -> Result<(Reply, Session), BackendError> {
        self.await_credentials().await;
        let _permit = if self.is_reachable() {
            Some(self.waiting_calls.admit(&self.supervisor.admission, call).await)
        } else {
            None
        };
        let mut started = Instant::now();
        let allowance = transfer_time(call.payload_size())
            + self.timeouts.in_flight_allowance(self.supervisor.admission.in_flight());
        let timeout = self.timeouts.for_request(call.new_lease_ttl, call.background);
        let mut deadline = started + timeout + allowance;
        let (mut sent, mut eval) = (false, self.lacks_evalsha.load(Ordering::Relaxed).then(|| call.with_source()));
        // A call that cannot be resent needs a connection that is known to be alive, so a stale one is checked with PING first.
        let mut is_verified = !call.at_most_once;
        let (mut grace_deadline, mut held_back, mut is_first) = (None, Duration::ZERO, true);
        let mut grace_end = || {
            let now = Instant::now();
            Some(*grace_deadline.get_or_insert(now + call.urgency.max_delay(MAX_GRACE_WAIT, now)))
                .filter(|end| now < *end)
        };
        loop {
            let ready = match self.ready() {
                Some(ready) => ready,
                None => {
                    // A new lease's TTL runs from before the connection.
                    for deadline in call.urgency.deadline.into_iter().chain(call.new_lease_ttl.map(|ttl| started + ttl))
                    {
                        self.note_deadline(deadline, REQUEST_ROUND_TRIPS);
                    }
                    let ready = self.wait_for_session(started, self.timeouts.connect()).await;
                    if !sent {
                        deadline = Instant::now() + self.timeouts.after_connect(started.elapsed()) + allowance;
                    }
                    ready
                }
            };
            if sent {
                deadline = deadline.max(Instant::now() + self.timeouts.for_resend(started.elapsed()) + allowance);
            }
            let mut session =
                ready.map_err(|error| BackendError { maybe_applied: error.maybe_applied || sent, ..error })?;
            self.guard
                .check_acquire(call.new_lease_ttl, &self.route)
                .map_err(|error| BackendError { maybe_applied: sent, ..error })?;
            if self.doubts_server(call) {
                let refusal = Box::pin(self.refuse_early(&session, deadline)).await;
                refusal.map_err(|error| BackendError { maybe_applied: sent, ..error })?;
            }
            let (grace, now) = (&session.health.grace, Instant::now());
            let (phase, checks_record) = call
                .new_lease_ttl
                .map_or((Phase::Over, false), |_| grace.before_acquire(std::mem::take(&mut is_first)));
            if (phase == Phase::Running || (phase == Phase::Unknown && eval.is_some()))
                && let Some(end) = grace_end()
            {
                let began = SystemClock.now();
                Box::pin(grace.wait(self.process, end)).await;
                let waited = now.elapsed();
                (started, deadline) = (started + waited, deadline + waited);
                held_back += if sent { Duration::ZERO } else { SystemClock.now().since(began) };
                continue;
            }
            if let Some(replication) =
                session.health.replication.as_ref().filter(|_| call.needs_replicas && !call.is_poll)
            {
                replication.refresh(now);
                if call.priority == Priority::Write && replication.may_refuse() {
                    Box::pin(replication.admit(call.first_key().unwrap_or_default())).await?;
                    (started, deadline) = (started + now.elapsed(), deadline + now.elapsed());
                }
            }
            let replies = session.health.replies();
            let is_ping = !is_verified && session.is_stale(&self.timeouts);
            let command = if is_ping { &redis::cmd("PING") } else { eval.as_ref().unwrap_or(call.by_hash()) };
            let reply = if checks_record {
                Box::pin(self.exchange_and_check_record(&mut session, command, timeout, deadline)).await
            } else {
                self.exchange(&mut session, command, timeout, deadline).await
            };
            match reply {
                None => {
                    self.note_timeout(&session, started, replies);
                    let error = self.timeouts.no_reply_error(timeout + allowance);
                    return Err(BackendError { maybe_applied: error.maybe_applied && !is_ping, ..error });
                }
                Some(reply) if is_ping => match self.check_reply(&session, Shape::of_command("PING"), reply) {
                    Outcome::Disconnected => self.note_disconnect(&session),
                    Outcome::Failed(error) if error.code.is_empty() => {
                        return Err(BackendError { maybe_applied: false, ..error });
                    }
                    _ => {
                        session.note_reply();
                        is_verified = true;
                    }
                },
                Some(reply) => match self.check_reply(&session, call.shape(), reply) {
                    Outcome::Value(value) => {
                        session.note_reply();
                        if self.timeouts.is_distant() {
                            self.timeouts.record_reply(started.elapsed());
                        }
                        if self.doubts_server(call) {
                            Box::pin(self.refuse_late(Instant::now() + timeout)).await?;
                        }
                        let reply = Reply { value, resent: sent, held_back };
                        if call.new_lease_ttl.is_some()
                            && reply.is_success()
                            && session.health.grace.is_pending()
                            && let Some(end) = grace_end()
                        {
                            Box::pin(session.health.grace.wait(self.process, end)).await;
                        }
                        return Ok((reply, session));
                    }
                    Outcome::NoScript(_) if eval.is_some() => return Err(BackendError::outcome_unknown(NO_SCRIPTING)),
                    Outcome::NoScript(lacks_evalsha) => {
                        session.note_reply();
                        self.lacks_evalsha.fetch_or(lacks_evalsha, Ordering::Relaxed);
                        eval = Some(call.with_source());
                    }
                    // The token has expired, and the server has kept the connection open: log in on a new one.
                    Outcome::Failed(error) if error.code == "NOAUTH" && self.route.credentials.is_some() => {
                        self.abandon(&session);
                        return Err(BackendError { permanent: false, maybe_applied: sent, ..error });
                    }
                    Outcome::Failed(error) => {
                        session.note_reply();
                        self.note_error(&error);
                        let error = sentinel::detect_sentinel(&mut session.connection, error).await;
                        return Err(BackendError { maybe_applied: error.maybe_applied || sent, ..error });
                    }
                    Outcome::Disconnected => {
                        sent = true;
                        self.note_disconnect(&session);
                        if call.at_most_once {
                            return Err(connection_lost());
                        }
                    }
                },
            }
        }
    }

    pub(super) async fn run_asking(&self, call: &Call) -> Result<Reply, BackendError> {
        let mut session = self.wait_for_session(Instant::now(), self.timeouts.connect()).await?;
        self.guard.check_acquire(call.new_lease_ttl, &self.route)?;
        let timeout = self.timeouts.request() + transfer_time(call.payload_size());
        // Both go in one write, because ASKING applies to the next command on the connection, whoever sends it.
        let mut pipeline = Pipeline::with_capacity(2);
        pipeline.add_command(redis::cmd("ASKING")).add_command(call.with_source());
        let reply = session.connection.send_packed_commands(&pipeline, 0, 2);
        let Some(reply) = self.process.timeout_at(Instant::now() + timeout, reply).await else {
            return Err(self.timeouts.no_reply_error(timeout));
        };
        match self.check_reply(&session, call.shape(), reply.map(|mut values| values.pop().unwrap_or(Value::Nil))) {
            Outcome::Value(value) => {
                session.note_reply();
                if self.doubts_server(call) {
                    Box::pin(self.refuse_late(Instant::now() + timeout)).await?;
                }
                confirm(&session, call, Reply::new(value)).await
            }
            Outcome::Failed(error) => Err(error),
            Outcome::NoScript(_) => Err(BackendError::outcome_unknown(NO_SCRIPTING)),
            Outcome::Disconnected => Err(connection_lost()),
        }
    }

    /// Like [`Inner::exchange`], and finds out in the same round trip whether the server has evicted keys that were in use.
    async fn exchange_and_check_record(
        &self,
        session: &mut Session,
        command: &redis::Cmd,
        timeout: Duration,
        deadline: Instant,
    ) -> Option<RedisResult<Value>> {
        let same_session = session.clone();
        let check = self.process.timeout_at(deadline, self.has_lost_record(&same_session));
        tokio::join!(biased; self.exchange(session, command, timeout, deadline), check).0
    }

    /// Sends a command, and returns `None` if no reply arrives by `deadline`. Replies arrive in order, so the deadline is extended while
    /// those to earlier calls keep arriving.
    async fn exchange(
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

    pub(super) async fn dedicated(&self, fresh: bool, wait: Duration) -> Result<Dedicated, BackendError> {
        self.await_credentials().await;
        // Fail early if the shared connection shows that the server is unreachable.
        let session = self.wait_for_session(Instant::now(), self.timeouts.connect()).await?;
        let dial = self.route.dial_dedicated_within(self.timeouts.for_dedicated_connection());
        let connection = self.pool.take(self.process, &self.timeouts, wait, fresh, dial).await?;
        Ok((connection, session.health.replication.clone()))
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

/// Returns the primary's reply once the replicas have what `call` has written.
async fn confirm(session: &Session, call: &Call, reply: Reply) -> Result<Reply, BackendError> {
    let replication = session.health.replication.as_ref().filter(|_| call.needs_replicas);
    let Some(replication) = replication else { return Ok(reply) };
    if !reply.is_success() {
        replication.expect_wait();
        return Ok(reply);
    }
    if call.is_poll {
        replication.refresh(Instant::now());
    }
    if replication.is_needed() {
        let done = if call.priority == Priority::Write { "written" } else { "granted" };
        Box::pin(replication.confirm(call.first_key().unwrap_or_default(), call.urgency, done)).await?;
    }
    Ok(reply)
}
