//! Remembers who has acquired a client's leases, so that a drain can refuse all other callers without looking at each lease.
//!
//! Otherwise the start of a drain would take time in proportion to the waiters times the leases, and delay the renewals meanwhile.

use crate::options::Caller;
use crate::runtime::owner_thread::{OwnerId, OwnerThread};
use std::collections::HashSet;

/// The requests, threads and tasks that have acquired a lease. It is filled only during a drain, and forgets nobody.
#[derive(Default)]
pub(super) struct Holders {
    requests: HashSet<usize>,
    owners: HashSet<OwnerId>,
    /// The leases from this ID on have not been added.
    pub(super) next_lease: u64,
}

impl Holders {
    pub(super) fn add(&mut self, lease: u64, request: usize, owner: &OwnerThread) {
        self.requests.extend((request != 0).then_some(request));
        self.owners.extend(owner.id());
        self.next_lease = lease + 1;
    }

    /// Returns false if `caller`, on `thread`, certainly holds none of the added leases.
    pub(super) fn may_include(&self, caller: &Caller, thread: &OwnerThread) -> bool {
        let is_owner = !thread.is_event_loop() && thread.id().is_some_and(|id| self.owners.contains(&id));
        is_owner || self.requests.contains(&caller.request) || !caller.blocks.is_empty()
    }
}
