//! Counters that stay within a limit: stock, credit, places.

use super::{Atomic, check_key, ttl_ms};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::{COUNT, Call};
use crate::error::backend::BackendError;
use crate::error::{Error, ErrorKind, Result};
use std::time::Duration;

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
        self.count("decrement", "DECRBY", key, n, floor.checked_add(n), None).await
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
        self.count("decrement", "DECRBY", key, n, floor.checked_add(n), Some((start, ttl))).await
    }

    /// Adds `n` to the integer at `key` if the result is at most `ceiling`.
    ///
    /// Returns the new value, or `None` if it would exceed `ceiling`, in which case nothing changes. The arithmetic is
    /// exact for all 64-bit integers. The key keeps its TTL.
    ///
    /// # Errors
    /// As for [`Atomic::decrement_if_at_least`].
    pub async fn increment_if_at_most(&self, key: &str, n: i64, ceiling: i64) -> Result<Option<i64>> {
        self.count("increment", "INCRBY", key, n, ceiling.checked_sub(n), None).await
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
        self.count("increment", "INCRBY", key, n, ceiling.checked_sub(n), Some((start, ttl))).await
    }

    /// `limit` is what the old value is compared with; no 64-bit integer satisfies one that is none.
    async fn count(
        &self,
        what: &'static str,
        verb: &str,
        key: &str,
        n: i64,
        limit: Option<i64>,
        start: Option<(i64, Option<Duration>)>,
    ) -> Result<Option<i64>> {
        check_key("key", key)?;
        if n < 0 {
            return Err(Error::invalid("n", n, "must not be negative"));
        }
        let limit = limit.map(|limit| limit.to_string()).unwrap_or_default();
        let mut args = [verb.to_owned(), n.to_string(), limit].map(String::into_bytes).to_vec();
        if let Some((start, ttl)) = start {
            args.push(start.to_string().into_bytes());
            args.push(ttl.map(ttl_ms).transpose()?.unwrap_or_default());
        }
        let call = Call::once(&COUNT, &[key], args);
        let reply = self.run(what, &[key], call).await?;
        if reply.code() == 0 { Ok(None) } else { integer(&reply, 1).map(Some) }
    }
}

/// The 64-bit integer that a script gives as text.
pub(super) fn integer(reply: &Reply, place: usize) -> Result<i64> {
    let number = reply.text(place).and_then(|text| text.parse().ok());
    number.ok_or_else(|| Error::new(ErrorKind::Internal, BackendError::unexpected(reply).cause))
}
