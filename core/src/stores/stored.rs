//! A store as a [`Link`]: its connection, the limit of each call, and releases that must not be left behind.
//!
//! A verb may take several round trips. So it runs to its end when its caller has gone, and the next one for its token begins only then: a release
//! stays behind what it undoes. A verb that hangs ends the connection, and the next node is dialled.

use crate::process::clock::Moment;
use crate::process::pending::Pending;
use crate::process::tasks::Task;
use crate::servers::answer::{Failure, Reply};
use crate::servers::channels::{Channels, Listening, Subscription, generation};
use crate::servers::exclusive::Exclusive;
use crate::servers::guard::Vote;
use crate::servers::link::{Link, Pong};
use crate::servers::registration::Registration;
use crate::servers::scan::Scanned;
use crate::servers::script::Call;
use crate::servers::server::MAX_SETTLING;
use crate::servers::tcp::first_of;
use crate::stats::{Counter, ServerStats};
use crate::stores::site::Site;
use crate::stores::store::{Answer, Driver, Store};
use crate::stores::verbs;
use futures_util::future::BoxFuture;
use redis::Value;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

/// Of a call, unless the caller says otherwise: a store writes to a disk.
const LIMIT: Duration = Duration::from_secs(1);
/// For name, TCP, TLS, the login and the tables together.
const ENTRY: Duration = Duration::from_secs(10);
/// The pauses between dials: the first, and the longest.
const REDIAL: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(500));
/// Calls under way at once. The rest wait where no limit runs, or a burst would make a store look silent.
const GATE: usize = 16;

pub(super) struct Stored<S: Store>(Arc<Inner<S>>);

/// Whose turn it is among the calls of one [line](verbs::line).
type Turn = tokio::sync::Mutex<()>;

/// One for each name, as long as somebody uses it.
#[derive(Default)]
struct Each<T>(Mutex<HashMap<Vec<u8>, Weak<T>>>);

impl<T: Default> Each<T> {
    fn of(&self, name: impl Into<Vec<u8>>) -> Arc<T> {
        let mut all = lock(&self.0);
        if all.len() == all.capacity() {
            all.retain(|_, one| one.strong_count() > 0);
        }
        let known = all.entry(name.into()).or_default();
        let one = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&one);
        one
    }
}

struct Inner<S> {
    site: Arc<Site>,
    shown: String,
    limit: Duration,
    registration: Arc<Registration>,
    state: watch::Sender<State<S>>,
    keeper: Mutex<Option<Task<()>>>,
    channels: Arc<Channels>,
    lines: Each<Turn>,
    gate: Arc<Semaphore>,
    settling: Pending,
    /// The same, by key.
    owed: Each<Pending>,
    calls: Counter,
    failures: Counter,
}

enum State<S> {
    /// A call waits for it for so long.
    Connecting(Duration),
    Up(Arc<Up<S>>),
    Down(Failure),
    Closed,
}

struct Up<S> {
    store: S,
    broken: Notify,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<S: Store> Stored<S> {
    pub(super) fn new(site: Site, registration: Arc<Registration>) -> Stored<S> {
        Stored(Arc::new(Inner {
            shown: site.route.address.place.to_string(),
            limit: if site.settings.patient { LIMIT } else { site.settings.server_timeout },
            site: Arc::new(site),
            registration,
            state: watch::Sender::new(State::Connecting(ENTRY)),
            keeper: Mutex::default(),
            channels: Arc::default(),
            lines: Each::default(),
            gate: Arc::new(Semaphore::new(GATE)),
            settling: Pending::default(),
            owed: Each::default(),
            calls: Counter::default(),
            failures: Counter::default(),
        }))
    }

    fn started(&self) -> Arc<Inner<S>> {
        let mut keeper = lock(&self.0.keeper);
        if keeper.is_none() && !self.0.closed() {
            *keeper = Some(self.0.site.start(self.0.clone().keep_connected()));
        }
        self.0.clone()
    }
}

impl<S: Store> Inner<S> {
    fn closed(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed)
    }

    /// Changes the state, unless it is closed.
    fn set(&self, next: State<S>) {
        self.state.send_modify(|state| {
            if !matches!(state, State::Closed) {
                *state = next;
            }
        });
    }

    fn broken(&self, up: &Arc<Up<S>>) {
        self.state.send_modify(|state| {
            if matches!(state, State::Up(now) if Arc::ptr_eq(now, up)) {
                *state = State::Connecting(self.limit.max(LIMIT));
            }
        });
        up.broken.notify_one();
    }

    async fn keep_connected(self: Arc<Self>) {
        let (mut first, mut pause) = (0, REDIAL.0);
        loop {
            match self.dial(first).await {
                Ok((node, store, driver)) => {
                    let (up, since) = (Arc::new(Up { store, broken: Notify::new() }), Instant::now());
                    self.set(State::Up(up.clone()));
                    tokio::select! {
                        () = driver => {}
                        () = up.broken.notified() => {}
                        () = self.registration.keep(&self.shown, |call| self.call(Arc::new(call))) => {}
                        () = self.wake_waiters(&up.store) => {}
                    }
                    self.broken(&up);
                    self.channels.forget_connection();
                    first = node + 1;
                    if since.elapsed() > REDIAL.1 {
                        pause = REDIAL.0;
                        continue;
                    }
                }
                Err(failure) => {
                    if !matches!(*self.state.borrow(), State::Down(_)) {
                        tracing::warn!(target: "quorlock", server = %self.shown, cause = %failure.cause, "cannot reach a server");
                    }
                    self.set(State::Down(Failure { maybe_applied: false, ..failure }));
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(REDIAL.1);
        }
    }

    /// To whichever node lets us in, from the `first` on.
    async fn dial(&self, first: usize) -> Answer<(usize, S, Driver)> {
        let count = self.site.url.nodes.len();
        let each = (first..first + count).map(|node| async move {
            let (store, driver) = S::connect(&self.site, node % count).await?;
            Ok((node % count, store, driver))
        });
        timeout(ENTRY, first_of(each)).await.unwrap_or_else(|_| Err(unconnected(ENTRY)))
    }

    async fn wake_waiters(&self, store: &S) {
        loop {
            self.channels.wanted().await;
            match timeout(ENTRY, store.listen()).await {
                Ok(Ok(listener)) => tokio::select! {
                    () = self.channels.answer(Subscription::On(generation())) => {}
                    () = listener => self.channels.forget_connection(),
                },
                Ok(Err(failure)) if failure.for_good => {
                    self.channels.answer(Subscription::Refused(failure.cause)).await
                }
                _ => sleep(REDIAL.1).await,
            }
        }
    }

    async fn connection(&self) -> Answer<Arc<Up<S>>> {
        let (mut changes, began) = (self.state.subscribe(), Instant::now());
        loop {
            let limit = match &*changes.borrow_and_update() {
                State::Connecting(limit) => *limit,
                State::Up(up) => return Ok(up.clone()),
                State::Down(failure) => return Err(failure.clone()),
                State::Closed => return Err(Failure::not_sent("the client is closed")),
            };
            self.site
                .route
                .process
                .until(began + limit, changes.changed())
                .await
                .map(drop)
                .ok_or_else(|| unconnected(limit))?;
        }
    }

    /// Runs a call within its limit; once more if its connection breaks.
    async fn call(self: &Arc<Self>, call: Arc<Call>) -> Answer<Reply> {
        let mut resent = false;
        loop {
            let failure = match self.send(call.clone()).await {
                Ok(Ok(value)) => return Ok(Reply { value, resent, vote: Vote::Whole, run: None }),
                Ok(Err(failure)) if failure.code.is_empty() && !resent => {
                    resent = true;
                    continue;
                }
                Ok(Err(failure)) | Err(failure) => failure,
            };
            return Err(Failure { maybe_applied: failure.maybe_applied || resent, ..failure });
        }
    }

    /// What came of it on one connection, unless there is none or that is silent.
    async fn send(self: &Arc<Self>, call: Arc<Call>) -> Answer<Answer<Value>> {
        let up = self.connection().await?;
        let turn = (self.lines.of(verbs::line(&call)).lock_owned().await, self.gate.clone().acquire_owned().await);
        if !matches!(&*self.state.borrow(), State::Up(now) if Arc::ptr_eq(now, &up)) {
            return Ok(Err(Failure::not_sent("the connection broke")));
        }
        let (inner, process, began) = (self.clone(), self.site.route.process, Instant::now());
        let (tell, told) = oneshot::channel();
        process.spawn(async move {
            let answer = process.until(began + inner.limit + LIMIT, Box::pin(verbs::run(&up.store, &call))).await;
            let answer = answer.unwrap_or_else(|| Err(Failure::silent(inner.limit)));
            if answer.as_ref().is_err_and(|failure| failure.code.is_empty()) {
                inner.broken(&up);
            }
            drop((turn, tell.send(answer)));
        });
        process.until(began + self.limit, told).await.and_then(Result::ok).ok_or_else(|| Failure::silent(self.limit))
    }
}

fn unconnected(limit: Duration) -> Failure {
    Failure::not_sent(format!("not connected within {} ms", limit.as_millis()))
}

impl<S: Store> Link for Stored<S> {
    fn address(&self) -> &str {
        &self.0.shown
    }

    fn limit(&self) -> Duration {
        self.0.limit
    }

    fn run(&self, call: Arc<Call>) -> BoxFuture<'static, Answer<Reply>> {
        let inner = self.started();
        inner.calls.add(1);
        Box::pin(async move {
            // Who has dropped a lease, and tries again, must not meet it.
            if call.takes.is_some() && inner.settling.count() > 0 {
                let _ = timeout(inner.limit / 4, inner.owed.of(call.key().unwrap_or_default()).over()).await;
            }
            inner.call(call).await.inspect_err(|_| inner.failures.add(1))
        })
    }

    fn changed(&self) -> Moment {
        // It forgets nothing by a restart.
        Moment(0)
    }

    fn vote(&self) -> Vote {
        Vote::Whole
    }

    fn settle(&self, call: Arc<Call>, keep: Duration) {
        let (inner, process, end) = (self.started(), self.0.site.route.process, Instant::now() + keep);
        if inner.settling.count() >= MAX_SETTLING && matches!(*inner.state.borrow(), State::Down(_)) {
            return;
        }
        let owed = inner.owed.of(call.key().unwrap_or_default());
        let begun = (inner.settling.begin(), process.pending.begin(), owed.begin(), owed);
        process.spawn(async move {
            let _begun = begun;
            while inner.call(call.clone()).await.is_err_and(|failure| !failure.for_good)
                && Instant::now() < end
                && !inner.closed()
            {
                let _ = timeout(REDIAL.1, inner.state.subscribe().changed()).await;
            }
        });
    }

    fn settled(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        Box::pin(async move { inner.settling.over().await })
    }

    fn exclusive(&self, _: &str, _: bool, _: Duration) -> BoxFuture<'static, Answer<Exclusive>> {
        Box::pin(async { Err(Failure::refused("a transaction needs Redis")) })
    }

    fn sent_elsewhere(&self, _: &Failure) -> bool {
        false
    }

    fn ping(&self, limit: Duration) -> BoxFuture<'static, Answer<Pong>> {
        let inner = self.started();
        let ping = async move {
            inner.connection().await?;
            let sent = Instant::now();
            inner.call(Arc::new(Call::command("GET", &[inner.registration.key()], vec![]))).await?;
            Ok(Pong { round_trip: sent.elapsed(), role: String::new(), guarded: None })
        };
        Box::pin(async move { timeout(limit, ping).await.unwrap_or_else(|_| Err(Failure::silent(limit))) })
    }

    fn listen(&self, channel: &str, _: &str) -> Listening {
        self.started().channels.listen(channel)
    }

    fn join(&self, channel: &str, _: &str) -> Option<Listening> {
        self.0.channels.join(channel)
    }

    fn follow(&self, _: &Listening, _: &str) -> Option<Listening> {
        None
    }

    fn together(&self, _: &[&str]) -> bool {
        false
    }

    fn scan(&self, prefix: String) -> BoxFuture<'static, Answer<Scanned>> {
        let inner = self.started();
        Box::pin(async move {
            let reply = inner.call(Arc::new(Call::command("KEYS", &[&prefix], vec![]))).await?;
            Ok(Scanned { keys: (0..).map_while(|place| reply.text(place)).collect(), commands: 1 })
        })
    }

    fn stats(&self) -> ServerStats {
        ServerStats { address: self.0.shown.clone(), calls: self.0.calls.get(), failures: self.0.failures.get() }
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let (inner, end) = (self.0.clone(), Arc::new(self.0.registration.end()));
        Box::pin(async move {
            if matches!(*inner.state.borrow(), State::Up(_)) {
                let _ = inner.call(end).await;
            }
        })
    }

    fn close(&self) {
        let inner = self.0.clone();
        self.0.site.route.process.spawn(async move {
            let _ = timeout(inner.limit + LIMIT, inner.settling.over()).await;
            inner.set(State::Closed);
            lock(&inner.keeper).take();
        });
    }
}

impl<S: Store> Drop for Stored<S> {
    fn drop(&mut self) {
        self.close();
    }
}
