//! Keeping the slot table current.
//!
//! No node announces a failover or a moved slot to its clients. The table is read when a call is redirected or a connection fails, and at
//! intervals while the client holds or waits for a lock.

use super::table::{self, Shard};
use super::{Inner, Node, READ_AGAIN, aliases};
use crate::backend::redis::reply::text;
use crate::backend::redis::script::Call;
use crate::error::backend::BackendError;
use crate::net::tcp::first_of;
use redis::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// How often the table is read while the client holds a lease. After a failover, its lock is reserved for it for only 2 s.
const READ_WHILE_HOLDING: Duration = Duration::from_millis(800);
/// How often the table is read while the client waits for a lock.
const READ_WHILE_WAITING: Duration = Duration::from_secs(5);
/// The pause between two examinations of the nodes' addresses: the first, and the longest.
const EXAMINE_AGAIN: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));

/// A table, and the cluster's epoch at that time.
type Snapshot = (Vec<Shard>, Option<u64>);

impl Inner {
    /// Has the table read soon.
    pub(crate) fn look(&self) {
        let mut reader = self.reader();
        if reader.is_none()
            && !self.closed.load(Ordering::Acquire)
            && let Some(me) = self.me.upgrade()
        {
            *reader = Some(self.process.tasks.start(async move {
                tokio::join!(me.keep_table(), me.keep_aliases());
            }));
        }
        self.stale.notify_one();
    }

    fn has_lost_node(&self) -> bool {
        self.nodes().iter().any(|node| node.server.is_lost())
    }

    async fn keep_table(&self) {
        let mut pause = READ_AGAIN.0;
        loop {
            pause = if self.read().await { READ_AGAIN.0 } else { (pause * 2).min(READ_AGAIN.1) };
            let last_read = Instant::now();
            sleep(pause.min(READ_WHILE_HOLDING)).await;
            if self.has_lost_node() {
                continue;
            }
            let is_due = || {
                let somebody_waits = || self.nodes().iter().any(|node| node.server.channels().in_use());
                (last_read.elapsed() >= READ_WHILE_HOLDING && (self.holds_leases)())
                    || (last_read.elapsed() >= READ_WHILE_WAITING && somebody_waits())
            };
            let mut next_check = last_read + READ_WHILE_HOLDING;
            while !is_due() && timeout_at(next_check, self.stale.notified()).await.is_err() {
                next_check = Instant::now() + READ_WHILE_HOLDING;
            }
        }
    }

    /// Examines the nodes' addresses after the table is read. It runs beside the reading, which an unreachable address must not delay.
    async fn keep_aliases(&self) {
        let (mut pause, mut is_first) = (EXAMINE_AGAIN.0, true);
        loop {
            self.was_read.notified().await;
            // A single host has been identified on the connection that the table came from.
            let identify_hosts = self.has_lost_node() || (is_first && self.route.address.place.hosts().len() > 1);
            is_first = false;
            if self.aliases.examine(&self.route, identify_hosts).await {
                self.stale.notify_one();
                pause = EXAMINE_AGAIN.0;
            }
            sleep(pause).await;
            pause = (pause * 2).min(EXAMINE_AGAIN.1);
        }
    }

    /// Reads the table from the first node that answers. Returns whether anything in it is new.
    pub(crate) async fn read(&self) -> bool {
        let mut nodes = self.nodes();
        nodes.retain(|node| !node.server.is_lost());
        let first = self.readings.fetch_add(1, Ordering::Relaxed) % nodes.len().max(1);
        nodes.rotate_left(first);
        // If all are gone, the URL's names may lead to others by now.
        let seed = self.table().seed.clone();
        nodes.extend(seed.filter(|seed| !nodes.iter().any(|node| Arc::ptr_eq(node, seed))));

        let refused = &AtomicBool::new(false);
        let attempts = nodes.into_iter().map(|node| async move {
            // In a task of its own, which goes on when another node answers first: that is how a silent node is found out.
            let (done, snapshot) = oneshot::channel();
            if let Some(me) = self.me.upgrade() {
                self.process.spawn(async move { done.send(me.read_from(&node).await).is_ok() });
            }
            let snapshot = snapshot.await.unwrap_or_else(|_| Err(BackendError::not_sent("the client is closed")));
            snapshot.inspect_err(|failure| _ = refused.fetch_or(failure.permanent, Ordering::Relaxed))
        });
        match first_of(attempts).await {
            Ok((mut shards, epoch)) => {
                self.aliases.apply(&mut shards);
                self.was_read.notify_one();
                self.replace(shards, epoch)
            }
            // Where CLUSTER SLOTS is denied, the slots are learned one by one from redirects.
            Err(_) => {
                refused.load(Ordering::Relaxed)
                    && self.table.write().unwrap_or_else(PoisonError::into_inner).forget(|node| node.server.is_lost())
            }
        }
    }

    async fn read_from(&self, node: &Arc<Node>) -> Result<Snapshot, BackendError> {
        let ask = async |command, word| node.server.call(&Call::query(command, word)).await.map(|reply| reply.value);
        let slots = ask("CLUSTER", "SLOTS").await?;
        let place = node.server.reached();
        let Some(shards) = Shard::read(&slots, &place) else {
            // It was reset. A new connection may go to another host of the URL.
            if node.place.hosts().len() > 1 && slots == Value::Array(Vec::new()) {
                node.server.reconnect();
            }
            return Err(BackendError::not_sent("the node has no slot map"));
        };
        let is_announced = shards.iter().flat_map(Shard::nodes).any(|announced| announced.place == place);
        if !is_announced && self.route.address.place.hosts().contains(&&place) {
            let id = match ask("CLUSTER", "MYID").await {
                Ok(id) => text(&id),
                Err(failure) if failure.code.is_empty() => return Err(failure),
                Err(_) => ask("INFO", "replication").await.ok().and_then(|info| aliases::sole_primary(&shards, info)),
            };
            id.into_iter().for_each(|id| self.aliases.set_id(&place, id));
        }
        let info = ask("CLUSTER", "INFO").await.ok();
        Ok((shards, info.and_then(|info| table::field(&info, "cluster_current_epoch")?.parse().ok())))
    }

    /// Installs a new table. Returns whether anything in it is new.
    fn replace(&self, shards: Vec<Shard>, epoch: Option<u64>) -> bool {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        let mut next = table.next(shards, |place, succeeds| self.node(place, succeeds), || self.seed());
        next.epoch = epoch.max(table.epoch);
        let (same, anew) = (next.agrees_with(&table), next.epoch != table.epoch && table.epoch.is_some());
        let before = std::mem::replace(&mut *table, next);
        drop(table);
        // The client's registration is written when this node is connected to.
        self.owner(Some(self.registration.key())).server.start();
        if !same || anew {
            // A waiter whose slot was not known yet has subscribed at the seed.
            self.tell(before.nodes().iter().chain(&before.seed), anew);
        }
        !same
    }
}
