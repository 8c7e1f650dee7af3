//! [`Replication`], which connects the state of one primary's replicas to the network, and reads the list of those replicas.

use super::machine::{LIST_LIFETIME, Listing, ReplicaActions, ReplicaEvent, ReplicaState};
use super::queue::BatchQueue;
use super::wait_connections::WaitConnections;
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::info::{self, Info};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::AdaptiveTimeout;
use crate::net::url::Location;
use crate::options::ClientSettings;
use crate::runtime::sync::Locked;
use futures_util::{FutureExt, future::OptionFuture};
use redis::aio::MultiplexedConnection;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

pub(crate) struct Replication {
    /// The shared connection, on which the writes were answered.
    pub(super) connection: MultiplexedConnection,
    pub(super) route: Arc<Route>,
    pub(super) timeouts: Arc<AdaptiveTimeout>,
    pub(super) settings: Arc<ClientSettings>,
    pub(super) wait_connections: WaitConnections,
    pub(super) queue: Mutex<BatchQueue>,
    state: Mutex<ReplicaState>,
    /// Notified when the replicas have been listed, and after each round of an overdue batch.
    pub(super) changed: Notify,
}

/// The primary's reply to one request for its replicas.
pub(super) struct ListReply {
    info: Info,
    syncs: Option<u64>,
    asked: Instant,
}

impl Replication {
    /// Returns `None` if this client never waits for replicas. Otherwise writes wait until [`Replication::start`] has been called.
    pub(crate) fn new(
        connection: &MultiplexedConnection,
        route: &Arc<Route>,
        timeouts: &Arc<AdaptiveTimeout>,
        settings: &Arc<ClientSettings>,
    ) -> Option<Arc<Replication>> {
        if !settings.one_url || settings.confirm_replicas == Some(0) {
            return None;
        }
        Some(Arc::new(Replication {
            connection: connection.clone(),
            route: route.clone(),
            timeouts: timeouts.clone(),
            settings: settings.clone(),
            wait_connections: WaitConnections::new(route),
            queue: Mutex::default(),
            state: Mutex::new(ReplicaState::new(settings.confirm_replicas, has_sentinels(route))),
            changed: Notify::new(),
        }))
    }

    /// Asks the state a question.
    pub(super) fn ask<T>(&self, question: impl FnOnce(&ReplicaState) -> T) -> T {
        question(&self.state.locked())
    }

    /// Passes an event to the state, and starts the background work that it asks for.
    pub(super) fn handle(self: &Arc<Self>, event: ReplicaEvent<'_>, now: Instant) -> ReplicaActions {
        let actions = self.state.locked().handle(event, now);
        if actions.list {
            self.route.process.spawn(self.clone().list_in_background());
        }
        if actions.connect {
            self.connect_early();
        }
        if actions.check_promotion {
            self.route.process.spawn(self.clone().check_promotion());
        }
        if let Some(most) = actions.trial {
            self.route.process.spawn(self.clone().run_trial(most));
        }
        actions
    }

    /// Takes the first list of replicas from the server's identification, unless that has failed.
    pub(crate) fn start(self: &Arc<Self>, info: Option<&Info>) {
        let now = Instant::now();
        info.into_iter().for_each(|info| self.wait_connections.expect_server(info));
        let identified = info.map(|info| ReplicaEvent::Identified(self.listing_of(info, None, now)));
        self.handle(identified.unwrap_or(ReplicaEvent::Listed(None)), now);
        self.changed.notify_waiters();
    }

    /// Runs for as long as the connection is in use, so that an idle client notices a replica's return.
    pub(crate) async fn watch_for_replicas(self: &Arc<Self>) {
        loop {
            sleep(LIST_LIFETIME).await;
            self.handle(ReplicaEvent::Idle { known: self.known_replicas() }, Instant::now());
        }
    }

    async fn list_in_background(self: Arc<Self>) {
        let reply = self.list().await.ok();
        self.handle(ReplicaEvent::Listed(reply.as_ref().map(|reply| self.listing(reply))), Instant::now());
        self.changed.notify_waiters();
    }

    /// Reads the replicas on the shared connection.
    pub(super) async fn list(&self) -> Result<ListReply, BackendError> {
        let (asked, connection) = (Instant::now(), &self.connection);
        let syncs = OptionFuture::from(self.has_sentinels().then(|| info::replica_syncs(connection)));
        let replicas = info::fetch_replication(connection, self.ask(ReplicaState::is_syncing));
        let read = async { tokio::try_join!(replicas, syncs.map(Ok)) };
        let (info, syncs) = match within(self.timeouts.request(), read).await {
            Err(error) if error.permanent => Default::default(),
            answers => answers?,
        };
        Ok(ListReply { info, syncs: syncs.flatten(), asked })
    }

    pub(super) fn listing<'a>(&self, reply: &'a ListReply) -> Listing<'a> {
        self.listing_of(&reply.info, reply.syncs, reply.asked)
    }

    fn listing_of<'a>(&self, info: &'a Info, syncs: Option<u64>, asked: Instant) -> Listing<'a> {
        let shows_failover = self.route.sentinels.show_failover();
        Listing { info, asked, syncs, known: self.known_replicas(), shows_failover }
    }

    /// Asks the sentinels or the cluster which replicas they never promote. Without an answer, any may be promoted.
    async fn check_promotion(self: Arc<Self>) {
        let unpromotable = match self.has_sentinels() {
            true => self.route.sentinels.unpromotable_replicas().await,
            false => self.cluster_view().await.map(|view| view.unpromotable_replicas()).unwrap_or_default(),
        };
        self.handle(ReplicaEvent::PromotionChecked(&unpromotable), Instant::now());
    }

    pub(super) async fn cluster_view(&self) -> Result<ClusterView, BackendError> {
        within(self.timeouts.request(), ClusterView::read(&self.connection, &self.route.risks, &self.server())).await
    }

    /// How many replicas the sentinels know.
    pub(super) fn known_replicas(&self) -> usize {
        if self.has_sentinels() { self.route.sentinels.known_replicas() } else { 0 }
    }

    pub(super) fn has_sentinels(&self) -> bool {
        has_sentinels(&self.route)
    }

    /// The server's name in logs and risks.
    pub(super) fn server(&self) -> String {
        self.route.address.location.to_string()
    }
}

fn has_sentinels(route: &Route) -> bool {
    matches!(route.address.location, Location::Sentinel { .. })
}
