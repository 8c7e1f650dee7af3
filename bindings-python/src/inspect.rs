//! Converts a lock's state to tuples, in the field order of Python's `LockInfo` and `Holder`.

use quorlock::LockInfo;
use std::time::{SystemTime, UNIX_EPOCH};

type Text = Option<String>;
type Holder = (Text, Option<u32>, Text, Text, Option<f64>, Text);

/// Converts a holder. Its timestamp is in seconds since 1970.
pub fn holder(holder: quorlock::Holder) -> Holder {
    let since = |since: SystemTime| since.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    (holder.host, holder.pid, holder.language, holder.version, holder.since.map(since), holder.label)
}

/// Converts a lock's state, including its holder.
pub fn lock_info(lock: LockInfo) -> (bool, f64, Option<Holder>, u64, Option<u64>) {
    (lock.held, lock.remaining.as_secs_f64(), lock.holder.map(holder), lock.waiters, lock.fence)
}
