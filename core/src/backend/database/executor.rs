//! Runs operations on a database: their timeouts, their order, and retries in the background.
//!
//! An operation may take several round trips. It therefore runs to completion even if its caller has gone, and the next one for the same
//! token starts only then, so that a release stays behind what it undoes. If an operation hangs, the next node is tried.

use super::connector::{Connected, Connector};
use super::session::whole_ms;
use super::{CALL_TIMEOUT, Contender, Database, DatabaseSession, DbFuture, DbResult};
use crate::backend::registration;
use crate::backend::reply::{Pong, Response};
use crate::backend::request::Release;
use crate::backend::supervisor::admission::{Lane, Permit};
use crate::backend::supervisor::{recent_releases, recent_releases::RecentReleases};
use crate::backend::traffic::Traffic;
use crate::error::backend::{BackendError, Reason};
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use crate::runtime::wait_group::{WaitGroup, WaitGuard};
use crate::runtime::weak_map::WeakMap;
use futures_util::{FutureExt, TryFutureExt};
use std::any::Any;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// Any later grant flushes a release to disk, so a crash undoes only the last few.
const REPEATED_RELEASES: usize = 256;

/// Describes an operation. Operations run in order for each token, or for each key if they have no token.
#[derive(Clone)]
pub(super) struct Operation {
    pub key: String,
    pub token: String,
    pub priority: Priority,
    /// It is a claim or a holder's request, which does not wait behind a burst of other operations.
    pub is_urgent: bool,
    /// Whether an earlier run lost its connection, and may have taken effect.
    pub resent: bool,
    /// The caller would repeat the operation after a timeout, so a late result is still useful.
    pub accepts_late_result: bool,
}

impl Operation {
    pub(super) fn on_key(key: &str) -> Operation {
        Operation::on_token(key, "")
    }

    pub(super) fn on_token(key: &str, token: &str) -> Operation {
        let (key, token) = (key.to_owned(), token.to_owned());
        Operation {
            key,
            token,
            priority: Priority::Normal,
            is_urgent: false,
            resent: false,
            accepts_late_result: false,
        }
    }

    pub(super) fn contender(&self) -> Contender<'_> {
        Contender { key: &self.key, token: &self.token }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Priority {
    Normal,
    /// Keeps a lease with this TTL alive, so it never waits behind other operations.
    Renewal(Duration),
    /// Waits for an overdue lookup of the name, until this time at most. It also waits briefly for this client's background releases of the
    /// key: a caller that drops a lease and acquires again must not meet it.
    NewLease(Instant),
}

impl Priority {
    /// A lookup may take a quarter of the lease's TTL and of the caller's wait, so that it never makes the call fail.
    pub(super) fn of_new_lease(ttl: Duration, wait_deadline: Option<Instant>) -> Priority {
        let now = Instant::now();
        Priority::NewLease(now + wait_deadline.map_or(ttl, |deadline| ttl.min(deadline - now)) / 4)
    }
}

/// The code of an operation. It is cloned for each run.
pub(super) trait Body<S, F>: FnOnce(Arc<Connected<S>>, Operation) -> F + Clone + Send + Sync + 'static {}
impl<S, F, B: FnOnce(Arc<Connected<S>>, Operation) -> F + Clone + Send + Sync + 'static> Body<S, F> for B {}

/// The result's type is erased, so that the code that runs operations is compiled only once for each database.
type Output = Box<dyn Any + Send>;
type ErasedBody<S> = Box<dyn Fn(Arc<Connected<S>>, Operation) -> Response<Output> + Send + Sync>;

fn downcast<T: 'static>(output: Output) -> T {
    *output.downcast().expect("the operation's own type")
}

/// An operation with its code.
pub(super) struct Job<S> {
    operation: Operation,
    body: ErasedBody<S>,
}

impl<S: DatabaseSession> Job<S> {
    pub(super) fn new<T: Any + Send, F: DbFuture<T> + 'static>(op: Operation, body: impl Body<S, F>) -> Arc<Job<S>> {
        let body: ErasedBody<S> =
            Box::new(move |session, op| Box::pin(body.clone()(session, op).map_ok(|value| Box::new(value) as Output)));
        Arc::new(Job { operation: op, body })
    }

    pub(super) fn release(Release { keys, token, delay }: Release<'_>, is_urgent: bool) -> Arc<Job<S>> {
        let operation = Operation::on_token(&keys.lock, str::from_utf8(token).unwrap_or_default());
        Job::<S>::new(Operation { is_urgent, ..operation }, move |session, op| async move {
            // If a resent release finds nothing, its first run may have released the lock.
            Ok(session.release(op.contender(), whole_ms(delay)).await? || op.resent)
        })
    }
}

pub(super) struct Executor<S> {
    pub database: Arc<Database>,
    pub connector: Connector<S>,
    connector_task: Mutex<Option<Task<()>>>,
    /// Keeps the operations of one token or key in order.
    order: WeakMap<tokio::sync::Mutex<()>>,
    /// Held by the one ordinary operation that waits for a permit.
    turnstile: tokio::sync::Mutex<()>,
    background_by_key: WeakMap<WaitGroup>,
    /// The calls that are past their timeout, and wait for a late result.
    pub late_calls: WaitGroup,
    pub recent_releases: Mutex<RecentReleases>,
}

impl<S: DatabaseSession> Executor<S> {
    pub(super) fn new(database: Arc<Database>) -> Arc<Executor<S>> {
        Arc::new(Executor {
            connector: Connector::new(database.clone()),
            database,
            connector_task: Mutex::default(),
            order: WeakMap::default(),
            turnstile: tokio::sync::Mutex::default(),
            background_by_key: WeakMap::default(),
            late_calls: WaitGroup::default(),
            recent_releases: Mutex::new(RecentReleases::new(1)),
        })
    }

    pub(super) fn traffic(&self) -> &Traffic {
        &self.connector.supervisor.traffic
    }

    /// Starts the connector on first use.
    pub(super) fn started(self: &Arc<Self>) -> Arc<Self> {
        let mut task = self.connector_task.locked();
        if task.is_none() && !self.connector.supervisor.is_closed() {
            let this = self.clone();
            *task = Some(self.database.start(async move {
                let on_connection = || {
                    let this = this.clone();
                    async move {
                        let write = || this.write_registration(registration::TTL);
                        let register = this.database.setup.registration.maintain(&this.traffic().address, write);
                        tokio::join!(register, this.repeat_releases());
                    }
                    .boxed()
                };
                this.connector.run(&on_connection).await;
            }));
        }
        self.clone()
    }

    /// Runs a job whose body returns `T`. If it fails, it is retried in the background for about `retry_for`.
    pub(super) fn run<T: Any>(self: Arc<Self>, job: Arc<Job<S>>, retry_for: Option<Duration>) -> Response<T> {
        self.traffic().calls.add(1);
        Box::pin(self.call_or_spawn(job, retry_for).map_ok(downcast))
    }

    /// Runs a job whose body returns `T`, without counting it in the statistics.
    pub(super) async fn run_uncounted<T: Any>(self: Arc<Self>, job: Arc<Job<S>>) -> DbResult<T> {
        self.call(&job).await.map(downcast)
    }

    /// Runs a job in the background until the server has answered, for about `retry_for` at most.
    pub(super) fn spawn(self: Arc<Self>, job: Arc<Job<S>>, retry_for: Duration) {
        let this = self.clone();
        let start = || {
            let of_key = self.background_by_key.get_or_default(&job.operation.key);
            let guard = (of_key.enter(), of_key);
            async move {
                let _guard = guard;
                let attempt = || async {
                    let must_retry = this.call(&job).await.is_err_and(|error| !error.permanent);
                    if must_retry { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                };
                this.connector.supervisor.retry(retry_for, attempt).await;
            }
        };
        self.traffic().spawn(|| self.connector.supervisor.is_down(), start);
    }

    async fn repeat_releases(self: &Arc<Self>) {
        let mut releases = self.recent_releases.locked().unexpired(SystemClock.now());
        releases.truncate(REPEATED_RELEASES);
        let send =
            |release: Release<'_>| Some(self.clone().run_uncounted::<bool>(Job::release(release, false)).boxed());
        recent_releases::repeat(releases, &self.database.setup.settings, send).await;
    }

    pub(super) async fn ping(self: Arc<Self>) -> DbResult<Pong> {
        self.connector.connection().await?;
        let (sent, operation) = (Instant::now(), Operation::on_key(self.database.setup.registration.key()));
        self.call(&Job::<S>::new(operation, |session, op| async move { session.read(&op.key).await })).await?;
        Ok(Pong { round_trip: sent.elapsed(), role: String::new(), guarded: None })
    }

    /// Writes the client's registration, or deletes it if `ttl` is zero.
    pub(super) async fn write_registration(self: &Arc<Self>, ttl: Duration) -> DbResult<()> {
        let registration = &self.database.setup.registration;
        let text = if ttl.is_zero() { String::new() } else { registration.text.clone() };
        let job = Job::<S>::new(Operation::on_key(registration.key()), move |session, op| async move {
            session.write(&op.key, text.as_bytes(), ttl, None).await
        });
        self.call(&job).await.map(drop)
    }

    pub(super) fn close(self: Arc<Self>) {
        let process = self.database.endpoint.process;
        // An exiting process waits for the connection to be closed properly, or MySQL would log it as aborted.
        let closing = (self.traffic().background.count() == 0).then(|| process.background.enter());
        process.spawn(async move {
            let _ = timeout(self.database.abandon_after(), self.traffic().background.wait()).await;
            self.connector.close().await;
            self.connector_task.locked().take();
            drop(closing);
        });
    }

    async fn call_or_spawn(self: Arc<Self>, job: Arc<Job<S>>, retry_for: Option<Duration>) -> DbResult<Output> {
        self.call(&job).await.inspect_err(|_| {
            self.traffic().failures.add(1);
            retry_for.inspect(|time| self.spawn(job, *time));
        })
    }

    /// Runs a job within its timeout, and once more if its connection breaks.
    async fn call(self: &Arc<Self>, job: &Job<S>) -> DbResult<Output> {
        let mut first_error: Option<BackendError> = None;
        loop {
            let resent = first_error.is_some();
            match self.send(job, resent).await {
                Ok(Ok(output)) => return Ok(output),
                Ok(Err(error)) if error.code.is_empty() && !resent => first_error = Some(error),
                Ok(Err(mut error)) | Err(mut error) => {
                    // After a pause of this process, a connection may be abandoned before the call's own timeout.
                    let unanswered =
                        first_error.filter(|first| first.reason == Reason::NoAnswer && !error.maybe_applied);
                    error.cause.extend(unanswered.map(|first| format!("; before that, {}", first.cause)));
                    return Err(BackendError { maybe_applied: error.maybe_applied || resent, ..error });
                }
            }
        }
    }

    /// Returns the outcome on one connection. The outer error means that there is no connection, or that it timed out.
    async fn send(self: &Arc<Self>, Job { operation, body }: &Job<S>, resent: bool) -> DbResult<DbResult<Output>> {
        let lane = match operation.priority {
            Priority::Renewal(ttl) => {
                self.connector.shorten_backoff(ttl);
                Lane::Renewal
            }
            _ if operation.is_urgent => Lane::Urgent,
            _ => Lane::Ordinary,
        };
        let session = self.connector.connection().await?;
        if let Priority::NewLease(limit) = operation.priority {
            self.connector.move_watch.before_new_lease(limit).await;
        }
        // This follows the login, because the releases wait for the same connection. A queued waiter is woken by them instead: under
        // overload they never end.
        if matches!(operation.priority, Priority::NewLease(_))
            && !operation.accepts_late_result
            && self.traffic().background.count() > 0
        {
            let releases = self.background_by_key.get_or_default(&operation.key);
            let _ = timeout(self.database.call_timeout() / 4, releases.wait()).await;
        }
        let order =
            self.order.get_or_default(if operation.token.is_empty() { &operation.key } else { &operation.token });
        let turn = (order.lock_owned().await, self.admit(lane).await);
        if !self.connector.supervisor.current().is_some_and(|current| Arc::ptr_eq(&current, &session)) {
            return Ok(Err(BackendError::not_sent("connection lost")));
        }
        let (this, process, began) = (self.clone(), self.database.endpoint.process, Instant::now());
        let ((sender, mut receiver), call_timeout) = (oneshot::channel(), self.database.timeout.for_call(began));
        let is_lock_write = !operation.token.is_empty();
        let (mut running, used) = (body(session.clone(), Operation { resent, ..operation.clone() }), session.clone());
        process.spawn(async move {
            let (result, overdue) = match process.timeout_at(began + call_timeout / 2, &mut running).await {
                None => Box::pin(this.finish_slowly(&session, &mut running, began, call_timeout)).await,
                result => (result, None),
            };
            drop(running);
            let timed_out = result.is_none();
            this.database.timeout.record(began, Instant::now());
            if is_lock_write {
                this.database.timeout.mark_measured();
            }
            let result = result.unwrap_or_else(|| Err(BackendError::timed_out(call_timeout)));
            if result.as_ref().is_err_and(|error| error.code.is_empty()) {
                this.connector.give_up(&session, timed_out);
            }
            drop((overdue, turn, sender.send(result)));
        });
        let mut result = process.timeout_at(began + call_timeout, &mut receiver).await;
        if result.is_none() && operation.accepts_late_result && used.overdue.was_responsive_since(began) {
            let _late = self.late_calls.enter();
            match receiver.await {
                // A resend would hide the failure from the caller for even longer.
                Ok(Err(error)) if !error.permanent => return Err(error),
                late => result = Some(late),
            }
        }
        match result.and_then(Result::ok).ok_or_else(|| BackendError::timed_out(call_timeout))? {
            Err(refusal) if refusal.permanent && Box::pin(self.connector.give_up_if_login_changed(&used)).await => {
                Ok(Err(BackendError::not_sent(refusal.cause).because(refusal.reason)))
            }
            result => Ok(result),
        }
    }

    /// Lets urgent operations pass all waiting ordinary ones but the first. Under overload, they would outgrow their own lane, and each
    /// handoff would wait as long as a new caller. Delaying new callers instead also keeps the server's queue short and cheap to read.
    /// A server that runs a client's requests concurrently gains nothing from this, and its reads would only get slower.
    async fn admit(&self, lane: Lane) -> Permit {
        let _first = if S::IS_PIPELINED && lane == Lane::Ordinary { Some(self.turnstile.lock().await) } else { None };
        self.connector.supervisor.admission.admit(lane).await
    }

    /// Waits for an operation that has used half its timeout. Returns `None` if it is to be abandoned.
    ///
    /// If it became overdue, its guard is returned too. Drop that after giving up the connection, or the next login starts again.
    async fn finish_slowly(
        &self,
        session: &Connected<S>,
        running: &mut Response<Output>,
        began: Instant,
        call_timeout: Duration,
    ) -> (Option<DbResult<Output>>, Option<WaitGuard>) {
        let (process, timeouts) = (self.database.endpoint.process, &self.database.timeout);
        let probe = async {
            if !timeouts.is_fixed && session.is_responsive().await {
                session.overdue.mark_responsive();
            }
            std::future::pending().await
        };
        let result = tokio::select! {
            result = process.timeout_at(began + call_timeout + CALL_TIMEOUT, &mut *running) => result,
            never = probe => never,
        };
        if result.is_some() || !session.overdue.was_responsive_since(began) {
            return (result, None);
        }
        let (overdue, now) = (session.overdue.add(), Instant::now());
        timeouts.record(began, now);
        (process.timeout_at(now + timeouts.at(now), running).await, Some(overdue))
    }
}
