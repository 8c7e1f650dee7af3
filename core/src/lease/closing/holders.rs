//! Finds a caller's leases during a drain, which admits only the acquires of holders.
//!
//! Looking at every lease for each waiter would take long enough to delay the renewals, if there are thousands of both.

use crate::options::{Caller, SOME_BLOCK};
use crate::runtime::owner_thread::{OwnerId, OwnerThread};
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// What a lease and its holder can have in common.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    Request(usize),
    Owner(OwnerId),
    Block(u64),
}

/// An index of a client's leases. It is filled only during a drain, and keeps the entries of leases that have ended.
pub(in crate::lease) struct Holders<L> {
    leases: HashMap<Key, Vec<Weak<L>>>,
    /// The leases from this ID on have not been added.
    pub(in crate::lease) next_lease: u64,
}

impl<L> Holders<L> {
    pub(in crate::lease) fn new() -> Self {
        Holders { leases: HashMap::new(), next_lease: 0 }
    }

    /// Adds a lease. A `request` or `block` of 0 stands for none. A caller in [`SOME_BLOCK`] may hold any lease.
    pub(in crate::lease) fn add(&mut self, lease: &Arc<L>, request: usize, owner: &OwnerThread, block: u64) {
        for key in keys(request, owner.id(), &[block, SOME_BLOCK]) {
            self.leases.entry(key).or_default().push(Arc::downgrade(lease));
        }
    }

    /// Returns the leases that were acquired for the same request as `caller`, on its `thread`, or for one of its blocks.
    pub(in crate::lease) fn of(&self, caller: &Caller, thread: &OwnerThread) -> impl Iterator<Item = Arc<L>> {
        // An event loop's thread is shared by unrelated callers.
        let owner = thread.id().filter(|_| !thread.is_event_loop());
        let lists = keys(caller.request, owner, &caller.blocks).filter_map(|key| self.leases.get(&key));
        lists.flatten().filter_map(Weak::upgrade)
    }
}

fn keys(request: usize, owner: Option<OwnerId>, blocks: &[u64]) -> impl Iterator<Item = Key> {
    let request = (request != 0).then_some(Key::Request(request));
    let blocks = blocks.iter().filter(|block| **block != 0).map(|block| Key::Block(*block));
    request.into_iter().chain(owner.map(Key::Owner)).chain(blocks)
}
