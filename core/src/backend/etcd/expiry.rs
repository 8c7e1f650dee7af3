//! Records the intended expiry of a key that is not renewed: a job's result, or a lock that stays taken after its release.
//!
//! etcd restarts the TTL of every lease when it elects a leader, so a job that is due would be skipped. Such a key is therefore written
//! with an *expiry record*, a second key that holds the Raft term and the expiry by the writer's clock. While the term is unchanged, the
//! lease decides and no client's clock matters. The records are outside the key ranges that earlier versions read.

use super::grpc::{Entry, LeaseGrant, Txn};
use crate::runtime::clock::{Clock, SystemClock};
use std::time::Duration;

/// Adds an expiry record at `key` to the transaction that writes a key with this lease.
pub(super) fn record(txn: Txn, key: &str, granted: LeaseGrant, ttl: Duration) -> Txn {
    let end = SystemClock.wall_us().saturating_add(ttl.as_micros() as u64);
    txn.put(key, format!("{} {end}", granted.term), granted.lease)
}

/// Returns the intended remaining time of `entry`, if it has a record and an election has restarted its lease. `term` is the current term.
pub(super) fn remaining(entry: &Entry, records: &[Entry], term: u64) -> Option<Duration> {
    let record =
        records.iter().find(|record| (record.lease, record.mod_revision) == (entry.lease, entry.mod_revision))?;
    let (written_in, end) = str::from_utf8(&record.value).ok()?.split_once(' ')?;
    let end = end.parse::<u64>().ok().filter(|_| written_in.parse() != Ok(term))?;
    Some(Duration::from_micros(end.saturating_sub(SystemClock.wall_us())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_clock_is_used_only_after_an_election() {
        let entry = Entry { lease: 7, mod_revision: 9, ..Entry::default() };
        let records = [Entry { value: b"3 1000".to_vec(), ..entry.clone() }];
        assert_eq!(remaining(&entry, &records, 3), None);
        assert_eq!(remaining(&entry, &records, 4), Some(Duration::ZERO));
        assert_eq!(remaining(&Entry { mod_revision: 10, ..entry }, &records, 4), None, "the key was written again");
    }
}
