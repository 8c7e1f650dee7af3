//! Remembers and repeats the client's recent releases, because a failover or a restart can undo them.
//!
//! A replica or a snapshot may have a lock but not its release. Nobody would renew or release that lock, so it would block its name until
//! its TTL expires. A release affects only its own token, which is never used again, so it is safe to repeat.
//! Each server's log keeps a release for one TTL, up to the last 8,192 (2,048 on a quorum of three).
//!
//! The log is also how a process knows that a token is its own and has ended. The client's ID does not show that: copies of a memory
//! snapshot share it.

use crate::backend::{keys, mode::Mode, reply::Response, request::Release};
use crate::options::ClientSettings;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use futures_util::future::join_all;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;
use std::time::Duration;
use tokio::time::sleep;

/// How many releases a client remembers, on all its servers together. This also limits the load that it causes after a failover.
const MAX_RELEASES: usize = 8192;
/// How many rollbacks a client remembers apart from those, and for how long.
const MAX_ROLLBACKS: usize = 2048;
pub(crate) const ROLLBACK_RETENTION: Duration = Duration::from_hours(24);
/// The average room for a token and a key, in bytes.
const BYTES_PER_RELEASE: usize = 128;
/// How many releases are in flight together. The client's other calls wait behind them.
const BATCH: usize = 8;
/// The delay after a batch of which none got through. It is just over the grace period of Redis.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(2100);

/// The releases whose locks could still be on a server, oldest first. Recording one needs no allocation of its own.
pub(crate) struct RecentReleases {
    capacity: usize,
    entries: VecDeque<RememberedRelease>,
    /// The token and the lock key of each entry.
    bytes: VecDeque<u8>,
    /// The number of each token's newest entry, by the token's hash.
    index: HashMap<u64, usize>,
    /// How many entries and bytes have been forgotten. Numbers and offsets include them, and wrap around.
    forgotten: usize,
    forgotten_bytes: usize,
}

struct RememberedRelease {
    token_hash: u64,
    offset: usize,
    token_len: usize,
    key_len: usize,
    terms: Terms,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Terms {
    pub mode: Mode,
    /// When the lock has expired on every server, released or not.
    pub expires: Moment,
    /// Until when the lock stays taken after its release.
    pub delayed_until: Moment,
}

/// A release to repeat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Released {
    pub token: Vec<u8>,
    pub key: String,
    pub terms: Terms,
}

impl RecentReleases {
    /// Creates the log for one of a client's `servers`.
    pub(crate) fn new(servers: usize) -> RecentReleases {
        RecentReleases::share_of(MAX_RELEASES, servers)
    }

    /// Creates a log for only the rollbacks on one of a client's `servers`.
    pub(crate) fn for_rollbacks(servers: usize) -> RecentReleases {
        RecentReleases::share_of(MAX_ROLLBACKS, servers)
    }

    fn share_of(total: usize, servers: usize) -> RecentReleases {
        let capacity = (total / servers.next_power_of_two()).max(1);
        let (entries, bytes, index) = Default::default();
        RecentReleases { capacity, entries, bytes, index, forgotten: 0, forgotten_bytes: 0 }
    }

    /// Records a release of a lock that expires within `ttl`. If the log is full, the oldest releases are forgotten.
    pub(crate) fn record(&mut self, Release { keys, token, delay }: Release<'_>, ttl: Duration, now: Moment) {
        let size = token.len() + keys.lock.len();
        while let Some(oldest) = self.entries.front()
            && (oldest.terms.expires <= now
                || self.entries.len() >= self.capacity
                || self.bytes.len() + size > self.capacity * BYTES_PER_RELEASE)
        {
            self.forget_oldest();
        }
        let (token_hash, offset) =
            (self.index.hasher().hash_one(token), self.forgotten_bytes.wrapping_add(self.bytes.len()));
        self.index.insert(token_hash, self.forgotten.wrapping_add(self.entries.len()));
        self.bytes.extend(token);
        self.bytes.extend(keys.lock.as_bytes());
        let terms = Terms { mode: keys.mode, expires: now + ttl, delayed_until: now + delay };
        self.entries.push_back(RememberedRelease {
            token_hash,
            offset,
            token_len: token.len(),
            key_len: keys.lock.len(),
            terms,
        });
    }

    fn forget_oldest(&mut self) {
        let Some(RememberedRelease { token_hash, token_len, key_len, .. }) = self.entries.pop_front() else { return };
        if self.index.get(&token_hash) == Some(&self.forgotten) {
            self.index.remove(&token_hash);
        }
        self.bytes.drain(..token_len + key_len);
        self.forgotten = self.forgotten.wrapping_add(1);
        self.forgotten_bytes = self.forgotten_bytes.wrapping_add(token_len + key_len);
    }

    /// Whether the log has a release of `token`, and the delay of the latest one is over. The cost does not depend on the log's length.
    pub(crate) fn has_released(&self, token: &[u8], now: Moment) -> bool {
        self.index.get(&self.index.hasher().hash_one(token)).is_some_and(|number| {
            let entry = &self.entries[number.wrapping_sub(self.forgotten)];
            let start = entry.offset.wrapping_sub(self.forgotten_bytes);
            self.bytes.range(start..start + entry.token_len).eq(token) && entry.terms.delayed_until <= now
        })
    }

    /// Returns the releases whose locks may not have expired, newest first: a failover most likely undid those.
    pub(crate) fn unexpired(&self, now: Moment) -> VecDeque<Released> {
        let (mut bytes, mut releases) = (self.bytes.iter().copied(), VecDeque::new());
        for &RememberedRelease { token_len, key_len, terms, .. } in &self.entries {
            let [token, key] = [token_len, key_len].map(|len| bytes.by_ref().take(len).collect::<Vec<_>>());
            if terms.expires > now {
                releases.push_front(Released { token, key: String::from_utf8_lossy(&key).into_owned(), terms });
            }
        }
        releases
    }
}

/// Repeats each release until it is answered or its lock has expired. `send` returns `None` if the client is closed.
pub(crate) async fn repeat<T>(
    mut releases: VecDeque<Released>,
    settings: &ClientSettings,
    send: impl Fn(Release<'_>) -> Option<Response<T>>,
) {
    let send = |released: Released| {
        let (Released { token, key, terms }, now) = (&released, SystemClock.now());
        // The server must not end the rest of a delay early, although it counts whole milliseconds on its own clock.
        let delay = match terms.delayed_until.since(now) {
            Duration::ZERO => Duration::ZERO,
            rest => rest.mul_f64(1.0 + settings.drift) + Duration::from_millis(1),
        };
        let keys = keys::from_lock_key(key, settings, terms.mode).filter(|_| now < terms.expires);
        let reply = keys.and_then(|keys| send(Release { keys: &keys, token, delay }));
        async move { reply?.await.is_err_and(|error| !error.permanent).then_some(released) }
    };
    while !releases.is_empty() {
        let failed = join_all(releases.drain(..releases.len().min(BATCH)).map(&send)).await;
        // One node of a cluster may be down, so a failure does not hold up the other releases.
        let all_failed = failed.iter().all(Option::is_some);
        releases.extend(failed.into_iter().flatten());
        if all_failed {
            sleep(RETRY_DELAY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    fn at(seconds: u64) -> Moment {
        Moment(0) + Duration::from_secs(seconds)
    }

    fn record(log: &mut RecentReleases, name: &str, ttl_s: u64, now_s: u64) {
        let keys = keys::for_lock(name, &ClientOptions::default().resolve().unwrap()).unwrap();
        let release = Release { keys: &keys, token: b"token", delay: Duration::ZERO };
        log.record(release, Duration::from_secs(ttl_s), at(now_s));
    }

    fn keys_at(log: &RecentReleases, seconds: u64) -> Vec<String> {
        log.unexpired(at(seconds)).into_iter().inspect(|it| assert_eq!(it.token, b"token")).map(|it| it.key).collect()
    }

    #[test]
    fn a_release_is_kept_until_its_lock_expires() {
        let mut log = RecentReleases::new(1);
        record(&mut log, "long", 30, 0);
        record(&mut log, "short", 5, 1);
        record(&mut log, "später", 30, 2);
        assert_eq!(keys_at(&log, 3), ["lock:{später}", "lock:{short}", "lock:{long}"]);
        assert_eq!(keys_at(&log, 6), ["lock:{später}", "lock:{long}"]);
        record(&mut log, "last", 30, 31);
        assert_eq!((log.entries.len(), keys_at(&log, 32)), (2, vec!["lock:{last}".to_owned()]));
    }

    fn record_token(log: &mut RecentReleases, token: &str, delay_s: u64, now_s: u64) {
        let keys = keys::for_lock("a", &ClientOptions::default().resolve().unwrap()).unwrap();
        let release = Release { keys: &keys, token: token.as_bytes(), delay: Duration::from_secs(delay_s) };
        log.record(release, Duration::from_secs(30), at(now_s));
    }

    #[test]
    fn a_token_counts_as_released_from_the_end_of_its_latest_delay() {
        let mut log = RecentReleases::new(1);
        record_token(&mut log, "twice", 0, 0);
        record_token(&mut log, "once", 0, 0);
        record_token(&mut log, "twice", 20, 20);
        record_token(&mut log, "last", 0, 31);
        let released =
            |seconds| ["once", "twice", "last", "las"].map(|it| log.has_released(it.as_bytes(), at(seconds)));
        assert_eq!([released(39), released(40)], [[false, false, true, false], [false, true, true, false]]);
    }

    #[test]
    fn the_index_has_exactly_the_tokens_in_the_log() {
        let near_overflow = usize::MAX - 100;
        let mut log =
            RecentReleases { forgotten: near_overflow, forgotten_bytes: near_overflow, ..RecentReleases::new(64) };
        for newest in 0..300 {
            record_token(&mut log, &newest.to_string(), 0, 0);
            let found: Vec<_> =
                (0..300).filter(|it: &usize| log.has_released(it.to_string().as_bytes(), at(0))).collect();
            assert_eq!(found, Vec::from_iter((newest + 1usize).saturating_sub(log.capacity)..=newest));
            assert_eq!(log.index.len(), found.len());
        }
    }

    #[test]
    fn a_full_log_forgets_the_oldest_releases() {
        for padding in [0, 500] {
            let mut log = RecentReleases::new(3);
            let name = |number: usize| format!("{number}{}", "x".repeat(padding));
            (0..MAX_RELEASES).for_each(|number| record(&mut log, &name(number), 30, 0));
            assert!(log.entries.len() <= MAX_RELEASES / 3 && log.bytes.len() <= MAX_RELEASES / 3 * BYTES_PER_RELEASE);
            let newest = (0..MAX_RELEASES).rev().map(|number| format!("lock:{{{}}}", name(number)));
            assert_eq!(keys_at(&log, 1), newest.take(log.entries.len()).collect::<Vec<_>>());
        }
    }
}
