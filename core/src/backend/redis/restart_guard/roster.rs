//! The roster: each server of a quorum stores the run IDs of the servers that it has been used with.
//!
//! A quorum of N servers has room for N run IDs. If a client finds one more, a server was restarted or replaced, even if the client is new
//! and never saw the old one. Run IDs do not depend on how clients spell addresses. The value is `OWNER WRITTEN RUN RUN@NOTICED
//! RUN@NOTICED!`, with times in ms on the owner's clock, and `!` for a certain replacement. Clients overwrite it without a lock, because
//! the next writer adds back what a race has lost.

use super::age::Age;
use crate::backend::redis::errors::send_command;
use crate::backend::redis::info;
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk};
use crate::runtime::clock::{Clock, Moment, SystemClock};
use redis::aio::MultiplexedConnection;
use std::time::Duration;

/// The warning for a server that refuses to store a roster.
pub(super) const UNAVAILABLE: Risk = Risk::new(
    Check::RestartDetection,
    "cannot store the quorum's member list on the server: a new client may not notice that another server was replaced",
    "allow all keys under the key prefix",
    "the user can take and break every lock with that prefix",
)
.fenced();

const TTL: Duration = Duration::from_hours(30 * 24);
/// An unchanged roster is written again at this age, so that it does not expire.
const REWRITE_AFTER: Duration = Duration::from_hours(24);

/// The key is next to the client registrations. Quorums of different sizes have different keys, so that servers can be added.
pub(super) fn key(prefix: &str, servers: usize) -> String {
    format!("{prefix}client:servers:{servers}")
}

/// Evidence that a server has replaced an earlier run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Replacement {
    /// The time since it was first noticed.
    pub age: Age,
    /// False if this server is only one of several candidates.
    pub certain: bool,
}

/// One run of one server.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub run: String,
    pub replaced: Option<Replacement>,
}

#[derive(Debug, Clone)]
pub(super) struct Roster {
    owner: String,
    pub entries: Vec<Entry>,
    pub written: Age,
    /// The owner's clock: the time since its epoch.
    clock: Age,
    /// How long it took to read the clock, which may be ahead of `clock` by as much.
    clock_error: Duration,
}

impl Roster {
    pub(super) async fn read(connection: &MultiplexedConnection, key: &str) -> Result<Roster, BackendError> {
        let (mut get, sent) = (redis::cmd("GET"), SystemClock.now());
        let (value, clock) =
            tokio::join!(biased; send_command(connection.clone(), get.arg(key)), info::server_time(connection));
        let roster = Roster::parse(&info::into_string(value?), u64::try_from(clock?.as_millis()).unwrap_or(u64::MAX));
        Ok(Roster { clock_error: SystemClock.now().since(sent), ..roster })
    }

    /// The earliest and the latest time that the owner's clock may show at `now`.
    pub(super) fn clock_bounds(&self, now: Moment) -> (Duration, Duration) {
        let earliest = self.clock.at(now);
        (earliest, earliest.saturating_add(self.clock_error))
    }

    /// A malformed time counts as now.
    pub(super) fn parse(text: &str, now_ms: u64) -> Roster {
        let age = |ms: &str| Age::now(Duration::from_millis(now_ms.saturating_sub(ms.parse().unwrap_or(now_ms))));
        let entry = |word: &str| {
            let (run, noticed) = word.split_once('@').map_or((word, None), |(run, noticed)| (run, Some(noticed)));
            let replaced =
                noticed.map(|ms| Replacement { age: age(ms.trim_end_matches('!')), certain: ms.ends_with('!') });
            Entry { run: run.to_owned(), replaced }
        };
        let mut words = text.split_whitespace();
        let (owner, written) = (words.next().unwrap_or_default().to_owned(), age(words.next().unwrap_or_default()));
        let clock = Age::now(Duration::from_millis(now_ms));
        Roster { owner, written, entries: words.map(entry).collect(), clock, clock_error: Duration::ZERO }
    }

    /// Makes `run` the owner. A roster from an earlier run's snapshot may be arbitrarily old, so it is emptied.
    pub(super) fn owned_by(mut self, run: &str) -> Roster {
        if self.owner != run {
            (self.owner, self.entries) = (run.to_owned(), Vec::new());
        }
        self
    }

    /// Returns this roster with new entries, or `None` if no write is needed.
    pub(super) fn updated(&self, entries: Vec<Entry>) -> Option<Roster> {
        let same = |(a, b): (&Entry, &Entry)| a.run == b.run && a.replaced.is_some() == b.replaced.is_some();
        let unchanged = entries.len() == self.entries.len() && entries.iter().zip(&self.entries).all(same);
        (!unchanged || self.written.at(SystemClock.now()) > REWRITE_AFTER).then(|| Roster {
            owner: self.owner.clone(),
            entries,
            written: Age::now(Duration::ZERO),
            clock: self.clock,
            clock_error: self.clock_error,
        })
    }

    fn serialize(&self) -> String {
        let now = SystemClock.now();
        let ms = |age: Age| self.clock.at(now).saturating_sub(age.at(now)).as_millis();
        let entries = self.entries.iter().map(|Entry { run, replaced }| match replaced {
            Some(Replacement { age, certain }) => format!(" {run}@{}{}", ms(*age), if *certain { "!" } else { "" }),
            None => format!(" {run}"),
        });
        format!("{} {}{}", self.owner, ms(self.written), entries.collect::<String>())
    }

    pub(super) async fn write(&self, connection: &MultiplexedConnection, key: &str) -> Result<(), BackendError> {
        let mut set = redis::cmd("SET");
        set.arg(key).arg(self.serialize()).arg("EX").arg(TTL.as_secs());
        send_command(connection.clone(), &set).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_roster_survives_a_round_trip() {
        let text = "a 5000 a b@4000 c@4500!";
        assert_eq!(Roster::parse(text, 9000).owned_by("a").serialize().split([' ', '@']).count(), 7);
        let roster = Roster::parse(&Roster::parse(text, 9000).serialize(), 9000);
        let replaced =
            |entry: &Entry| entry.replaced.map(|it| (it.age.at(SystemClock.now()).as_millis() >= 4000, it.certain));
        assert_eq!(
            roster.entries.iter().map(replaced).collect::<Vec<_>>(),
            [None, Some((true, false)), Some((true, true))]
        );
        assert!(roster.owned_by("another run").entries.is_empty());
    }
}
