//! What only some backends can do. Each backend lists its own, so that a client can refuse the rest before it connects.

use crate::backend::{interface::Backend, setup::Setup};
use crate::net::endpoint::Endpoint;
use std::sync::Arc;

/// One kind of backend.
pub(crate) struct Kind {
    pub capabilities: &'static [Capability],
    pub create: Create,
}

type Create = fn(Vec<Endpoint>, &Setup) -> Vec<Arc<dyn Backend>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capability {
    /// Semaphores and read-write locks.
    SharedLocks,
    /// Shares a lock with other libraries.
    ExactKeys,
    /// Replaces another library's lock class, with that library's tokens.
    DropIns,
    RateLimits,
    AtomicUpdates,
    RestartGuard,
    ConfirmReplicas,
}

impl Capability {
    /// Names the backends that have it, including those that this build lacks.
    pub(crate) fn offered_by(self) -> &'static str {
        match self {
            Capability::SharedLocks => "Redis, PostgreSQL, etcd or ZooKeeper",
            Capability::ExactKeys => "Redis or ZooKeeper",
            _ => "Redis",
        }
    }
}
