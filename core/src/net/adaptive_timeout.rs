//! The request and connect timeouts for one server: `server_timeout` if the program sets it, otherwise derived from the round trip.
//!
//! A timeout that suits a local server never acquires a lock on one that is 60 ms away, and a timeout that suits the distant one wastes
//! time on a hung local server. So the timeout follows the round-trip time, which each new connection measures again.
//!
//! Such a short timeout suits a quorum, where other servers answer in place of a slow one. A client with one URL has no other server, so by
//! default it waits out a stall (a fork for BGSAVE, a slow command) of up to a second. All servers of a quorum may be slow, however, if they
//! sync every write to disk. So a server's late reply lengthens its timeout for a while, up to that second.

use super::slow_calls::SlowCalls;
use crate::error::backend::{BackendError, Reason};
use crate::options::ClientSettings;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The shortest idle time after which a connection may be dead.
pub(crate) const MIN_IDLE_THRESHOLD: Duration = Duration::from_millis(100);
/// One round trip for the request, one more if the server lacks the script, and twice that for jitter.
pub(crate) const REQUEST_ROUND_TRIPS: u32 = 4;
/// For a request that needs a new connection: TCP, TLS and the handshake come first.
const CONNECT_ROUND_TRIPS: u32 = 8;
/// Extra time allowed for each other request in flight: about ten times a script's run time.
const PER_IN_FLIGHT_REQUEST: Duration = Duration::from_micros(200);
/// The timeout for the first connection to a server, whose round-trip time is still unknown.
pub(crate) const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The default timeout of a client that has only one URL.
pub(crate) const SINGLE_SERVER_TIMEOUT: Duration = Duration::from_secs(1);
/// A reply that takes longer has ended a hang, so no timeout should wait for the next such reply.
pub(crate) const MAX_SLOW_REPLY: Duration = Duration::from_secs(2);

pub(crate) struct AdaptiveTimeout {
    /// `server_timeout`: the exact timeout if `fixed`, otherwise the minimum.
    configured: Duration,
    fixed: bool,
    /// Whether a request waits for at least [`SINGLE_SERVER_TIMEOUT`].
    waits_out_stalls: bool,
    /// The shortest round trip on the current connection; 0 before the first connection.
    round_trip_us: AtomicU64,
    /// How long the latest shared connection took to open.
    login_us: AtomicU64,
    slow_calls: SlowCalls,
}

impl AdaptiveTimeout {
    pub(crate) fn new(settings: &ClientSettings) -> AdaptiveTimeout {
        AdaptiveTimeout {
            configured: settings.server_timeout,
            fixed: !settings.adaptive_timeout,
            waits_out_stalls: settings.waits_out_stalls(),
            round_trip_us: AtomicU64::new(0),
            login_us: AtomicU64::new(0),
            slow_calls: SlowCalls::new(SINGLE_SERVER_TIMEOUT),
        }
    }

    /// Whether the program has set `server_timeout`.
    pub(crate) fn is_fixed(&self) -> bool {
        self.fixed
    }

    fn round_trips(&self, count: u32) -> Duration {
        Duration::from_micros(self.round_trip_us.load(Ordering::Relaxed)) * count
    }

    /// How long a request takes at most while the server is healthy.
    pub(crate) fn when_healthy(&self) -> Duration {
        match self.round_trips(REQUEST_ROUND_TRIPS) {
            _ if self.fixed => self.configured,
            Duration::ZERO if self.waits_out_stalls => FIRST_CONNECT_TIMEOUT,
            needed => self.configured.max(needed),
        }
    }

    /// The timeout for a request on an open connection.
    pub(crate) fn request(&self) -> Duration {
        if self.waits_out_stalls {
            self.when_healthy().max(SINGLE_SERVER_TIMEOUT)
        } else {
            self.when_healthy().max(self.slow_calls.timeout(Instant::now()))
        }
    }

    /// The timeout for a specific request. A `background` request tolerates a late reply.
    pub(crate) fn for_request(&self, acquire_ttl: Option<Duration>, background: bool) -> Duration {
        match acquire_ttl {
            _ if background && !self.fixed => self.request().max(FIRST_CONNECT_TIMEOUT),
            // A grant that arrives after its TTL is useless.
            Some(ttl) => self.request().min(self.when_healthy().max(ttl)),
            None => self.request(),
        }
    }

    /// How long a request may wait for a connection.
    pub(crate) fn connect(&self) -> Duration {
        match self.round_trips(CONNECT_ROUND_TRIPS) {
            _ if self.fixed => self.configured,
            Duration::ZERO => self.configured.max(FIRST_CONNECT_TIMEOUT),
            needed => self.request().max(needed),
        }
    }

    /// How long opening a further connection may take. Its login is probably as slow as that of the shared one.
    pub(crate) fn for_dedicated_connection(&self) -> Duration {
        let login = Duration::from_micros(if self.fixed { 0 } else { self.login_us.load(Ordering::Relaxed) });
        self.connect().max(FIRST_CONNECT_TIMEOUT).max(2 * login)
    }

    /// Sets how long the shared connection has taken to open.
    pub(crate) fn set_login(&self, time: Duration) {
        self.login_us.store(micros(time), Ordering::Relaxed);
    }

    /// How long connecting may take before requests stop waiting for it.
    pub(crate) fn until_down(&self) -> Duration {
        if self.fixed { self.configured.max(FIRST_CONNECT_TIMEOUT) } else { FIRST_CONNECT_TIMEOUT }
    }

    /// The timeout for a request that has waited `elapsed` for its connection. A fixed timeout covers both steps.
    pub(crate) fn after_connect(&self, elapsed: Duration) -> Duration {
        if self.fixed { self.configured.saturating_sub(elapsed) } else { self.request() }
    }

    /// The least time that a request gets when it is resent, `elapsed` after its start. This runs out, so that a request ends however
    /// often its connection is replaced.
    pub(crate) fn for_resend(&self, elapsed: Duration) -> Duration {
        let limit = if self.fixed { self.configured } else { self.connect() + self.when_healthy() };
        self.when_healthy().min(limit.saturating_sub(elapsed))
    }

    /// How long a connection may be idle before it needs a liveness check. The check costs one round trip, which is small in comparison.
    pub(crate) fn idle_threshold(&self) -> Duration {
        MIN_IDLE_THRESHOLD.max(self.round_trips(20))
    }

    /// How long the first request after an idle period waits before a second connection is opened beside the old one.
    pub(crate) fn probe_delay(&self) -> Duration {
        self.when_healthy() / 2
    }

    /// The same delay for a busy connection. `None` if `timeout` is so short that the next requests will detect a dead connection.
    pub(crate) fn probe_delay_when_busy(&self, timeout: Duration) -> Option<Duration> {
        (self.waits_out_stalls && timeout >= SINGLE_SERVER_TIMEOUT).then(|| self.request() / 2)
    }

    /// Extra time for a request while `in_flight` requests are pending, because a healthy server has to answer all of them.
    pub(crate) fn in_flight_allowance(&self, in_flight: usize) -> Duration {
        if self.fixed { Duration::ZERO } else { PER_IN_FLIGHT_REQUEST * in_flight.saturating_sub(1) as u32 }
    }

    /// Whether a request that has timed out may keep waiting, given that the requests ahead of it are being answered.
    pub(crate) fn may_keep_waiting(&self, timeout: Duration, elapsed: Duration) -> bool {
        !self.fixed && elapsed < timeout.max(FIRST_CONNECT_TIMEOUT / 10) * 10
    }

    /// Sets the round-trip time, as measured on a new connection or on one that had stopped responding.
    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        self.round_trip_us.store(micros(round_trip), Ordering::Relaxed);
    }

    /// Lowers the round-trip time if this reply was faster. The first measurement may have been taken under load.
    pub(crate) fn record_reply(&self, elapsed: Duration) {
        self.round_trip_us.fetch_min(micros(elapsed), Ordering::Relaxed);
    }

    /// Whether a late reply lengthens the timeout, which only the default of a quorum needs.
    pub(crate) fn follows_late_replies(&self) -> bool {
        !self.fixed && !self.waits_out_stalls
    }

    /// Gives the next requests more time if the reply to the one that was `sent` then has just arrived late.
    pub(crate) fn lengthen_if_late(&self, sent: Instant) {
        if self.follows_late_replies() {
            let now = Instant::now();
            if (self.when_healthy()..=MAX_SLOW_REPLY).contains(&(now - sent)) {
                self.slow_calls.record(now - sent, now);
            }
        }
    }

    /// Whether the round trip is long enough to affect any of these timeouts.
    pub(crate) fn is_distant(&self) -> bool {
        self.idle_threshold() > MIN_IDLE_THRESHOLD
    }

    /// The error for a request that was sent and timed out.
    pub(crate) fn no_reply_error(&self, timeout: Duration) -> BackendError {
        BackendError::outcome_unknown(format!("no answer within {}", self.describe(timeout))).because(Reason::NoAnswer)
    }

    /// The error for a request that timed out waiting for a connection.
    pub(crate) fn not_connected_error(&self, timeout: Duration) -> BackendError {
        BackendError::not_sent(format!("not connected within {}", self.describe(timeout))).because(Reason::NotConnected)
    }

    /// Formats a timeout. It names the option if the program has set it, so that the user knows what to raise.
    fn describe(&self, timeout: Duration) -> String {
        let option = if self.fixed { " (server_timeout)" } else { "" };
        format!("{} ms{option}", timeout.as_millis())
    }
}

fn micros(time: Duration) -> u64 {
    // 0 is reserved for "not measured".
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn with_server_timeout(server_timeout: Option<Duration>) -> AdaptiveTimeout {
        AdaptiveTimeout::new(&ClientOptions { server_timeout, ..Default::default() }.resolve().unwrap())
    }

    #[test]
    fn timeouts_grow_with_the_round_trip() {
        let t = with_server_timeout(None);
        assert_eq!((t.request(), t.connect()), (ms(50), FIRST_CONNECT_TIMEOUT), "before the first connection");
        for (round_trip, call, connection) in
            [(0, 50, 50), (5, 50, 50), (12, 50, 96), (60, 240, 480), (250, 1000, 2000)]
        {
            t.set_round_trip(ms(round_trip));
            assert_eq!((t.request(), t.connect()), (ms(call), ms(connection)), "{round_trip} ms");
        }
        t.record_reply(ms(3));
        assert_eq!(t.request(), ms(50), "the first measurement was taken under load");
        t.record_reply(ms(100));
        assert_eq!(t.request(), ms(50), "a slow reply says nothing about the distance");
    }

    #[test]
    fn a_single_server_is_waited_for_within_the_ttl() {
        let single = |server_timeout| {
            let settings = ClientOptions { server_timeout, ..Default::default() }.resolve().unwrap();
            let timeouts = AdaptiveTimeout::new(&ClientSettings { one_url: true, ..settings });
            timeouts.set_round_trip(ms(1));
            timeouts
        };
        let t = single(None);
        assert_eq!(
            (t.request(), t.connect(), t.when_healthy()),
            (SINGLE_SERVER_TIMEOUT, SINGLE_SERVER_TIMEOUT, ms(50))
        );
        assert_eq!(
            (t.for_request(Some(ms(30_000)), false), t.for_request(Some(ms(300)), false)),
            (SINGLE_SERVER_TIMEOUT, ms(300))
        );
        let t = single(Some(ms(70)));
        assert_eq!((t.request(), t.connect(), t.for_request(Some(ms(30_000)), false)), (ms(70), ms(70), ms(70)));
    }

    #[test]
    fn the_time_for_a_resend_runs_out() {
        let t = with_server_timeout(None);
        t.set_round_trip(ms(1));
        assert_eq!([0, 50, 80, 100, 900].map(|elapsed| t.for_resend(ms(elapsed))), [50, 50, 20, 0, 0].map(ms));
        let t = with_server_timeout(Some(ms(70)));
        assert_eq!([0, 30, 70].map(|elapsed| t.for_resend(ms(elapsed))), [70, 40, 0].map(ms));
    }

    #[test]
    fn an_explicit_timeout_never_adapts() {
        let t = with_server_timeout(Some(ms(70)));
        for round_trip in [None, Some(ms(1)), Some(ms(500))] {
            round_trip.inspect(|trip| t.set_round_trip(*trip));
            assert_eq!((t.request(), t.connect(), t.after_connect(ms(30))), (ms(70), ms(70), ms(40)));
        }
        assert!(t.no_reply_error(ms(0)).cause.contains("server_timeout"));
    }
}
