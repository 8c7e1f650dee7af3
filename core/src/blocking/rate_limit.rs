//! The blocking rate limiter.

use super::wait;
use crate::{Decision, Result, Wait};

/// A rate limit, shared by all clients that use its name. See [`crate::RateLimit`].
#[derive(Clone, Debug)]
pub struct RateLimit(pub(super) crate::RateLimit);
super::async_conversions!(RateLimit);

impl RateLimit {
    /// Takes `n` tokens if they are available, without waiting for a refill. See [`crate::RateLimit::take`].
    pub fn take(&self, n: u64) -> Result<Decision> {
        match self.0.take_local(n) {
            Some(decision) => Ok(decision),
            None => wait(self.0.take(n)),
        }
    }

    /// Takes `n` tokens, waiting up to `limit` for them. See [`crate::RateLimit::acquire`].
    pub fn acquire(&self, n: u64, limit: impl Into<Wait>) -> Result<Decision> {
        wait(self.0.acquire(n, limit))
    }

    /// Returns `n` unused tokens. See [`crate::RateLimit::give_back`].
    pub fn give_back(&self, n: u64) -> Result<()> {
        wait(self.0.give_back(n))
    }

    /// Returns a limit that allows at most its number of tokens in any window. See [`crate::RateLimit::strict`].
    pub fn strict(&self) -> Result<RateLimit> {
        self.0.strict().map(RateLimit)
    }

    /// Returns a limit that also takes `each` tokens from `other` for every token of this one. See [`crate::RateLimit::plus`].
    pub fn plus(&self, other: &RateLimit, each: u64) -> Result<RateLimit> {
        self.0.plus(&other.0, each).map(RateLimit)
    }

    /// Returns the current state without taking a token. See [`crate::RateLimit::peek`].
    pub fn peek(&self) -> Result<Decision> {
        wait(self.0.peek())
    }

    /// Refills the limit completely. See [`crate::RateLimit::reset`].
    pub fn reset(&self) -> Result<()> {
        wait(self.0.reset())
    }

    /// Returns the limit's name. See [`crate::RateLimit::name`].
    pub fn name(&self) -> &str {
        self.0.name()
    }
}
