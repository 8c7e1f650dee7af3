//! Leases that the program dropped without releasing them. They run out by their TTL, unless the process ends first.
//!
//! Only what the release needs is kept, so a client that is dropped too closes its connections. The exit then connects again.

use crate::backend::keys::Keys;
use crate::backend::request;
use crate::error::Result;
use crate::runtime::sync::Locked;

use crate::lease::client_state::ClientState;
use crate::lease::held_lock::HeldLock;
use crate::quorum::ballot::Ballot;
use crate::runtime::Process;
use crate::runtime::owner_thread::Owner;
use crate::runtime::shutdown::{End, ShutdownHook};
use futures_util::future::{BoxFuture, join_all};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Limits how many dropped clients connect again concurrently: there may be more of them than a server accepts.
static RECONNECTING: Semaphore = Semaphore::const_new(8);

/// Makes a new client with the same servers and options.
pub(crate) type Reconnect = Box<dyn Fn() -> Result<Arc<ClientState>> + Send + Sync>;

/// What it takes to release a lock without its lease.
pub(crate) struct Release {
    keys: Keys,
    token: String,
    rest: Duration,
    owner: Owner,
}

impl Release {
    pub(crate) fn of(hold: &HeldLock) -> Release {
        Release {
            keys: hold.keys().clone(),
            token: hold.token().to_owned(),
            rest: hold.rest_at_exit(),
            owner: hold.owner.clone(),
        }
    }

    /// Sends it to all servers once, and waits for their answers.
    pub(crate) async fn send(self, client: &ClientState, end: End) {
        let until_dead = match end {
            End::Exit => Duration::ZERO,
            End::Signal { dead_by } => dead_by.since(client.clock.now()),
        };
        let release =
            request::Release { keys: &self.keys, token: self.token.as_bytes(), delay: self.rest + until_dead };
        let mut ballot = Ballot::open(client, |backend| backend.release(release, None), |_| true);
        while ballot.next().await {}
    }
}

/// The abandoned leases of one client. It outlives the client until they have run out.
pub(crate) struct Abandoned {
    leases: Mutex<BTreeMap<u64, Release>>,
    reconnect: Reconnect,
}

impl Abandoned {
    pub(crate) fn new(reconnect: Reconnect) -> Arc<Abandoned> {
        Arc::new(Abandoned { leases: Mutex::default(), reconnect })
    }

    fn leases(&self) -> MutexGuard<'_, BTreeMap<u64, Release>> {
        self.leases.locked()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.leases().is_empty()
    }

    /// Remembers a lease until it has run out.
    pub(crate) fn keep(self: &Arc<Self>, id: u64, hold: &HeldLock) {
        self.leases().insert(id, Release::of(hold));
        let (abandoned, left) = (self.clone(), hold.deadline().since(hold.shared.clock.now()));
        hold.shared.process.spawn(async move {
            tokio::time::sleep(left).await;
            abandoned.leases().remove(&id);
        });
    }

    /// Removes and returns those that this end of the process releases.
    pub(crate) fn take(&self, end: End) -> Vec<Release> {
        let mut leases = self.leases();
        let stays = |(_, release): &(u64, Release)| matches!(end, End::Exit) && release.owner.is_running();
        let (staying, due): (BTreeMap<_, _>, _) = std::mem::take(&mut *leases).into_iter().partition(stays);
        *leases = staying;
        due.into_values().collect()
    }
}

/// The process knows it only once its client has been dropped.
impl ShutdownHook for Abandoned {
    fn leave(self: Arc<Self>, end: End) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let releases = self.take(end);
            if releases.is_empty() {
                return;
            }
            let _permit = RECONNECTING.acquire().await;
            if let Ok(client) = (self.reconnect)() {
                join_all(releases.into_iter().map(|release| release.send(&client, end))).await;
                client.close(Duration::ZERO, false).await;
            }
        })
    }

    fn cut_off(&self, _: &'static Process) {}
}
