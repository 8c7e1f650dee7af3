//! The atomic replacement of a large value.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, byte_strings, output, owned, required, text};
use crate::options::ttl;
use core_::atomic::{Kind, Replacement};
use core_::{Error, Result};
use std::ffi::{c_char, c_int};
use std::mem::MaybeUninit;
use std::sync::Arc;

/// A new value under construction. The key keeps its old value until quorlock_replacement_commit.
pub struct quorlock_replacement(pub(crate) Arc<Replacement>, pub(crate) Request);

impl quorlock_replacement {
    /// Returns a copy of the replacement for an operation to own, and the context to perform that in.
    fn parts(&self) -> (Arc<Replacement>, &Request) {
        (self.0.clone(), &self.1)
    }
}

/// The Redis type of a replaced key.
#[repr(i32)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum quorlock_kind {
    /// A string.
    QUORLOCK_KIND_STRING = 1,
    /// A hash.
    QUORLOCK_KIND_HASH = 2,
    /// A list.
    QUORLOCK_KIND_LIST = 3,
    /// A set.
    QUORLOCK_KIND_SET = 4,
    /// A sorted set.
    QUORLOCK_KIND_SORTED_SET = 5,
}
use quorlock_kind::*;

impl From<Kind> for quorlock_kind {
    fn from(kind: Kind) -> quorlock_kind {
        match kind {
            Kind::String => QUORLOCK_KIND_STRING,
            Kind::Hash => QUORLOCK_KIND_HASH,
            Kind::List => QUORLOCK_KIND_LIST,
            Kind::Set => QUORLOCK_KIND_SET,
            Kind::SortedSet => QUORLOCK_KIND_SORTED_SET,
        }
    }
}

fn kind(number: c_int) -> Result<Kind> {
    let kind = Kind::ALL.into_iter().find(|kind| quorlock_kind::from(*kind) as c_int == number);
    kind.ok_or_else(|| Error::invalid("kind", number, "is not a quorlock_kind"))
}

/// Starts building a new value for `key`, whose type `kind` is a quorlock_kind. This makes no network call. Add the content in
/// any number of calls, then commit. Readers see the whole old value or the whole new one. With `ttl_ms` 0, the key keeps the
/// TTL that it has at the commit.
///
/// The value is built under a temporary key that is renewed in the background and otherwise expires in a minute, so a crash leaves
/// the old value. Returns QUORLOCK_INVALID for an empty key, an unknown kind or a client for a quorum, or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_replacement_begin(
    client: Option<&quorlock_client>,
    key: *const c_char,
    kind: c_int,
    ttl_ms: u32,
    replacement: Option<&mut MaybeUninit<Option<Box<quorlock_replacement>>>>,
) -> quorlock_status {
    status(client, || {
        let replacement = output("replacement", replacement, None)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let key = unsafe { text("key", key) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        let begun = client.atomic().replace(key, self::kind(kind)?, ttl(ttl_ms)?)?;
        *replacement = Some(Box::new(quorlock_replacement(Arc::new(begun), request.clone())));
        Ok(())
    })
}

/// Adds `n` `parts` to the new value, in batches that do not block the server for long. `lens` has their lengths, or is NULL if
/// they are NUL-terminated. Parts are chunks of a string, members of a list or set, alternating fields and values of a hash, or
/// alternating members and scores (as text) of a sorted set. `size`, which may be NULL, receives the number of items so far, or
/// of bytes for a string.
///
/// Returns QUORLOCK_INVALID for an incomplete pair or a non-numeric score. QUORLOCK_UNAVAILABLE can also mean that the temporary
/// key is gone, and QUORLOCK_CLOSED that it was already committed or discarded. It can also return QUORLOCK_REFUSED.
/// After an error, discard or free the replacement; the key keeps its old value.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_replacement_add(
    replacement: Option<&quorlock_replacement>,
    parts: *const *const c_char,
    lens: *const usize,
    n: usize,
    size: Option<&mut MaybeUninit<u64>>,
) -> quorlock_status {
    boundary(replacement, || {
        let size = Out::optional(size, 0);
        // SAFETY: the caller passes `n` strings, with their lengths or NUL-terminated.
        let parts = owned(unsafe { byte_strings("parts", n, parts, lens) }?);
        let (replacement, request) = required("replacement", replacement)?.parts();
        request.perform_into(size, async move { replacement.add(parts).await })
    })
}

/// Swaps the new value in atomically, or deletes the key if nothing was added. `size`, which may be NULL, receives the number
/// of items, or of bytes for a string.
///
/// Returns QUORLOCK_REFUSED if the key holds a different type, or QUORLOCK_CLOSED. After QUORLOCK_UNAVAILABLE, which can also
/// mean that the temporary key is gone, quorlock_last_error_outcome says whether the value was replaced.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_replacement_commit(
    replacement: Option<&quorlock_replacement>,
    size: Option<&mut MaybeUninit<u64>>,
) -> quorlock_status {
    boundary(replacement, || {
        let size = Out::optional(size, 0);
        let (replacement, request) = required("replacement", replacement)?.parts();
        request.perform_into(size, async move { replacement.commit().await })
    })
}

/// Aborts the replacement. The key keeps its old value.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_replacement_discard(replacement: Option<&quorlock_replacement>) -> quorlock_status {
    boundary(replacement, || {
        let (replacement, request) = required("replacement", replacement)?.parts();
        let discard = async move {
            replacement.discard().await;
            Ok(())
        };
        request.perform(discard, Ok)
    })
}

/// Frees the replacement, and aborts it if it was not committed.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_replacement_free(replacement: Option<Box<quorlock_replacement>>) {
    boundary((), || {
        drop(replacement);
        Ok(())
    })
}
