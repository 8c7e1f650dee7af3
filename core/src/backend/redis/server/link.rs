//! [`Server`], the handle to one Redis server.

use super::state::ServerState;
use crate::backend::checks::Examination;
use crate::backend::interface::Connection;
use crate::backend::keys::Keys;
use crate::backend::redis::connection::Connector;
use crate::backend::redis::info::RunId;
use crate::backend::redis::sentinel::RESTORE_TIME;
use crate::backend::redis::{
    gate::Gate,
    layout::Layout,
    link::{Dedicated, Link},
    reply::Reply,
    restart_guard::RestartGuard,
    scan::scan,
    script::Call,
};
use crate::backend::reply::{Pong, Response, Scanned};
use crate::backend::request::Repair;
use crate::backend::setup::Setup;
use crate::backend::subscriptions::{Subscription, Subscriptions};
use crate::backend::traffic::Traffic;
use crate::backend::vote::Vote;
use crate::error::backend::BackendError;
use crate::net::url::Location;
use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use futures_util::future::BoxFuture;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A member of a quorum, or a node of a cluster. It connects on first use, and closes when it is dropped.
pub(crate) struct Server(Arc<ServerState>);

impl Server {
    pub(crate) fn new(mut connector: Connector, setup: &Setup, guard: RestartGuard) -> Server {
        Server(Arc::new_cyclic(|this: &Weak<ServerState>| {
            let inner = this.clone();
            connector.on_flush = Arc::new(move || inner.upgrade().iter().for_each(|inner| inner.on_flush()));
            ServerState::new(this.clone(), connector, setup, guard)
        }))
    }

    /// Starts connecting, if that has not happened yet.
    pub(crate) fn start(&self) {
        self.0.start();
    }

    pub(crate) fn is_started(&self) -> bool {
        self.0.started.load(Ordering::Relaxed)
    }

    /// Runs a call within its timeout. Unlike [`Link::run`], it does not count in the statistics.
    pub(crate) async fn call(&self, call: &Call) -> Result<Reply, BackendError> {
        self.0.start().run(call).await
    }

    /// The same for a call that may share its request with the others of this turn.
    pub(crate) fn call_in_turn(&self, call: &Arc<Call>) -> impl Future<Output = Result<Reply, BackendError>> {
        self.0.start().run_in_turn(call)
    }

    /// Follows an ASK redirect: sends the call, preceded by ASKING.
    pub(crate) async fn call_asking(&self, call: &Call) -> Result<Reply, BackendError> {
        self.0.start().run_asking(call).await
    }

    /// See [`ServerState::start_delivery`].
    pub(crate) fn deliver(&self, call: Arc<Call>, retry_for: Duration) -> BoxFuture<'static, Option<BackendError>> {
        self.0.start_delivery(call, retry_for)
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.0.guard.is_cluster()
    }

    /// The run ID of the server that was last connected, if it reports one.
    pub(crate) fn run_id(&self) -> Option<RunId> {
        *self.0.run_id.locked()
    }

    pub(crate) fn current_location(&self) -> Location {
        self.0.route.current_location()
    }

    /// Closes the current connection and dials again.
    pub(crate) fn reconnect(&self) {
        if let Some(session) = self.0.supervisor.current() {
            self.0.abandon(&session);
        }
    }

    /// Calls `observer` when a connection breaks, and when the server has been identified on a new one. Its argument is whether the
    /// server is a cluster node.
    pub(crate) fn observe(&self, observer: impl Fn(bool) + Send + Sync + 'static) {
        let _ = self.0.observer.set(Box::new(observer));
    }

    pub(crate) fn subscriptions(&self) -> &Arc<Subscriptions> {
        &self.0.subscriptions
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.close();
    }
}

impl Link for Server {
    fn run(&self, call: Arc<Call>) -> Response<Reply> {
        let inner = self.0.start().clone();
        inner.supervisor.traffic.calls.add(1);
        Box::pin(
            async move { inner.run_in_turn(&call).await.inspect_err(|_| inner.supervisor.traffic.failures.add(1)) },
        )
    }

    fn run_in_background(&self, call: Arc<Call>, retry_for: Duration) {
        self.0.supervisor.traffic.spawn(|| self.0.supervisor.current().is_none(), || self.deliver(call, retry_for));
    }

    fn dedicated_connection(&self, _key: &str, fresh: bool, wait: Duration) -> Response<Dedicated> {
        let inner = self.0.start().clone();
        Box::pin(async move { inner.dedicated(fresh, wait).await })
    }

    fn allows_multi_lock(&self, _keys: &[&str]) -> bool {
        self.0.guard.gate.read(Gate::layout) != Some(Layout::Proxy)
    }

    fn check_retention(&self, _key: &str, lifetime: Option<Duration>) -> Response<()> {
        let inner = self.0.start().clone();
        Box::pin(async move { inner.check_retention(lifetime).await })
    }

    fn scan(&self, prefix: String) -> Response<Scanned> {
        let inner = self.0.start().clone();
        Box::pin(async move {
            let inner = &inner;
            scan(&prefix, |call| async move { inner.run(&call).await }).await
        })
    }

    fn is_closed(&self) -> bool {
        self.0.supervisor.is_closed()
    }
}

impl Connection for Server {
    fn subscribe(&self, _key: &str) -> Subscription {
        self.0.start().subscriptions.add_subscriber(&self.0.channel)
    }

    fn join_subscription(&self, _key: &str) -> Option<Subscription> {
        self.0.subscriptions.join_if_confirmed(&self.0.channel)
    }

    fn traffic(&self) -> &Traffic {
        &self.0.supervisor.traffic
    }

    fn timeout(&self) -> Duration {
        self.0.timeouts.when_healthy()
    }

    fn ping(&self, timeout: Duration) -> Response<Pong> {
        let inner = self.0.start().clone();
        Box::pin(async move { inner.ping(timeout).await })
    }

    fn examine(&self, test_lock: &Keys) -> BoxFuture<'static, Examination> {
        let (inner, queue) = (self.0.start().clone(), test_lock.queue().to_owned());
        Box::pin(async move { inner.examine(&queue).await })
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let (inner, session) = (self.0.clone(), self.0.supervisor.current());
        Box::pin(async move {
            inner.registration.stop();
            let delete = Call::command("DEL", &[inner.registration.key()]);
            if inner.registration.is_needed && inner.started.load(Ordering::Relaxed) {
                tokio::select! {
                    biased;
                    _ = inner.deliver(&delete, session, inner.timeouts.request()) => {}
                    () = inner.supervisor.down() => {}
                }
            }
        })
    }

    fn close(&self) {
        self.0.supervisor.close();
        self.0.pool.close();
    }

    fn restarted_at(&self) -> Moment {
        self.0.guard.restarted_at()
    }

    fn flushed_at(&self) -> Moment {
        self.0.guard.flushed_at()
    }

    fn old_primary_in_use_for(&self) -> Duration {
        self.0.route.sentinels.grace_period_left().saturating_sub(RESTORE_TIME)
    }

    fn vote(&self, sent: Moment) -> Vote {
        self.0.guard.vote(sent)
    }

    fn may_receive(&self, copy: &Repair) -> bool {
        self.0.guard.may_receive(copy)
    }

    fn quorum_time_us(&self) -> Option<u64> {
        self.0.guard.quorum_time_us()
    }

    fn is_reachable(&self) -> bool {
        self.0.is_reachable() || self.is_closed()
    }
}
