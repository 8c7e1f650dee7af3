//! The counters of a client.

use napi_derive::napi;
use std::cell::{Cell, RefCell};

/// A histogram of durations.
#[napi(object)]
pub struct Histogram {
    /// Milliseconds.
    pub bounds: Vec<f64>,
    pub counts: Vec<f64>,
    pub count: f64,
    /// Milliseconds.
    pub sum: f64,
}

/// Lost leases by reason.
#[napi(object)]
pub struct Losses {
    pub expired: f64,
    pub taken: f64,
    #[napi(js_name = "max_hold")]
    pub max_hold: f64,
    pub closed: f64,
}

/// One server's counters.
#[napi(object)]
pub struct ServerStats {
    pub address: String,
    pub calls: f64,
    pub failures: f64,
}

/// A client's counters and histograms.
#[napi(object)]
pub struct Stats {
    pub waiting: f64,
    pub holding: f64,
    pub attempts: f64,
    pub acquired: f64,
    pub busy: f64,
    pub unavailable: f64,
    pub refused: f64,
    pub cancelled: f64,
    pub released: f64,
    pub abandoned: f64,
    pub lost: Losses,
    pub wait: Histogram,
    pub hold: Histogram,
    pub servers: Vec<ServerStats>,
}

/// The counters of rate limits.
#[napi(object)]
#[derive(Clone, Copy, Default)]
pub struct RateLimitStats {
    pub allowed: f64,
    pub denied: f64,
    pub unavailable: f64,
    pub refused: f64,
    pub cancelled: f64,
    pub waiting: f64,
    /// Milliseconds.
    pub waited: f64,
}

impl RateLimitStats {
    /// Adds the counters of `client`.
    pub fn plus(self, client: &quorlock::Client) -> RateLimitStats {
        let stats = client.rate_limit_stats();
        RateLimitStats {
            allowed: self.allowed + number(stats.allowed),
            denied: self.denied + number(stats.denied),
            unavailable: self.unavailable + number(stats.unavailable),
            refused: self.refused + number(stats.refused),
            cancelled: self.cancelled + number(stats.cancelled),
            waiting: self.waiting + number(stats.waiting),
            waited: self.waited + stats.waited.as_millis() as f64,
        }
    }
}

thread_local! {
    /// The server counters of this environment's garbage-collected clients, summed by address.
    static RETIRED: RefCell<Vec<quorlock::ServerStats>> = const { RefCell::new(Vec::new()) };
    /// The sum of their rate limit counters.
    static RETIRED_RATE_LIMITS: Cell<RateLimitStats> = Cell::default();
}

/// Keeps the counters of a client that is being dropped, so that the totals do not fall.
pub fn retire(client: &quorlock::Client) {
    // The thread may be ending, and then nobody reads them.
    let _ = RETIRED_RATE_LIMITS.try_with(|sum| sum.set(RateLimitStats { waiting: 0.0, ..sum.get().plus(client) }));
    let _ = RETIRED.try_with(|retired| {
        let mut retired = retired.borrow_mut();
        for server in client.stats().servers.into_iter().filter(|server| server.calls > 0) {
            match retired.iter_mut().find(|sum| sum.address == server.address) {
                Some(sum) => (sum.calls, sum.failures) = (sum.calls + server.calls, sum.failures + server.failures),
                None => retired.push(server),
            }
        }
    });
}

/// Returns the stats of each client of this environment, and one more entry for all that were garbage-collected.
#[napi(catch_unwind)]
pub fn all_stats() -> Vec<Stats> {
    let mut retired = quorlock::Stats::default();
    RETIRED.with_borrow(|servers| retired.servers.clone_from(servers));
    crate::environment::clients().iter().map(quorlock::Client::stats).chain([retired]).map(Into::into).collect()
}

/// Returns the sum of the rate limit counters of all clients that this environment has had.
#[napi(catch_unwind)]
pub fn all_rate_limit_stats() -> RateLimitStats {
    crate::environment::clients().iter().fold(RETIRED_RATE_LIMITS.get(), RateLimitStats::plus)
}

/// The bounds of each histogram, in milliseconds.
#[napi(catch_unwind)]
pub fn bounds() -> Vec<f64> {
    quorlock::Histogram::BOUNDS_MS.map(number).to_vec()
}

fn number(n: u64) -> f64 {
    n as f64
}

impl From<quorlock::Histogram> for Histogram {
    fn from(h: quorlock::Histogram) -> Histogram {
        Histogram {
            bounds: bounds(),
            counts: h.counts.map(number).to_vec(),
            count: number(h.count),
            sum: number(h.sum_ms),
        }
    }
}

impl From<quorlock::ServerStats> for ServerStats {
    fn from(s: quorlock::ServerStats) -> ServerStats {
        ServerStats { address: s.address, calls: number(s.calls), failures: number(s.failures) }
    }
}

impl From<quorlock::Stats> for Stats {
    fn from(s: quorlock::Stats) -> Stats {
        Stats {
            waiting: number(s.waiting),
            holding: number(s.holding),
            attempts: number(s.attempts),
            acquired: number(s.acquired),
            busy: number(s.busy),
            unavailable: number(s.unavailable),
            refused: number(s.refused),
            cancelled: number(s.cancelled),
            released: number(s.released),
            abandoned: number(s.abandoned),
            lost: Losses {
                expired: number(s.lost.expired),
                taken: number(s.lost.taken),
                max_hold: number(s.lost.max_hold),
                closed: number(s.lost.closed),
            },
            wait: s.wait.into(),
            hold: s.hold.into(),
            servers: s.servers.into_iter().map(Into::into).collect(),
        }
    }
}
