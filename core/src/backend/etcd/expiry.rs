//! When a key that nobody renews is meant to end: a job's result, or a lock that stays taken after its release.
//!
//! etcd restarts the TTL of every lease when it elects a leader, so a job that is due would be skipped. Such a key therefore has a second
//! key, written with it, that holds the Raft term and the end by the writer's clock. While the term is the same, the lease decides and no
//! client's clock matters. The second key is outside the ranges that clients without it read.

use super::grpc::{Entry, Granted, Txn};
use crate::runtime::clock::{Clock, SystemClock};
use std::time::Duration;

/// Adds the second key to the transaction that writes a key with this lease.
pub(super) fn record(txn: Txn, key: &str, granted: Granted, ttl: Duration) -> Txn {
    let end = SystemClock.wall_us().saturating_add(ttl.as_micros() as u64);
    txn.put(key, format!("{} {end}", granted.term), granted.lease)
}

/// How long `entry` is meant to last, if one of `records` is its own and an election has restarted its lease. `term` is the current one.
pub(super) fn remaining(entry: &Entry, records: &[Entry], term: u64) -> Option<Duration> {
    let record = records.iter().find(|record| (record.lease, record.written) == (entry.lease, entry.written))?;
    let (written_in, end) = str::from_utf8(&record.value).ok()?.split_once(' ')?;
    let end = end.parse::<u64>().ok().filter(|_| written_in.parse() != Ok(term))?;
    Some(Duration::from_micros(end.saturating_sub(SystemClock.wall_us())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_counts_only_after_an_election() {
        let entry = Entry { lease: 7, written: 9, ..Entry::default() };
        let records = [Entry { value: b"3 1000".to_vec(), ..entry.clone() }];
        assert_eq!(remaining(&entry, &records, 3), None);
        assert_eq!(remaining(&entry, &records, 4), Some(Duration::ZERO));
        assert_eq!(remaining(&Entry { written: 10, ..entry }, &records, 4), None, "the key was written again");
    }
}
