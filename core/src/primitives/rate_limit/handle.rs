//! The [`RateLimit`] handle: creating it, making it strict, and combining it with others.

use super::accounts::Account;
use super::rate::{Rate, check_tokens};
use crate::backend::capability::Capability;
use crate::backend::keys;
use crate::backend::rate_limiter::Limit;
use crate::error::{Error, Result};
use crate::lease::client_handle::ClientHandle;
use smallvec::SmallVec;
use std::fmt;
use std::sync::Arc;

const MAX_COMBINED: usize = 100;

/// A distributed rate limiter. Created by [`Client::rate_limit`](crate::Client::rate_limit); cheap to clone.
///
/// Clients may use different [`Rate`]s for one name, as happens during a deploy. Each applies its own rate to the
/// tokens taken by all, so together they get at most the highest rate and the largest burst. A limit with a shorter
/// period never refills one with a longer period, and reservations made under another rate keep their times. Limits that must all hold,
/// such as one per second and one per hour, each need their own name, or a call counts twice.
///
/// A strict limit can be exceeded if the server's clock is set back while a refund is delayed. A waiter for a combined limit can be overtaken
/// three times before it reserves its tokens.
///
/// On a quorum, the limit can be refilled if a majority loses its data within one period. For up to one period after restarts, an overloaded
/// limit may deny every call, unless a majority is up and has not restarted. Waiters can return together with more than `burst` tokens,
/// although the average rate holds.
#[derive(Clone)]
pub struct RateLimit {
    pub(super) client: ClientHandle,
    pub(super) name: Arc<str>,
    /// A combined limit has more than one.
    pub(super) parts: Arc<[Part]>,
}

/// A single limit within a [`RateLimit`].
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub key: String,
    pub rate: Rate,
    pub strict: bool,
    /// How many of this limit's tokens one requested token costs.
    pub weight: u64,
    /// What this handle and its clones have taken, if the limit is strict.
    pub account: Arc<Account>,
}

/// Describes the parts to a backend.
pub(super) fn limits(parts: &[Part]) -> SmallVec<Limit<'_>, 2> {
    let limits = parts.iter().map(|Part { key, rate, strict, weight, .. }| Limit {
        key,
        tokens: rate.limit,
        per: rate.per,
        burst: (!strict).then(|| rate.capacity()),
        weight: *weight,
    });
    limits.collect()
}

impl ClientHandle {
    pub(crate) fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.require(Capability::RateLimits, "a rate limit")?;
        let name = name.into();
        let key = keys::side_key(&name, self.settings(), "rate")?;
        let part = Part { key, rate: rate.validated()?, strict: false, weight: 1, account: Arc::default() };
        Ok(RateLimit { client: self.clone(), name: name.into(), parts: [part].into() })
    }
}

impl RateLimit {
    /// Returns a sliding-window version of this limit, which grants at most `limit` tokens in any interval of length
    /// `per`.
    ///
    /// All of them can be taken together, and then none are available for `per`. Tokens taken from the non-strict limit
    /// of the same name are not counted.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the limit has a `burst` or a `batch`, or is a combined limit, or the client is for a
    ///   quorum.
    pub fn strict(&self) -> Result<RateLimit> {
        let [Part { rate, .. }] = &self.parts[..] else {
            return Err(Error::invalid("strict", true, "must be set on each limit before the limits are combined"));
        };
        if self.client.server_count() > 1 {
            let reason =
                "cannot hold on a quorum, where a limit of 100 could pass 150: use a second client with one URL";
            return Err(Error::invalid("strict", true, reason));
        }
        for (parameter, value) in [("burst", rate.burst), ("batch", rate.batch)] {
            if let Some(value) = value {
                return Err(Error::invalid(parameter, value, "cannot be used with a strict limit"));
            }
        }
        let key = keys::side_key(&self.name, self.client.settings(), "rate:queue")?;
        let part = Part { key, rate: *rate, strict: true, weight: 1, account: Arc::default() };
        Ok(RateLimit { parts: [part].into(), ..self.clone() })
    }

    /// Combines two limits, whose tokens are then taken atomically: all or none. Each token of this limit costs `each`
    /// tokens of `other`.
    ///
    /// A combined limit does not use batches. Its [`RateLimit::acquire`] makes no reservation at first, because a
    /// caller waiting for one limit would block others from the remaining ones. If other callers take its tokens three
    /// times, it reserves them. That holds up another limit's callers for about twice their wait, plus 0.1 s.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `other` belongs to another client or is already included, `each`
    ///   exceeds its capacity, or there would be over 100 limits.
    pub fn plus(&self, other: &RateLimit, each: u64) -> Result<RateLimit> {
        let invalid = |reason: &str| Err(Error::invalid("other", format_args!("{:?}", other.name), reason));
        if !self.client.is_same_client(&other.client) {
            return invalid("belongs to another client");
        }
        if other.parts.iter().any(|part| self.parts.iter().any(|own| own.key == part.key)) {
            return invalid("is already part of this combined limit; each limit needs its own name");
        }
        if self.parts.len() + other.parts.len() > MAX_COMBINED {
            return invalid("at most 100 limits can be combined");
        }
        check_tokens("each", each)?;
        let exceeds = |part: &&Part| part.rate.limit > 0 && each.saturating_mul(part.weight) > part.rate.capacity();
        if let Some(part) = other.parts.iter().find(exceeds) {
            let reason = format!("exceeds the capacity of {:?}, which is {}", other.name, part.capacity());
            return Err(Error::invalid("each", each, reason));
        }
        let added = other.parts.iter().map(|part| Part { weight: part.weight.saturating_mul(each), ..part.clone() });
        let mut parts: Vec<_> = self.parts.iter().cloned().chain(added).collect();
        parts.iter_mut().for_each(|part| part.rate.batch = None);
        Ok(RateLimit { parts: parts.into(), ..self.clone() })
    }

    /// Returns the limit's name, or the first name of a combined limit.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Fails if the limit could never grant `n` tokens in one request.
    pub(super) fn check_capacity(&self, n: u64) -> Result<()> {
        check_tokens("n", n)?;
        let limiting = self.parts.iter().filter(|part| part.rate.limit > 0 && part.weight > 0);
        match limiting.map(Part::capacity).find(|capacity| n > *capacity) {
            Some(capacity) => Err(Error::invalid("n", n, format_args!("exceeds the limit's capacity of {capacity}"))),
            None => Ok(()),
        }
    }
}

impl Part {
    /// Returns the capacity in requested tokens.
    fn capacity(&self) -> u64 {
        self.rate.capacity() / self.weight.max(1)
    }

    /// Returns how long `n` requested tokens take to refill, in quarters of a microsecond.
    pub(super) fn refill_time(&self, n: u64) -> i64 {
        let per_token = self.rate.per.as_micros() as f64 * 4.0 / self.rate.limit.max(1) as f64;
        (per_token * n as f64 * self.weight as f64).round() as i64
    }
}

impl fmt::Debug for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rates: Vec<_> = self.parts.iter().map(|part| &part.rate).collect();
        f.debug_struct("RateLimit").field("name", &self.name).field("rates", &rates).finish_non_exhaustive()
    }
}
