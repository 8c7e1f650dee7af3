//! What a client keeps for its atomic updates in one process.

use super::transaction::key_queues::KeyQueues;
use std::sync::atomic::AtomicUsize;

#[derive(Default)]
pub(super) struct LocalState {
    /// How many of the native commands for a conditional set, and for a conditional delete, the server is known to lack.
    pub set: AtomicUsize,
    pub delete: AtomicUsize,
    pub key_queues: KeyQueues,
}
