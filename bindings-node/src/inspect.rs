//! A lock's state and holder, as JavaScript objects.

use napi_derive::napi;
use std::time::{SystemTime, UNIX_EPOCH};

/// A lock's holder. Unknown details are absent.
#[napi(object)]
pub struct Holder {
    pub host: Option<String>,
    pub pid: Option<u32>,
    pub language: Option<String>,
    pub version: Option<String>,
    /// Milliseconds since 1970.
    pub since: Option<f64>,
    pub label: Option<String>,
}

/// A lock as the servers see it.
#[napi(object)]
pub struct LockInfo {
    pub held: bool,
    /// Milliseconds.
    pub remaining: f64,
    pub holder: Option<Holder>,
    pub waiters: f64,
    pub fence: Option<f64>,
}

impl From<quorlock::Holder> for Holder {
    fn from(holder: quorlock::Holder) -> Holder {
        let since = |since: SystemTime| since.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64;
        Holder {
            host: holder.host,
            pid: holder.pid,
            language: holder.language,
            version: holder.version,
            since: holder.since.map(since),
            label: holder.label,
        }
    }
}

impl From<quorlock::LockInfo> for LockInfo {
    fn from(lock: quorlock::LockInfo) -> LockInfo {
        LockInfo {
            held: lock.held,
            remaining: lock.remaining.as_millis() as f64,
            holder: lock.holder.map(Into::into),
            waiters: lock.waiters as f64,
            fence: lock.fence.map(|fence| fence as f64),
        }
    }
}
