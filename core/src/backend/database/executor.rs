//! Runs operations on a database: their timeouts, their order, and retries in the background.
//!
//! An operation may take several round trips. It therefore runs to its end even if its caller has gone, and the next one for the same token
//! starts only then, so that a release stays behind what it undoes. An operation that hangs ends the connection, and the next node is tried.

use crate::backend::database::connector::{Connector, Up};
use crate::backend::database::login_backoff::AFTER_FAILURE;
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Place, Store};
use crate::backend::registration;
use crate::backend::reply::{Pong, Response};
use crate::backend::request::MAX_BACKGROUND_REQUESTS;
use crate::backend::subscriptions::Subscription;
use crate::error::backend::BackendError;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use crate::runtime::wait_group::WaitGroup;
use crate::stats::{Counter, ServerStats};
use futures_util::future::BoxFuture;
use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};

/// What an operation is about. Operations run in order for each token, or for each key if they have no token.
#[derive(Clone)]
pub(super) struct Target {
    pub key: String,
    pub token: String,
    /// Whether an earlier run of the operation lost its connection, and may have taken effect.
    pub resent: bool,
}

impl Target {
    pub(super) fn key(key: &str) -> Target {
        Target::owner(key, "")
    }

    pub(super) fn owner(key: &str, token: &str) -> Target {
        Target { key: key.to_owned(), token: token.to_owned(), resent: false }
    }

    pub(super) fn place(&self) -> Place<'_> {
        Place { key: &self.key, token: &self.token }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Priority {
    Normal,
    /// Keeps a lease with this TTL alive, so it never waits behind other operations.
    Renewal(Duration),
    /// Waits briefly for this client's background releases of the key: a caller that drops a lease and acquires again must not meet it.
    AfterReleases,
}

/// The body of an operation. It is cloned for each run.
pub(super) trait Body<S, F>: FnOnce(Arc<Up<S>>, Target) -> F + Clone + Send + Sync + 'static {}
impl<S, F, B: FnOnce(Arc<Up<S>>, Target) -> F + Clone + Send + Sync + 'static> Body<S, F> for B {}

/// The result's type is erased, so that the code that runs operations is compiled only once for each database.
type Output = Box<dyn Any + Send>;
type ErasedBody<S> = Box<dyn Fn(Arc<Up<S>>, Target) -> Response<Output> + Send + Sync>;

struct Operation<S> {
    target: Target,
    priority: Priority,
    body: ErasedBody<S>,
}

impl<S: Store> Operation<S> {
    fn new<T: Send + 'static, F>(target: Target, priority: Priority, body: impl Body<S, F>) -> Arc<Operation<S>>
    where
        F: Future<Output = Answer<T>> + Send + 'static,
    {
        let body: ErasedBody<S> = Box::new(move |up, target| {
            let body = body.clone();
            Box::pin(async move { Ok(Box::new(body(up, target).await?) as Output) })
        });
        Arc::new(Operation { target, priority, body })
    }
}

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

pub(super) struct Executor<S: Store>(Arc<Inner<S>>);

struct Inner<S> {
    site: Arc<Database>,
    address: String,
    timeout: Duration,
    connector: Connector<S>,
    connector_task: Mutex<Option<Task<()>>>,
    /// Keeps the operations of one [`Target`] in order.
    order: Each<tokio::sync::Mutex<()>>,
    /// Limits the operations in flight. The rest wait where no timeout runs, or a burst would make the server look unresponsive.
    permits: Arc<Semaphore>,
    renewal_permits: Arc<Semaphore>,
    background: WaitGroup,
    background_by_key: Each<WaitGroup>,
    calls: Counter,
    failures: Counter,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.locked()
}

impl<S: Store> Executor<S> {
    pub(super) fn new(site: Database) -> Executor<S> {
        let site = Arc::new(site);
        Executor(Arc::new(Inner {
            address: site.route.address.place.to_string(),
            timeout: site.call_timeout(),
            connector: Connector::new(site.clone()),
            site,
            connector_task: Mutex::default(),
            order: Each::default(),
            permits: Arc::new(Semaphore::new(S::IN_FLIGHT)),
            renewal_permits: Arc::new(Semaphore::new(S::RENEWALS_IN_FLIGHT)),
            background: WaitGroup::default(),
            background_by_key: Each::default(),
            calls: Counter::default(),
            failures: Counter::default(),
        }))
    }

    /// Starts the connector on first use.
    fn started(&self) -> Arc<Inner<S>> {
        let mut task = lock(&self.0.connector_task);
        if task.is_none() && !self.0.connector.is_closed() {
            let inner = self.0.clone();
            *task = Some(self.0.site.start(async move {
                let write = || inner.write_registration(registration::TTL);
                inner.connector.run(|| inner.site.setup.registration.keep(&inner.address, write)).await;
            }));
        }
        self.0.clone()
    }

    pub(super) fn run<T: Send + 'static, F>(
        &self,
        target: Target,
        priority: Priority,
        body: impl Body<S, F>,
    ) -> Response<T>
    where
        F: Future<Output = Answer<T>> + Send + 'static,
    {
        self.run_or_retry(target, priority, None, body)
    }

    /// Runs an operation. If it fails, it is retried in the background for about `retry_for`.
    pub(super) fn run_or_retry<T: Send + 'static, F>(
        &self,
        target: Target,
        priority: Priority,
        retry_for: Option<Duration>,
        body: impl Body<S, F>,
    ) -> Response<T>
    where
        F: Future<Output = Answer<T>> + Send + 'static,
    {
        let output = self.started().request(Operation::new(target, priority, body), retry_for);
        Box::pin(async move { Ok(*output.await?.downcast().expect("the operation's own type")) })
    }

    /// Runs an operation in the background until the server has answered, for about `retry_for` at most.
    pub(super) fn spawn<T: Send + 'static, F>(
        &self,
        target: Target,
        priority: Priority,
        retry_for: Duration,
        body: impl Body<S, F>,
    ) where
        F: Future<Output = Answer<T>> + Send + 'static,
    {
        self.started().spawn(Operation::new(target, priority, body), retry_for);
    }

    pub(super) fn flushed(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        Box::pin(async move { inner.background.over().await })
    }

    pub(super) fn ping(&self, limit: Duration) -> Response<Pong> {
        let inner = self.started();
        let ping = async move {
            inner.connector.connection().await?;
            let (sent, key) = (Instant::now(), Target::key(inner.site.setup.registration.key()));
            let read = |up: Arc<Up<S>>, it: Target| async move { up.store.read(&it.key).await };
            inner.call(Operation::new(key, Priority::Normal, read)).await?;
            Ok(Pong { round_trip: sent.elapsed(), role: String::new(), guarded: None })
        };
        Box::pin(async move { timeout(limit, ping).await.unwrap_or_else(|_| Err(BackendError::timed_out(limit))) })
    }

    pub(super) fn subscribe(&self) -> Subscription {
        self.started().connector.channels.listen(&self.0.site.setup.channel)
    }

    pub(super) fn join_subscription(&self) -> Option<Subscription> {
        self.0.connector.channels.join(&self.0.site.setup.channel)
    }

    pub(super) fn address(&self) -> &str {
        &self.0.address
    }

    pub(super) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    pub(super) fn stats(&self) -> ServerStats {
        ServerStats { address: self.0.address.clone(), calls: self.0.calls.get(), failures: self.0.failures.get() }
    }

    pub(super) fn unregister(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        inner.site.setup.registration.end();
        Box::pin(async move {
            if inner.connector.current().is_some() {
                let _ = inner.write_registration(Duration::ZERO).await;
            }
        })
    }

    pub(super) fn close(&self) {
        let (inner, process) = (self.0.clone(), self.0.site.route.process);
        // An exiting process waits for the connection to be closed properly, or MySQL would log it as aborted.
        let closing = (inner.background.count() == 0).then(|| process.pending.begin());
        process.spawn(async move {
            let _ = timeout(inner.site.abandon_after(), inner.background.over()).await;
            inner.connector.close().await;
            lock(&inner.connector_task).take();
            drop(closing);
        });
    }
}

impl<S: Store> Drop for Executor<S> {
    fn drop(&mut self) {
        self.close();
    }
}

impl<S: Store> Inner<S> {
    fn request(self: Arc<Self>, operation: Arc<Operation<S>>, retry_for: Option<Duration>) -> Response<Output> {
        self.calls.add(1);
        Box::pin(async move {
            if matches!(operation.priority, Priority::AfterReleases) && self.background.count() > 0 {
                let _ = timeout(self.timeout / 4, self.background_by_key.of(&*operation.target.key).over()).await;
            }
            self.call(operation.clone()).await.inspect_err(|_| {
                self.failures.add(1);
                retry_for.inspect(|time| self.clone().spawn(operation, *time));
            })
        })
    }

    fn spawn(self: Arc<Self>, operation: Arc<Operation<S>>, retry_for: Duration) {
        let (process, end) = (self.site.route.process, Instant::now() + retry_for);
        if self.background.count() >= MAX_BACKGROUND_REQUESTS && self.connector.is_down() {
            return;
        }
        let of_key = self.background_by_key.of(&*operation.target.key);
        let guards = (self.background.begin(), process.pending.begin(), of_key.begin(), of_key);
        process.spawn(async move {
            let _guards = guards;
            while self.call(operation.clone()).await.is_err_and(|failure| !failure.permanent)
                && Instant::now() < end
                && !self.connector.is_closed()
            {
                let _ = timeout(AFTER_FAILURE.1, self.connector.changed()).await;
            }
        });
    }

    /// Writes the client's registration, or deletes it if `ttl` is zero.
    async fn write_registration(self: &Arc<Self>, ttl: Duration) -> Answer<Output> {
        let registration = &self.site.setup.registration;
        let text = if ttl.is_zero() { String::new() } else { registration.text.clone() };
        let write =
            move |up: Arc<Up<S>>, it: Target| async move { up.store.keep(&it.key, text.as_bytes(), ttl, None).await };
        self.call(Operation::new(Target::key(registration.key()), Priority::Normal, write)).await
    }

    /// Runs an operation within its timeout, and once more if its connection breaks.
    async fn call(self: &Arc<Self>, operation: Arc<Operation<S>>) -> Answer<Output> {
        let mut resent = false;
        loop {
            let failure = match self.send(&operation, resent).await {
                Ok(Ok(output)) => return Ok(output),
                Ok(Err(failure)) if failure.code.is_empty() && !resent => {
                    resent = true;
                    continue;
                }
                Ok(Err(failure)) | Err(failure) => failure,
            };
            return Err(BackendError { maybe_applied: failure.maybe_applied || resent, ..failure });
        }
    }

    /// Returns the outcome on one connection. The outer error means that there is no connection, or that it timed out.
    async fn send(self: &Arc<Self>, operation: &Operation<S>, resent: bool) -> Answer<Answer<Output>> {
        let permits = match operation.priority {
            Priority::Renewal(ttl) => {
                self.connector.shorten_backoff(ttl);
                &self.renewal_permits
            }
            _ => &self.permits,
        };
        let up = self.connector.connection().await?;
        let Target { key, token, .. } = &operation.target;
        let order = self.order.of(if token.is_empty() { key } else { token }.as_str());
        let turn = (order.lock_owned().await, permits.clone().acquire_owned().await);
        if !self.connector.current().is_some_and(|now| Arc::ptr_eq(&now, &up)) {
            return Ok(Err(BackendError::not_sent("connection lost")));
        }
        let (inner, process, began) = (self.clone(), self.site.route.process, Instant::now());
        let (sender, receiver) = oneshot::channel();
        let (body, used) = ((operation.body)(up.clone(), Target { resent, ..operation.target.clone() }), up.clone());
        process.spawn(async move {
            let answer = process.until(began + inner.site.abandon_after(), body).await;
            let timed_out = answer.is_none();
            let answer = answer.unwrap_or_else(|| Err(BackendError::timed_out(inner.timeout)));
            if answer.as_ref().is_err_and(|failure| failure.code.is_empty()) {
                inner.connector.give_up(&up, timed_out);
            }
            drop((turn, sender.send(answer)));
        });
        let answer = process.until(began + self.timeout, receiver).await.and_then(Result::ok);
        match answer.ok_or_else(|| BackendError::timed_out(self.timeout))? {
            Err(refusal) if refusal.permanent && Box::pin(self.connector.give_up_if_user_changed(&used)).await => {
                Ok(Err(BackendError::not_sent(refusal.cause)))
            }
            answer => Ok(answer),
        }
    }
}
