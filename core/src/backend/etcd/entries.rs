//! Interprets the etcd entries of one lock: its holders, its waiters and their fences.

use super::expiry;
use super::grpc::{Entry, Txn};
use crate::backend::database::{admits, queues_behind};
use crate::runtime::clock::{Clock, SystemClock};
use std::time::Duration;

/// The epoch rises in steps of this size, so that clients agree on its value without reading it.
const EPOCH_STEP_US: u64 = 1_000_000;

/// Returns the epoch that keeps fences less than one step behind the clock.
fn epoch_by_clock(revision: u64) -> u64 {
    SystemClock.wall_us().saturating_sub(revision) / EPOCH_STEP_US * EPOCH_STEP_US
}

/// Like [`LockEntries::begin_fence`], without a current read. `seen` is an earlier value of the epoch at `key`.
///
/// The transaction fails if the stored epoch is above the returned one, and raises it if it is below.
pub(super) fn begin_fence_unread(key: &str, seen: u64, revision: u64) -> Option<(u64, Txn)> {
    let epoch = epoch_by_clock(revision).max(seen);
    let (above, below) = (seen.checked_sub(1)?, epoch.checked_add(1)?);
    let raise = Txn::default().if_between(key, above, epoch).put(key, epoch.to_string(), 0);
    // etcd compares values as strings, which matches their numeric order only if they are equally long.
    (above.checked_ilog10() == below.checked_ilog10())
        .then(|| (epoch, Txn::default().if_between(key, above, below).nest(raise)))
}

/// The entries of one lock at one revision.
#[derive(Default)]
pub(super) struct LockEntries {
    pub revision: u64,
    pub term: u64,
    pub epoch: Entry,
    pub last_writer: Option<Entry>,
    pub holders: Vec<Entry>,
    /// In queue order.
    pub waiters: Vec<Entry>,
    /// The [`expiry`] records of holders that were released with a delay.
    pub expiry_records: Vec<Entry>,
}

impl Entry {
    /// Splits the last segment of the key into its first letter and the token.
    pub(super) fn kind_and_token(&self) -> (&str, &str) {
        self.key.rsplit('/').next().and_then(|last| last.split_at_checked(1)).unwrap_or_default()
    }

    pub(super) fn token(&self) -> &str {
        self.kind_and_token().1
    }

    /// Parses the value: `FENCE LABEL`, or `+EPOCH LABEL` if the fence is the epoch plus the entry's own revision.
    pub(super) fn fence_and_label(&self) -> (u64, &[u8]) {
        let mut words = self.value.splitn(2, |byte| *byte == b' ');
        let fence = words.next().and_then(|word| str::from_utf8(word).ok()).unwrap_or_default();
        let revision = if fence.starts_with('+') { self.mod_revision } else { 0 };
        (revision.saturating_add(fence.parse().unwrap_or_default()), words.next().unwrap_or_default())
    }

    pub(super) fn fence(&self) -> u64 {
        self.fence_and_label().0
    }
}

impl LockEntries {
    /// The waiters that this token must not overtake.
    pub(super) fn waiters_ahead<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a Entry> {
        let earlier = self.waiters.iter().take_while(move |other| other.token() != token);
        earlier.filter(|other| queues_behind(token, other.token()))
    }

    /// The tokens that count against this one.
    pub(super) fn rivals<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a str> {
        self.holders.iter().chain(self.waiters_ahead(token)).map(Entry::token)
    }

    /// Applies the admission rule.
    pub(super) fn admits(&self, token: &str) -> bool {
        admits(token, self.rivals(token))
    }

    /// Returns the holders that were released with a delay and whose lease an election has restarted, with their intended remaining time.
    pub(super) fn prolonged(&self) -> impl Iterator<Item = (&Entry, Duration)> {
        let remaining = |entry| Some((entry, expiry::remaining(entry, &self.expiry_records, self.term)?));
        self.holders.iter().filter_map(remaining)
    }

    /// Begins a transaction whose revision plus the returned epoch is a fence. It raises the epoch if that lags behind the clock.
    pub(super) fn begin_fence(&self, always_write_epoch: bool) -> (u64, Txn) {
        let (epoch, txn) = (self.epoch.fence(), Txn::default().if_unchanged(&self.epoch));
        // A new epoch starts at the exact time, so that its fences are above those of a deleted epoch or of another backend.
        let exact = SystemClock.wall_us().saturating_sub(self.revision);
        let by_clock = if epoch == 0 || always_write_epoch { exact } else { epoch_by_clock(self.revision) }.max(epoch);
        if always_write_epoch || by_clock > epoch {
            (by_clock, txn.put(&self.epoch.key, by_clock.to_string(), 0))
        } else {
            (epoch, txn)
        }
    }
}
