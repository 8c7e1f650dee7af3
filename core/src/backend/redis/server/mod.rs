//! One server: its connection, the limit of each call, and writes that must not be left behind.
//!
//! redis' own `ConnectionManager` makes callers wait for a whole series of retries while a server is down, and stays
//! on a connection that never answers; a lock needs the opposite. So each server has one task that dials, watches
//! and dials again, around a bare `MultiplexedConnection`:
//! - a call never waits for a server that is known to be down, and is never queued for later;
//! - a server that stays silent through two calls is asked no more until it answers a probe;
//! - a lock's scripts are idempotent for a token, so a call whose connection breaks is sent again on the next one,
//!   within its limit; a call that is not ([`Call::once`]) is never sent twice;
//! - [`Link::settle`] delivers a release although nobody waits for it: on the same connection, behind the write that
//!   it undoes, or on the next.

mod delivery;
mod demotion;
mod reauth;
mod reconnect;
mod recovery;

use crate::backend::redis::connection::dedicated::{DedicatedConnection, Pool};
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::info::{self, Run};
use crate::backend::redis::link::Link;
use crate::backend::redis::reply::{Answer, Reply, classify, read};
use crate::backend::redis::reply_shape::{self, Shape};
use crate::backend::redis::restart_guard::RestartGuard;
use crate::backend::redis::scan::scan;
use crate::backend::redis::script::Call;
use crate::backend::redis::sentinel;
use crate::backend::registration::Registration;
use crate::backend::reply::Pong;
use crate::backend::reply::Scanned;
use crate::backend::subscriptions::{Subscription, Subscriptions};
use crate::backend::vote::Vote;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::{AdaptiveTimeout, FIRST_CONTACT};
use crate::net::credentials::REFRESH_EVERY;
use crate::net::url::Location;
use crate::options::ClientSettings;
use crate::runtime::Process;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::events;
use crate::runtime::timeout::travel;
use crate::runtime::wait_group::WaitGroup;
use crate::stats::{Counter, ServerStats};
use demotion::Demotion;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, RedisError, RedisResult, Value};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Unanswered calls in a row after which a server counts as silent.
const SILENT_AFTER: u32 = 2;
/// Calls under way at once on one connection.
const GATE: usize = 512;

/// A real server.
pub(crate) struct Server(Arc<Inner>);

struct Inner {
    shown: String,
    route: Route,
    patience: AdaptiveTimeout,
    guard: RestartGuard,
    /// It runs scripts, but takes none by its hash.
    whole_scripts: AtomicBool,
    process: &'static Process,
    state: watch::Sender<State>,
    probe: Notify,
    demotion: Arc<Demotion>,
    /// See [`Server::observe`].
    observer: OnceLock<Box<dyn Fn(bool) + Send + Sync>>,
    started: AtomicBool,
    settling: WaitGroup,
    /// Calls that may be under way at once. The rest wait here, where no limit runs: otherwise a burst of calls would
    /// make a healthy server look silent, and then fail, and come again, all together.
    gate: Semaphore,
    channels: Arc<Subscriptions>,
    registration: Arc<Registration>,
    exclusive: Arc<Pool>,
    calls: Counter,
    failures: Counter,
}

#[derive(Clone)]
enum State {
    /// Being dialled for the first time, or again right after a break: a call may wait for it within its limit.
    Connecting,
    Up(Up),
    Down(BackendError),
    Closed,
}

#[derive(Clone)]
struct Up {
    connection: MultiplexedConnection,
    generation: u64,
    run: Option<Run>,
    since: Instant,
    life: Arc<Life>,
}

/// The signs of life of a connection.
#[derive(Default)]
struct Life {
    /// Calls in a row without an answer.
    unanswered: AtomicU32,
    /// When the last of them was given up, in µs since the connection was made.
    given_up: AtomicU64,
    /// Answers so far: a server that answers others is slow, not silent.
    answers: AtomicU64,
    /// When the last of them came.
    heard: AtomicU64,
    /// Whether a call waits for an answer after a rest: then another connection is made at once if none comes.
    doubted: AtomicBool,
    /// Whether the connection is being closed, so that its replies no longer count.
    abandoned: AtomicBool,
    abandon: Notify,
}

impl Up {
    fn silent(&self) -> bool {
        self.life.unanswered.load(Ordering::Relaxed) >= SILENT_AFTER
    }

    fn new(connection: MultiplexedConnection, generation: u64, run: Option<Run>) -> Up {
        let life = Arc::new(Life { heard: AtomicU64::new(SystemClock.now().0), ..Life::default() });
        Up { connection, generation, run, since: Instant::now(), life }
    }

    /// Whether it has rested so long that it may be dead, and nobody has been told: this process or machine may have been frozen, and a
    /// gateway have forgotten the connection.
    fn rested(&self, patience: &AdaptiveTimeout) -> bool {
        SystemClock.now().since(Moment(self.life.heard.load(Ordering::Relaxed))) > patience.rest()
    }

    fn answered(&self) {
        self.life.heard.store(SystemClock.now().0, Ordering::Relaxed);
        self.life.answers.fetch_add(1, Ordering::Relaxed);
        self.life.unanswered.store(0, Ordering::Relaxed);
    }
}

impl Server {
    /// Prepares a link; it connects at the first call.
    pub(crate) fn new(
        mut route: Route,
        settings: &ClientSettings,
        process: &'static Process,
        registration: Arc<Registration>,
        guard: RestartGuard,
    ) -> Server {
        let demotion = Arc::new(Demotion::new(&settings.prefix));
        route.on_message = demotion.intercept(route.on_message);
        // These connections are not re-authenticated, so they must not outlive a token.
        let max_age = route.credentials.as_ref().map(|_| REFRESH_EVERY);
        Server(Arc::new(Inner {
            shown: route.address.place.to_string(),
            route,
            patience: AdaptiveTimeout::new(settings),
            guard,
            whole_scripts: AtomicBool::new(false),
            process,
            state: watch::Sender::new(State::Connecting),
            probe: Notify::new(),
            demotion: demotion.clone(),
            observer: OnceLock::new(),
            started: AtomicBool::new(false),
            settling: WaitGroup::default(),
            gate: Semaphore::new(GATE),
            channels: Arc::default(),
            registration,
            exclusive: Arc::new(Pool::new(demotion.noticed.clone(), max_age)),
            calls: Counter::default(),
            failures: Counter::default(),
        }))
    }
}

/// What a cluster needs of one of its nodes.
impl Server {
    /// Runs a call within its limit.
    pub(crate) async fn call(&self, call: &Call) -> Result<Reply, BackendError> {
        self.0.start();
        self.0.run(call).await
    }

    /// Runs a call about a key that is just being moved there: once, and only as the server was told to expect it.
    pub(crate) async fn call_asking(&self, call: &Call) -> Result<Reply, BackendError> {
        self.0.start();
        self.0.run_asking(call).await
    }

    /// Sends a call until it has run, for about `keep`: first on the connection of this moment, behind what was sent there. Gives the
    /// failure that says which other node has the key.
    pub(crate) fn deliver(&self, call: Arc<Call>, keep: Duration) -> BoxFuture<'static, Option<BackendError>> {
        self.0.begin(call, keep)
    }

    /// Connects, if it has not yet.
    pub(crate) fn start(&self) {
        self.0.start();
    }

    /// Whether it is in use, and does not answer.
    pub(crate) fn is_lost(&self) -> bool {
        match &*self.0.state.borrow() {
            State::Up(up) => up.silent(),
            State::Down(_) => true,
            State::Connecting | State::Closed => false,
        }
    }

    /// Whether it says that it is a node of a cluster.
    pub(crate) fn is_cluster(&self) -> bool {
        self.0.guard.is_cluster()
    }

    /// The address of the server that was last dialled, which is one host of the URL if that has several.
    pub(crate) fn reached(&self) -> Location {
        self.0.route.reached()
    }

    /// Closes the current connection and dials again.
    pub(crate) fn reconnect(&self) {
        if let Some(up) = self.0.up() {
            self.0.abandon(&up);
        }
    }

    /// Has `observer` called when a connection breaks, and when the server has introduced itself on a new one. Its argument is
    /// whether the server is a node of a cluster.
    pub(crate) fn observe(&self, observer: impl Fn(bool) + Send + Sync + 'static) {
        let _ = self.0.observer.set(Box::new(observer));
    }

    pub(crate) fn channels(&self) -> &Arc<Subscriptions> {
        &self.0.channels
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.close();
    }
}

impl Link for Server {
    fn address(&self) -> &str {
        &self.0.shown
    }

    fn limit(&self) -> Duration {
        self.0.patience.healthy()
    }

    fn run(&self, call: Arc<Call>) -> BoxFuture<'static, Result<Reply, BackendError>> {
        let inner = self.0.clone();
        inner.start();
        inner.calls.add(1);
        Box::pin(async move {
            let answer = inner.run(&call).await;
            if answer.is_err() {
                inner.failures.add(1);
            }
            answer
        })
    }

    fn changed(&self) -> Moment {
        self.0.guard.changed()
    }

    fn vote(&self, asked: Moment) -> Vote {
        self.0.guard.vote(asked)
    }

    fn is_reachable(&self) -> bool {
        !self.is_lost()
    }

    fn settle(&self, call: Arc<Call>, keep: Duration) {
        self.0.settle(call, keep);
    }

    fn settled(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        Box::pin(async move { inner.settling.over().await })
    }

    fn exclusive(
        &self,
        _key: &str,
        anew: bool,
        patience: Duration,
    ) -> BoxFuture<'static, Result<DedicatedConnection, BackendError>> {
        let inner = self.0.clone();
        inner.start();
        Box::pin(async move { inner.exclusive(anew, patience).await })
    }

    fn sent_elsewhere(&self, _failure: &BackendError) -> bool {
        false
    }

    fn ping(&self, limit: Duration) -> BoxFuture<'static, Result<Pong, BackendError>> {
        let inner = self.0.clone();
        inner.start();
        Box::pin(async move { inner.ping(limit).await })
    }

    fn listen(&self, channel: &str, _key: &str) -> Subscription {
        self.0.start();
        self.0.channels.listen(channel)
    }

    fn join(&self, channel: &str, _key: &str) -> Option<Subscription> {
        self.0.channels.join(channel)
    }

    fn follow(&self, _listening: &Subscription, _key: &str) -> Option<Subscription> {
        None
    }

    fn together(&self, _keys: &[&str]) -> bool {
        true
    }

    fn scan(&self, prefix: String) -> BoxFuture<'static, Result<Scanned, BackendError>> {
        let inner = self.0.clone();
        inner.start();
        Box::pin(async move {
            let inner = &inner;
            scan(&prefix, |step| async move { inner.run(&step).await }).await
        })
    }

    fn stats(&self) -> ServerStats {
        let Inner { shown, calls, failures, .. } = &*self.0;
        ServerStats { address: shown.clone(), calls: calls.get(), failures: failures.get() }
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let (inner, first) = (self.0.clone(), self.0.up());
        Box::pin(async move {
            inner.registration.end();
            let end = Call::command("DEL", &[inner.registration.key()], Vec::new());
            let mut changes = inner.state.subscribe();
            if inner.started.load(Ordering::Relaxed) {
                tokio::select! {
                    biased;
                    _ = inner.deliver(&end, first, inner.patience.call()) => {}
                    _ = changes.wait_for(|state| matches!(state, State::Down(_))) => {}
                }
            }
        })
    }

    fn close(&self) {
        self.0.set(State::Closed);
        self.0.exclusive.close();
    }
}

impl Inner {
    fn start(self: &Arc<Inner>) {
        if !self.started.swap(true, Ordering::Relaxed) {
            let inner = self.clone();
            self.process.spawn(async move { inner.keep_connected().await });
        }
    }

    /// The connection of the moment, for what is sent later: it still serves if the link is closed before.
    fn up(&self) -> Option<Up> {
        match &*self.state.borrow() {
            State::Up(up) => Some(up.clone()),
            _ => None,
        }
    }

    /// Changes the state and tells those who wait for it. Closed is final.
    fn set(&self, next: State) {
        self.state.send_if_modified(|state| {
            let open = !matches!(state, State::Closed);
            if open {
                *state = next;
            }
            open
        });
    }

    /// This connection has broken: until the next is made, calls may wait for it.
    fn broken(&self, up: &Up) {
        let was_current = self.state.send_if_modified(|state| {
            let current = matches!(state, State::Up(now) if now.generation == up.generation);
            if current {
                *state = State::Connecting;
                self.channels.forget_connection();
                self.guard.disconnected();
            }
            current
        });
        if was_current {
            self.notify_observer();
        }
    }

    fn notify_observer(&self) {
        if let Some(observer) = self.observer.get() {
            observer(self.guard.is_cluster());
        }
    }

    /// Closes a connection that has not broken by itself.
    fn abandon(&self, up: &Up) {
        up.life.abandoned.store(true, Ordering::Release);
        up.life.abandon.notify_one();
        self.broken(up);
    }

    /// Reads a reply that came on this connection. One of the wrong shape ends the connection, and no later reply on it counts.
    fn read(&self, up: &Up, shape: Shape, reply: RedisResult<Value>) -> Answer {
        match read(reply) {
            _ if up.life.abandoned.load(Ordering::Acquire) => Answer::Broken,
            Answer::Value(value) if !shape.fits(&value) => {
                let reply = reply_shape::describe(&value);
                events::warn!(server = %self.shown, reply, "a reply does not match its request: closing the connection");
                self.abandon(up);
                Answer::Failed(BackendError::outcome_unknown(format!(
                    "unexpected reply ({reply}), which may belong to another request"
                )))
            }
            answer => answer,
        }
    }

    /// A call that began when `answers` had come has had none.
    fn unanswered(&self, up: &Up, began: Instant, answers: u64) {
        let us = |time: Instant| time.saturating_duration_since(up.since).as_micros() as u64;
        // Those that were under way together count as one.
        if us(began) < up.life.given_up.load(Ordering::Relaxed) {
            return;
        }
        up.life.given_up.store(us(Instant::now()), Ordering::Relaxed);
        if up.life.answers.load(Ordering::Relaxed) == answers
            && up.life.unanswered.fetch_add(1, Ordering::Relaxed) + 1 == SILENT_AFTER
        {
            events::debug!(server = %self.shown, "the server is not responding: skipping it until it answers a health check");
            self.probe.notify_one();
        }
    }

    /// The connection for a call, or why there is none; `None` while one is being made.
    fn ready(&self) -> Option<Result<Up, BackendError>> {
        match &*self.state.borrow() {
            State::Up(up) if up.silent() => Some(Err(BackendError::not_sent("no answer to the last two requests"))),
            State::Up(up) => Some(Ok(up.clone())),
            State::Down(failure) => Some(Err(failure.clone())),
            State::Closed => Some(Err(BackendError::not_sent("the client is closed"))),
            State::Connecting => None,
        }
    }

    /// As [`Inner::ready`], once that is known, or when `limit` is over that began to run then.
    async fn connection(&self, began: Instant, limit: Duration) -> Result<Up, BackendError> {
        let mut changes = self.state.subscribe();
        loop {
            if let Some(ready) = self.ready() {
                return ready;
            }
            if timeout_at(began + limit, changes.changed()).await.is_err() {
                return Err(self.unconnected(limit));
            }
        }
    }

    /// Why there is no connection after `limit`.
    fn unconnected(&self, limit: Duration) -> BackendError {
        let delay = self.route.credentials.as_ref().and_then(|cache| cache.delay());
        delay.unwrap_or_else(|| self.patience.unconnected(limit))
    }

    /// Lets a call that finds no connection wait for the provider first, unless the program has set `server_timeout`. A cloud SDK
    /// can need seconds for its first token.
    async fn await_credentials(&self) {
        if let Some(cache) = self.route.credentials.as_ref().filter(|_| !self.patience.is_hard())
            && self.ready().is_none()
        {
            let _ = Box::pin(cache.get()).await;
        }
    }

    async fn run(&self, call: &Call) -> Result<Reply, BackendError> {
        self.await_credentials().await;
        let refused = match &*self.state.borrow() {
            State::Up(up) => up.silent(),
            State::Down(_) | State::Closed => true,
            State::Connecting => false,
        };
        let _permit = if refused { None } else { self.gate.acquire().await.ok() };
        let began = Instant::now();
        let travel = travel(call.bytes()) + self.patience.behind(GATE - self.gate.available_permits());
        let limit = self.patience.of(call.takes, call.unhurried);
        let mut deadline = began + limit + travel;
        let (mut sent, mut full) = (false, self.whole_scripts.load(Ordering::Relaxed).then(|| call.full()));
        // What cannot be sent again is sent on a connection that is known to be alive.
        let mut proven = !call.once;
        loop {
            let ready = match self.ready() {
                Some(ready) => ready,
                None => {
                    let made = self.connection(began, self.patience.connection()).await;
                    deadline = Instant::now() + self.patience.after_connection(began.elapsed()) + travel;
                    made
                }
            };
            let mut up =
                ready.map_err(|failure| BackendError { maybe_applied: failure.maybe_applied || sent, ..failure })?;
            self.guard.admit(call.takes).map_err(|failure| BackendError { maybe_applied: sent, ..failure })?;
            let answers = up.life.answers.load(Ordering::Relaxed);
            let proof = !proven && up.rested(&self.patience);
            let asked = if proof { &redis::cmd("PING") } else { full.as_ref().unwrap_or(call.short()) };
            match self.answer(&mut up, asked, limit, deadline).await {
                None => {
                    self.unanswered(&up, began, answers);
                    let silent = self.patience.silent(limit + travel);
                    return Err(BackendError { maybe_applied: silent.maybe_applied && !proof, ..silent });
                }
                Some(answer) if proof => match self.read(&up, Shape::of_command("PING"), answer) {
                    Answer::Broken => self.broken(&up),
                    Answer::Failed(failure) if failure.code.is_empty() => {
                        return Err(BackendError { maybe_applied: false, ..failure });
                    }
                    _ => {
                        up.answered();
                        proven = true;
                    }
                },
                Some(answer) => match self.read(&up, call.shape(), answer) {
                    Answer::Value(value) => {
                        up.answered();
                        if self.patience.far() {
                            self.patience.answered(began.elapsed());
                        }
                        return Ok(Reply { value, resent: sent, run: up.run });
                    }
                    Answer::NoScript(_) if full.is_some() => {
                        return Err(BackendError::outcome_unknown("the server does not run Lua scripts"));
                    }
                    Answer::NoScript(of_any) => {
                        up.answered();
                        self.whole_scripts.fetch_or(of_any, Ordering::Relaxed);
                        full = Some(call.full());
                    }
                    // The token has expired, and the server has kept the connection open: log in on a new one.
                    Answer::Failed(failure) if failure.code == "NOAUTH" && self.route.credentials.is_some() => {
                        self.abandon(&up);
                        return Err(BackendError { permanent: false, maybe_applied: sent, ..failure });
                    }
                    Answer::Failed(failure) => {
                        up.answered();
                        self.note(&failure);
                        let failure = sentinel::recognised(&mut up.connection, failure).await;
                        return Err(BackendError { maybe_applied: failure.maybe_applied || sent, ..failure });
                    }
                    Answer::Broken => {
                        sent = true;
                        self.broken(&up);
                        if call.once {
                            return Err(BackendError::outcome_unknown("connection lost before the reply arrived"));
                        }
                        deadline = deadline.max(Instant::now() + self.patience.after_connection(began.elapsed()));
                    }
                },
            }
        }
    }

    async fn run_asking(&self, call: &Call) -> Result<Reply, BackendError> {
        let mut up = self.connection(Instant::now(), self.patience.connection()).await?;
        self.guard.admit(call.takes)?;
        let limit = self.patience.call() + travel(call.bytes());
        // In one write: the next command is the one that is expected, whoever sends it.
        let mut both = Pipeline::with_capacity(2);
        both.add_command(redis::cmd("ASKING")).add_command(call.full());
        let answer = up.connection.send_packed_commands(&both, 0, 2);
        let Some(answer) = self.process.until(Instant::now() + limit, answer).await else {
            return Err(self.patience.silent(limit));
        };
        match self.read(&up, call.shape(), answer.map(|mut values| values.pop().unwrap_or(Value::Nil))) {
            Answer::Value(value) => {
                up.answered();
                Ok(Reply { value, resent: false, run: up.run })
            }
            Answer::Failed(failure) => Err(failure),
            Answer::NoScript(_) => Err(BackendError::outcome_unknown("the server does not run Lua scripts")),
            Answer::Broken => Err(BackendError::outcome_unknown("connection lost before the reply arrived")),
        }
    }

    /// The answer to a command, if it comes until `deadline`. Answers come in the order of the calls: while others arrive, ours is behind
    /// them, and the server is not silent.
    async fn answer(
        &self,
        up: &mut Up,
        command: &redis::Cmd,
        limit: Duration,
        mut deadline: Instant,
    ) -> Option<RedisResult<Value>> {
        let (began, answers) = (Instant::now(), &up.life.answers);
        let mut seen = answers.load(Ordering::Relaxed);
        let doubt =
            if up.rested(&self.patience) { Some(self.patience.doubt()) } else { self.patience.doubt_in_use(limit) };
        let mut answer = pin!(up.connection.send_packed_command(command));
        if let Some(doubt) = doubt {
            if let Some(answer) = self.process.until(began + doubt, answer.as_mut()).await {
                return Some(answer);
            }
            if answers.load(Ordering::Relaxed) == seen {
                up.life.doubted.store(true, Ordering::Relaxed);
                self.probe.notify_one();
            }
        }
        loop {
            if let Some(answer) = self.process.until(deadline, answer.as_mut()).await {
                return Some(answer);
            }
            let now = answers.load(Ordering::Relaxed);
            if now == seen || !self.patience.waits_behind_others(limit, began.elapsed()) {
                return None;
            }
            seen = now;
            deadline = Instant::now() + limit;
        }
    }

    async fn exclusive(&self, anew: bool, patience: Duration) -> Result<DedicatedConnection, BackendError> {
        self.await_credentials().await;
        // Whether the server can be reached is known already.
        self.connection(Instant::now(), self.patience.connection()).await?;
        let limit = self.patience.connection().max(FIRST_CONTACT);
        let dial = async {
            let made = timeout(limit, self.route.dial_apart()).await;
            made.unwrap_or_else(|_| {
                Err(BackendError::not_sent(format!("no connection within {} ms", limit.as_millis())))
            })
        };
        self.exclusive.take(self.process, &self.patience, patience, anew, dial).await
    }

    async fn ping(&self, limit: Duration) -> Result<Pong, BackendError> {
        let began = Instant::now();
        let deadline = began + limit;
        loop {
            let mut up = self.connection(began, limit).await?;
            let (sent, answers) = (Instant::now(), up.life.answers.load(Ordering::Relaxed));
            let answer = timeout_at(deadline, self.answer(&mut up, &redis::cmd("PING"), limit, deadline)).await;
            if let Ok(Some(Ok(_))) = answer {
                up.answered();
            }
            match answer.ok().flatten() {
                None => {
                    // As a call's: a readiness probe alone must find out that a connection is dead.
                    if limit >= self.patience.healthy() {
                        self.unanswered(&up, sent, answers);
                    }
                    return Err(BackendError::timed_out(limit));
                }
                Some(Ok(Value::ServerError(e))) => return Err(classify(&RedisError::from(e))),
                Some(Ok(_)) => {
                    let round_trip = sent.elapsed();
                    self.patience.answered(round_trip);
                    let kind = timeout_at(deadline, info::kind(&up.connection)).await.unwrap_or_default();
                    self.guard.note_kind(&kind);
                    let role = kind.role;
                    if role == "sentinel" {
                        return Err(sentinel::unasked());
                    }
                    return Ok(Pong { round_trip, role, guarded: self.guard.left() });
                }
                // There may be another one in time.
                Some(Err(_)) => self.broken(&up),
            }
        }
    }
}
