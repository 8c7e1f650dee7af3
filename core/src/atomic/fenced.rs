//! Reads, writes and scripts that reject a stale fencing token in the same step, and the same scripts without a token.

use super::fence_gate::check_fence;
use super::handle::{Atomic, backend, check_key, check_keys, check_ttl};
use crate::backend::atomic::FencedReply;
use crate::backend::reply::MAX_FENCE;
use crate::backend::value::Value;
use crate::error::{Error, ErrorKind, Outcome, Result, truncate_middle};
use crate::limits::{MAX_ARGUMENTS, check_count, check_value_length};
use std::time::Duration;

impl Atomic {
    /// Reads the string at `key` and records `fence`, unless a larger fencing token has been seen for it. Returns `None`
    /// if the key does not exist.
    ///
    /// Use it before [`Atomic::fenced_set`] in a read-modify-write. After a plain read, a former holder could still
    /// write, and that update would be lost.
    ///
    /// **It writes** the token, also if the key does not exist, so it needs write permission. Use it only with exclusive
    /// leases: a reader shares the last writer's token, and one permit of a semaphore would make the earlier ones stale.
    ///
    /// # Errors
    /// As for [`Atomic::fenced_set`].
    pub async fn fenced_get(&self, key: &str, fence: u64) -> Result<Option<Vec<u8>>> {
        check_key("key", key)?;
        check_fence(fence)?;
        match self.run("read", key, |context| backend(context).fenced_get(key, fence)).await? {
            FencedReply::Admitted(Ok(Value::Bytes(value))) => Ok(Some(value)),
            FencedReply::Admitted(_) => Ok(None),
            FencedReply::Stale(current) => Err(stale(key, fence, current)),
        }
    }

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
        check_value_length("value", value.len())?;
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
    /// The token is written before the script runs, so a full or read-only server is reported as not applied.
    ///
    /// # Errors
    /// As for [`Atomic::fenced_set`], and:
    /// - [`Refused`](crate::ErrorKind::Refused), with the outcome [unknown](Outcome::Unknown): the script failed
    ///   partway, or raised or returned an error of its own. Its earlier writes remain.
    pub async fn fenced_update(&self, keys: &[&str], fence: u64, script: &str, args: &[&[u8]]) -> Result<Value> {
        self.run_script(keys, Some(fence), script, args).await
    }

    /// Runs the Lua `script` atomically and at most once, with `keys` as KEYS and `args` as ARGV, and returns its result.
    ///
    /// It takes one round trip once the server has cached the script, and never conflicts, so it suits a hot key. Pass at
    /// least one key, and every key that the script uses.
    ///
    /// A script that does not compile is Refused and not applied. A result with tables nested over 90 deep can close
    /// the shared connection. While a cluster slot migrates, a script that empties a key and uses it again is Refused
    /// with an unknown outcome.
    ///
    /// # Errors
    /// See [`Atomic`]. If the script has started, the outcome is [unknown](Outcome::Unknown), and its earlier writes remain.
    /// - [`Refused`](crate::ErrorKind::Refused): the script failed, or raised or returned an error of its own.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server aborted it with a temporary error, such as OOM.
    pub async fn eval(&self, keys: &[&str], script: &str, args: &[&[u8]]) -> Result<Value> {
        self.run_script(keys, None, script, args).await
    }

    async fn run_script(&self, keys: &[&str], fence: Option<u64>, script: &str, args: &[&[u8]]) -> Result<Value> {
        check_keys(keys)?;
        check_count("args", args.len(), MAX_ARGUMENTS)?;
        args.iter().try_for_each(|arg| check_value_length("args", arg.len()))?;
        check_value_length("script", script.len())?;
        fence.map(check_fence).transpose()?;
        if script.trim_start().starts_with("#!") {
            let reason = "must not begin with a #! line, because it runs inside a Lua function";
            return Err(Error::invalid("script", "#!…", reason));
        }
        match self.run("update", keys[0], |context| backend(context).eval(keys, fence, script, args)).await? {
            FencedReply::Admitted(result) => result.map_err(|cause| {
                let message = format!("the script failed: {}", truncate_middle(cause));
                Error::new(ErrorKind::Refused, message).with_name(keys[0]).with_outcome(Outcome::Unknown)
            }),
            FencedReply::Stale(current) => Err(stale(keys[0], fence.unwrap_or_default(), current)),
        }
    }
}

fn stale(key: &str, fence: u64, current: u64) -> Error {
    Error::stale(fence, current.min(MAX_FENCE)).with_name(key).with_outcome(Outcome::NotApplied)
}
