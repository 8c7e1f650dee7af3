//! A value that changes only if it is the expected one.
//!
//! Redis from 8.4 and Valkey from 8.1 have a command of their own for it (SET … IFEQ), and for the deletion (DELEX …
//! IFEQ, DELIFEQ); the others run our script, which means the same.

use super::{Atomic, check_key, link, ttl_ms};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::{COMPARE_AND_SET, Call};
use crate::error::backend::BackendError;
use crate::error::{Error, Result};
use crate::quorum::context::ClientContext;
use crate::runtime;
use redis::Value;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A command of the server's own that may be there.
type Native = fn(&str, &[u8], Option<&[u8]>, Option<&[u8]>) -> Call;

/// To set, and to delete, the ways to try in turn. The script is the last.
const SET: &[Native] = &[|key, expected, new, ttl| {
    let mut args = vec![new.unwrap_or_default().to_vec(), b"IFEQ".to_vec(), expected.to_vec()];
    match ttl {
        Some(ttl) => args.extend([b"PX".to_vec(), ttl.to_vec()]),
        None => args.push(b"KEEPTTL".to_vec()),
    }
    Call::command("SET", &[key], args)
}];
const DELETE: &[Native] = &[
    |key, expected, _, _| Call::command("DELEX", &[key], vec![b"IFEQ".to_vec(), expected.to_vec()]),
    |key, expected, _, _| Call::command("DELIFEQ", &[key], vec![expected.to_vec()]),
];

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
        const WHAT: &str = "compare-and-set";
        check_key("key", key)?;
        let ttl = ttl.map(ttl_ms).transpose()?;
        let Some(expected) = expected else {
            let Some(new) = new else {
                return Err(Error::invalid("new", "absent", "expected and new must not both be absent"));
            };
            let mut args = vec![new.to_vec(), b"NX".to_vec()];
            args.extend(ttl.into_iter().flat_map(|ttl| [b"PX".to_vec(), ttl]));
            let reply = self.run(WHAT, &[key], Call::command("SET", &[key], args)).await?;
            return Ok(reply.value != Value::Nil);
        };
        if let (None, Some(ttl)) = (new, &ttl) {
            let ttl = format!("{} ms", String::from_utf8_lossy(ttl));
            return Err(Error::invalid("ttl", ttl, "cannot be set when new is absent, which deletes the key"));
        }
        let native = if new.is_some() { SET } else { DELETE };
        let calls = native.iter().map(|native| native(key, expected, new, ttl.as_deref()));
        let args = [Some(expected.to_vec()), new.map(<[u8]>::to_vec), ttl.clone()].into_iter().flatten();
        let script = Call::once(&COMPARE_AND_SET, &[key], args.collect());
        let calls: Vec<_> = calls.chain([script]).map(Arc::new).collect();
        let base = self.base()?;
        let (keys, deletes) = (vec![key.to_owned()], new.is_none());
        runtime::run(Box::pin(async move {
            let began = base.clock.now();
            let answer = first_known(&base, deletes, &calls).await;
            let reply = answer.map_err(|failure| super::failed(&base, WHAT, &keys, began, failure))?;
            Ok(!matches!(reply.value, Value::Nil | Value::Int(0)))
        }))
        .await
    }
}

/// Runs the first of these calls that the server knows, and remembers which that is.
async fn first_known(base: &ClientContext, deletes: bool, calls: &[Arc<Call>]) -> Result<Reply, BackendError> {
    let state = base.atomic_state.get::<super::local_state::LocalState>();
    let lacking = if deletes { &state.delete } else { &state.set };
    let mut at = lacking.load(Ordering::Relaxed).min(calls.len() - 1);
    loop {
        let answer = link(base).run(calls[at].clone()).await;
        match &answer {
            Err(failure) if at + 1 < calls.len() && unknown(failure) => {
                at += 1;
                lacking.fetch_max(at, Ordering::Relaxed);
            }
            // The script says what the key holds.
            Err(failure) if at + 1 < calls.len() && mistyped(failure) => at = calls.len() - 1,
            _ => return answer,
        }
    }
}

/// Whether the server does not know the command, or forbids what the script may do all the same. Nothing was done.
fn unknown(failure: &BackendError) -> bool {
    failure.code == "NOPERM"
        || failure.code == "ERR"
            && (failure.cause.contains("syntax error") || failure.cause.contains("unknown command"))
}

/// Whether the key holds something other than a string.
fn mistyped(failure: &BackendError) -> bool {
    failure.code == "WRONGTYPE" || failure.cause.contains("should be of string type")
}
