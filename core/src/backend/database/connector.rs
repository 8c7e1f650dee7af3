//! Keeps a store's connection: connects when a call or a waiter needs it, and moves to the next node when one fails.

use crate::backend::database::login_backoff::{AFTER_FAILURE, Failed, LOGIN_TIMEOUT, not_connected};
use crate::backend::database::nodes::{CALL_TIMEOUT, Database};
use crate::backend::database::session::{Answer, Driver, Store};
use crate::backend::subscriptions::{SubscriptionState, Subscriptions, generation};
use crate::error::backend::BackendError;
use crate::net::tcp::first_of;
use crate::runtime::events;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) struct Connector<S> {
    site: Arc<Database>,
    state: watch::Sender<State<S>>,
    backoff_ended: Notify,
    pub channels: Arc<Subscriptions>,
}

enum State<S> {
    /// Nobody needs a connection. The next call waits this long for one.
    Idle(Duration),
    Connecting(Duration),
    Up(Arc<Up<S>>),
    /// Every node is in its backoff.
    Down(BackendError),
    Closed,
}

/// One connection.
pub(crate) struct Up<S> {
    pub store: S,
    username: Option<String>,
    /// Set when the connection is given up: whether a call timed out on it.
    timed_out: OnceLock<bool>,
    changed: Notify,
}

impl<S: Store> Connector<S> {
    pub(crate) fn new(site: Arc<Database>) -> Connector<S> {
        let state = watch::Sender::new(State::Idle(LOGIN_TIMEOUT));
        Connector { site, state, backoff_ended: Notify::new(), channels: Arc::default() }
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed)
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(*self.state.borrow(), State::Down(_))
    }

    pub(crate) fn current(&self) -> Option<Arc<Up<S>>> {
        match &*self.state.borrow() {
            State::Up(up) => Some(up.clone()),
            _ => None,
        }
    }

    /// Returns when the state has changed.
    pub(crate) async fn changed(&self) {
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
    pub(crate) async fn close(&self) {
        if let State::Up(up) = self.state.send_replace(State::Closed) {
            let _ = timeout(CALL_TIMEOUT, up.store.close()).await;
        }
    }

    /// How long a call waits for a connection while the nodes are known to be in trouble.
    fn short_wait(&self) -> Duration {
        self.site.call_timeout().max(CALL_TIMEOUT)
    }

    /// Gives a connection up. One that did not time out was often just idle for too long, so calls wait for a whole login.
    pub(crate) fn give_up(&self, up: &Arc<Up<S>>, timed_out: bool) {
        let wait = if *up.timed_out.get_or_init(|| timed_out) { self.short_wait() } else { LOGIN_TIMEOUT };
        self.state.send_modify(|state| {
            if matches!(state, State::Up(now) if Arc::ptr_eq(now, up)) {
                *state = State::Idle(wait);
            }
        });
        up.changed.notify_one();
    }

    /// Lets a lease with this TTL outlast a short refusal. That costs four logins at most: then the lease has expired.
    pub(crate) fn shorten_backoff(&self, ttl: Duration) {
        let longest = (ttl / 5).max(AFTER_FAILURE.1);
        if self.is_down() && self.site.logins.iter().filter(|logins| logins.end_backoff_after(longest)).count() > 0 {
            self.backoff_ended.notify_one();
        }
    }

    /// Returns when a lease needs a login sooner, or a rejected password has been replaced.
    async fn backoff_cut_short(&self) {
        let Some(cache) = &self.site.route.credentials else { return self.backoff_ended.notified().await };
        tokio::select! {
            () = self.backoff_ended.notified() => {}
            () = cache.replaced() => self.site.logins.iter().for_each(|logins| _ = logins.end_backoff_after(Duration::ZERO)),
        }
    }

    /// Gives up a connection that was refused a call, if the provider now returns another user. Returns whether it did.
    ///
    /// Vault revokes a dynamic user's privileges, but its sessions stay open.
    pub(crate) async fn give_up_if_user_changed(&self, up: &Arc<Up<S>>) -> bool {
        let Some(cache) = &self.site.route.credentials else { return false };
        if let Some(used) = cache.latest().filter(|_| self.site.username() == up.username) {
            let _ = cache.after_refusal(&used).await;
        }
        let has_changed = self.site.username() != up.username;
        if has_changed {
            self.give_up(up, false);
        }
        has_changed
    }

    /// Returns the connection, and asks for one if there is none.
    pub(crate) async fn connection(&self) -> Answer<Arc<Up<S>>> {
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
                State::Up(up) => return Ok(up.clone()),
                State::Down(failure) => return Err(failure.clone()),
                State::Closed => return Err(BackendError::not_sent("the client is closed")),
            };
            let changed = self.site.route.process.until(began + wait, changes.changed()).await;
            changed.map(drop).ok_or_else(|| not_connected(wait))?;
        }
    }

    /// Never returns. `register` runs on each connection.
    pub(crate) async fn run<F: Future<Output = ()>>(&self, register: impl Fn() -> F) {
        let (mut first, mut last_used, mut pause, mut warned) = (0, None, AFTER_FAILURE.0, false);
        loop {
            self.needed().await;
            let (node, store, mut driver) = match self.connect(first).await {
                Ok(connected) => connected,
                Err(last) => {
                    let (failure, retry_at) = self.verdict(last_used).unwrap_or((last, Instant::now()));
                    if !std::mem::replace(&mut warned, true) {
                        let server = self.site.route.address.place.to_string();
                        let message = crate::error::summary::connect_failure(&server, &failure.cause);
                        events::warn!(%server, cause = %failure.cause, "{message}");
                    }
                    let wait = if failure.permanent { LOGIN_TIMEOUT } else { self.short_wait() };
                    self.set(State::Down(failure));
                    let _ = timeout_at(retry_at.max(Instant::now() + AFTER_FAILURE.0), self.backoff_cut_short()).await;
                    self.set(State::Idle(wait));
                    continue;
                }
            };
            let (up, since) = (
                Arc::new(Up {
                    store,
                    username: self.site.username(),
                    timed_out: OnceLock::new(),
                    changed: Notify::new(),
                }),
                Instant::now(),
            );
            self.set(State::Up(up.clone()));
            tokio::select! {
                () = &mut driver => {}
                () = up.changed.notified() => {}
                () = register() => {}
                () = self.wake_waiters(&up.store) => {}
            }
            self.give_up(&up, false);
            self.channels.forget_connection();
            // A node that only closed an idle connection is tried first again.
            let lasted = since.elapsed() > AFTER_FAILURE.1;
            let is_suspect = !lasted || up.timed_out.get() == Some(&true);
            (first, last_used, warned) = (node + usize::from(is_suspect), Some(node), false);
            let closing = self.site.route.process.pending.begin();
            self.site.route.process.spawn(async move {
                let _ = timeout(CALL_TIMEOUT, up.store.close()).await;
                drop((driver, closing));
            });
            if lasted {
                pause = AFTER_FAILURE.0;
            } else {
                sleep(pause).await;
                pause = (pause * 2).min(AFTER_FAILURE.1);
            }
        }
    }

    /// Returns when a call or a waiter needs a connection. A lease needs one when it is renewed, which is a call.
    async fn needed(&self) {
        let mut state = self.state.subscribe();
        let called = async { drop(state.wait_for(|state| matches!(state, State::Connecting(_))).await) };
        tokio::select! {
            () = called => {}
            () = self.channels.wanted() => {}
        }
    }

    /// Connects to whichever node accepts, beginning with `first`.
    async fn connect(&self, first: usize) -> Answer<(usize, S, Driver)> {
        let count = self.site.url.nodes.len();
        first_of((first..first + count).map(|node| async move {
            let node = node % count;
            let (store, driver) = self.site.logins[node].attempt(S::connect(&self.site, node)).await?;
            Ok((node, store, driver))
        }))
        .await
    }

    /// What to report when no node has accepted, and when the first backoff ends.
    ///
    /// A refusal by another node than the one that was in use is not final: a standby may refuse us while the primary restarts.
    fn verdict(&self, last_used: Option<usize>) -> Option<(BackendError, Instant)> {
        let nodes: Vec<Failed> = self.site.logins.iter().map(|logins| logins.last_failed()).collect::<Option<_>>()?;
        let retry_at = nodes.iter().map(|node| node.retry_at).min()?;
        let decisive = last_used.or_else(|| nodes.iter().position(|node| node.failure.permanent)).unwrap_or(0);
        let mut failure = nodes[decisive].failure.clone();
        if nodes.iter().any(|node| node.failure.cause != failure.cause) {
            let each = self.site.url.nodes.iter().zip(&nodes);
            let causes: Vec<_> =
                each.map(|(address, node)| format!("{}: {}", address.place, node.failure.cause)).collect();
            failure.cause = causes.join("; ");
        }
        Some((failure, retry_at))
    }

    async fn wake_waiters(&self, store: &S) {
        loop {
            self.channels.wanted().await;
            match timeout(LOGIN_TIMEOUT, store.listen()).await {
                Ok(Ok(listener)) => tokio::select! {
                    () = self.channels.answer(SubscriptionState::On(generation())) => {}
                    () = listener => self.channels.forget_connection(),
                },
                Ok(Err(failure)) if failure.permanent => {
                    self.channels.answer(SubscriptionState::Refused(failure.cause)).await
                }
                _ => sleep(AFTER_FAILURE.1).await,
            }
        }
    }
}
