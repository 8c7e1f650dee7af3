//! Keeps the slot table current.
//!
//! No node announces a failover or a moved slot to its clients. The table is read when a call is redirected or a connection fails, and at
//! intervals. An idle client reads it too: the grace period starts when a failover is noticed, and would otherwise fail its next call.
//!
//! A node that is cut off from the others keeps answering with its last table. That is used only if no other node has a better one.

use super::aliases;
use super::state::ClusterState;
use super::table::{self, Node, Provisional, Shard};
use crate::backend::redis::{reply::text, script::Call};
use crate::error::backend::BackendError;
use crate::net::tcp::first_success;
use crate::net::url::Location;
use crate::runtime::{backoff::Backoff, sync::Locked};
use redis::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// The delay between refreshes, however many calls are redirected. It starts again when the table has changed.
const REFRESH_BACKOFF: Backoff = Backoff::from_millis(200, 800);
/// How often the table is read while the client holds a lease. After a failover, its lock is reserved for it for only 2 s.
const INTERVAL_WHILE_HOLDING: Duration = Duration::from_millis(800);
/// How often the table is read otherwise.
const INTERVAL: Duration = Duration::from_secs(5);
/// The delay between two checks of the nodes' addresses.
const ALIAS_BACKOFF: Backoff = Backoff::from_millis(200, 30_000);

/// A table, as one node has reported it.
struct Snapshot {
    shards: Vec<Shard>,
    /// The cluster's epoch at that time.
    epoch: Option<u64>,
    /// The node, if it [may be cut off](table::may_be_cut_off).
    stale_source: Option<Location>,
}

impl ClusterState {
    /// Schedules a refresh, and starts the refresh task if necessary.
    pub(super) fn request_refresh(&self) {
        let mut task = self.refresh_task.locked();
        if task.is_none()
            && !self.closed.load(Ordering::Acquire)
            && let Some(this) = self.this.upgrade()
        {
            *task = Some(self.url.process.executor.spawn(async move { this.follow_url().await }));
        }
        self.stale.notify_one();
    }

    /// Keeps the table current, and replaces it whenever the URL has moved to another cluster.
    async fn follow_url(&self) {
        loop {
            tokio::select! {
                biased;
                _ = async { tokio::join!(self.refresh_loop(), self.alias_loop()) } => {}
                () = self.until_url_moved() => {}
            }
            let former_nodes = self.leave_cluster();
            self.refresh().await;
            self.wake(former_nodes.iter(), true);
        }
    }

    fn has_down_node(&self) -> bool {
        self.nodes().iter().any(|node| node.is_down())
    }

    async fn refresh_loop(&self) {
        let mut backoff = REFRESH_BACKOFF;
        loop {
            if self.refresh().await {
                backoff.reset();
            }
            if self.table().provisional.is_some() {
                self.refresh().await;
                self.table_mut().provisional = None;
                self.table_changes.send_replace(());
            }
            let last_read = Instant::now();
            sleep(backoff.next()).await;
            if self.has_down_node() {
                continue;
            }
            let is_due = || {
                last_read.elapsed() >= INTERVAL
                    || (last_read.elapsed() >= INTERVAL_WHILE_HOLDING && self.setup.observer.holds_leases())
            };
            let mut next_check = last_read + INTERVAL_WHILE_HOLDING;
            while !is_due() && timeout_at(next_check, self.stale.notified()).await.is_err() {
                next_check = Instant::now() + INTERVAL_WHILE_HOLDING;
            }
        }
    }

    /// Waits while the table is provisional.
    pub(super) async fn until_table_confirmed(&self) {
        let _ = self.table_changes.subscribe().wait_for(|()| self.table().provisional.is_none()).await;
    }

    /// Checks the nodes' addresses after each refresh. It runs concurrently, because an unreachable address must not delay a refresh.
    async fn alias_loop(&self) {
        let (mut backoff, mut is_first) = (ALIAS_BACKOFF, true);
        loop {
            self.refreshed.notified().await;
            // A single host has been identified on the connection that the table came from.
            let identify_hosts = self.has_down_node() || (is_first && self.url.address.location.hosts().len() > 1);
            is_first = false;
            if self.aliases.examine(&self.url, identify_hosts).await {
                self.stale.notify_one();
                backoff.reset();
            }
            sleep(backoff.next()).await;
        }
    }

    /// Reads the table from the first node that answers and is not cut off. Returns whether anything in it is new.
    pub(super) async fn refresh(&self) -> bool {
        let is_first = self.table().is_initial();
        let mut nodes = self.nodes();
        nodes.retain(|node| !node.is_down());
        let first = self.refresh_count.fetch_add(1, Ordering::Relaxed) % nodes.len().max(1);
        nodes.rotate_left(first);
        if !self.setup.observer.holds_leases() && !nodes.iter().any(|node| node.server.subscriptions().in_use()) {
            // An idle client must not end up with a connection to every node.
            nodes.sort_by_key(|node| !node.server.is_started());
        }
        if let Some(Provisional { source, .. }) = &self.table().provisional {
            // The client's first call is being retried, and has no time for the same answer again.
            nodes.sort_by_key(|node| node.location == *source);
        }
        // If all are gone, the URL's names may lead to others by now.
        let (seed, known) = (self.table().seed.clone(), nodes.len());
        nodes.extend(seed.filter(|seed| !nodes.iter().any(|node| Arc::ptr_eq(node, seed))));

        let (refused, fallback) = (&AtomicBool::new(false), &Mutex::new(None));
        let attempts = nodes.into_iter().enumerate().map(|(index, node)| async move {
            let cut_off = || BackendError::not_sent("the node may be cut off from the cluster");
            // The seed would cost a new connection at each refresh, for as long as the cluster is down.
            if index == known && fallback.locked().is_some() {
                return Err(cut_off());
            }
            // The query runs in its own task, which continues if another node answers first. That is how an unresponsive node is detected.
            let (done, snapshot) = oneshot::channel();
            if let Some(this) = self.this.upgrade() {
                self.url.process.spawn(async move { done.send(this.read_from(&node).await).is_ok() });
            }
            let snapshot = snapshot.await.unwrap_or_else(|_| Err(BackendError::not_sent("the client is closed")));
            let snapshot = snapshot.inspect_err(|error| _ = refused.fetch_or(error.permanent, Ordering::Relaxed))?;
            if snapshot.stale_source.is_some() {
                let mut fallback = fallback.locked();
                if fallback.as_ref().is_none_or(|other: &Snapshot| snapshot.epoch > other.epoch) {
                    *fallback = Some(snapshot);
                }
                return Err(cut_off());
            }
            Ok(snapshot)
        });
        let snapshot = first_success(attempts).await.ok().or_else(|| fallback.locked().take());
        // If the URL's hosts have stopped working, the announced addresses in the last table are the only way to the cluster.
        let snapshot = snapshot.or_else(|| {
            Some(Snapshot { shards: self.aliases.table_with_new_proof()?, epoch: None, stale_source: None })
        });
        match snapshot {
            // A concurrent refresh has already read the first table, and may have found a better one.
            Some(Snapshot { stale_source: Some(_), .. }) if is_first && self.table().was_read() => false,
            Some(Snapshot { mut shards, epoch, stale_source }) => {
                self.aliases.apply(&mut shards);
                self.refreshed.notify_one();
                let provisional =
                    stale_source.filter(|_| is_first).map(|source| Provisional { since: Instant::now(), source });
                self.install(shards, epoch, provisional)
            }
            None => {
                if self.aliases.in_use() {
                    self.refreshed.notify_one();
                }
                // Where CLUSTER SLOTS is denied, the slots are learned one by one from redirects.
                refused.load(Ordering::Relaxed) && self.table_mut().remove_nodes(|node| node.is_down())
            }
        }
    }

    async fn read_from(&self, node: &Arc<Node>) -> Result<Snapshot, BackendError> {
        let run = async |command, subcommand| {
            node.server.call(&Call::query(command, subcommand)).await.map(|reply| reply.value)
        };
        let slots = run("CLUSTER", "SLOTS").await?;
        let location = node.server.current_location();
        let Some(shards) = Shard::parse(&slots, &location) else {
            // The node was reset. A new connection may go to another host of the URL.
            if node.location.hosts().len() > 1 && slots == Value::Array(Vec::new()) {
                node.server.reconnect();
            }
            return Err(BackendError::not_sent("the node has no slot map"));
        };
        let is_announced = shards.iter().flat_map(Shard::nodes).any(|announced| announced.location == location);
        if !is_announced && self.url.address.location.hosts().contains(&&location) {
            let id = match run("CLUSTER", "MYID").await {
                Ok(id) => text(&id),
                Err(error) if error.code.is_empty() => return Err(error),
                Err(_) => run("INFO", "replication").await.ok().and_then(|info| aliases::sole_primary(&shards, info)),
            };
            id.into_iter().for_each(|id| self.aliases.set_id(&location, id));
        }
        let info = run("CLUSTER", "INFO").await.ok();
        let epoch = info.as_ref().and_then(|info| table::field(info, "cluster_current_epoch")?.parse().ok());
        Ok(Snapshot { shards, epoch, stale_source: info.filter(table::may_be_cut_off).map(|_| location) })
    }

    /// Installs a new table. Returns whether anything in it is new.
    fn install(&self, shards: Vec<Shard>, epoch: Option<u64>, provisional: Option<Provisional>) -> bool {
        let mut table = self.table_mut();
        let mut next =
            table.updated(shards, |location, is_successor| self.new_node(location, is_successor), || self.new_seed());
        next.epoch = epoch.max(table.epoch);
        next.provisional = provisional;
        let (same, epoch_changed) = (next.agrees_with(&table), next.epoch != table.epoch && table.epoch.is_some());
        let before = std::mem::replace(&mut *table, next);
        drop(table);
        // The client's registration is written when this node is connected to.
        self.owner(Some(self.setup.registration.key())).server.start();
        if !same || epoch_changed {
            // A waiter whose slot was not known yet has subscribed at the seed.
            self.wake(before.nodes().iter().chain(&before.seed), epoch_changed);
        }
        !same
    }
}
