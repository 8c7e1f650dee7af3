//! The life of a connection: one task dials, watches and dials again, until the link is closed.

use super::{Inner, State, Up};
use crate::backend::redis::connection::dial::{Dialled, ENTRY};
use crate::backend::redis::reply::answer;
use crate::backend::redis::restart_guard::Standing;
use crate::backend::redis::script::Call;
use crate::backend::registration;
use crate::backend::subscriptions::generation;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::FIRST_CONTACT;
use crate::runtime::events;
use crate::runtime::executor::Task;
use futures_util::FutureExt;
use redis::ProtocolVersion;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Pauses between dials of a server that refuses or closes: the first, and the longest in its first second. Later they are a tenth of
/// the time that it has been away, up to [`PROBE_EVERY`]: many clients may be waiting for it.
pub(crate) const REDIAL: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(100));
/// Pause between dials of a server that refuses us for good (password) or has been away for long, and between probes of a silent one.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// A connection, and what the server has said of itself, if it was asked first.
type Reached = (Dialled, Option<Standing>);

impl Inner {
    /// Dials, watches and dials again until the link is closed.
    pub(crate) async fn keep_connected(self: Arc<Inner>) {
        let mut closed = self.state.subscribe();
        let mut pause = REDIAL.0;
        let mut down = None;
        loop {
            let dialled = tokio::select! {
                dialled = self.dial(&mut down) => dialled,
                _ = closed.wait_for(|s| matches!(s, State::Closed)) => return,
            };
            let began = Instant::now();
            match dialled {
                Ok(made) => {
                    if down.take().is_some() {
                        events::info!(server = %self.shown, "reconnected to the server");
                    }
                    if !self.watch(made).await {
                        return;
                    }
                    // One that breaks as soon as it is made is no better than one that refuses.
                    if began.elapsed() > PROBE_EVERY {
                        pause = REDIAL.0;
                        continue;
                    }
                    sleep(pause).await;
                }
                Err(failure) => {
                    let rest = if failure.permanent { PROBE_EVERY } else { pause };
                    self.tell_down(&mut down, failure);
                    tokio::select! {
                        _ = sleep(rest) => {}
                        _ = closed.wait_for(|s| matches!(s, State::Closed)) => return,
                    }
                }
            }
            let away = down.map_or(Duration::ZERO, |since: Instant| since.elapsed());
            pause = (pause * 2).min((away / 10).clamp(REDIAL.1, PROBE_EVERY));
        }
    }

    /// Makes a connection. One that takes long may yet come, but nobody waits for it.
    async fn dial(&self, down: &mut Option<Instant>) -> Result<Reached, BackendError> {
        if let Some(cache) = &self.route.credentials {
            // The provider has a timeout of its own.
            cache.get().await?;
        }
        let mut dialling = pin!(self.reach());
        match timeout(FIRST_CONTACT, &mut dialling).await {
            Ok(dialled) => dialled,
            Err(_) => {
                self.tell_down(down, self.unconnected(FIRST_CONTACT));
                dialling.await
            }
        }
    }

    /// A connection to a server that has said who it is, if that matters.
    async fn reach(&self) -> Result<Reached, BackendError> {
        let mut broken = 0;
        loop {
            let mut made = self.route.dial().await?;
            if !self.guard.asks_first() {
                return Ok((made, None));
            }
            let met = tokio::select! {
                biased;
                met = self.guard.meet(&made.connection, &self.route, &self.shown) => met,
                () = &mut made.driver => Err(BackendError::not_sent("the server closed the connection")),
                () = sleep(ENTRY) => return Err(BackendError::not_sent("the server does not answer INFO")),
            };
            match met {
                Ok(standing) => return Ok((made, Some(standing))),
                // As if it had broken a moment later: calls go on waiting for the next one.
                Err(failure) if !failure.permanent && broken < 3 => broken += 1,
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Lets calls fail at once; warns if this is new. `down`: since when.
    fn tell_down(&self, down: &mut Option<Instant>, failure: BackendError) {
        if down.is_none() {
            *down = Some(Instant::now());
            let message = crate::error::summary::connect_failure(&self.shown, &failure.cause);
            events::warn!(server = %self.shown, cause = %failure.cause, "{message}");
        }
        self.guard.disconnected();
        self.set(State::Down(BackendError { maybe_applied: false, ..failure }));
    }

    /// Serves on one connection after the other until one breaks (true) or the link is closed (false).
    async fn watch(self: &Arc<Inner>, mut made: Reached) -> bool {
        let mut closed = self.state.subscribe();
        loop {
            let (Dialled { connection, driver, protocol, round_trip }, standing) = made;
            self.patience.measured(round_trip);
            let mut driving = self.process.tasks.start(driver);
            let up = Up::new(connection, generation(), standing.as_ref().and_then(|standing| standing.run));
            let serving = self.serve(&up, protocol, standing);
            let silent;
            (made, silent) = tokio::select! {
                _ = &mut driving => {
                    self.broken(&up);
                    return true;
                }
                () = up.life.abandon.notified() => return true,
                _ = closed.wait_for(|s| matches!(s, State::Closed)) => {
                    driving.detach();
                    return false;
                }
                replacement = self.replacement(&up) => replacement,
            };
            if silent {
                drop(driving);
            } else {
                // What is under way there is still answered; then it closes by itself.
                driving.detach();
                self.exclusive.forget();
            }
            drop(serving);
        }
    }

    /// A connection that is to take over, once there is one: because the old one is silent (true), or because it leads to a
    /// replica. The primary may have another address by then, which is looked for once a second at most.
    async fn replacement(&self, up: &Up) -> (Reached, bool) {
        let mut looked = Instant::now();
        loop {
            let elsewhere = async {
                self.demotion.noticed.notified().await;
                if !self.guard.is_cluster() {
                    self.demotion.notify_others(&up.connection).await;
                }
                sleep_until(looked + PROBE_EVERY).await;
                self.reach().await
            };
            tokio::select! {
                () = self.probe.notified() => {
                    if let Some(made) = self.ask_again(up).await {
                        return (made, true);
                    }
                }
                dialled = elsewhere => {
                    looked = Instant::now();
                    if let Ok(made) = dialled {
                        // Others may have met it, too.
                        let _ = self.demotion.noticed.notified().now_or_never();
                        return (made, false);
                    }
                }
            }
        }
    }

    /// Probes a silent server: by a PING behind everything that was sent, and once a second by a new connection, which is given
    /// if it answers first. If the old one had rested, the first of them is made at once.
    async fn ask_again(&self, up: &Up) -> Option<Reached> {
        let (mut old, answers) = (up.connection.clone(), up.life.answers.load(Ordering::Relaxed));
        let ping = redis::cmd("PING");
        let answered = async {
            if old.send_packed_command(&ping).await.is_err() {
                // It has met a broken connection, which ends the driver too.
                std::future::pending().await
            }
        };
        let dialled = async {
            loop {
                if !up.life.doubted.swap(false, Ordering::Relaxed) {
                    sleep(PROBE_EVERY).await;
                }
                if let Ok(made) = self.reach().await {
                    return made;
                }
            }
        };
        let warned = AtomicBool::new(false);
        let warning = async {
            sleep(PROBE_EVERY).await;
            warned.store(true, Ordering::Relaxed);
            events::warn!(server = %self.shown, "the server is not responding: skipping it until it answers a health check");
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = answered => {}
            () = warning => {}
            made = dialled => {
                // Unless the old one has answered somebody meanwhile: it is slow, and others wait for its next answers.
                if up.life.answers.load(Ordering::Relaxed) == answers {
                    return Some(made);
                }
            }
        }
        // At once: it may just have handed a lock to somebody, whose next call must reach it.
        up.answered();
        // It may have been silent because it is further away than it was.
        let began = Instant::now();
        if let Ok(Ok(_)) = timeout(PROBE_EVERY, old.send_packed_command(&ping)).await {
            self.patience.measured(began.elapsed());
        }
        up.answered();
        if warned.into_inner() {
            events::info!(server = %self.shown, "reconnected to the server");
        }
        None
    }

    /// Lets calls use this connection; keeps the client registered and its channels subscribed on it until the result
    /// is dropped.
    fn serve(self: &Arc<Inner>, up: &Up, protocol: ProtocolVersion, standing: Option<Standing>) -> Vec<Task<()>> {
        // The one before may have confirmed a subscription after it was found broken.
        self.channels.forget_connection();
        let mut tasks = Vec::new();
        let met = standing.map(|standing| self.guard.adopt(standing, &self.shown)).is_some();
        if !met {
            let (inner, connection) = (self.clone(), up.connection.clone());
            tasks.push(self.process.tasks.start(async move {
                if let Ok(standing) = inner.guard.meet(&connection, &inner.route, &inner.shown).await {
                    inner.guard.adopt(standing, &inner.shown);
                }
                inner.notify_observer();
            }));
        }
        let (inner, connection, generation) = (self.clone(), up.connection.clone(), up.generation);
        let mut registering = Box::pin(async move {
            let connection = &connection;
            let registration = &inner.registration;
            let set = Call::command("SET", &[registration.key()], vec![]).with((
                &registration.text,
                "PX",
                registration::TTL.as_millis(),
            ));
            registration.keep(&inner.shown, || answer(connection.clone(), set.short())).await
        });
        // Sent before any call, so that nobody holds a lock unregistered.
        if (&mut registering).now_or_never().is_none() {
            tasks.push(self.process.tasks.start(registering));
        }
        self.set(State::Up(up.clone()));
        let (inner, connection) = (self.clone(), up.connection.clone());
        tasks.push(self.process.tasks.start(async move { inner.guard_connection(&connection).await }));
        if let Some(cache) = self.route.credentials.clone() {
            let (inner, connection) = (self.clone(), up.connection.clone());
            tasks.push(self.process.tasks.start(async move { inner.reauthenticate(&connection, &cache).await }));
        }
        self.guard.tell();
        self.notify_observer();
        let (inner, connection) = (self.clone(), up.connection.clone());
        tasks.push(
            self.process.tasks.start(async move {
                inner.channels.serve(&connection, protocol, generation, &inner.route.pushes).await
            }),
        );
        tasks
    }
}
