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

/// The lock, semaphore and read-write lock of one name.
#[napi(object)]
pub struct NameStatus {
    pub lock: LockInfo,
    /// Milliseconds since 1970.
    pub since: Option<f64>,
    pub permits: Vec<Holder>,
    pub rw: Vec<Holder>,
    pub waiters: f64,
    pub queue: Vec<Holder>,
}

fn timestamp(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64
}

impl From<quorlock::Holder> for Holder {
    fn from(holder: quorlock::Holder) -> Holder {
        Holder {
            host: holder.host,
            pid: holder.pid,
            language: holder.language,
            version: holder.version,
            since: holder.since.map(timestamp),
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

impl From<quorlock::Status> for NameStatus {
    fn from(status: quorlock::Status) -> NameStatus {
        let holders = |all: Vec<quorlock::Holder>| all.into_iter().map(Into::into).collect();
        NameStatus {
            lock: status.lock.into(),
            since: status.since.map(timestamp),
            permits: holders(status.permits),
            rw: holders(status.rw),
            waiters: status.waiters as f64,
            queue: holders(status.queue),
        }
    }
}
