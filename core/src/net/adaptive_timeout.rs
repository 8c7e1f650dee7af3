//! How long one server may take to answer: as long as the caller has said, or as it is measured to need.
//!
//! A limit that suits a server in the same room never gives a lock on one that is 60 ms away, and a limit that suits that one
//! makes a hung server next door cost a multiple. So the limit follows the round trip, which every connection measures anew.
//!
//! That short limit suits a quorum, where other servers answer in place of a slow one. A client of one URL has no other server, so by
//! default it waits out a stall (a fork for BGSAVE, a slow command) of up to a second.

use crate::error::backend::BackendError;
use crate::options::ClientSettings;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The shortest rest after which a connection may be dead.
pub(crate) const REST: Duration = Duration::from_millis(100);
/// What a call may take, in round trips: its own, one more where the server lacks the script, and as much again for what varies.
const CALL: u32 = 4;
/// What a call may take that has to wait for a new connection, too: TCP, TLS and the handshake come before it.
const CONNECTION: u32 = 8;
/// What each other call may take that is under way with it: ten times of what a script takes.
const EACH: Duration = Duration::from_micros(200);
/// What the connection to a server may take that has never been reached: nobody knows yet how far away it is.
pub(crate) const FIRST_CONTACT: Duration = Duration::from_secs(1);
/// The default timeout of a client that has only one URL.
pub(crate) const STALL: Duration = Duration::from_secs(1);

/// How long one server may take.
pub(crate) struct AdaptiveTimeout {
    /// `server_timeout`: all that it may take if the caller has set it, else what it always may.
    given: Duration,
    hard: bool,
    /// Whether a call waits for at least [`STALL`].
    waits_out_stalls: bool,
    /// Its shortest round trip on the connection of the moment, in microseconds; 0 before the first connection.
    round_trip: AtomicU64,
}

impl AdaptiveTimeout {
    pub(crate) fn new(settings: &ClientSettings) -> AdaptiveTimeout {
        AdaptiveTimeout {
            given: settings.server_timeout,
            hard: !settings.patient,
            waits_out_stalls: settings.waits_out_stalls(),
            round_trip: AtomicU64::new(0),
        }
    }

    /// Whether the program has set `server_timeout`.
    pub(crate) fn is_hard(&self) -> bool {
        self.hard
    }

    fn trips(&self, count: u32) -> Duration {
        if self.hard { Duration::ZERO } else { Duration::from_micros(self.round_trip.load(Ordering::Relaxed)) * count }
    }

    /// How long a call takes at most while the server is healthy.
    pub(crate) fn healthy(&self) -> Duration {
        let is_unknown = self.waits_out_stalls && self.round_trip.load(Ordering::Relaxed) == 0;
        if is_unknown { FIRST_CONTACT } else { self.given.max(self.trips(CALL)) }
    }

    /// What a call may take on a connection that stands.
    pub(crate) fn call(&self) -> Duration {
        if self.waits_out_stalls { self.healthy().max(STALL) } else { self.healthy() }
    }

    /// The timeout for this call.
    pub(crate) fn of(&self, takes: Option<Duration>, unhurried: bool) -> Duration {
        match takes {
            _ if unhurried && !self.hard => self.call().max(FIRST_CONTACT),
            // A grant that arrives after its TTL is useless.
            Some(ttl) => self.call().min(self.healthy().max(ttl)),
            None => self.call(),
        }
    }

    /// How long a call may wait for a connection.
    pub(crate) fn connection(&self) -> Duration {
        match self.trips(CONNECTION) {
            Duration::ZERO if !self.hard => self.given.max(FIRST_CONTACT),
            needed => self.call().max(needed),
        }
    }

    /// What is left for a call that began so long ago, when its connection stands at last. The caller's own limit is for both.
    pub(crate) fn after_connection(&self, taken: Duration) -> Duration {
        if self.hard { self.given.saturating_sub(taken) } else { self.call() }
    }

    /// For how long a connection may rest before nobody knows whether it is alive. Asking costs a round trip: little beside that.
    pub(crate) fn rest(&self) -> Duration {
        REST.max(Duration::from_micros(self.round_trip.load(Ordering::Relaxed)) * 20)
    }

    /// How long the first call after a rest waits before another connection is made, beside the old one.
    pub(crate) fn doubt(&self) -> Duration {
        self.healthy() / 2
    }

    /// The same for a connection that was in use. `None` if the call's timeout is so short that the next calls can find that out.
    pub(crate) fn doubt_in_use(&self, limit: Duration) -> Option<Duration> {
        (self.waits_out_stalls && limit >= STALL).then(|| self.call() / 2)
    }

    /// What a call may take longer that is sent while so many of ours are under way: a server that is well has to answer all of them.
    pub(crate) fn behind(&self, calls: usize) -> Duration {
        if self.hard { Duration::ZERO } else { EACH * calls.saturating_sub(1) as u32 }
    }

    /// Whether a call with this limit that has taken so long may wait on behind others that are answered.
    pub(crate) fn waits_behind_others(&self, limit: Duration, taken: Duration) -> bool {
        !self.hard && taken < limit.max(FIRST_CONTACT / 10) * 10
    }

    /// A new connection, or one that was silent, has this round trip.
    pub(crate) fn measured(&self, round_trip: Duration) {
        self.round_trip.store(micros(round_trip), Ordering::Relaxed);
    }

    /// An answer took so long: the first measure may have met a busy moment.
    pub(crate) fn answered(&self, taken: Duration) {
        self.round_trip.fetch_min(micros(taken), Ordering::Relaxed);
    }

    /// Whether its round trip is so long that any of these times depends on it.
    pub(crate) fn far(&self) -> bool {
        self.rest() > REST
    }

    /// Why a call failed that was sent.
    pub(crate) fn silent(&self, limit: Duration) -> BackendError {
        BackendError::outcome_unknown(format!("no answer within {}", self.shown(limit)))
    }

    /// Why a call was not sent.
    pub(crate) fn unconnected(&self, limit: Duration) -> BackendError {
        BackendError::not_sent(format!("not connected within {}", self.shown(limit)))
    }

    /// The limit, and who has set it: that one can raise it.
    fn shown(&self, limit: Duration) -> String {
        let whose = if self.hard { " (server_timeout)" } else { "" };
        format!("{} ms{whose}", limit.as_millis())
    }
}

fn micros(time: Duration) -> u64 {
    // 0 stands for: not measured.
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn patience(server_timeout: Option<Duration>) -> AdaptiveTimeout {
        AdaptiveTimeout::new(&ClientOptions { server_timeout, ..Default::default() }.resolve().unwrap())
    }

    #[test]
    fn a_near_server_has_the_default_and_a_far_one_what_it_needs() {
        let p = patience(None);
        assert_eq!((p.call(), p.connection()), (ms(50), FIRST_CONTACT), "before the first connection");
        for (round_trip, call, connection) in
            [(0, 50, 50), (5, 50, 50), (12, 50, 96), (60, 240, 480), (250, 1000, 2000)]
        {
            p.measured(ms(round_trip));
            assert_eq!((p.call(), p.connection()), (ms(call), ms(connection)), "{round_trip} ms");
        }
        p.answered(ms(3));
        assert_eq!(p.call(), ms(50), "the first measure met a busy moment");
        p.answered(ms(100));
        assert_eq!(p.call(), ms(50), "a slow answer says nothing of the way");
    }

    #[test]
    fn a_single_server_is_waited_for_within_the_ttl() {
        let single = |server_timeout| {
            let settings = ClientOptions { server_timeout, ..Default::default() }.resolve().unwrap();
            let patience = AdaptiveTimeout::new(&ClientSettings { one_url: true, ..settings });
            patience.measured(ms(1));
            patience
        };
        let p = single(None);
        assert_eq!((p.call(), p.connection(), p.healthy()), (STALL, STALL, ms(50)));
        assert_eq!((p.of(Some(ms(30_000)), false), p.of(Some(ms(300)), false)), (STALL, ms(300)));
        let p = single(Some(ms(70)));
        assert_eq!((p.call(), p.connection(), p.of(Some(ms(30_000)), false)), (ms(70), ms(70), ms(70)));
    }

    #[test]
    fn a_limit_that_was_given_is_hard() {
        let p = patience(Some(ms(70)));
        for round_trip in [None, Some(ms(1)), Some(ms(500))] {
            round_trip.inspect(|trip| p.measured(*trip));
            assert_eq!((p.call(), p.connection(), p.after_connection(ms(30))), (ms(70), ms(70), ms(40)));
        }
        assert!(p.silent(ms(0)).cause.contains("server_timeout"));
    }
}
