//! The steps of one call on the shared connection: get a connection, pass the gate and the replicas, send, and handle the reply.
//!
//! After any wait, and before a resend, the steps begin again, because the connection or the gate may have changed.

use super::state::{ServerState, Session};
use super::turn_queue::Progress;
use crate::backend::redis::errors::{Outcome, connection_lost};
use crate::backend::redis::gate::{Gate, GateDecision, GateRequest};
use crate::backend::redis::{layout::Layout, replication::Replication};
use crate::backend::redis::{priority::Priority, reply::Reply, reply_shape::Shape, script::Call, sentinel};
use crate::backend::supervisor::admission::Permit;
use crate::error::backend::{BackendError, Reason};
use crate::net::adaptive_timeout::REQUEST_ROUND_TRIPS;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::timeout::transfer_time;
use redis::{Cmd, Pipeline, RedisResult, Value};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::time::Instant;

const NO_SCRIPTING: &str = "the server does not run Lua scripts";

/// Why a call goes to this server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Routing {
    Owner,
    /// A cluster node has redirected it with ASK, so it must follow an ASKING.
    Asking,
}

/// One call on its way to one server.
pub(super) struct Sending<'a> {
    server: &'a ServerState,
    call: &'a Call,
    routing: Routing,
    permit: Option<Permit>,
    /// The start of its timeout. Waiting for the gate or the replicas moves it.
    started: Instant,
    deadline: Instant,
    timeout: Duration,
    /// Extra time for its size, and for the calls ahead of it.
    allowance: Duration,
    /// The command with the script's source, if the server has not cached that.
    with_source: Option<Cmd>,
    /// An earlier copy may have run, such as one on a connection that broke.
    was_sent: bool,
    /// A copy has failed in a list, possibly after a part of its work.
    has_failed: bool,
    /// A call that cannot be resent needs a connection that is known to be alive, so a stale one is checked with PING first.
    needs_live_connection: bool,
    first_asked_gate: Option<Instant>,
    held_back: Duration,
}

impl ServerState {
    /// Runs a call, and returns the primary's reply once the replicas have what it has written.
    pub(super) fn run(&self, call: &Call) -> impl Future<Output = Result<Reply, BackendError>> {
        self.run_routed(call, Routing::Owner)
    }

    /// The same for a call that another cluster node has redirected with ASK.
    pub(super) fn run_asking(&self, call: &Call) -> impl Future<Output = Result<Reply, BackendError>> {
        self.run_routed(call, Routing::Asking)
    }

    async fn run_routed(&self, call: &Call, routing: Routing) -> Result<Reply, BackendError> {
        self.await_credentials().await;
        Sending::new(self, call, routing, self.admit(call).await, Progress::default()).run().await
    }

    /// Waits for the call's permit, unless it is about to fail anyway.
    pub(super) async fn admit(&self, call: &Call) -> Option<Permit> {
        if self.is_reachable() { Some(self.waiting_calls.admit(&self.supervisor.admission, call).await) } else { None }
    }
}

impl<'a> Sending<'a> {
    pub(super) fn new(
        server: &'a ServerState,
        call: &'a Call,
        routing: Routing,
        permit: Option<Permit>,
        progress: Progress,
    ) -> Sending<'a> {
        let (started, timeouts) = (progress.started.unwrap_or_else(Instant::now), &server.timeouts);
        let timeout = timeouts.for_request(call.new_lease_ttl, call.background);
        let allowance =
            transfer_time(call.payload_size()) + timeouts.in_flight_allowance(server.supervisor.admission.in_flight());
        let needs_source =
            progress.needs_source || routing == Routing::Asking || server.lacks_evalsha.load(Ordering::Relaxed);
        Sending {
            server,
            call,
            routing,
            permit,
            started,
            deadline: started + timeout + allowance,
            timeout,
            allowance,
            with_source: needs_source.then(|| call.with_source()),
            was_sent: progress.was_sent,
            has_failed: progress.has_failed,
            needs_live_connection: call.at_most_once,
            first_asked_gate: None,
            held_back: Duration::ZERO,
        }
    }

    pub(super) fn progress(&self) -> Progress {
        let Sending { started, was_sent, has_failed, .. } = *self;
        Progress { started: Some(started), was_sent, has_failed, needs_source: self.with_source.is_some() }
    }

    /// Returns the primary's reply once the replicas have what the call has written.
    pub(super) async fn run(mut self) -> Result<Reply, BackendError> {
        let result = self.send().await;
        self.permit = None;
        let (reply, session) =
            result.map_err(|error| BackendError { maybe_applied: error.maybe_applied || self.was_sent, ..error })?;
        confirm(session.health.replication.as_ref(), self.call, reply).await
    }

    /// Like [`Sending::send`], but returns `None` where that would wait or send the call again.
    pub(super) async fn try_once(&mut self) -> Result<Option<(Reply, Session)>, BackendError> {
        let Some(Ok(mut session)) = self.server.ready() else { return Ok(None) };
        let request = self.gate_request(&session);
        if self.held_at_gate(&request).is_some() || self.prepare_replicas(&session) || self.must_check(&session) {
            return Ok(None);
        }
        Ok(self.attempt(&mut session, request).await?.map(|reply| (reply, session)))
    }

    /// Returns the primary's reply, and the connection on which it came. The rare steps are boxed, to keep this future small.
    async fn send(&mut self) -> Result<(Reply, Session), BackendError> {
        let server = self.server;
        loop {
            let mut session = match server.ready() {
                Some(ready) => ready?,
                None => Box::pin(self.wait_for_connection()).await?,
            };
            if self.was_sent {
                let least = server.timeouts.for_resend(self.started.elapsed()) + self.allowance;
                self.deadline = self.deadline.max(Instant::now() + least);
            }
            let request = self.gate_request(&session);
            if let Some(request) = self.held_at_gate(&request) {
                Box::pin(self.wait_at_gate(&session, request)).await?;
                continue;
            }
            if self.prepare_replicas(&session) {
                Box::pin(self.wait_for_replicas(&session)).await?;
            }
            if self.must_check(&session) {
                Box::pin(self.check_connection(&mut session)).await?;
                continue;
            }
            server.end_turn();
            if let Some(reply) = self.attempt(&mut session, request).await? {
                return Ok((reply, session));
            }
        }
    }

    /// Sends the call once. Returns `None` if it must be sent again.
    async fn attempt(
        &mut self,
        session: &mut Session,
        request: Option<GateRequest>,
    ) -> Result<Option<Reply>, BackendError> {
        let (server, call) = (self.server, self.call);
        let flushed_at = server.guard.flushed_at();
        let outcome = self.exchange(session).await?;
        let Outcome::Value(value) = outcome else {
            Box::pin(self.prepare_resend(session, outcome)).await?;
            return Ok(None);
        };
        session.note_reply();
        if server.timeouts.is_distant() {
            server.timeouts.record_reply(self.started.elapsed());
        }
        let reply = Reply { value, resent: self.was_sent || self.has_failed, held_back: self.held_back };
        if let Some(request) =
            request.filter(|_| call.new_lease_ttl.is_some() && (call.count > 1 || reply.is_success()))
            && let Some(waited) = self.hold_grant(session, &request).await
            && server.guard.flushed_at() > flushed_at
        {
            // The flush may have deleted this grant, and a former holder may have restored its lock since. A repeated request finds out.
            self.postpone(waited);
            self.was_sent = true;
            return Ok(None);
        }
        Ok(Some(reply))
    }

    /// Returns `request` unless the gate grants it.
    fn held_at_gate<'r>(&self, request: &'r Option<GateRequest>) -> Option<&'r GateRequest> {
        request.as_ref().filter(|request| self.server.guard.ask(request, &self.server.route) != GateDecision::Grant)
    }

    fn must_check(&self, session: &Session) -> bool {
        self.needs_live_connection && session.is_stale(&self.server.timeouts)
    }

    async fn wait_for_connection(&mut self) -> Result<Session, BackendError> {
        let (server, call) = (self.server, self.call);
        // A new lease's TTL runs from before the connection. The gate takes one more round trip, to identify the server.
        for deadline in call.urgency.deadline.into_iter().chain(call.new_lease_ttl.map(|ttl| self.started + ttl)) {
            server.note_deadline(deadline, REQUEST_ROUND_TRIPS + 1);
        }
        let session = server.wait_for_session(self.started, server.timeouts.connect()).await?;
        if !self.was_sent {
            self.deadline = Instant::now() + server.timeouts.after_connect(self.started.elapsed()) + self.allowance;
        }
        Ok(session)
    }

    /// Returns `None` if the call need not ask the gate.
    fn gate_request(&mut self, session: &Session) -> Option<GateRequest> {
        let (server, call) = (self.server, self.call);
        let may_be_proxy = || server.guard.gate.read(Gate::layout).is_none_or(|layout| layout == Layout::Proxy);
        let needs_one_machine = call.needs_one_machine || (call.at_most_once && may_be_proxy() && call.spans_shards());
        if call.new_lease_ttl.is_none() && !call.needs_safe_server && !needs_one_machine {
            return None;
        }
        let is_first = self.first_asked_gate.is_none();
        let asked = *self.first_asked_gate.get_or_insert_with(Instant::now);
        let request = GateRequest {
            lease_ttl: call.new_lease_ttl,
            needs_safe_server: call.needs_safe_server,
            needs_one_machine,
            asked,
            reply_due: asked.max(session.opened) + self.timeout + self.allowance,
            deadline: call.urgency.deadline,
            // A waiter's requests and claims are repeated by its queue, where it keeps its place meanwhile.
            prefers_refusal: call.background || call.priority == Priority::Renewal || !server.settings.one_url,
        };
        if is_first {
            server.guard.gate.refresh_for(&request);
        }
        Some(request)
    }

    /// Fails if the gate refuses the call. Otherwise waits until asking again makes sense.
    async fn wait_at_gate(&mut self, session: &Session, request: &GateRequest) -> Result<(), BackendError> {
        let server = self.server;
        let changed = server.guard.gate.changed();
        let end = match server.guard.ask(request, &server.route) {
            GateDecision::Grant => return Ok(()),
            GateDecision::WaitUntil(end) => end,
            // Only the sender knows the timeout, which the message must name.
            GateDecision::Refuse(error) if error.reason == Reason::NoAnswer => {
                return Err(BackendError { maybe_applied: false, ..server.timeouts.no_reply_error(self.timeout) });
            }
            GateDecision::Refuse(error) => return Err(error),
        };
        let (began, began_on_lease_clock, replies) = (Instant::now(), SystemClock.now(), session.health.replies());
        // Calls that need not wait must not run out of permits.
        self.permit = None;
        if server.is_current(session)
            && server.process.timeout_at(end, changed).await.is_none()
            && end == request.reply_due
        {
            server.note_timeout(session, began, replies);
        }
        self.permit = server.admit(self.call).await;
        self.postpone(began.elapsed());
        // In a quorum, the lease starts with the requests to the other servers.
        if !self.was_sent && server.settings.one_url {
            self.held_back += SystemClock.now().since(began_on_lease_clock);
        }
        Ok(())
    }

    /// Holds a grant back if the server turns out to have lost keys, so that a former holder of the lock is notified first. Returns
    /// for how long, if it did.
    async fn hold_grant(&self, session: &Session, request: &GateRequest) -> Option<Duration> {
        let (server, gate) = (self.server, &self.server.guard.gate);
        let end = || gate.read(|gate| gate.wait_for_record(request, Instant::now()));
        end()?;
        Box::pin(async {
            let began = Instant::now();
            loop {
                let changed = gate.changed();
                let Some(end) = end().filter(|_| server.is_current(session)) else { return Some(began.elapsed()) };
                server.process.timeout_at(end, changed).await;
            }
        })
        .await
    }

    /// Has the replicas listed if the call needs them. Returns whether it must wait for them before it is sent.
    fn prepare_replicas(&self, session: &Session) -> bool {
        let call = self.call;
        let replication = session.health.replication.as_ref().filter(|_| call.needs_replicas && !call.is_poll);
        replication.is_some_and(|replication| {
            replication.refresh(Instant::now());
            call.priority == Priority::Write && replication.may_refuse()
        })
    }

    async fn wait_for_replicas(&mut self, session: &Session) -> Result<(), BackendError> {
        let began = Instant::now();
        if let Some(replication) = &session.health.replication {
            replication.admit(self.call.first_key().unwrap_or_default()).await?;
        }
        self.postpone(began.elapsed());
        Ok(())
    }

    /// Keeps a wait from counting towards the timeout.
    fn postpone(&mut self, waited: Duration) {
        self.started += waited;
        self.deadline += waited;
    }

    /// Sends PING. If the connection turns out to be broken, the call may wait for the next one.
    async fn check_connection(&mut self, session: &mut Session) -> Result<(), BackendError> {
        let (server, replies, ping) = (self.server, session.health.replies(), redis::cmd("PING"));
        let reply = server.exchange(session, &ping, self.timeout, self.deadline).await;
        let reply = reply.ok_or_else(|| BackendError { maybe_applied: false, ..self.on_timeout(session, replies) })?;
        match server.check_reply(session, Shape::of_command("PING"), reply) {
            Outcome::Disconnected => server.note_disconnect(session),
            Outcome::Failed(error) if error.code.is_empty() => {
                return Err(BackendError { maybe_applied: false, ..error });
            }
            _ => {
                session.note_reply();
                self.needs_live_connection = false;
            }
        }
        Ok(())
    }

    /// Sends the call once, and classifies the reply.
    async fn exchange(&self, session: &mut Session) -> Result<Outcome, BackendError> {
        let (server, replies) = (self.server, session.health.replies());
        let command = self.with_source.as_ref().unwrap_or(self.call.by_hash());
        let checks_record = self.call.new_lease_ttl.is_some() && server.guard.gate.read(|gate| gate.checks_record());
        let reply = if checks_record || self.routing == Routing::Asking {
            Box::pin(self.exchange_with_extras(session, command, checks_record)).await
        } else {
            server.exchange(session, command, self.timeout, self.deadline).await
        };
        let reply = reply.ok_or_else(|| self.on_timeout(session, replies))?;
        Ok(server.check_reply(session, self.call.shape(), reply))
    }

    /// Sends ASKING ahead of `command` if it was redirected, and reads the record behind it if `checks_record`, all in one round trip.
    async fn exchange_with_extras(
        &self,
        session: &mut Session,
        command: &Cmd,
        checks_record: bool,
    ) -> Option<RedisResult<Value>> {
        let (server, same_session) = (self.server, session.clone());
        let reply = async {
            if self.routing == Routing::Owner {
                return server.exchange(session, command, self.timeout, self.deadline).await;
            }
            // Both go in one write, because ASKING applies to the next command on the connection, whoever sends it.
            let mut pipeline = Pipeline::with_capacity(2);
            pipeline.add_command(redis::cmd("ASKING")).add_command(command.clone());
            let replies = session.connection.send_packed_commands(&pipeline, 0, 2);
            let replies = server.process.timeout_at(self.deadline, replies).await?;
            Some(replies.map(|mut values| values.pop().unwrap_or(Value::Nil)))
        };
        let check = async {
            if checks_record {
                server.process.timeout_at(self.deadline, server.has_lost_record(&same_session)).await;
            }
        };
        tokio::join!(biased; reply, check).0
    }

    /// `replies` is the connection's reply count from before the request.
    fn on_timeout(&self, session: &Session, replies: u64) -> BackendError {
        self.server.note_timeout(session, self.started, replies);
        self.server.timeouts.no_reply_error(self.timeout + self.allowance)
    }

    /// Handles an outcome other than a value. Fails unless the call can be sent again.
    async fn prepare_resend(&mut self, session: &mut Session, outcome: Outcome) -> Result<(), BackendError> {
        let server = self.server;
        match outcome {
            Outcome::Value(_) => {}
            Outcome::NoScript(_) if self.with_source.is_some() => {
                return Err(BackendError::outcome_unknown(NO_SCRIPTING));
            }
            Outcome::NoScript(lacks_evalsha) => {
                session.note_reply();
                server.lacks_evalsha.fetch_or(lacks_evalsha, Ordering::Relaxed);
                self.with_source = Some(self.call.with_source());
            }
            // The token has expired, and the server has kept the connection open: log in on a new one.
            Outcome::Failed(error) if error.code == "NOAUTH" && server.route.credentials.is_some() => {
                server.abandon(session);
                return Err(BackendError { permanent: false, maybe_applied: false, ..error });
            }
            Outcome::Failed(error) => {
                session.note_reply();
                server.note_error(&error);
                return Err(sentinel::detect_sentinel(&mut session.connection, error).await);
            }
            Outcome::Disconnected => {
                self.was_sent = true;
                server.note_disconnect(session);
                if self.call.at_most_once {
                    return Err(connection_lost());
                }
            }
        }
        Ok(())
    }
}

/// Returns the primary's reply once the replicas have what `call` has written.
pub(super) async fn confirm(
    replication: Option<&Arc<Replication>>,
    call: &Call,
    reply: Reply,
) -> Result<Reply, BackendError> {
    let Some(replication) = replication.filter(|_| call.needs_replicas) else { return Ok(reply) };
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
