//! Leases whose handles a garbage collector has freed. Only the program knows when its work is over, so a renewed lease stays held.

use super::Lease;
use crate::lease::{client_state::ClientState, holding::HeldLock};
use crate::runtime::{PerProcess, events, owner_thread::OwnerThread, sync::Locked};
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, atomic::Ordering};

/// The first lock of each collected lease that is still held, by the address of the lease.
static HELD: PerProcess<Mutex<BTreeMap<usize, Arc<HeldLock>>>> = PerProcess::new();

/// Takes over the lease of a handle that was garbage-collected without a release. `owner` is dropped once the lease has ended.
///
/// A lease that is renewed stays held until it is lost, its client is closed or the process exits. Any other is left to its TTL.
pub fn keep_collected<T: Borrow<Lease> + Send + Sync + 'static>(owner: Arc<T>) {
    let lease: &Lease = (*owner).borrow();
    if !lease.held() || !lease.lock.validity().renew {
        return lease.abandon();
    }
    lease.locks().for_each(|lock| lock.is_collected.store(true, Ordering::Relaxed));
    let (lock, address) = (lease.first_lock().clone(), Arc::as_ptr(&owner).addr());
    events::warn!(
        @events::LEASE_DROPPED,
        name = %lock.name,
        label = lock.label(),
        "a lease was dropped without release: it is renewed until the process ends, or `quorlock break` frees the lock"
    );
    let process = lock.client.process;
    HELD.get_or_default().locked().insert(address, lock);
    process.spawn(async move {
        let lease: &Lease = (*owner).borrow();
        lease.wait_for_end().await;
        lease.abandon();
        let _lock = HELD.get_or_default().locked().remove(&address);
    });
}

/// Returns the clients of the collected leases that this thread has acquired. The program may have dropped those clients too.
pub(crate) fn clients_of_this_thread() -> Vec<Arc<ClientState>> {
    let (thread, held) = (OwnerThread::current().id(), HELD.get_or_default().locked());
    let own = held.values().filter(|lock| lock.owner.is(thread));
    own.map(|lock| (lock.client.uuid, lock.client.clone())).collect::<BTreeMap<_, _>>().into_values().collect()
}
