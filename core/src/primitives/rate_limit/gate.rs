//! Decides when the next of a client's waiters may send its request for one limit.
//!
//! Few waiters hold reservations, so cancelling is cheap and a client that dies leaves little behind. Requests for tokens that are due
//! soon are pipelined, so a long round trip does not reduce throughput.

use super::forecast::{Forecast, Observation};
use super::handle::Part;
use super::rate::Rate;
use crate::backend::rate_limiter::Level;
use crate::error::Error;
use std::time::Duration;
use tokio::time::Instant;

/// How many waiters may hold a reservation, however late it is due. They keep the client's place among other clients.
const FRONT: usize = 4;
/// Other waiters send their request this long before their tokens are due, or two round trips if that is longer.
const MIN_LEAD_TIME: Duration = Duration::from_millis(100);
/// A new waiter does not rely on an older forecast, because another client may have used or reset the limit.
const MAX_FORECAST_AGE: Duration = Duration::from_secs(1);
/// An outage is forgotten when no waiter has retried for this long, because nobody would notice its end.
const MAX_OUTAGE_AGE: Duration = Duration::from_secs(1);

/// How a waiter gets its tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Reserve,
    /// One waiter at a time uses the batch or fetches the next. Waiters reserve while the limit is exhausted.
    Batch,
    /// A waiter for a combined limit asks when its tokens should be available. It reserves them only if that keeps failing.
    Poll,
}

/// When a waiter may send its request, from earliest to latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Opens {
    Now,
    /// After a reply arrives or another waiter leaves.
    OnChange,
    At(Instant),
}

pub(super) struct Gate {
    rate: Rate,
    strict: bool,
    /// The number of waiters that have a request in flight or hold a reservation.
    active: usize,
    tokens_in_flight: u64,
    /// When a bucket would be full that only the pipelined requests draw from. It spaces the requests that cannot reserve.
    paced_until: Instant,
    forecast: Option<Forecast>,
    /// When the forecast was made. `None` if it is outdated.
    observed: Option<Instant>,
    /// When tokens were last returned. The reply to an earlier request does not include them.
    refunded: Option<Instant>,
    replies: usize,
    shortest_round_trip: Option<Duration>,
    /// Since when requests have failed, and the latest error.
    outage: Option<(Instant, Error)>,
    /// When a waiter last left without a reply.
    abandoned: Instant,
}

impl Gate {
    pub(super) fn new(part: &Part, now: Instant) -> Gate {
        Gate {
            rate: part.rate,
            strict: part.strict,
            active: 0,
            tokens_in_flight: 0,
            paced_until: now,
            forecast: None,
            observed: None,
            refunded: None,
            replies: 0,
            shortest_round_trip: None,
            outage: None,
            abandoned: now,
        }
    }

    pub(super) fn opens(&self, method: Method, tokens: u64, now: Instant) -> Opens {
        let after = |wait: Duration| if wait.is_zero() { Opens::Now } else { Opens::At(now + wait) };
        let (idle, needed) = (self.tokens_in_flight == 0, self.tokens_in_flight + tokens);
        if self.reservation_horizon(method, now).is_none() {
            return Opens::Now;
        }
        if method == Method::Batch && self.forecast.is_none_or(|forecast| forecast.at <= now) {
            return Opens::OnChange;
        }
        if idle && self.observed.is_none() {
            // The reply renews the forecast.
            return Opens::Now;
        }
        let Some(forecast) = self.forecast.filter(|_| self.outage.is_none()) else { return Opens::OnChange };
        match method {
            Method::Reserve | Method::Batch => {
                after(forecast.expected_wait(needed, now).saturating_sub(self.lead_time()))
            }
            Method::Poll if idle => after(forecast.shortest_wait(needed, now)),
            Method::Poll if self.strict && forecast.at <= now && needed as f64 <= forecast.tokens => Opens::Now,
            Method::Poll if self.strict => Opens::OnChange,
            Method::Poll => {
                let spare = self.rate.time_for(self.rate.capacity().saturating_sub(tokens) as f64);
                after(forecast.expected_wait(needed, now).max(self.paced_until.saturating_duration_since(now + spare)))
            }
        }
    }

    /// Returns how far ahead the next waiter may reserve tokens, or `None` if there is no bound.
    pub(super) fn reservation_horizon(&self, method: Method, now: Instant) -> Option<Duration> {
        match method {
            Method::Reserve if self.active < FRONT => None,
            Method::Batch if self.active == 0 => None,
            // The limit has tokens, so any remaining reservation is due or predates a reset. It must not hold up the queue.
            Method::Batch if self.tokens_in_flight == 0 && self.forecast.is_some_and(|it| it.at <= now) => None,
            // The margin is for the reservations that other clients have made since the last reply.
            Method::Reserve | Method::Batch => Some(self.lead_time() * 2),
            Method::Poll => Some(Duration::ZERO),
        }
    }

    fn lead_time(&self) -> Duration {
        MIN_LEAD_TIME.max(self.shortest_round_trip.unwrap_or_default() * 2)
    }

    /// Returns whether the forecast is good enough to fail a waiter early: it is current, and includes the first waiters' requests.
    pub(super) fn is_predictable(&self) -> bool {
        self.observed.is_some() && (self.tokens_in_flight == 0 || self.replies >= FRONT)
    }

    /// Returns a lower bound of the time until `tokens` more have been available.
    pub(super) fn shortest_wait(&self, tokens: u64, now: Instant) -> Duration {
        let Some(forecast) = self.forecast else { return Duration::ZERO };
        // Requests in flight may be denied, so they count only as far as the limit has tokens for them.
        let covered = if forecast.at <= now { self.tokens_in_flight.min(forecast.tokens as u64) } else { 0 };
        forecast.shortest_wait(covered + tokens, now)
    }

    /// Returns since when requests have failed and the latest error, unless that is outdated.
    pub(super) fn outage(&self, now: Instant) -> Option<&(Instant, Error)> {
        self.outage.as_ref().filter(|_| self.tokens_in_flight > 0 || now < self.abandoned + MAX_OUTAGE_AGE)
    }

    pub(super) fn end_outage(&mut self) {
        self.outage = None;
    }

    pub(super) fn has_reply_after(&self, time: Instant) -> bool {
        self.observed.is_some_and(|observed| observed > time)
    }

    pub(super) fn expire_old_forecast(&mut self, now: Instant) {
        self.observed = self.observed.filter(|observed| now < *observed + MAX_FORECAST_AGE);
    }

    pub(super) fn record_request(&mut self, tokens: u64, now: Instant) {
        if self.outage(now).is_none() {
            self.end_outage();
        }
        let from = if self.tokens_in_flight == 0 { now } else { self.paced_until.max(now) };
        self.paced_until = from + self.rate.time_for(tokens as f64);
        self.active += 1;
        self.tokens_in_flight += tokens;
    }

    pub(super) fn record_reply(&mut self, tokens: u64, granted: bool, level: Level, sent: Instant, now: Instant) {
        let round_trip = self.shortest_round_trip.unwrap_or(Duration::MAX).min(now - sent);
        // The next request also takes time to arrive. A tenth is kept as a margin, because a request that arrives early is denied.
        let seen = Observation { sent: now - round_trip * 9 / 10, tokens, granted, level };
        self.forecast = Some(Forecast::new(self.rate, self.strict, &seen, self.forecast));
        self.observed = self.refunded.is_none_or(|refunded| refunded <= sent).then_some(now);
        self.shortest_round_trip = Some(round_trip);
        self.tokens_in_flight -= tokens;
        self.active -= usize::from(!granted);
        self.replies += 1;
        self.outage = None;
    }

    pub(super) fn record_failure(&mut self, error: &Error, sent: Instant) {
        let since = self.outage.as_ref().map_or(sent, |(since, _)| *since);
        (self.outage, self.observed) = (Some((since, error.clone())), None);
    }

    pub(super) fn record_refund(&mut self, tokens: u64, now: Instant) {
        (self.refunded, self.observed) = (Some(now), None);
        if let Some(forecast) = &mut self.forecast {
            forecast.refund(tokens);
        }
    }

    /// Removes an active waiter. `unanswered` is the size of its request if no reply was recorded.
    pub(super) fn record_exit(&mut self, unanswered: u64) {
        self.active -= 1;
        self.tokens_in_flight -= unanswered;
        if unanswered > 0 {
            self.abandoned = Instant::now();
        }
    }
}
