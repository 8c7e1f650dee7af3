//! The [`Transport`] of a Redis server: dials, and monitors the connection until it must be replaced.

use super::state::{ServerState, Session};
use crate::backend::redis::connection::{Connected, HANDSHAKE_TIMEOUT, closed_by_server, primary::ServerDestination};
use crate::backend::redis::{
    errors::send_command, gate::Fact, info::Info, restart_guard::Identification, script::Call,
};
use crate::backend::registration;
use crate::backend::subscriptions::next_generation;
use crate::backend::supervisor::{Transport, health_check};
use crate::error::backend::{BackendError, Reason};
use crate::net::{tcp, url::Location};
use crate::runtime::events;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use futures_util::future::{FutureExt, OptionFuture};
use redis::ProtocolVersion;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The delay between dials after a permanent error such as a wrong password, and between probes of an unresponsive server.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest delay between a holder's dials. It must be back within the grace period of a server that looks new.
const HOLDER_REDIAL: Duration = Duration::from_millis(150);
/// The same if nothing listens at the address, so that a dial costs no server anything.
const HOLDER_REDIAL_IF_ABSENT: Duration = Duration::from_millis(50);
/// The longest time for which a new connection that has answered waits for the old one to answer too.
const OLD_CONNECTION_HEAD_START: Duration = Duration::from_millis(50);

/// A connection, and the identity of its server if the restart guard needed that first.
type Identified = (Connected, Option<Identification>);

impl Transport for &Arc<ServerState> {
    type Opened = Identified;

    /// If the dial takes long, the server is marked as down, so that no call waits while it continues.
    async fn dial(&mut self) -> Result<Identified, BackendError> {
        if let Some(cache) = &self.route.credentials {
            // The provider has a timeout of its own.
            cache.get().await?;
        }
        let mut dialling = pin!(self.dial_and_identify());
        let limit = self.timeouts.until_down();
        if let Ok(dialled) = timeout(limit, &mut dialling).await {
            return dialled;
        }
        let error = self.connect_timeout_error(limit);
        self.guard.on_dial_failed(&error);
        self.supervisor.mark_down(error);
        dialling.await
    }

    /// Redis locks no account, so a refused login needs no long backoff.
    async fn pause(&mut self, error: BackendError, backoff: Duration) {
        self.guard.on_dial_failed(&error);
        let is_holder = self.settings.one_url && self.client.holds_leases();
        self.route.is_awaited.store(is_holder && tcp::is_silent(&error), Ordering::Relaxed);
        let longest = match is_holder {
            false => backoff,
            true if tcp::is_refused(&error) || tcp::is_silent(&error) => HOLDER_REDIAL_IF_ABSENT,
            true => HOLDER_REDIAL,
        };
        sleep(if error.permanent { PROBE_INTERVAL } else { backoff.min(longest) }).await;
    }

    /// Uses this connection and its replacements until one breaks or the link is closed.
    async fn serve(&mut self, mut connected: Identified) {
        self.route.is_awaited.store(false, Ordering::Relaxed);
        loop {
            let (Connected { connection, driver, protocol, round_trip }, standing) = connected;
            self.timeouts.set_round_trip(round_trip);
            let mut driver_task = self.process.executor.spawn(driver);
            let session = self.new_session(connection, next_generation(), standing.as_ref());
            let serving = self.start_serving(&session, protocol, standing);
            let unresponsive;
            (connected, unresponsive) = tokio::select! {
                _ = &mut driver_task => return self.note_disconnect(&session),
                () = session.health.abandon.notified() => return,
                () = self.supervisor.closed() => return driver_task.detach(),
                replacement = self.replacement(&session) => replacement,
            };
            if unresponsive {
                drop(driver_task);
            } else {
                // Calls in flight on the old connection still get their replies. Then it closes by itself.
                driver_task.detach();
                self.pool.clear();
            }
            drop(serving);
        }
    }
}

impl ServerState {
    /// Spawns the connection task, unless it is running.
    pub(super) fn start(self: &Arc<ServerState>) -> &Arc<ServerState> {
        if !self.started.swap(true, Ordering::Relaxed) {
            self.process.spawn(self.clone().keep_connected());
        }
        self
    }

    async fn keep_connected(self: Arc<ServerState>) {
        let _following = matches!(self.route.address.location, Location::Sentinel { .. })
            .then(|| self.process.executor.spawn(self.clone().follow_sentinels()));
        self.supervisor.run(&self).await;
    }

    /// Dials, and identifies the server if the restart guard needs that before the first call.
    async fn dial_and_identify(&self) -> Result<Identified, BackendError> {
        let mut retries = 0;
        loop {
            let began = Instant::now();
            let mut connected = self.route.dial().await?;
            self.timeouts.set_login(began.elapsed());
            if !self.guard.must_identify_first() && !self.route.sentinels.lack_failover_time() {
                return Ok((connected, None));
            }
            let identity = tokio::select! {
                biased;
                identity = self.guard.identify(&connected.connection, &self.route, self.address()) => identity,
                () = &mut connected.driver => Err(closed_by_server()),
                () = sleep(HANDSHAKE_TIMEOUT) => return Err(BackendError::not_sent("the server does not answer INFO")),
            };
            match identity {
                Ok(standing) => return Ok((connected, Some(standing))),
                // This is treated like a disconnect a moment later: calls keep waiting for the next connection.
                Err(error) if !error.permanent && error.reason != Reason::ChangedUrl && retries < 3 => retries += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits for a connection that must replace the current one, because that is unresponsive (true) or leads to a replica (false).
    async fn replacement(&self, session: &Session) -> (Identified, bool) {
        let (recovered, redial, mut pending) = (|| self.recovered(session), || self.redial(session).boxed(), None);
        tokio::select! {
            connected = health_check::replacement(&self.probe, recovered, redial, &mut pending) => (connected, true),
            connected = self.redial_after_demotion(session) => (connected, false),
        }
    }

    /// The name may resolve to a new primary by now. It is tried at most once a second.
    async fn redial_after_demotion(&self, session: &Session) -> Identified {
        loop {
            let last_dial = Instant::now();
            self.demotion.noticed.notified().await;
            self.route.prefer_other_addresses();
            if !self.guard.is_cluster() {
                self.demotion.notify_others(&session.connection).await;
            }
            sleep_until(last_dial + PROBE_INTERVAL).await;
            if let Ok(connected) = self.dial_and_identify().await {
                // Discard the notifications from other calls that reached the same replica.
                let _ = self.demotion.noticed.notified().now_or_never();
                return connected;
            }
        }
    }

    /// Returns when an unresponsive server has answered a PING behind everything that was sent.
    async fn recovered(&self, session: &Session) {
        let (mut old, ping) = (session.connection.clone(), redis::cmd("PING"));
        let mut pong = pin!(async {
            if session.connection.clone().send_packed_command(&ping).await.is_err() {
                // The connection is broken, which also ends the driver.
                std::future::pending().await
            }
        });
        let is_late = timeout(PROBE_INTERVAL, &mut pong).await.is_err();
        if is_late {
            events::warn!(server = %self.address(), "the server is not responding: skipping it until it answers a health check");
            pong.await;
        }
        // Mark the server as responsive immediately: it may just have handed off a lock, and the new holder's next call must reach it.
        session.note_reply();
        // The server may have seemed unresponsive because its latency has increased.
        let started = Instant::now();
        if let Ok(Ok(_)) = timeout(PROBE_INTERVAL, old.send_packed_command(&ping)).await {
            self.timeouts.set_round_trip(started.elapsed());
        }
        session.note_reply();
        if is_late {
            events::info!(server = %self.address(), "reconnected to the server");
        }
    }

    /// Tries a new connection to an unresponsive server once a second. If the old one is suspect, the first is dialled immediately.
    async fn redial(&self, session: &Session) -> Identified {
        loop {
            let replies = session.health.replies();
            if !session.health.suspect.swap(false, Ordering::Relaxed) {
                sleep(PROBE_INTERVAL).await;
            }
            // If the old connection delivers a reply meanwhile, it is only slow, and other calls wait for its next replies.
            let is_silent = || session.health.replies() == replies;
            if is_silent()
                && let Some(connected) = self.dial_and_run_script().await
                && is_silent()
            {
                return connected;
            }
        }
    }

    /// Opens a connection on which the server answers a script, if only with an error. A server that has paused writes still completes
    /// handshakes, but a new connection to it would be as silent as the old one.
    async fn dial_and_run_script(&self) -> Option<Identified> {
        let (mut connected, identity) = self.dial_and_identify().await.ok()?;
        // A proxy needs a key to choose a server. A cluster node would redirect one without waiting for the pause.
        let key = (!self.guard.is_cluster()).then(|| self.guard.probe_key());
        let mut script = redis::cmd("EVAL");
        script.arg("return 1").arg(u8::from(key.is_some())).arg(key);
        let sent = Instant::now();
        let is_answered = tokio::select! {
            biased;
            reply = connected.connection.send_packed_command(&script) => reply.is_ok(),
            () = &mut connected.driver => false,
            () = sleep(HANDSHAKE_TIMEOUT) => false,
        };
        // When a pause ends, the server answers both connections together. The old one must win, because it has the calls.
        sleep(sent.elapsed().min(OLD_CONNECTION_HEAD_START)).await;
        is_answered.then_some((connected, identity))
    }

    /// Runs for as long as the connection is in use, and closes it if the address has moved.
    async fn follow_address(&self, session: &Session) {
        // Sentinels have `follow_sentinels`, and a cluster's link checks its URL itself.
        match &self.route.address.location {
            Location::Tcp { .. } | Location::Unix(_) => {}
            Location::Sentinel { name, .. } => {
                let replicas =
                    OptionFuture::from(session.health.replication.as_ref().map(|it| it.watch_for_replicas()));
                return tokio::join!(self.route.sentinels.warn_while_unreachable(&self.route, name), replicas).0;
            }
            _ => return,
        }
        let check = || async {
            let current = *self.run_id.locked();
            if self.guard.is_cluster() {
                Ok(ServerDestination::Current)
            } else {
                self.route.destination(current, Some(&session.connection)).await
            }
        };
        self.address_check.until_moved(self.address(), check).await;
        self.pool.clear();
        // Calls in flight are resent, because a grant from the old primary would be unknown to the new one.
        self.abandon(session);
    }

    /// Moves to another deployment whenever the URL's sentinels have. It also runs between connections, because the learned sentinels may
    /// keep reporting a primary that has been shut down.
    async fn follow_sentinels(self: Arc<ServerState>) {
        loop {
            self.address_check.until_moved(self.address(), || self.route.sentinel_destination()).await;
            self.route.sentinels.reset();
            self.pool.clear();
            if let Some(session) = self.supervisor.current() {
                self.abandon(&session);
            }
        }
    }

    /// Identifies the server unless it is `known` already, and starts to follow its replicas. Only calls that need not ask the gate
    /// are sent meanwhile.
    async fn identify(&self, session: &Session, known: Option<Info>) -> Result<Info, BackendError> {
        let info = match known {
            Some(info) => Ok(info),
            None => {
                let standing = self.guard.identify(&session.connection, &self.route, self.address()).await;
                let info = standing.map(|standing| self.on_identified(standing));
                self.notify_observer();
                info
            }
        };
        session.health.replication.iter().for_each(|replication| replication.start(info.as_ref().ok()));
        info
    }

    fn on_identified(&self, mut identification: Identification) -> Info {
        let info = std::mem::take(&mut identification.info);
        let previous = std::mem::replace(&mut *self.run_id.locked(), identification.run);
        if previous.is_some() && previous != identification.run {
            // The previous server may still be running, with the dedicated connections open.
            self.pool.clear();
        }
        self.guard.on_connected(identification, self.address());
        info
    }

    /// Makes this connection available to calls. The returned tasks keep the client registered and its channels subscribed on it.
    fn start_serving(
        self: &Arc<ServerState>,
        session: &Session,
        protocol: ProtocolVersion,
        standing: Option<Identification>,
    ) -> Vec<Task<()>> {
        // The previous connection may have confirmed a subscription after it was found broken.
        self.subscriptions.connection_lost();
        // Without INFO, only the sentinels reveal that this is another server.
        if self.route.sentinels.take_failover() && standing.as_ref().is_none_or(|it| it.run.is_none()) {
            self.guard.on_failover();
        }
        let mut tasks = Vec::new();
        let mut info = standing.map(|standing| self.on_identified(standing));
        let has_to_read = info.is_none() || self.keeps_grace_record();
        self.guard.gate.report(if has_to_read { Fact::RecordInDoubt } else { Fact::RecordShowsNoGrace });
        let (inner, current) = (self.clone(), session.clone());
        tasks.push(self.process.executor.spawn(async move {
            inner.follow_record(&current, || inner.identify(&current, info.take())).await;
        }));
        let (inner, connection, generation) = (self.clone(), session.connection.clone(), session.generation);
        let mut registering = Box::pin(async move {
            let (connection, registration) = (&connection, &inner.registration);
            let set = Call::command("SET", &[registration.key()]);
            let set = set.with((&registration.text, "PX", registration::TTL.as_millis()));
            registration.maintain(inner.address(), || send_command(connection.clone(), set.by_hash())).await
        });
        // The registration is sent before any call, so that no client holds a lock without being registered.
        if (&mut registering).now_or_never().is_none() {
            tasks.push(self.process.executor.spawn(registering));
        }
        self.may_be_sharded.fetch_or(protocol == ProtocolVersion::RESP2, Ordering::Relaxed);
        self.supervisor.offer(session.clone());
        let (inner, current) = (self.clone(), session.clone());
        tasks.push(self.process.executor.spawn(async move { inner.run_restart_guard(&current).await }));
        if let Some(cache) = self.route.credentials.clone() {
            let (inner, connection) = (self.clone(), session.connection.clone());
            tasks.push(self.process.executor.spawn(async move { inner.reauthenticate(&connection, &cache).await }));
        }
        let (inner, current) = (self.clone(), session.clone());
        tasks.push(self.process.executor.spawn(async move { inner.follow_address(&current).await }));
        let (inner, current) = (self.clone(), session.clone());
        tasks.push(self.process.executor.spawn(async move { inner.watch_evictions(&current).await }));
        if protocol != ProtocolVersion::RESP2 {
            let (inner, current) = (self.clone(), session.clone());
            tasks.push(self.process.executor.spawn(async move { inner.track_flushes(&current).await }));
        }
        self.guard.notify_holders();
        self.notify_observer();
        let (inner, connection) = (self.clone(), session.connection.clone());
        let subscribing =
            async move { inner.subscriptions.serve(&connection, protocol, generation, &inner.route.pushes).await };
        tasks.push(self.process.executor.spawn(subscribing));
        tasks
    }
}
