//! Values that refuse a stale fencing token: the check and the write are one step on the server.

use super::{Atomic, beside, check_key, check_keys, ttl_ms};
use crate::atomic::fence_gate::{self, MAX_FENCE};
use crate::backend::redis::reply::{Reply, classify};
use crate::backend::redis::script::{Call, FENCED_SET, FENCED_UPDATE};
use crate::backend::value::Value;
use crate::error::backend::BackendError;
use crate::error::{Error, ErrorKind, Outcome, Result, abridge};
use crate::limits::{MAX_ARGUMENTS, check_count};
use std::time::Duration;

/// The fence of a value that has a TTL is kept for at least so long: later than that no late write comes.
const KEEP: Duration = Duration::from_secs(24 * 3600);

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
        fence_gate::check(fence)?;
        let mut args = vec![value.to_vec(), fence.to_string().into_bytes(), ttl_ms(KEEP)?];
        args.extend(ttl.map(ttl_ms).transpose()?);
        let guard = beside(key, "fence");
        let reply = self.run("set", &[key, &guard], Call::once(&FENCED_SET, &[key, &guard], args)).await?;
        admitted(&reply, key, fence)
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
        fence_gate::check(fence)?;
        if script.trim_start().starts_with("#!") {
            return Err(Error::invalid(
                "script",
                "#!…",
                "must not begin with a #! line, because it runs inside the fence check",
            ));
        }
        let guard = beside(keys[0], "fence");
        let keys: Vec<&str> = [&*guard].into_iter().chain(keys.iter().copied()).collect();
        let args =
            [fence.to_string().into_bytes(), ttl_ms(KEEP)?].into_iter().chain(args.iter().map(|arg| arg.to_vec()));
        let call = Call::composed(FENCED_UPDATE.after(script), &keys, args.collect());
        let reply = self.run("update", &keys[1..], call).await?;
        admitted(&reply, keys[1], fence)?;
        let result = match reply.value {
            redis::Value::Array(mut items) if items.len() == 2 => items.swap_remove(1),
            _ => redis::Value::Nil,
        };
        Value::read(result).map_err(|error| {
            let message = format!("the script failed: {}", abridge(classify(&error).cause));
            Error::new(ErrorKind::Refused, message).with_name(keys[1]).with_outcome(Outcome::Unknown)
        })
    }
}

/// Reads {1, …} as yes and {0, the larger fence} as no.
fn admitted(reply: &Reply, key: &str, fence: u64) -> Result<()> {
    if reply.code() == 1 {
        return Ok(());
    }
    let seen = reply.text(1).and_then(|seen| seen.parse::<f64>().ok());
    match seen {
        Some(seen) => {
            Err(Error::stale(fence, (seen as u64).min(MAX_FENCE)).with_name(key).with_outcome(Outcome::NotApplied))
        }
        None => Err(Error::new(ErrorKind::Internal, BackendError::unexpected(reply).cause)),
    }
}
