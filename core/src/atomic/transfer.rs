//! Units that move from one counter to another.

use super::counter::integer;
use super::{Atomic, check_key};
use crate::backend::redis::script::{Call, TRANSFER};
use crate::error::{Error, Result};

/// The values of both counters after a [transfer](Atomic::transfer).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balances {
    /// The new value of the source key.
    pub from: i64,
    /// The new value of the destination key.
    pub to: i64,
}

impl Atomic {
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
        let args = [amount, i64::MAX - amount].map(|number| number.to_string().into_bytes());
        let reply = self.run("transfer from", &[from, to], Call::once(&TRANSFER, &[from, to], args.to_vec())).await?;
        if reply.code() == 0 {
            return Ok(None);
        }
        Ok(Some(Balances { from: integer(&reply, 1)?, to: integer(&reply, 2)? }))
    }
}
