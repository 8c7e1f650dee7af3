//! Atomic updates on a single server: compare-and-set, bounded counters, transfers, transactions, fenced writes and whole-value
//! replacement.
//!
//! Each operation runs at most once: it is never resent when its reply is missing. The error's [outcome](Error::outcome) then shows
//! whether it may have been applied.

mod compare_and_set;
mod counter;
mod fence_gate;
mod fenced;
mod local_state;
mod replace;
pub(crate) mod transaction;
mod transfer;

pub use fence_gate::FenceGate;
pub use replace::{Kind, Replacement};
pub use transaction::{Transaction, TransactionOptions};
pub use transfer::Balances;

use crate::backend::hash_tag::{hash_slot, hash_tag};
use crate::backend::redis::link::Link;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::error::backend::BackendError;
use crate::error::{Error, ErrorKind, Outcome, Result, ServerReport, abridge};
use crate::lease::client_handle::{ClientHandle, Open};
use crate::limits::{MAX_KEY_BYTES, MAX_KEYS, check_count};
use crate::options::check_duration;
use crate::quorum::context::ClientContext;
use crate::runtime;
use crate::runtime::clock::Moment;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Atomic updates of values on a single server. Created by [`Client::atomic`](crate::Client::atomic); cheap to clone.
///
/// Keys are used as given, without the client's prefix. Values are bytes. See [`limits`](crate::limits) for the size
/// limits.
///
/// # Errors
/// Every method can return:
/// - [`Unavailable`](crate::ErrorKind::Unavailable): the server gave no usable reply within `server_timeout`. The
///   error's outcome is [not applied](Outcome::NotApplied) or [unknown](Outcome::Unknown).
/// - [`Refused`](crate::ErrorKind::Refused): permissions are missing, or the key has another type. Nothing was changed.
/// - [`Invalid`](crate::ErrorKind::Invalid): an argument is invalid, or the client is a quorum, whose independent
///   servers cannot be updated atomically. Nothing was changed.
/// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
///
/// # Cancel safety
/// If a future is dropped, the update may or may not have been applied, unless the method documents otherwise.
#[derive(Clone)]
pub struct Atomic {
    client: ClientHandle,
}

impl ClientHandle {
    pub(crate) fn atomic(&self) -> Atomic {
        Atomic { client: self.clone() }
    }
}

impl fmt::Debug for Atomic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Atomic").field(&self.client).finish()
    }
}

impl Atomic {
    /// This process's state of a client that has one server.
    fn base(&self) -> Result<Open> {
        self.client.needs_redis("an atomic update")?;
        let servers = self.client.servers();
        if servers > 1 {
            let why = "atomic updates need a single-server client: the servers of a quorum do not share data";
            return Err(Error::invalid("servers", servers, why));
        }
        self.client.base()
    }

    /// Runs a call that changes these keys, for the error's sake named `what`.
    async fn run(&self, what: &'static str, keys: &[&str], call: Call) -> Result<Reply> {
        let base = self.base()?;
        let keys: Vec<String> = keys.iter().map(|&key| key.to_owned()).collect();
        runtime::run(Box::pin(async move {
            let began = base.clock.now();
            let answer = link(&base).run(Arc::new(call)).await;
            answer.map_err(|failure| failed(&base, what, &keys, began, failure))
        }))
        .await
    }
}

fn link(base: &ClientContext) -> &Arc<dyn Link> {
    base.links[0].atomic_updates().expect("the client uses Redis").link()
}

/// The error of a verb on these keys.
fn failed(base: &ClientContext, what: &str, keys: &[String], began: Moment, failure: BackendError) -> Error {
    let elsewhere = keys.iter().find(|key| hash_slot(key) != hash_slot(&keys[0]));
    let kind = match (&*failure.code, elsewhere) {
        // Said before anything is done. Where these keys share a slot it is about those of a command of the caller's own.
        ("CROSSSLOT", Some(other)) => return across_slots(&keys[0], other),
        // Our scripts and native commands are well-formed, so this is about the key or the caller's own commands.
        ("ERR" | "NOSCRIPT", _) => ErrorKind::Refused,
        _ if failure.permanent => ErrorKind::Refused,
        _ => ErrorKind::Unavailable,
    };
    // The server's message may quote a key or an argument.
    let cause = abridge(failure.cause);
    let outcome = if failure.maybe_applied || failure.script_aborted { Outcome::Unknown } else { Outcome::NotApplied };
    let report = ServerReport { address: link(base).address().to_owned(), cause };
    Error::cannot(kind, what, crate::error::summary::of_server(&report))
        .with_name(&keys[0])
        .with_servers(vec![report])
        .with_effort(1, base.clock.now().since(began))
        .with_outcome(outcome)
}

/// The error that a cluster keeps these keys on several servers.
fn across_slots(one: &str, other: &str) -> Error {
    let value = format!("{one:?} (slot {}) and {other:?} (slot {})", hash_slot(one), hash_slot(other));
    let why = "must be in the same Redis Cluster slot: give them a common hash tag, as in {42}:a and {42}:b";
    Error::invalid("keys", value, why).with_outcome(Outcome::NotApplied)
}

/// A key beside this one, in the same slot (unless there is a `}` in the key and no tag: no other key can be there).
fn beside(key: &str, what: &str) -> String {
    if hash_tag(key).is_some() { format!("{key}:{what}") } else { format!("{{{key}}}:{what}") }
}

fn check_key(parameter: &str, key: &str) -> Result<()> {
    if key.is_empty() {
        return Err(Error::invalid(parameter, "\"\"", "must not be empty"));
    }
    check_key_length(parameter, key.as_bytes())
}

fn check_key_length(parameter: &str, key: &[u8]) -> Result<()> {
    if key.len() > MAX_KEY_BYTES {
        let key = String::from_utf8_lossy(key);
        return Err(Error::invalid(parameter, format_args!("{key:?}"), "must be at most 64 KiB"));
    }
    Ok(())
}

/// The keys of one call, not empty and no two of them equal.
fn check_keys(keys: &[impl AsRef<str>]) -> Result<()> {
    if keys.is_empty() {
        return Err(Error::invalid("keys", "[]", "must contain at least one key"));
    }
    check_count("keys", keys.len(), MAX_KEYS)?;
    let mut seen = HashSet::with_capacity(keys.len());
    for key in keys.iter().map(AsRef::as_ref) {
        check_key("keys", key)?;
        if !seen.insert(key) {
            return Err(Error::invalid("keys", format_args!("{key:?}"), "is given twice"));
        }
    }
    Ok(())
}

/// A TTL as the servers take it: in whole milliseconds, at least one.
fn ttl_ms(ttl: Duration) -> Result<Vec<u8>> {
    check_duration("ttl", ttl)?;
    match ttl.as_millis() {
        0 => Err(Error::invalid("ttl", format_args!("{} ms", ttl.as_secs_f64() * 1000.0), "must be at least 1 ms")),
        ms => Ok(ms.to_string().into_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_beside_another_is_in_its_slot() {
        for key in ["stock", "a{b}c", "{b}", "{x", "ü"] {
            assert_eq!(hash_slot(beside(key, "fence")), hash_slot(key), "{key}");
        }
        assert_eq!(beside("stock", "fence"), "{stock}:fence");
        assert_eq!(beside("a{b}c", "fence"), "a{b}c:fence");
    }
}
