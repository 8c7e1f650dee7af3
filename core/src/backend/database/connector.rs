//! Maintains the connection to a database: connects when it is needed, and moves to the next node when one fails.

use super::login_backoff::{AFTER_FAILURE, LOGIN_TIMEOUT, not_connected};
use super::login_race::{self, AllFailed, Previous};
use super::move_watch::MoveWatch;
use super::replacement::Overdue;
use super::{CALL_TIMEOUT, Database, DatabaseSession, DbResult};
use crate::backend::subscriptions::{SubscriptionState, Subscriptions, next_generation};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::runtime::events;
use futures_util::FutureExt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(super) struct Connector<S> {
    database: Arc<Database>,
    state: watch::Sender<State<S>>,
    backoff_ended: Notify,
    pub subscriptions: Arc<Subscriptions>,
}

enum State<S> {
    /// No connection is needed. The duration is how long the next call waits for one.
    Idle(Duration),
    Connecting(Duration),
    Connected(Arc<Connected<S>>),
    /// Every node is in its backoff.
    Down(BackendError),
    Closed,
}

/// An open session, with what the connector knows about it.
pub(super) struct Connected<S> {
    session: S,
    login: Login,
    /// Set when the connection is given up: whether a call timed out on it.
    timed_out: OnceLock<bool>,
    given_up: Notify,
    pub overdue: Overdue,
    pub move_watch: MoveWatch,
}

impl<S> std::ops::Deref for Connected<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.session
    }
}

impl<S: DatabaseSession> Connector<S> {
    pub(super) fn new(database: Arc<Database>) -> Connector<S> {
        let state = watch::Sender::new(State::Idle(LOGIN_TIMEOUT));
        Connector { database, state, backoff_ended: Notify::new(), subscriptions: Arc::default() }
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed)
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(*self.state.borrow(), State::Down(_))
    }

    pub(super) fn current(&self) -> Option<Arc<Connected<S>>> {
        if let State::Connected(session) = &*self.state.borrow() { Some(session.clone()) } else { None }
    }

    /// Returns when the state has changed.
    pub(super) async fn changed(&self) {
        let _ = self.state.subscribe().changed().await;
    }

    /// Changes the state, unless it is closed.
    fn set(&self, next: State<S>) {
        self.state.send_modify(|state| {
            if !matches!(state, State::Closed) {
                *state = next;
            }
        });
    }

    /// Closes the connection permanently.
    pub(super) async fn close(&self) {
        if let State::Connected(session) = self.state.send_replace(State::Closed) {
            let _ = timeout(CALL_TIMEOUT, session.close()).await;
        }
    }

    /// How long a call waits for a connection after a timeout or a failed login.
    fn short_wait(&self) -> Duration {
        self.database.call_timeout().max(CALL_TIMEOUT)
    }

    /// Abandons a connection. If it did not time out, it was probably only idle for too long, so the next call waits for a full login.
    pub(super) fn give_up(&self, session: &Arc<Connected<S>>, timed_out: bool) {
        let wait = if *session.timed_out.get_or_init(|| timed_out) { self.short_wait() } else { LOGIN_TIMEOUT };
        self.state.send_modify(|state| {
            if matches!(state, State::Connected(current) if Arc::ptr_eq(current, session)) {
                *state = State::Idle(wait);
            }
        });
        session.given_up.notify_one();
    }

    /// Shortens the login backoff so that a lease with this TTL survives a brief refusal. After four logins at most, it has expired.
    pub(super) fn shorten_backoff(&self, ttl: Duration) {
        let max = (ttl / 5).max(AFTER_FAILURE.1);
        if self.current().is_none() && self.database.nodes.end_backoffs_after(max) {
            self.backoff_ended.notify_one();
        }
    }

    /// Returns when a lease needs a login sooner, or a rejected password has been replaced.
    async fn backoff_cut_short(&self) {
        tokio::select! {
            () = self.backoff_ended.notified() => {}
            () = login_race::password_replaced(&self.database) => {}
        }
    }

    /// Abandons a connection on which a call was refused, if the provider now returns other credentials. Returns whether it did.
    ///
    /// This is for Vault, which revokes a dynamic user's privileges but leaves its sessions open, and for ZooKeeper, whose ACLs
    /// name a user together with its password.
    pub(super) async fn give_up_if_login_changed(&self, session: &Arc<Connected<S>>) -> bool {
        let Some(cache) = &self.database.endpoint.credentials else { return false };
        if let Some(used) = cache.latest().filter(|_| self.database.login() == session.login) {
            let _ = cache.after_rejection(&used).await;
        }
        let has_changed = self.database.login() != session.login;
        if has_changed {
            self.give_up(session, false);
        }
        has_changed
    }

    /// Returns the connection, and requests one if there is none.
    pub(super) async fn connection(&self) -> DbResult<Arc<Connected<S>>> {
        let (mut changes, began) = (self.state.subscribe(), Instant::now());
        loop {
            self.state.send_if_modified(|state| match *state {
                State::Idle(wait) => {
                    *state = State::Connecting(wait);
                    true
                }
                _ => false,
            });
            let wait = match &*changes.borrow_and_update() {
                State::Idle(_) => continue,
                State::Connecting(wait) => *wait,
                State::Connected(session) => return Ok(session.clone()),
                State::Down(error) => return Err(error.clone()),
                State::Closed => return Err(BackendError::not_sent("the client is closed")),
            };
            let changed = self.database.endpoint.process.timeout_at(began + wait, changes.changed()).await;
            changed.map(drop).ok_or_else(|| self.timeout_error(wait))?;
        }
    }

    /// The error for a call that got no connection in time. A node that does not answer must not hide why another one has refused.
    fn timeout_error(&self, wait: Duration) -> BackendError {
        let mut error = not_connected(wait);
        error.cause.extend(self.database.nodes.refusal().map(|cause| format!("; a login was refused: {cause}")));
        error
    }

    /// Connects and reconnects as needed, forever. `register` runs on each connection.
    pub(super) async fn run<F: Future<Output = ()>>(&self, register: impl Fn() -> F) {
        let (mut previous, mut backoff, mut warned) = (None, AFTER_FAILURE.0, false);
        let (log_in, mut replacement) = (|previous| login_race::log_in::<S>(&self.database, previous).boxed(), None);
        loop {
            if replacement.is_none() {
                self.needed().await;
            }
            let (node, session, mut driver) = match replacement.take().unwrap_or_else(|| log_in(previous)).await {
                Ok(connected) => connected,
                Err(AllFailed { error, retry_at }) => {
                    if !std::mem::replace(&mut warned, true) {
                        let server = self.database.endpoint.address.location.to_string();
                        let message = crate::error::summary::connect_failure(&server, &error.cause);
                        events::warn!(%server, cause = %error.cause, "{message}");
                    }
                    let wait = if error.permanent { LOGIN_TIMEOUT } else { self.short_wait() };
                    self.set(State::Down(error));
                    let _ = timeout_at(retry_at.max(Instant::now() + AFTER_FAILURE.0), self.backoff_cut_short()).await;
                    self.set(State::Idle(wait));
                    continue;
                }
            };
            let (login, move_watch, since) = (self.database.login(), MoveWatch::new(node), Instant::now());
            let (timed_out, given_up, overdue) = Default::default();
            let session = Arc::new(Connected { session, login, timed_out, given_up, overdue, move_watch });
            self.set(State::Connected(session.clone()));
            let log_in_elsewhere = || log_in(Some(Previous { node, is_suspect: true }));
            tokio::select! {
                // An operation that is abandoned must not cancel the login of the replacement.
                biased;
                () = &mut driver => {}
                () = session.given_up.notified() => {}
                () = session.overdue.race(&mut replacement, log_in_elsewhere) => self.give_up(&session, true),
                () = register() => {}
                () = self.wake_waiters(&session) => {}
                () = session.move_watch.run(&self.database, &session.session) => {}
            }
            self.give_up(&session, false);
            session.move_watch.end_check();
            self.subscriptions.connection_lost();
            // The next connection may lead to a server that lacks this client's locks, so the leases check theirs now.
            self.database.setup.observer.server_changed();
            // A node that only closed an idle connection is tried first again.
            let lasted = since.elapsed() > AFTER_FAILURE.1;
            let is_suspect = !lasted || session.timed_out.get() == Some(&true);
            (previous, warned) = (Some(Previous { node, is_suspect }), false);
            let closing = self.database.endpoint.process.background.enter();
            self.database.endpoint.process.spawn(async move {
                let _ = timeout(CALL_TIMEOUT, session.close()).await;
                drop((driver, closing));
            });
            if lasted {
                backoff = AFTER_FAILURE.0;
            } else {
                sleep(backoff).await;
                backoff = (backoff * 2).min(AFTER_FAILURE.1);
            }
        }
    }

    /// Returns when a call, a waiter or the backend needs a connection. A lease needs one when it is renewed, which is a call.
    async fn needed(&self) {
        if S::needs_connection(&self.database) {
            return;
        }
        let mut state = self.state.subscribe();
        let called = async { drop(state.wait_for(|state| matches!(state, State::Connecting(_))).await) };
        tokio::select! {
            () = called => {}
            () = self.subscriptions.subscription_needed() => {}
        }
    }

    async fn wake_waiters(&self, session: &S) {
        loop {
            self.subscriptions.subscription_needed().await;
            match timeout(LOGIN_TIMEOUT, session.listen()).await {
                Ok(Ok(listener)) => tokio::select! {
                    () = self.subscriptions.hold_state(SubscriptionState::Confirmed(next_generation())) => {}
                    () = listener => self.subscriptions.connection_lost(),
                },
                Ok(Err(error)) if error.permanent => {
                    self.subscriptions.hold_state(SubscriptionState::Refused(error.cause)).await
                }
                _ => sleep(AFTER_FAILURE.1).await,
            }
        }
    }
}
