//! A store as a [`Link`]: the limit of each call, and releases that must not be left behind.
//!
//! A verb may take several round trips. So it runs to its end when its caller has gone, and the next one for its token begins only then: a release
//! stays behind what it undoes. A verb that hangs ends the connection, and the next node is dialled.

use crate::backend::database::connector::Connector;
use crate::backend::database::login_backoff::AFTER_FAILURE;
use crate::backend::database::nodes::Database;
use crate::backend::database::store::{Answer, Store};
use crate::backend::database::verbs;
use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::link::{Link, Pong};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::scan::Scanned;
use crate::backend::redis::script::Call;
use crate::backend::redis::server::MAX_SETTLING;
use crate::backend::registration::Registration;
use crate::backend::subscriptions::Subscription;
use crate::backend::vote::Vote;
use crate::error::backend::BackendError;
use crate::runtime::clock::Moment;
use crate::runtime::executor::Task;
use crate::runtime::wait_group::WaitGroup;
use crate::stats::{Counter, ServerStats};
use futures_util::future::BoxFuture;
use redis::Value;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};

pub(crate) struct Adapter<S: Store>(Arc<Inner<S>>);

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
    site: Arc<Database>,
    shown: String,
    limit: Duration,
    registration: Arc<Registration>,
    keeper: Connector<S>,
    keeper_task: Mutex<Option<Task<()>>>,
    lines: Each<Turn>,
    /// Limits the calls in flight. The rest wait where no timeout runs, or a burst would make a store look silent.
    gate: Arc<Semaphore>,
    /// The same for renewals, so that they never wait behind other calls.
    renewal_gate: Arc<Semaphore>,
    settling: WaitGroup,
    /// The same, by key.
    owed: Each<WaitGroup>,
    calls: Counter,
    failures: Counter,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<S: Store> Adapter<S> {
    pub(crate) fn new(site: Database, registration: Arc<Registration>) -> Adapter<S> {
        let site = Arc::new(site);
        Adapter(Arc::new(Inner {
            shown: site.route.address.place.to_string(),
            limit: site.call_timeout(),
            keeper: Connector::new(site.clone()),
            site,
            registration,
            keeper_task: Mutex::default(),
            lines: Each::default(),
            gate: Arc::new(Semaphore::new(S::IN_FLIGHT)),
            renewal_gate: Arc::new(Semaphore::new(S::RENEWALS_IN_FLIGHT)),
            settling: WaitGroup::default(),
            owed: Each::default(),
            calls: Counter::default(),
            failures: Counter::default(),
        }))
    }

    fn started(&self) -> Arc<Inner<S>> {
        let mut task = lock(&self.0.keeper_task);
        if task.is_none() && !self.0.keeper.is_closed() {
            let inner = self.0.clone();
            *task = Some(self.0.site.start(async move {
                let register = || inner.registration.keep(&inner.shown, |call| inner.call(Arc::new(call)));
                inner.keeper.run(register).await;
            }));
        }
        self.0.clone()
    }
}

impl<S: Store> Inner<S> {
    /// Runs a call within its limit; once more if its connection breaks.
    async fn call(self: &Arc<Self>, call: Arc<Call>) -> Answer<Reply> {
        let mut resent = false;
        loop {
            let failure = match self.send(call.clone()).await {
                Ok(Ok(value)) => return Ok(Reply { value, resent, run: None }),
                Ok(Err(failure)) if failure.code.is_empty() && !resent => {
                    resent = true;
                    continue;
                }
                Ok(Err(failure)) | Err(failure) => failure,
            };
            return Err(BackendError { maybe_applied: failure.maybe_applied || resent, ..failure });
        }
    }

    /// What came of it on one connection, unless there is none or that is silent.
    async fn send(self: &Arc<Self>, call: Arc<Call>) -> Answer<Answer<Value>> {
        let gate = match verbs::renews(&call) {
            Some(ttl) => {
                self.keeper.shorten_backoff(ttl);
                &self.renewal_gate
            }
            None => &self.gate,
        };
        let up = self.keeper.connection().await?;
        let turn = (self.lines.of(verbs::line(&call)).lock_owned().await, gate.clone().acquire_owned().await);
        if !self.keeper.current().is_some_and(|now| Arc::ptr_eq(&now, &up)) {
            return Ok(Err(BackendError::not_sent("connection lost")));
        }
        let (inner, process, began) = (self.clone(), self.site.route.process, Instant::now());
        let (tell, told) = oneshot::channel();
        let used = up.clone();
        process.spawn(async move {
            let answer =
                process.until(began + inner.site.abandon_after(), Box::pin(verbs::run(&up.store, &call))).await;
            let timed_out = answer.is_none();
            let answer = answer.unwrap_or_else(|| Err(BackendError::timed_out(inner.limit)));
            if answer.as_ref().is_err_and(|failure| failure.code.is_empty()) {
                inner.keeper.give_up(&up, timed_out);
            }
            drop((turn, tell.send(answer)));
        });
        let answer = process.until(began + self.limit, told).await.and_then(Result::ok);
        match answer.ok_or_else(|| BackendError::timed_out(self.limit))? {
            Err(refusal) if refusal.permanent && Box::pin(self.keeper.give_up_if_user_changed(&used)).await => {
                Ok(Err(BackendError::not_sent(refusal.cause)))
            }
            answer => Ok(answer),
        }
    }
}

impl<S: Store> Link for Adapter<S> {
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

    fn vote(&self, _asked: Moment) -> Vote {
        Vote::Full
    }

    fn settle(&self, call: Arc<Call>, keep: Duration) {
        let (inner, process, end) = (self.started(), self.0.site.route.process, Instant::now() + keep);
        if inner.settling.count() >= MAX_SETTLING && inner.keeper.is_down() {
            return;
        }
        let owed = inner.owed.of(call.key().unwrap_or_default());
        let begun = (inner.settling.begin(), process.pending.begin(), owed.begin(), owed);
        process.spawn(async move {
            let _begun = begun;
            while inner.call(call.clone()).await.is_err_and(|failure| !failure.permanent)
                && Instant::now() < end
                && !inner.keeper.is_closed()
            {
                let _ = timeout(AFTER_FAILURE.1, inner.keeper.changed()).await;
            }
        });
    }

    fn settled(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        Box::pin(async move { inner.settling.over().await })
    }

    fn exclusive(&self, _: &str, _: bool, _: Duration) -> BoxFuture<'static, Answer<DedicatedConnection>> {
        Box::pin(async { Err(BackendError::refused("a transaction needs Redis")) })
    }

    fn sent_elsewhere(&self, _: &BackendError) -> bool {
        false
    }

    fn ping(&self, limit: Duration) -> BoxFuture<'static, Answer<Pong>> {
        let inner = self.started();
        let ping = async move {
            inner.keeper.connection().await?;
            let sent = Instant::now();
            inner.call(Arc::new(Call::command("GET", &[inner.registration.key()], vec![]))).await?;
            Ok(Pong { round_trip: sent.elapsed(), role: String::new(), guarded: None })
        };
        Box::pin(async move { timeout(limit, ping).await.unwrap_or_else(|_| Err(BackendError::timed_out(limit))) })
    }

    fn listen(&self, channel: &str, _: &str) -> Subscription {
        self.started().keeper.channels.listen(channel)
    }

    fn join(&self, channel: &str, _: &str) -> Option<Subscription> {
        self.0.keeper.channels.join(channel)
    }

    fn follow(&self, _: &Subscription, _: &str) -> Option<Subscription> {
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
            if inner.keeper.current().is_some() {
                let _ = inner.call(end).await;
            }
        })
    }

    fn close(&self) {
        let (inner, process) = (self.0.clone(), self.0.site.route.process);
        // A process that exits waits for the goodbye, without which MySQL logs an aborted connection.
        let goodbye = (inner.settling.count() == 0).then(|| process.pending.begin());
        process.spawn(async move {
            let _ = timeout(inner.site.abandon_after(), inner.settling.over()).await;
            inner.keeper.close().await;
            lock(&inner.keeper_task).take();
            drop(goodbye);
        });
    }
}

impl<S: Store> Drop for Adapter<S> {
    fn drop(&mut self) {
        self.close();
    }
}
