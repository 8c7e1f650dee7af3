//! Compare-and-set: a write that is applied only if the key has the expected value.

use super::handle::{Atomic, LocalState, backend, check_key, check_ttl};
use crate::backend::atomic::CompareAndSet;
use crate::error::{Error, Result};
use crate::limits::check_value_length;
use std::time::Duration;

impl Atomic {
    /// Atomically sets `key` to `new` if its value equals `expected` byte for byte. Returns whether it did.
    ///
    /// `None` means absent: an `expected` of `None` creates the key unless it exists, and a `new` of `None` deletes it.
    /// Without `ttl`, the key keeps its current TTL.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Refused`](crate::ErrorKind::Refused): the key is not a string.
    /// - [`Invalid`](crate::ErrorKind::Invalid): both values are `None`, or `ttl` is set for a deletion.
    pub async fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
        ttl: Option<Duration>,
    ) -> Result<bool> {
        check_key("key", key)?;
        check_ttl(ttl)?;
        check_value_length("expected", expected.map_or(0, <[u8]>::len))?;
        check_value_length("new", new.map_or(0, <[u8]>::len))?;
        if expected.is_none() && new.is_none() {
            return Err(Error::invalid("new", "absent", "expected and new must not both be absent"));
        }
        if let (None, Some(ttl)) = (new, ttl) {
            let ttl = format!("{} ms", ttl.as_millis());
            return Err(Error::invalid("ttl", ttl, "cannot be set when new is absent, which deletes the key"));
        }
        self.run("compare-and-set", key, |context| {
            let unsupported = context.atomic_state.get::<LocalState>().unsupported.clone();
            backend(context).compare_and_set(CompareAndSet { key, expected, new, ttl, unsupported })
        })
        .await
    }
}
