//! The lease's handle.

use crate::environment;
use crate::error::{Failure, or_failure};
use crate::port::{Call, Port};
use napi::bindgen_prelude::{ClassInstance, Either, Null};
use napi_derive::napi;
use quorlock::{Error, ErrorKind, Unit, bridge, duration};
use std::borrow::Borrow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Shared by the handle and its pending calls.
pub struct Held {
    pub lease: quorlock::Lease,
    /// Whether the program has received the lease. Until then, dropping it releases it.
    accepted: AtomicBool,
    /// The call to settle when the lease is lost.
    watch: Mutex<Option<Call>>,
}

impl Held {
    fn end_watch(&self, failure: Option<Error>) {
        let watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(call) = watch {
            call.settle(move || failure.map_or(Ok(Null), Err));
        }
    }
}

impl Borrow<quorlock::Lease> for Held {
    fn borrow(&self) -> &quorlock::Lease {
        &self.lease
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let is_abandoned = *self.accepted.get_mut() && !self.lease.released();
        self.end_watch(is_abandoned.then(|| match self.lease.ensure_held() {
            Err(loss) if loss.kind() == ErrorKind::Lost => loss,
            _ => {
                let name = self.lease.name();
                Error::new(ErrorKind::Lost, format!("{name:?}: the lease was garbage-collected without a release"))
            }
        }));
    }
}

impl Drop for Lease {
    /// The garbage collector must not release a lock in the middle of the work that it protects, so the core keeps the lease. If the
    /// environment has ended, as when a worker thread is terminated, so has the work, and the lease is released. If the process is exiting,
    /// the core decides.
    fn drop(&mut self) {
        let lease = &self.held.lease;
        // A lost lease counts too, because a closed client may have left its lock on the servers.
        let received = self.held.accepted.load(Ordering::Relaxed) && !lease.released();
        if received && !environment::has_ended() {
            bridge::keep_collected(self.held.clone());
        } else if received && environment::exiting() {
            bridge::keep_until_exit(lease);
        } else if received {
            bridge::apply_lock_delay(lease);
        }
    }
}

/// The handle of a core lease.
#[napi]
pub struct Lease {
    held: Arc<Held>,
    port: Port,
}

impl Lease {
    pub fn new(lease: quorlock::Lease, port: Port) -> Lease {
        Lease { held: Arc::new(Held { lease, accepted: AtomicBool::new(false), watch: Mutex::default() }), port }
    }

    /// Returns the core's lease, for use in a call.
    pub fn core(&self) -> Arc<Held> {
        self.held.clone()
    }
}

#[napi]
impl Lease {
    /// Marks the lease as received by the program. Returns the fencing token, which is below 2^53 and so is exact as a number.
    #[napi(catch_unwind)]
    pub fn accept(&self) -> f64 {
        self.held.accepted.store(true, Ordering::Relaxed);
        self.held.lease.fence() as f64
    }

    #[napi(getter, catch_unwind)]
    pub fn id(&self) -> String {
        bridge::lease_id(&self.held.lease)
    }

    #[napi(getter, catch_unwind)]
    pub fn nested(&self) -> bool {
        bridge::is_nested(&self.held.lease)
    }

    #[napi(getter, catch_unwind)]
    pub fn name(&self) -> String {
        self.held.lease.name().to_owned()
    }

    #[napi(getter, catch_unwind)]
    pub fn names(&self) -> Vec<String> {
        self.held.lease.names().map(str::to_owned).collect()
    }

    #[napi(getter, catch_unwind)]
    pub fn held(&self) -> bool {
        self.held.lease.held()
    }

    /// Whole milliseconds, rounded down.
    #[napi(getter, catch_unwind)]
    pub fn remaining(&self) -> f64 {
        whole_millis(self.held.lease.remaining())
    }

    #[napi(getter, catch_unwind)]
    pub fn lost_reason(&self) -> Option<&'static str> {
        self.held.lease.lost_reason().map(|reason| reason.name())
    }

    /// Returns the failure if the lease is not held.
    #[napi(catch_unwind)]
    pub fn ensure_held(&self) -> Option<Failure> {
        self.held.lease.ensure_held().err().map(Into::into)
    }

    /// Starts checking with the servers that the lease is held.
    #[napi(catch_unwind)]
    pub fn confirm(&self, call: f64) {
        let held = self.held.clone();
        self.port.run(call, async move { held.lease.confirm().await }, |()| Null);
    }

    /// Starts an extension. Resolves to the new remaining time.
    #[napi(catch_unwind)]
    pub fn extend(&self, call: f64, ttl: Option<f64>) {
        let held = self.held.clone();
        let ttl = ttl.map(|ttl| duration("ttl", ttl, Unit::Milliseconds)).transpose();
        let extend = async move { held.lease.extend(ttl?).await };
        self.port.run(call, extend, whole_millis);
    }

    /// Starts the release. Resolves to false if the lease was already released.
    #[napi(catch_unwind)]
    pub fn release(&self, call: f64) {
        let held = self.held.clone();
        self.port.run(call, async move { held.lease.release().await }, |released| released);
    }

    /// Starts exporting the lease. Resolves to the string with which it is adopted.
    #[napi(catch_unwind)]
    pub fn export(&self, call: f64) {
        let held = self.held.clone();
        self.port.run(call, async move { held.lease.export().await }, |export| export);
    }

    /// Starts downgrading a write lease. Resolves to the read lease.
    #[napi(catch_unwind)]
    pub fn downgrade(&self, call: f64) {
        let (held, port) = (self.held.clone(), self.port.clone());
        let downgrade = async move { held.lease.downgrade().await };
        self.port.run(call, downgrade, move |lease| Lease::new(lease, port));
    }

    /// Returns whether the lock is known to have a waiter, and starts watching for one.
    #[napi(catch_unwind)]
    pub fn is_wanted(&self) -> Either<bool, Failure> {
        or_failure(self.held.lease.is_wanted())
    }

    /// Resolves `call` to true when the lock has a waiter, or to false when the lease ends first. The call does not keep the lease alive.
    #[napi(catch_unwind)]
    pub fn watch_wanted(&self, call: f64) {
        self.port.run(call, self.held.lease.watch_wanted(), |is_wanted| is_wanted);
    }

    /// Rejects `call` when the lease is lost, or is collected and not renewed. After a release, resolves it to null when the handle is collected. Call this only
    /// once.
    #[napi(catch_unwind)]
    pub fn watch(&self, call: f64) {
        *self.held.watch.lock().unwrap_or_else(PoisonError::into_inner) = Some(self.port.call(call));
        let held = Arc::downgrade(&self.held);
        let notify = move |_| {
            if let Some(held) = held.upgrade() {
                held.end_watch(held.lease.ensure_held().err());
            }
        };
        bridge::notify_on_lost(&self.held.lease, Box::new(notify));
    }
}

/// Applies the caller's `within` option to a lock, an election or a job.
pub fn nest<T>(target: T, outer: Option<ClassInstance<Lease>>, within: fn(T, &quorlock::Lease) -> T) -> T {
    match outer {
        Some(outer) => within(target, &outer.held.lease),
        None => target,
    }
}

fn whole_millis(duration: Duration) -> f64 {
    duration.as_millis() as f64
}
