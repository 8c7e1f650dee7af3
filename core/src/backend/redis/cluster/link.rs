//! [`Cluster`], which passes each call to the node that owns its key.

use super::redirects::is_slot_unavailable;
use super::state::ClusterState;
use super::table;
use crate::backend::checks::{Examination, Finding, STEP_TIMEOUT, ok, unusable};
use crate::backend::hash_tag::hash_slot;
use crate::backend::interface::Connection;
use crate::backend::keys::Keys;
use crate::backend::redis::connection::Connector;
use crate::backend::redis::{
    link::{Dedicated, Link},
    reply::Reply,
    script::Call,
};
use crate::backend::reply::{Pong, Response, Scanned};
use crate::backend::setup::Setup;
use crate::backend::subscriptions::Subscription;
use crate::backend::traffic::Traffic;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::FIRST_CONNECT_TIMEOUT;
use crate::net::risks::Check;
use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use futures_util::future::{BoxFuture, join_all};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A single server or a cluster. It connects on first use, and closes when it is dropped.
pub(crate) struct Cluster(Arc<ClusterState>);

impl Cluster {
    /// `on_change` is called when a node has restarted or was replaced.
    pub(crate) fn new(url: Connector, setup: Setup, on_change: Arc<dyn Fn() + Send + Sync>) -> Cluster {
        Cluster(ClusterState::new(url, setup, on_change))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.close();
    }
}

impl Link for Cluster {
    fn run(&self, call: Arc<Call>) -> Response<Reply> {
        let inner = self.0.clone();
        inner.traffic.calls.add(1);
        let node = inner.owner(call.first_key());
        Box::pin(async move {
            let mut result = node.server.call_in_turn(&call).await;
            if let Err(error) = result {
                // Boxed, because few calls need it.
                result = Box::pin(inner.retry(&call, node, error)).await;
                inner.traffic.failures.add(u64::from(result.is_err()));
            }
            result
        })
    }

    fn run_in_background(&self, call: Arc<Call>, retry_for: Duration) {
        let node = self.0.owner(call.first_key());
        let start = || {
            let (inner, node, delivery) = (self.0.clone(), node.clone(), node.server.deliver(call.clone(), retry_for));
            async move { inner.deliver(call, node, delivery, retry_for).await }
        };
        self.0.traffic.spawn(|| node.is_down(), start);
    }

    fn dedicated_connection(&self, key: &str, fresh: bool, wait: Duration) -> Response<Dedicated> {
        let (inner, node) = (self.0.clone(), self.0.owner(Some(key)));
        let connection = node.server.dedicated_connection(key, fresh, wait);
        Box::pin(async move { connection.await.map_err(|error| inner.explain(&node, error)) })
    }

    fn note_redirect(&self, error: &BackendError) -> bool {
        if let Some(redirect) = error.redirect.as_deref().filter(|redirect| !redirect.is_ask) {
            let from = self.0.table().owner_or_seed(redirect.slot).cloned().expect("there is always a seed");
            self.0.follow(redirect, &from);
        }
        error.redirect.is_some() || is_slot_unavailable(error)
    }

    fn allows_multi_lock(&self, keys: &[&str]) -> bool {
        if self.0.table().is_empty() {
            return self.0.owner(None).server.allows_multi_lock(keys);
        }
        keys.iter().map(hash_slot).collect::<HashSet<_>>().len() < 2
    }

    fn check_retention(&self, key: &str, lifetime: Option<Duration>) -> Response<()> {
        self.0.owner(Some(key)).server.check_retention(key, lifetime)
    }

    fn scan(&self, prefix: String) -> Response<Scanned> {
        let (inner, timeout) = (self.0.clone(), self.timeout().max(FIRST_CONNECT_TIMEOUT));
        Box::pin(async move {
            // The ping discovers all nodes.
            inner.ping(timeout).await?;
            let mut all = Scanned::default();
            for node in inner.nodes() {
                let scanned = node.server.scan(prefix.clone()).await.map_err(|error| inner.explain(&node, error))?;
                all.keys.extend(scanned.keys);
                all.commands += scanned.commands;
            }
            Ok(all)
        })
    }

    fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::Acquire)
    }
}

impl Connection for Cluster {
    fn subscribe(&self, key: &str) -> Subscription {
        self.0.owner(Some(key)).server.subscribe(key)
    }

    fn join_subscription(&self, key: &str) -> Option<Subscription> {
        self.0.owner(Some(key)).server.join_subscription(key)
    }

    fn move_subscription(&self, subscription: &Subscription, key: &str) -> Option<Subscription> {
        if self.0.table().is_empty() {
            return None;
        }
        let owner = self.0.owner(Some(key));
        (!subscription.belongs_to(owner.server.subscriptions())).then(|| owner.server.subscribe(key))
    }

    fn traffic(&self) -> &Traffic {
        &self.0.traffic
    }

    fn timeout(&self) -> Duration {
        self.0.nodes().iter().map(|node| node.server.timeout()).max().unwrap_or_default()
    }

    fn ping(&self, timeout: Duration) -> Response<Pong> {
        let inner = self.0.clone();
        Box::pin(async move { inner.ping(timeout).await })
    }

    /// Examines the nodes that a ping has discovered.
    fn examine(&self, test_lock: &Keys) -> BoxFuture<'static, Examination> {
        let nodes = join_all(self.0.nodes().iter().map(|node| node.server.examine(test_lock)));
        let primaries = if self.0.table().is_empty() { Vec::new() } else { self.0.nodes() };
        let pings = join_all(primaries.into_iter().map(|node| async move {
            let pong = node.server.ping(STEP_TIMEOUT).await;
            let verdict = pong.map_or_else(|error| unusable(&error.cause), |_| ok("answers"));
            Finding::new(Check::Reachable, &node.location, verdict)
        }));
        let knows_all = self.0.table().was_read();
        Box::pin(async move {
            let (nodes, mut findings) = tokio::join!(nodes, pings);
            if !knows_all && nodes.iter().any(|node| node.is_cluster_node) {
                let unknown = Err("cannot list the cluster's primaries: allow CLUSTER SLOTS".to_owned());
                findings.push(Finding::new(Check::Reachable, "other primaries", unknown));
            }
            let failure_timeout = nodes.iter().filter_map(|node| node.failure_timeout).max();
            findings.extend(nodes.into_iter().flat_map(|node| node.findings));
            Examination { findings, failure_timeout, ..Examination::default() }
        })
    }

    fn primaries(&self) -> Vec<String> {
        let table = self.0.table();
        table.nodes().iter().filter(|_| !table.is_empty()).map(|node| node.location.to_string()).collect()
    }

    fn primary_of(&self, key: &str) -> Option<String> {
        self.0.table().owner(hash_slot(key)).map(|node| node.location.to_string())
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let node = self.0.owner(Some(self.0.setup.registration.key()));
        let done = node.server.unregister();
        Box::pin(async move {
            done.await;
            drop(node);
        })
    }

    fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        *self.0.refresh_task.locked() = None;
        self.0.nodes().iter().for_each(|node| node.server.close());
    }

    fn restarted_at(&self) -> Moment {
        self.0.nodes().iter().map(|node| node.server.restarted_at()).max().unwrap_or(Moment(0))
    }

    fn flushed_at(&self) -> Moment {
        self.0.nodes().iter().map(|node| node.server.flushed_at()).max().unwrap_or(Moment(0))
    }

    fn old_primary_in_use_for(&self) -> Duration {
        self.0.owner(None).server.old_primary_in_use_for()
    }
}

impl ClusterState {
    /// Pings all nodes. Returns the slowest reply with the longest restart guard, or the error of a node that does not answer.
    async fn ping(&self, timeout: Duration) -> Result<Pong, BackendError> {
        let deadline = Instant::now() + timeout;
        let nodes = self.nodes();
        // While the table is empty, the only node is the seed.
        if let [seed] = &nodes[..]
            && self.table().is_empty()
        {
            let pong = seed.server.ping(timeout).await?;
            if !seed.server.is_cluster() {
                return Ok(pong);
            }
            self.refresh().await;
            self.request_refresh();
        }
        // A better table may be on its way. The nodes get at least half of the time, or a healthy one could take the blame.
        let _ = timeout_at(deadline - timeout / 2, self.until_table_confirmed()).await;
        let remaining = deadline.saturating_duration_since(Instant::now());
        let info = Call::command("CLUSTER", &[]).with("INFO");
        let pings = self.nodes().into_iter().map(|node| {
            let info = &info;
            async move {
                let pong = node.server.ping(remaining).await.map_err(|error| self.explain(&node, error))?;
                let reply = node.server.call(info).await.ok();
                if reply.and_then(|reply| table::field(&reply.value, "cluster_state")).as_deref() == Some("fail") {
                    return Err(BackendError::not_sent(format!("node {}: the cluster is down", node.location)));
                }
                Ok(pong)
            }
        });
        let pongs = join_all(pings).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let guarded = pongs.iter().filter_map(|pong| pong.guarded).max();
        let slowest = pongs.into_iter().max_by_key(|pong| pong.round_trip).map(|pong| Pong { guarded, ..pong });
        slowest.ok_or_else(|| BackendError::not_sent("the cluster reports no nodes"))
    }
}
