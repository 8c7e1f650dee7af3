//! Predicts from the servers' last reply when a limit will have tokens.
//!
//! A forecast decides only when a waiter sends its request, and whether it fails early. Only the servers grant tokens.

use super::rate::Rate;
use crate::backend::rate_limiter::Level;
use crate::options::MAX_DURATION;
use std::time::Duration;
use tokio::time::Instant;

/// The limit has `tokens` at the time `at`, unless another client takes some.
#[derive(Debug, Clone, Copy)]
pub(super) struct Forecast {
    rate: Rate,
    strict: bool,
    pub at: Instant,
    pub tokens: f64,
    /// The due time and the total of this client's latest simultaneous grants. A strict limit lacks them for a period.
    latest_grants: Option<(Instant, u64)>,
}

/// The servers' reply to a request for `tokens`, for one limit.
pub(super) struct Observation {
    pub sent: Instant,
    pub tokens: u64,
    pub granted: bool,
    pub level: Level,
}

impl Forecast {
    pub(super) fn new(rate: Rate, strict: bool, seen: &Observation, previous: Option<Forecast>) -> Forecast {
        let Level { available, retry_after, full_after } = seen.level;
        let (at, whole) = (seen.sent + retry_after.min(MAX_DURATION), available as f64);
        let tokens = match (retry_after.is_zero(), seen.granted) {
            (false, false) => seen.tokens as f64,
            // The fraction matters, because one token of a slow bucket may take hours.
            (true, _) if !strict => {
                let used = full_after.div_duration_f64(rate.per) * rate.limit as f64;
                (rate.capacity() as f64 - used).clamp(whole, whole + 1.0)
            }
            _ => whole,
        };
        // The servers round a strict limit's times to a 64th of the period. Grants that are due after `at` predate a reset.
        let slot = rate.per / 64;
        let earlier = previous.and_then(|it| it.latest_grants).filter(|(due, _)| *due <= at + slot);
        let latest_grants = match earlier {
            _ if !seen.granted => earlier,
            Some((due, total)) if at <= due + slot => Some((due, total + seen.tokens)),
            _ => Some((at, seen.tokens)),
        };
        let latest_grants = latest_grants.map(|(due, total)| (due, total.min(rate.limit.saturating_sub(available))));
        Forecast { rate, strict, at, tokens, latest_grants }
    }

    /// Adds tokens that were returned to the servers.
    pub(super) fn refund(&mut self, tokens: u64) {
        self.tokens += tokens as f64;
        self.latest_grants = None;
    }

    /// Returns the time until a total of `tokens` has been available, if they refill evenly.
    pub(super) fn expected_wait(&self, tokens: u64, now: Instant) -> Duration {
        let missing = tokens as f64 - self.tokens;
        (self.at + self.rate.time_for(missing)).saturating_duration_since(now + self.rate.time_for(-missing))
    }

    /// Returns a lower bound of that time. It differs for a strict limit, whose tokens may all come back together.
    pub(super) fn shortest_wait(&self, tokens: u64, now: Instant) -> Duration {
        if !self.strict {
            return self.expected_wait(tokens, now);
        }
        let wait = |(from, granted): (Instant, u64)| {
            (from + self.rate.whole_periods_for((granted + tokens).saturating_sub(1))).saturating_duration_since(now)
        };
        let last_reply = (tokens as f64 >= self.tokens).then_some((self.at, 0));
        last_reply.into_iter().chain(self.latest_grants).map(wait).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { limit: 10, per: Duration::from_secs(100), burst: None, batch: None };

    fn seen(sent: Instant, tokens: u64, granted: bool, [available, retry_s, full_s]: [u64; 3]) -> Observation {
        let (retry_after, full_after) = (Duration::from_secs(retry_s), Duration::from_secs(full_s));
        Observation { sent, tokens, granted, level: Level { available, retry_after, full_after } }
    }

    fn waits(forecast: Forecast, tokens: [u64; 3], now: Instant) -> [u64; 3] {
        tokens.map(|tokens| forecast.shortest_wait(tokens, now).as_secs_f64().round() as u64)
    }

    #[test]
    fn a_bucket_refills_evenly() {
        let now = Instant::now();
        let after = |seen| waits(Forecast::new(RATE, false, &seen, None), [1, 3, 20], now);
        assert_eq!(after(seen(now, 1, true, [2, 0, 71])), [0, 1, 171], "2.9 tokens are left");
        assert_eq!(after(seen(now, 1, true, [0, 30, 130])), [40, 60, 230], "behind a reservation");
        assert_eq!(after(seen(now, 5, false, [1, 35, 85])), [0, 15, 185], "a denial takes nothing");
    }

    #[test]
    fn a_strict_limit_grants_at_most_its_limit_in_each_period() {
        let now = Instant::now();
        let first = Forecast::new(RATE, true, &seen(now, 2, true, [0, 30, 130]), None);
        let second = Forecast::new(RATE, true, &seen(now, 2, true, [0, 30, 130]), Some(first));
        assert_eq!(waits(second, [6, 7, 17], now), [30, 130, 230]);
        let after_reset = Forecast::new(RATE, true, &seen(now, 1, true, [9, 0, 100]), Some(second));
        assert_eq!(waits(after_reset, [9, 10, 20], now), [0, 100, 200]);
        let denied = Forecast::new(RATE, true, &seen(now, 5, false, [0, 30, 90]), None);
        assert_eq!(waits(denied, [4, 5, 11], now), [0, 30, 130], "fewer tokens may be available earlier");
    }
}
