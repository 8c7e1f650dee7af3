//! Converts a lock's state to tuples, in the field order of Python's `Status`, `LockInfo` and `Holder`.

use quorlock::{LockInfo, Status};
use std::time::{SystemTime, UNIX_EPOCH};

type Text = Option<String>;
type Holder = (Text, Option<u32>, Text, Text, Option<f64>, Text);
type Lock = (bool, f64, Option<Holder>, u64, Option<u64>);
type Holders = Vec<Holder>;

/// Converts a holder. Its timestamp is in seconds since 1970.
pub fn holder(holder: quorlock::Holder) -> Holder {
    (holder.host, holder.pid, holder.language, holder.version, holder.since.map(timestamp), holder.label)
}

/// Converts a lock's state, including its holder.
pub fn lock_info(lock: LockInfo) -> Lock {
    (lock.held, lock.remaining.as_secs_f64(), lock.holder.map(holder), lock.waiters, lock.fence)
}

/// Converts the state of everything with one name.
pub fn status(status: Status) -> (Lock, Option<f64>, Holders, Holders, u64, Holders) {
    let [permits, rw, queue] =
        [status.permits, status.rw, status.queue].map(|all| all.into_iter().map(holder).collect());
    (lock_info(status.lock), status.since.map(timestamp), permits, rw, status.waiters, queue)
}

fn timestamp(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}
