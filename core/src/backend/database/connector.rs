//! The [`Transport`] of a database: connects when that is needed, and moves to the next node when one fails.

use super::login_backoff::{AFTER_FAILURE, LOGIN_TIMEOUT, not_connected};
use super::login_race::{self, AllFailed, Previous};
use super::move_watch::MoveWatch;
use super::overdue::Overdue;
use super::{CALL_TIMEOUT, Database, DatabaseSession, DbResult, Driver, Node};
use crate::backend::subscriptions::{SubscriptionState, Subscriptions, next_generation};
use crate::backend::supervisor::{Supervisor, Transport, admission::Admission, health_check};
use crate::error::backend::{BackendError, Reason};
use crate::net::credentials::Login;
use crate::runtime::sync::Locked;
use futures_util::future::{BoxFuture, FutureExt, ready};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(super) struct Connector<S> {
    database: Arc<Database>,
    pub supervisor: Supervisor<Arc<Connected<S>>>,
    /// How long a call waits for the next connection.
    wait: Mutex<Duration>,
    backoff_ended: Notify,
    pub move_watch: MoveWatch,
    pub subscriptions: Arc<Subscriptions>,
}

/// An open session, with what the connector knows about it.
pub(super) struct Connected<S> {
    session: S,
    login: Login,
    /// Set when the connection is given up: whether a call timed out on it.
    timed_out: OnceLock<bool>,
    given_up: Notify,
    pub overdue: Overdue,
}

impl<S> std::ops::Deref for Connected<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.session
    }
}

impl<S: DatabaseSession> Connector<S> {
    pub(super) fn new(database: Arc<Database>) -> Connector<S> {
        let admission = Admission::new([S::IN_FLIGHT, S::RENEWALS_IN_FLIGHT, S::IN_FLIGHT.div_ceil(4), 0]);
        let (supervisor, wait) =
            (Supervisor::new(&database.endpoint, admission, AFTER_FAILURE), Mutex::new(LOGIN_TIMEOUT));
        let move_watch = MoveWatch::new(S::HAS_EQUAL_NODES);
        Connector {
            database,
            supervisor,
            wait,
            move_watch,
            backoff_ended: Notify::new(),
            subscriptions: Arc::default(),
        }
    }

    /// Closes the connection permanently.
    pub(super) async fn close(&self) {
        if let Some(session) = self.supervisor.close() {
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
        self.supervisor.withdraw(|current| Arc::ptr_eq(current, session).then(|| *self.wait.locked() = wait).is_some());
        session.given_up.notify_one();
    }

    /// Shortens the login backoff so that a lease with this TTL survives a brief refusal. After four logins at most, it has expired.
    pub(super) fn shorten_backoff(&self, ttl: Duration) {
        let max = (ttl / 5).max(AFTER_FAILURE.longest);
        if self.supervisor.current().is_none() && self.database.nodes.end_backoffs_after(max) {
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
        let wait = *self.wait.locked();
        let connection = self.database.endpoint.process.timeout_at(Instant::now() + wait, self.supervisor.connection());
        connection.await.unwrap_or_else(|| Err(self.timeout_error(wait)))
    }

    /// The error for a call that got no connection in time. A node that does not answer must not hide why another one has refused.
    fn timeout_error(&self, wait: Duration) -> BackendError {
        let mut error = not_connected(wait);
        if let Some(refusal) = self.database.nodes.refusal() {
            error.cause += &format!("; a login was refused: {}", refusal.cause);
            error.reason = Reason::of_hosts([error.reason, refusal.reason].into_iter());
        }
        error
    }

    /// Connects and reconnects as needed, until the client is closed. `on_connection` runs for as long as each connection lasts.
    pub(super) async fn run(&self, on_connection: &(dyn Fn() -> BoxFuture<'static, ()> + Sync)) {
        let (previous, retry_at, replacement) = (None, Instant::now(), None);
        self.supervisor.run(Logins { connector: self, on_connection, previous, retry_at, replacement }).await;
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
                _ => sleep(AFTER_FAILURE.longest).await,
            }
        }
    }
}

type Opened<S> = (Node, S, Driver);

/// What one login passes on to the next.
struct Logins<'a, S> {
    connector: &'a Connector<S>,
    on_connection: &'a (dyn Fn() -> BoxFuture<'static, ()> + Sync),
    previous: Option<Previous>,
    /// When the backoff of the first node ends.
    retry_at: Instant,
    /// The login that a health check has started.
    replacement: Option<BoxFuture<'a, Result<Opened<S>, AllFailed>>>,
}

impl<S: DatabaseSession> Transport for Logins<'_, S> {
    type Opened = Opened<S>;

    /// A call, a waiter or the backend may need a connection. A lease needs one when it is renewed, which is a call.
    async fn needed(&mut self) {
        let Connector { supervisor, subscriptions, database, .. } = self.connector;
        let requested = supervisor.requested();
        if self.replacement.is_none() && !S::needs_connection(database) {
            tokio::select! {
                () = requested => {}
                () = subscriptions.subscription_needed() => {}
            }
        }
    }

    async fn dial(&mut self) -> DbResult<Opened<S>> {
        let log_in = || login_race::log_in(&self.connector.database, self.previous).boxed();
        let login = self.replacement.take().unwrap_or_else(log_in);
        login.await.map_err(|AllFailed { error, retry_at }| {
            self.retry_at = retry_at;
            error
        })
    }

    /// Each node has a [backoff](super::login_backoff) of its own.
    async fn pause(&mut self, error: BackendError, _backoff: Duration) {
        let this = self.connector;
        *this.wait.locked() = if error.permanent { LOGIN_TIMEOUT } else { this.short_wait() };
        let _ = timeout_at(self.retry_at.max(Instant::now() + AFTER_FAILURE.first), this.backoff_cut_short()).await;
    }

    async fn serve(&mut self, (node, session, mut driver): Opened<S>) {
        let (this, database) = (self.connector, &self.connector.database);
        let (login, since) = (database.login(), Instant::now());
        let (timed_out, given_up, overdue) = Default::default();
        let session = Arc::new(Connected { session, login, timed_out, given_up, overdue });
        // The login has resolved the name.
        this.move_watch.end_lookup();
        this.supervisor.offer(session.clone());
        let Overdue { added, operations, .. } = &session.overdue;
        let log_in_elsewhere = || login_race::log_in(database, Some(Previous { node, is_suspect: true })).boxed();
        tokio::select! {
            // An operation that is abandoned must not cancel the login of the replacement.
            biased;
            () = &mut driver => {}
            () = session.given_up.notified() => {}
            outcome = health_check::replacement(added, || operations.wait(), log_in_elsewhere, &mut self.replacement) => {
                self.replacement = Some(ready(outcome).boxed());
                this.give_up(&session, true);
            }
            () = (self.on_connection)() => {}
            () = this.wake_waiters(&session) => {}
            () = this.move_watch.run(database, &session.session, node) => {}
        }
        this.give_up(&session, false);
        this.move_watch.end_lookup();
        this.subscriptions.connection_lost();
        // The next connection may lead to a server that lacks this client's locks, so the leases check theirs now.
        database.server_changed();
        // A node that only closed an idle connection is tried first again.
        let is_suspect = since.elapsed() <= AFTER_FAILURE.longest || session.timed_out.get() == Some(&true);
        self.previous = Some(Previous { node, is_suspect });
        let closing = database.endpoint.process.background.enter();
        database.endpoint.process.spawn(async move {
            let _ = timeout(CALL_TIMEOUT, session.close()).await;
            drop((driver, closing));
        });
    }
}
