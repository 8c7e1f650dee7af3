//! The shared state of a cluster link, and the creation and lookup of its nodes.

use super::aliases::Aliases;
use super::table::{Node, Table};
use crate::backend::hash_tag::hash_slot;
use crate::backend::redis::connection::primary::ServerId;
use crate::backend::redis::restart_guard::{Members, RestartGuard};
use crate::backend::redis::{connection::Connector, server::Server};
use crate::backend::setup::Setup;
use crate::backend::supervisor::address_check::{AddressCheck, Policy};
use crate::backend::traffic::Traffic;
use crate::net::url::Location;
use crate::runtime::{events, executor::Task};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use tokio::sync::{Notify, watch};

pub(super) struct ClusterState {
    pub this: Weak<ClusterState>,
    /// The connector for the URL, from which those of the nodes are derived.
    pub url: Connector,
    pub traffic: Traffic,
    pub setup: Setup,
    on_change: Arc<dyn Fn() + Send + Sync>,
    table: RwLock<Table>,
    pub aliases: Aliases,
    pub address_check: AddressCheck<ServerId>,
    pub refreshed: Notify,
    pub table_changes: watch::Sender<()>,
    /// Notified when the table is wrong, or a node does not answer.
    pub stale: Notify,
    /// Refreshes the table, once the server is known to be a cluster node.
    pub refresh_task: Mutex<Option<Task<()>>>,
    /// Each refresh asks a different node first.
    pub refresh_count: AtomicUsize,
    pub closed: AtomicBool,
}

impl ClusterState {
    pub(super) fn new(url: Connector, setup: Setup, on_change: Arc<dyn Fn() + Send + Sync>) -> Arc<ClusterState> {
        Arc::new_cyclic(|this| {
            let inner = ClusterState {
                this: this.clone(),
                traffic: Traffic::new(&url),
                url,
                setup,
                on_change,
                table: RwLock::default(),
                aliases: Aliases::default(),
                address_check: AddressCheck::new(Policy::PROMPT),
                refreshed: Notify::new(),
                table_changes: watch::Sender::new(()),
                stale: Notify::new(),
                refresh_task: Mutex::default(),
                refresh_count: AtomicUsize::new(0),
                closed: AtomicBool::new(false),
            };
            inner.table_mut().seed = Some(inner.new_seed());
            inner
        })
    }

    pub(super) fn table(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn table_mut(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the node for whichever server the URL leads to.
    pub(super) fn new_seed(&self) -> Arc<Node> {
        self.new_node(self.url.address.location.clone(), false)
    }

    /// Creates a node. `is_successor` means that it has just replaced another, possibly without the latest locks.
    pub(super) fn new_node(&self, location: Location, is_successor: bool) -> Arc<Node> {
        let (settings, on_change) = (&self.setup.settings, self.on_change.clone());
        let guard =
            RestartGuard::new(settings, 0, Arc::new(Members::new(settings, 1)), self.url.risks.clone(), on_change);
        if is_successor {
            events::info!(address = %location, "moving to a new primary");
            guard.on_failover();
        }
        let mut connector = self.url.with_location(location.clone());
        let node = Arc::new_cyclic(|node: &Weak<Node>| {
            let (cluster, node, on_message) = (self.this.clone(), node.clone(), connector.on_message.clone());
            connector.on_message = Arc::new(move |channel, message| {
                if cluster.upgrade().is_none_or(|cluster| cluster.accepts_message(&node, message)) {
                    on_message(channel, message);
                }
            });
            Node { location, server: Server::new(connector, &self.setup, guard) }
        });
        let cluster = self.this.clone();
        node.server.observe(move |is_cluster| {
            // A broken connection is the first sign of a failover.
            if let Some(cluster) = cluster.upgrade().filter(|cluster| is_cluster || !cluster.table().is_empty()) {
                cluster.request_refresh();
            }
        });
        if is_successor {
            // Connect now, so that holders restore their locks as soon as the node is reachable.
            node.server.start();
        }
        node
    }

    /// Whether to accept a message from this node. A client may receive a copy from several nodes, and accepts that of the slot's owner.
    fn accepts_message(&self, node: &Weak<Node>, message: &[u8]) -> bool {
        // A message ends in the key of its lock.
        let key = message.splitn(4, |byte| *byte == b' ').nth(3);
        let owner = key.and_then(|key| self.table().owner(hash_slot(key)).cloned());
        owner.is_none_or(|owner| std::ptr::eq(Arc::as_ptr(&owner), node.as_ptr()))
    }

    pub(super) fn nodes(&self) -> Vec<Arc<Node>> {
        self.table().nodes()
    }

    /// Returns the node that is believed to own `key`, or else the seed.
    pub(super) fn owner(&self, key: Option<&str>) -> Arc<Node> {
        let table = self.table();
        let owner = if table.is_empty() { None } else { key.and_then(|key| table.owner_or_seed(hash_slot(key))) };
        owner.or(table.seed.as_ref()).expect("there is always a seed").clone()
    }

    /// Wakes the waiters on these nodes and the pending releases, because a slot has a new owner. `missed_messages` makes the waiters
    /// retry as they would after a reconnect.
    pub(super) fn wake<'a>(&self, nodes: impl Iterator<Item = &'a Arc<Node>>, missed_messages: bool) {
        nodes.for_each(|node| node.server.subscriptions().wake_all(missed_messages));
        self.table_changes.send_replace(());
    }
}
