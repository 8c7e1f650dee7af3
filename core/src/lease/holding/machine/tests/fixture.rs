//! Leases that were granted at the time 0, with a TTL of 30 s unless their kind says otherwise.

use crate::lease::holding::machine::{Event, Lacking, LeaseState};
use crate::options::{ClientOptions, ClientSettings, LockOptions, LockSettings};
use crate::{quorum::votes, runtime::clock::Moment};
use std::{sync::LazyLock, time::Duration};

pub(super) const TTL: Duration = secs(30);
pub(super) const LOCK_DELAY: Duration = secs(5);
pub(super) const WAKE: Event = Event::Wake { lacking: Lacking::None, recheck_from: Moment(0) };

/// A quorum with the default `max_ttl` of 60 s.
pub(super) static CLIENT: LazyLock<ClientSettings> = LazyLock::new(|| ClientOptions::default().resolve_for(3).unwrap());

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Renewed,
    NotRenewed,
    /// With a `max_hold` of 20 s.
    Bounded,
    /// With a TTL of 600 s, not renewed.
    LongTtl,
}

pub(super) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(super) const fn at(seconds: u64) -> Moment {
    Moment(seconds * 1_000_000_000)
}

pub(super) fn lease(kind: Kind) -> LeaseState {
    let lock = LockSettings {
        ttl: if matches!(kind, Kind::LongTtl) { secs(600) } else { TTL },
        renew: !matches!(kind, Kind::NotRenewed | Kind::LongTtl),
        max_hold: matches!(kind, Kind::Bounded).then_some(secs(20)),
        lock_delay: LOCK_DELAY,
        ..CLIENT.lock_settings(&LockOptions::default()).unwrap()
    };
    LeaseState::new(&CLIENT, &lock, at(0), at(0) + votes::validity(lock.ttl, CLIENT.drift), at(0))
}
