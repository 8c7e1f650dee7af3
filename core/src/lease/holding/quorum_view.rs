//! What a held lock knows about each server of a quorum. Both lists are empty for a single server.

use crate::backend::subscriptions::Subscription;
use crate::runtime::clock::Moment;
use std::sync::{Arc, Mutex, atomic::AtomicBool};

pub(super) struct QuorumView {
    pub servers: Mutex<Vec<ServerView>>,
    /// Whether each server was last seen to have the lock, with a fence that counts.
    pub present: Arc<[AtomicBool]>,
    /// Locked while the rest of the acquire or a restore is in flight, which a release must not overtake. It has the end of the last restore.
    pub writing: Arc<tokio::sync::Mutex<Moment>>,
}

#[derive(Default)]
pub(super) struct ServerView {
    /// The fence with which the server last had our lock, if that is not the lease's own. Otherwise 0.
    pub reported: u64,
    /// The reported fence, once it counts.
    pub accepted: u64,
    /// Kept while the lease is in the server's queue, which drops waiters that are not subscribed.
    pub subscription: Option<Subscription>,
}

impl QuorumView {
    pub(super) fn new(present: Arc<[AtomicBool]>) -> QuorumView {
        let servers = present.iter().map(|_| ServerView::default()).collect();
        QuorumView { servers: Mutex::new(servers), present, writing: Arc::new(Moment(0).into()) }
    }
}
