//! Remembers the client's recent releases, because a failover or a restart can undo them.
//!
//! A replica or a snapshot may have a lock but not its release. Nobody would renew or release that lock, so it would block its name until
//! its TTL expires. A release affects only its own token, which is never used again, so it is safe to repeat.

use crate::backend::mode::Mode;
use crate::backend::request::Release;
use crate::runtime::clock::Moment;
use std::collections::VecDeque;
use std::time::Duration;

/// How many releases a client remembers, on all its servers together. This also limits the load that it causes after a failover.
const MAX_RELEASES: usize = 8192;
/// The average room for a token and a key, in bytes.
const BYTES_PER_RELEASE: usize = 128;

/// The releases whose locks could still be on a server, oldest first. Recording one needs no allocation of its own.
pub(super) struct RecentReleases {
    capacity: usize,
    entries: VecDeque<Entry>,
    /// The token and the lock key of each entry.
    bytes: VecDeque<u8>,
}

struct Entry {
    token_len: usize,
    key_len: usize,
    terms: Terms,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Terms {
    pub mode: Mode,
    /// When the lock has expired on every server, released or not.
    pub expires: Moment,
    /// Until when the lock stays taken after its release.
    pub delayed_until: Moment,
}

/// A release to repeat.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Released {
    pub token: Vec<u8>,
    pub key: String,
    pub terms: Terms,
}

impl RecentReleases {
    /// Creates the log for one of a client's `servers`.
    pub(super) fn new(servers: usize) -> RecentReleases {
        let capacity = (MAX_RELEASES / servers.next_power_of_two()).max(1);
        RecentReleases { capacity, entries: VecDeque::new(), bytes: VecDeque::new() }
    }

    /// Records a release of a lock that expires within `ttl`. If the log is full, the oldest releases are forgotten.
    pub(super) fn record(&mut self, Release { keys, token, delay }: Release<'_>, ttl: Duration, now: Moment) {
        let size = token.len() + keys.lock.len();
        while let Some(oldest) = self.entries.front()
            && (oldest.terms.expires <= now
                || self.entries.len() >= self.capacity
                || self.bytes.len() + size > self.capacity * BYTES_PER_RELEASE)
        {
            self.bytes.drain(..oldest.token_len + oldest.key_len);
            self.entries.pop_front();
        }
        self.bytes.extend(token);
        self.bytes.extend(keys.lock.as_bytes());
        let terms = Terms { mode: keys.mode, expires: now + ttl, delayed_until: now + delay };
        self.entries.push_back(Entry { token_len: token.len(), key_len: keys.lock.len(), terms });
    }

    /// Returns the releases whose locks may not have expired, newest first: a failover most likely undid those.
    pub(super) fn unexpired(&self, now: Moment) -> VecDeque<Released> {
        let (mut bytes, mut releases) = (self.bytes.iter().copied(), VecDeque::new());
        for &Entry { token_len, key_len, terms } in &self.entries {
            let [token, key] = [token_len, key_len].map(|len| bytes.by_ref().take(len).collect::<Vec<_>>());
            if terms.expires > now {
                releases.push_front(Released { token, key: String::from_utf8_lossy(&key).into_owned(), terms });
            }
        }
        releases
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::keys;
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
