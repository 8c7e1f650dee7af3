//! The replicas that are still listed but no longer awaited, and when each is awaited again.

use super::limits::MAX_SILENCE;
use crate::backend::redis::replica_list::{Replica, ReplicaList};
use std::collections::BTreeSet;
use tokio::time::Instant;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct GivenUpReplicas {
    addresses: BTreeSet<String>,
    /// The addresses that no failover promotes, as far as is known.
    unpromotable: BTreeSet<String>,
    /// An offset of the primary, and when it was read. A replica that reaches it within [`MAX_SILENCE`] has caught up.
    target: Option<(u64, Instant)>,
}

impl GivenUpReplicas {
    pub(super) fn addresses(&self) -> &BTreeSet<String> {
        &self.addresses
    }

    pub(super) fn has(&self, replica: &Replica) -> bool {
        self.addresses.contains(&replica.address)
    }

    /// Gives up a replica of this list. One that shares its address with another, as behind a proxy, is only taken off the count.
    pub(super) fn add(&mut self, address: &str, list: &ReplicaList) {
        if list.online.iter().filter(|replica| replica.address == address).count() == 1 {
            self.addresses.insert(address.to_owned());
        }
    }

    pub(super) fn set_unpromotable(&mut self, addresses: &BTreeSet<String>) {
        self.unpromotable.clone_from(addresses);
    }

    pub(super) fn is_unpromotable(&self, replica: &Replica) -> bool {
        self.unpromotable.contains(&replica.address)
    }

    /// Whether a replica stays given up only because it cannot be promoted.
    pub(super) fn relies_on_promotion_check(&self) -> bool {
        !self.addresses.is_disjoint(&self.unpromotable)
    }

    /// Returns how many replicas have joined or returned between two lists, and no longer ignores those.
    pub(super) fn count_arrivals(&mut self, old: &ReplicaList, new: &ReplicaList, now: Instant) -> usize {
        let (offset, read_at) = self.target.filter(|(_, at)| now <= *at + MAX_SILENCE).unwrap_or((new.offset, now));
        let arrives = |replica: &&Replica| {
            let is_same = |other: &Replica| other.address == replica.address;
            let has_loaded = new.ready().any(is_same) && !old.ready().any(is_same);
            let has_caught_up = new.reached(offset).any(is_same) && !self.is_unpromotable(replica);
            !old.reporting().any(is_same) || (self.has(replica) && (has_loaded || has_caught_up))
        };
        let arrivals: Vec<_> = new.reporting().filter(arrives).map(|replica| &replica.address).collect();
        self.addresses.retain(|it| !arrivals.contains(&it) && new.online.iter().any(|replica| replica.address == *it));
        self.target = (!self.addresses.is_empty()).then_some((offset, read_at));
        arrivals.len()
    }
}

#[cfg(test)]
impl GivenUpReplicas {
    pub(super) fn forget_timers(&mut self) {
        self.target = None;
    }
}
