//! A lease that a binding's handle shares with its pending calls. The handle decides when it ends, and no drop blocks the executor.

use super::{collected::keep_collected, lease::Lease};
use crate::lease::holding::machine::Event;
use crate::runtime::executor;
use futures_util::FutureExt;
use std::{borrow::Borrow, ops::Deref, sync::Arc};

/// A reference to a [`Lease`]. Dropping the last one releases it.
pub struct SharedLease {
    lease: Option<Arc<Lease>>,
    /// Whether this belongs to a call. Its drop never waits for a running loss callback.
    is_copy: bool,
}

impl Clone for SharedLease {
    fn clone(&self) -> SharedLease {
        SharedLease { lease: self.lease.clone(), is_copy: true }
    }
}

impl From<Lease> for SharedLease {
    fn from(lease: Lease) -> SharedLease {
        SharedLease { lease: Some(Arc::new(lease)), is_copy: false }
    }
}

impl Deref for SharedLease {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        self.lease.as_ref().expect("only a drop takes the lease")
    }
}

impl Borrow<Lease> for SharedLease {
    fn borrow(&self) -> &Lease {
        self
    }
}

impl SharedLease {
    /// Does what dropping a [`Lease`] does, even if calls still refer to it: removes its callback, and releases it in the background.
    pub fn release_in_background(self) {
        if self.lease.as_ref().is_some_and(|lease| Arc::strong_count(lease) > 1) {
            // Dropping the future does not stop the release.
            self.release().now_or_never();
            self.on_lost(None);
        }
    }

    /// Like [`keep_collected`], but nothing releases the lock afterwards: neither an exit nor a signal. It removes the loss callback, and
    /// does not wait for one that is running.
    pub fn finalize(mut self) {
        if self.first_lock().client.process.is_current() {
            match self.level() {
                Some(level) => drop(level.callback.take()),
                None => self.locks().for_each(|lock| drop(lock.callback.take())),
            }
            // A nested lease that was released has no say in how the lock ends.
            if self.level().is_none_or(|level| level.is_open()) {
                self.handle(Event::LeaveToExpire);
            }
            keep_collected(Arc::new(self.clone()));
        }
        self.drop_without_waiting();
    }

    /// The drop of a lost lease waits for its running callback, so a callback thread does that.
    fn drop_without_waiting(&mut self) {
        let Some(lease) = self.lease.take().and_then(Arc::into_inner) else { return };
        let process = lease.first_lock().client.process;
        if process.is_current() && lease.lost_reason().is_some() {
            process.spawn(process.callbacks.run(Box::new(move || drop(lease))));
        }
    }
}

impl Drop for SharedLease {
    fn drop(&mut self) {
        if self.is_copy || executor::in_task() {
            self.drop_without_waiting();
        }
    }
}
