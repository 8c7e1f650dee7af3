//! Writes that reject a stale fencing token. The server checks the token and writes in one step.

use super::fence_gate::check_fence;
use super::handle::{Atomic, backend, check_key, check_keys, check_ttl};
use crate::backend::atomic::FencedReply;
use crate::backend::reply::MAX_FENCE;
use crate::backend::value::Value;
use crate::error::{Error, ErrorKind, Outcome, Result, truncate_middle};
use crate::limits::{MAX_ARGUMENTS, check_count};
use std::time::Duration;

impl Atomic {
    /// Sets `key` to `value` unless a larger fencing token has been seen for it.
    ///
    /// This stops a holder that was paused past its lease from overwriting a later holder's fenced write. An equal
    /// token is accepted, so a holder can write repeatedly.
    ///
    /// The largest token is stored at `{KEY}:fence`. Without `ttl`, the key keeps its current TTL. If the value has a
    /// TTL, the token expires with it, but is kept for at least 24 h.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Stale`](crate::ErrorKind::Stale): a larger token has been seen, which [`Error::current_fence`] returns.
    ///   Nothing was changed.
    /// - [`Refused`](crate::ErrorKind::Refused): the key is not a string.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `fence` is not from 1 to 2^53 - 1.
    pub async fn fenced_set(&self, key: &str, value: &[u8], fence: u64, ttl: Option<Duration>) -> Result<()> {
        check_key("key", key)?;
        check_fence(fence)?;
        check_ttl(ttl)?;
        match self.run("set", key, |context| backend(context).fenced_set(key, value, fence, ttl)).await? {
            FencedReply::Admitted(_) => Ok(()),
            FencedReply::Stale(current) => Err(stale(key, fence, current)),
        }
    }

    /// Runs the Lua `script` unless a larger fencing token has been seen for the first of `keys`, and returns its
    /// result.
    ///
    /// The script receives `keys` as KEYS and `args` as ARGV. The largest token is stored as for
    /// [`Atomic::fenced_set`].
    ///
    /// **Only the first key is guarded.** The token is neither checked nor recorded for the others, so every writer
    /// must pass the same key first.
    ///
    /// # Errors
    /// As for [`Atomic::fenced_set`], and:
    /// - [`Refused`](crate::ErrorKind::Refused), with the outcome [unknown](Outcome::Unknown): the script failed
    ///   partway. Its earlier writes are not rolled back.
    pub async fn fenced_update(&self, keys: &[&str], fence: u64, script: &str, args: &[&[u8]]) -> Result<Value> {
        check_keys(keys)?;
        check_count("args", args.len(), MAX_ARGUMENTS)?;
        check_fence(fence)?;
        if script.trim_start().starts_with("#!") {
            let reason = "must not begin with a #! line, because it runs inside the fence check";
            return Err(Error::invalid("script", "#!…", reason));
        }
        match self.run("update", keys[0], |context| backend(context).fenced_update(keys, fence, script, args)).await? {
            FencedReply::Admitted(result) => result.map_err(|cause| {
                let message = format!("the script failed: {}", truncate_middle(cause));
                Error::new(ErrorKind::Refused, message).with_name(keys[0]).with_outcome(Outcome::Unknown)
            }),
            FencedReply::Stale(current) => Err(stale(keys[0], fence, current)),
        }
    }
}

fn stale(key: &str, fence: u64, current: u64) -> Error {
    Error::stale(fence, current.min(MAX_FENCE)).with_name(key).with_outcome(Outcome::NotApplied)
}
