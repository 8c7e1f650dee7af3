//! What a client knows about the replicas of the primary behind one connection.

use super::policy::Policy;
use crate::backend::redis::connection::{dedicated::Pool, dial::Route};
use crate::backend::redis::info::{self, Info, RunId};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::AdaptiveTimeout;
use crate::net::url::Location;
use crate::options::ClientSettings;
use crate::runtime::sync::Locked;
use futures_util::{FutureExt, future::OptionFuture};
use redis::aio::MultiplexedConnection;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

pub(crate) struct Replication {
    /// The shared connection, on which the writes were answered.
    pub(super) connection: MultiplexedConnection,
    pub(super) route: Arc<Route>,
    pub(super) timeouts: Arc<AdaptiveTimeout>,
    pub(super) settings: Arc<ClientSettings>,
    /// The connections for WAIT.
    pub(super) pool: Arc<Pool>,
    pub(super) state: Mutex<State>,
    /// Notified when the replicas have been listed, and after each step of an overdue batch.
    pub(super) changed: Notify,
}

pub(super) type Waiter = oneshot::Sender<Result<(), BackendError>>;

pub(super) struct State {
    pub policy: Policy,
    pub run_id: Option<RunId>,
    pub is_cluster: bool,
    /// The primary's replication ID, when it was last seen as a primary.
    pub replication_id: String,
    /// Its former ID at that time, which changes with each promotion.
    pub former_id: Option<String>,
    /// Under Sentinel, how often replicas had connected at the latest list, and how many still were.
    pub links: Option<(u64, usize)>,
    pub is_listing: bool,
    /// The server does not list its replicas to this client.
    pub lacks_list: bool,
    /// The calls that wait for the next batch.
    pub waiters: Vec<Waiter>,
    /// Whether a task runs the batches.
    pub is_running: bool,
    /// The client has found a lock taken, or has written under Sentinel.
    pub expects_wait: bool,
    /// The key that is written before WAIT. The primary serves its cluster slot, as far as is known.
    pub key: Option<String>,
    /// How many replicas have confirmed the current batch.
    pub confirmed: usize,
    /// Whether the sentinels or the cluster have vouched for the primary since a confirmation became overdue.
    pub is_vouched_for: bool,
    /// When a connection for WAIT was last opened, or `None` while that is in progress.
    pub connected_at: Option<Instant>,
}

impl Replication {
    /// Returns `None` if this client never waits for replicas. Otherwise writes wait until [`Replication::start`] has been called.
    pub(crate) fn new(
        connection: &MultiplexedConnection,
        route: &Arc<Route>,
        timeouts: &Arc<AdaptiveTimeout>,
        settings: &Arc<ClientSettings>,
        demoted: &Arc<Notify>,
    ) -> Option<Arc<Replication>> {
        if !settings.one_url || settings.confirm_replicas == Some(0) {
            return None;
        }
        let state = State {
            policy: Policy::new(settings.confirm_replicas),
            run_id: None,
            is_cluster: false,
            replication_id: String::new(),
            former_id: None,
            links: None,
            is_listing: true,
            lacks_list: false,
            waiters: Vec::new(),
            is_running: false,
            expects_wait: false,
            key: None,
            confirmed: 0,
            is_vouched_for: false,
            connected_at: Some(Instant::now()),
        };
        Some(Arc::new(Replication {
            connection: connection.clone(),
            route: route.clone(),
            timeouts: timeouts.clone(),
            settings: settings.clone(),
            pool: Arc::new(Pool::for_wait(demoted.clone(), route)),
            state: Mutex::new(state),
            changed: Notify::new(),
        }))
    }

    /// Takes the first list of replicas from the server's identification, unless that has failed.
    pub(crate) fn start(self: &Arc<Self>, info: Option<&Info>) {
        if let Some(info) = info {
            let mut state = self.state.locked();
            (state.run_id, state.is_cluster) = ((!info.run_id.is_empty()).then(|| RunId::of(info)), info.is_cluster);
            drop(state);
            self.record(info, None, Instant::now());
            self.connect_early();
        }
        self.end_listing();
    }

    pub(super) fn end_listing(&self) {
        self.state.locked().is_listing = false;
        self.changed.notify_waiters();
    }

    /// Reads the replicas on the shared connection.
    pub(super) async fn list(&self) -> Result<Info, BackendError> {
        let (asked, connection) = (Instant::now(), &self.connection);
        let syncs = OptionFuture::from(self.has_sentinels().then(|| info::replica_syncs(connection)));
        let read = async { tokio::try_join!(info::fetch_replication(connection), syncs.map(Ok)) };
        let (info, syncs) = match within(self.timeouts.request(), read).await {
            Err(error) if error.permanent => Default::default(),
            answers => answers?,
        };
        self.record(&info, syncs.flatten(), asked);
        Ok(info)
    }

    fn record(&self, info: &Info, syncs: Option<u64>, asked: Instant) {
        let mut state = self.state.locked();
        state.lacks_list = info.role.is_empty();
        if info.role == "master" {
            state.replication_id.clone_from(&info.replication_id);
            state.former_id.clone_from(&info.former_replication_id);
            let links = syncs.map(|syncs| (syncs, info.replicas.connected));
            let have_links_changed = std::mem::replace(&mut state.links, links).is_some_and(|old| Some(old) != links);
            // Sentinels never forget a replica, so their number counts in full only during a failover.
            let known = match self.route.sentinels.known_replicas() {
                known if self.route.sentinels.show_failover() => known,
                // A replica may have returned and been promoted between two lists.
                known if have_links_changed || !state.policy.has_list() => known.min(state.policy.reporting() + 1),
                _ => 0,
            };
            state.policy.record_list(info.replicas.clone(), known, asked);
        }
    }

    pub(super) fn has_sentinels(&self) -> bool {
        matches!(self.route.address.location, Location::Sentinel { .. })
    }

    /// The server's name in logs and risks.
    pub(super) fn server(&self) -> String {
        self.route.address.location.to_string()
    }
}
