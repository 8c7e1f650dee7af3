//! The native part of the drop-in for redlock. TTLs are whole milliseconds, which the JavaScript half has validated.

use crate::lease::Lease;
use crate::port::{Attempt, Port};
use napi::bindgen_prelude::{External, Null};
use napi_derive::napi;
use quorlock::bridge;
use std::time::Duration;

/// The handle of a lock that is held by a token.
#[napi]
pub struct PlainLock {
    pub(crate) lock: bridge::PlainLock,
    pub(crate) port: Port,
}

/// The result of an acquire.
#[napi(object, object_from_js = false)]
pub struct Grant {
    pub token: String,
    pub fence: f64,
    /// Milliseconds.
    pub remaining: f64,
    /// Until this is garbage-collected, the lock is restored after a restart or a failover.
    pub watch: Option<External<bridge::PlainWatch>>,
}

#[napi]
impl PlainLock {
    /// Starts acquiring the lock for `ttl`.
    #[napi(catch_unwind)]
    pub fn acquire(&self, call: f64, ttl: f64) -> Attempt {
        let lock = self.lock.clone();
        self.port.run(call, async move { lock.acquire(None, Some(Duration::from_millis(ttl as u64))).await }, |grant| {
            Grant {
                token: String::from_utf8_lossy(&grant.token).into_owned(),
                fence: grant.fence as f64,
                remaining: grant.keep().as_millis() as f64,
                watch: grant.watch().map(External::new),
            }
        })
    }

    /// Starts acquiring the lock as a lease that is renewed.
    #[napi(catch_unwind)]
    pub fn lease(&self, call: f64, ttl: f64) -> Attempt {
        let (lock, port) = (self.lock.clone(), self.port.clone());
        self.port.run(call, async move { lock.lease(Duration::from_millis(ttl as u64)).await }, |lease| {
            Lease::new(lease, port)
        })
    }

    /// Starts setting the TTL. Resolves to the minimum number of milliseconds, counted from this call, for which the lock is valid.
    #[napi(catch_unwind)]
    pub fn extend(&self, call: f64, token: String, ttl: f64) -> Attempt {
        let lock = self.lock.clone();
        self.port.run(call, async move { lock.extend(token.into(), Duration::from_millis(ttl as u64)).await }, |left| {
            left.as_millis() as f64
        })
    }

    /// Starts releasing the lock.
    #[napi(catch_unwind)]
    pub fn release(&self, call: f64, token: String) -> Attempt {
        let lock = self.lock.clone();
        self.port.run(call, async move { lock.release(token.into()).await }, |()| Null)
    }
}
