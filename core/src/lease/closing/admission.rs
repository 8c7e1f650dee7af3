//! Decides whose acquires a client admits while it drains: only those of holders, so that their work can finish.
//!
//! A call and a lease each have a set of [`HolderId`]s. The caller is a holder if the sets meet.

use crate::lease::{client_state::ClientState, holding::HeldLock};
use crate::options::{Caller, HolderId, Wait};
use crate::quorum::retry::Retry;
use crate::runtime::{interrupt::InterruptMark, owner_thread::OwnerThread, sync::Locked};
use crate::{error::Error, quorum::context::Stage};
use std::sync::{Arc, Weak};
use std::time::Duration;

impl ClientState {
    /// Whether no caller may acquire locks, because the client is closed or a signal is ending the process.
    pub(crate) fn refuses_all(&self) -> bool {
        self.is_closed() || self.process.is_terminating()
    }

    pub(crate) fn refuses(&self, caller: &Caller) -> bool {
        // The stage is read first, because it may advance between the two checks.
        self.stage() == Stage::Draining && !self.is_holder(caller) || self.refuses_all()
    }

    /// Waits until the shutdown refuses `caller`, or an interrupt after `since` cancels its call. Returns the error to report.
    pub(crate) async fn wait_until_stopped(&self, caller: &Caller, since: &InterruptMark) -> Error {
        let stop = || self.refuses(caller).then(|| self.refusal()).or_else(|| self.interrupts.since(since));
        self.interrupts.wait_for(stop).await
    }

    /// Returns the [`Retry`] for the steps of a job that starts now. The shutdown ends it when it would end the job's acquire.
    pub(crate) fn retry_for(self: &Arc<Self>, caller: Caller, wait: Wait, max_outage: Duration) -> Retry<'_> {
        let (client, caller) = (self.clone(), caller.starting_at(self.next_lease_id()));
        Retry::new(self, wait, max_outage).unless(move || client.refuses(&caller))
    }

    /// This may admit too much, which is harmless.
    fn is_holder(&self, caller: &Caller) -> bool {
        let (thread, mut drain) = (OwnerThread::current().sole_id(), self.drain.locked());
        for lock in self.leases_from(drain.next_lease) {
            lock.holders().for_each(|id| drain.leases_by_holder.entry(id).or_default().push(Arc::downgrade(&lock)));
            drain.next_lease = lock.id + 1;
        }
        let leases = caller.ids.iter().chain(&thread).filter_map(|id| drain.leases_by_holder.get(id)).flatten();
        leases
            .filter_map(Weak::upgrade)
            .any(|lock| lock.id < caller.first_new_lease && (lock.held() || lock.is_in_transaction()))
    }

    /// Adds an ID to a lease that the drain may have indexed without it.
    pub(in crate::lease) fn index_holder(&self, id: HolderId, lock: &Arc<HeldLock>) {
        if self.stage() == Stage::Draining {
            self.drain.locked().leases_by_holder.entry(id).or_default().push(Arc::downgrade(lock));
        }
    }
}
