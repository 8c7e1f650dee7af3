//! Bounded counters, such as stock, credit or seats, and transfers between two counters.

use super::handle::{Atomic, backend, check_key, check_ttl};
use crate::backend::atomic::{Bound, Start};
use crate::error::{Error, Result};
use std::time::Duration;

/// The values of both counters after a [transfer](Atomic::transfer).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balances {
    /// The new value of the source key.
    pub from: i64,
    /// The new value of the destination key.
    pub to: i64,
}

impl Atomic {
    /// Subtracts `n` from the integer at `key` if the result is at least `floor`.
    ///
    /// Returns the new value, or `None` if it would be below `floor`, in which case nothing changes. The arithmetic is
    /// exact for all 64-bit integers. The key keeps its TTL.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Refused`](crate::ErrorKind::Refused): the key does not exist or is not a 64-bit integer. The message says
    ///   which.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `n` is negative.
    pub async fn decrement_if_at_least(&self, key: &str, n: i64, floor: i64) -> Result<Option<i64>> {
        self.count(key, n, Bound::Floor(floor), None).await
    }

    /// Like [`Atomic::decrement_if_at_least`], but creates a missing key with the value `start` and the TTL `ttl`.
    ///
    /// A `ttl` of `None` means no expiry. For a daily budget, put the date in the key.
    ///
    /// # Errors
    /// As for [`Atomic::decrement_if_at_least`], except that a missing key is not an error.
    pub async fn decrement_from(
        &self,
        key: &str,
        n: i64,
        floor: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        self.count(key, n, Bound::Floor(floor), Some((start, ttl))).await
    }

    /// Adds `n` to the integer at `key` if the result is at most `ceiling`.
    ///
    /// Returns the new value, or `None` if it would exceed `ceiling`, in which case nothing changes. The arithmetic is
    /// exact for all 64-bit integers. The key keeps its TTL.
    ///
    /// # Errors
    /// As for [`Atomic::decrement_if_at_least`].
    pub async fn increment_if_at_most(&self, key: &str, n: i64, ceiling: i64) -> Result<Option<i64>> {
        self.count(key, n, Bound::Ceiling(ceiling), None).await
    }

    /// Like [`Atomic::increment_if_at_most`], but creates a missing key with the value `start` and the TTL `ttl`.
    ///
    /// A `ttl` of `None` means no expiry. For a daily quota, put the date in the key.
    ///
    /// # Errors
    /// As for [`Atomic::increment_if_at_most`], except that a missing key is not an error.
    pub async fn increment_from(
        &self,
        key: &str,
        n: i64,
        ceiling: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        self.count(key, n, Bound::Ceiling(ceiling), Some((start, ttl))).await
    }

    /// Atomically moves `amount` from the integer at `from` to the integer at `to`.
    ///
    /// Returns both new values, or `None` if `from` has less than `amount`, in which case nothing changes. The sum of
    /// the two never changes, and the arithmetic is exact for all 64-bit integers. Both keys keep their TTLs.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Refused`](crate::ErrorKind::Refused): a key does not exist, is not a 64-bit integer, or would overflow. The
    ///   message says which.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `from` and `to` are the same key, or `amount` is below 1.
    pub async fn transfer(&self, from: &str, to: &str, amount: i64) -> Result<Option<Balances>> {
        check_key("from", from)?;
        check_key("to", to)?;
        if from == to {
            return Err(Error::invalid("to", format_args!("{to:?}"), "must differ from the source key"));
        }
        if amount < 1 {
            return Err(Error::invalid("amount", amount, "must be at least 1"));
        }
        let balances = self.run("transfer from", from, |context| backend(context).transfer(from, to, amount)).await?;
        Ok(balances.map(|(from, to)| Balances { from, to }))
    }

    async fn count(&self, key: &str, n: i64, bound: Bound, start: Option<Start>) -> Result<Option<i64>> {
        check_key("key", key)?;
        if n < 0 {
            return Err(Error::invalid("n", n, "must not be negative"));
        }
        check_ttl(start.and_then(|(_, ttl)| ttl))?;
        let operation = if matches!(bound, Bound::Floor(_)) { "decrement" } else { "increment" };
        self.run(operation, key, |context| backend(context).count(key, n, bound, start)).await
    }
}
