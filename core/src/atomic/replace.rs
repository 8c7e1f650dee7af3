//! Replaces a whole value atomically, so that readers see either the old value or the new one.
//!
//! The new value is built in a shadow key, and is then renamed. The shadow key is renewed however slowly the content arrives, and
//! expires if its writer dies.

use super::handle::{Atomic, backend, check_key, check_ttl, check_usable, send, to_error};
use crate::backend::atomic::{Kind, Shadow, UpdateError};
use crate::error::{Error, ErrorKind, Outcome, Result, report::Cause};
use crate::lease::client_handle::ContextRef;
use crate::limits::check_value_length;
use crate::runtime::{self, ProcessLocal};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// The limits of one request, which blocks the server while it runs.
const CHUNK_PARTS: usize = 1000;
const CHUNK_BYTES: usize = 1 << 20;
/// How often to renew the shadow key. It lives for a minute, so several renewals in a row may fail.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// A new value being built in a shadow key. Created by [`Atomic::replace`].
///
/// The key keeps its old value until [`commit`](Replacement::commit). Dropping the replacement aborts it, and deletes
/// the shadow key in the background.
pub struct Replacement {
    state: Arc<State>,
}

struct State {
    context: ContextRef,
    shadow: Shadow,
    ttl: Option<Duration>,
    /// The size of what has been added so far. `None` once the replacement is committed or aborted.
    size: tokio::sync::Mutex<Option<u64>>,
    shadow_may_exist: AtomicBool,
    /// Dropping this ends the renewal task.
    renewal: OnceLock<oneshot::Sender<()>>,
}

impl Atomic {
    /// Starts replacing the whole value of `key` atomically, without a network call.
    ///
    /// [Add](Replacement::add) the content in any number of calls, then [commit](Replacement::commit). Without `ttl`,
    /// the key keeps the TTL that it has at the commit.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `key` is empty, or `ttl` is out of range.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    pub fn replace(&self, key: &str, kind: Kind, ttl: Option<Duration>) -> Result<Replacement> {
        check_key("key", key)?;
        check_ttl(ttl)?;
        let context = self.context()?;
        let shadow = backend(&context).new_shadow(key, kind);
        let (size, shadow_may_exist) = (Some(0).into(), false.into());
        let state = State { context, shadow, ttl, size, shadow_may_exist, renewal: OnceLock::new() };
        Ok(Replacement { state: Arc::new(state) })
    }
}

impl Replacement {
    /// The number of items that [`Replacement::add`] sends in one request.
    #[doc(hidden)]
    pub const BATCH: usize = CHUNK_PARTS / 2;

    /// Appends `parts` to the new value. Returns the number of items so far, or of bytes for a string.
    ///
    /// `parts` are chunks for a string, members for a list or set, alternating fields and values for a hash, and
    /// alternating members and scores for a sorted set.
    ///
    /// # Errors
    /// See [`Atomic`]. The outcome is always [not applied](Outcome::NotApplied), because the key still has its old
    /// value.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) is also returned if the shadow key is gone, because it could not
    ///   be renewed for a minute or the server evicted it.
    /// - [`Invalid`](crate::ErrorKind::Invalid): a pair is incomplete, a score is not a number, or a part or the whole
    ///   string has more than 512 MiB.
    ///
    /// After any error other than Invalid, the replacement can only be discarded, and further calls fail with Closed.
    ///
    /// # Cancel safety
    /// Dropping the future has the same effect as such an error.
    pub async fn add(&self, parts: Vec<Vec<u8>>) -> Result<u64> {
        let state = self.usable_state()?;
        let parts = state.shadow.kind.prepare(parts)?;
        runtime::run(Box::pin(async move { state.add(parts).await })).await
    }

    /// Atomically swaps in the new value. Returns the number of items, or of bytes for a string.
    ///
    /// If nothing was added, the key is deleted.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Refused`](crate::ErrorKind::Refused): the key has another type.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable), with the outcome [not applied](Outcome::NotApplied): the
    ///   shadow key is gone. The key still has its old value.
    pub async fn commit(&self) -> Result<u64> {
        let state = self.usable_state()?;
        runtime::run(Box::pin(async move { state.commit().await })).await
    }

    /// Aborts the replacement. The key keeps its value.
    pub async fn discard(&self) {
        let Ok(state) = self.usable_state() else { return };
        let work = runtime::run(Box::pin(async move {
            *state.size.lock().await = None;
            state.delete_shadow();
            Ok(())
        }));
        // This fails only without a runtime, and then there is no shadow key either.
        let _ = work.await;
    }

    fn usable_state(&self) -> Result<Arc<State>> {
        check_usable(&self.state.context, "the replacement was started").map(|()| self.state.clone())
    }
}

impl fmt::Debug for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shadow { key, kind, .. } = &self.state.shadow;
        f.debug_struct("Replacement").field("key", key).field("kind", kind).finish_non_exhaustive()
    }
}

impl Kind {
    fn parts_per_item(self) -> usize {
        if matches!(self, Kind::Hash | Kind::SortedSet) { 2 } else { 1 }
    }

    /// Validates `parts`, and puts them in the order that the backend expects.
    fn prepare(self, mut parts: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>> {
        if !parts.len().is_multiple_of(self.parts_per_item()) {
            return Err(Error::invalid("parts", parts.len(), format_args!("a {} takes pairs", self.name())));
        }
        parts.iter().try_for_each(|part| check_value_length("parts", part.len()))?;
        if self == Kind::String {
            parts.retain(|piece| !piece.is_empty());
        }
        if self == Kind::SortedSet {
            for pair in parts.as_chunks_mut::<2>().0 {
                let text = String::from_utf8_lossy(&pair[1]);
                if !text.parse::<f64>().is_ok_and(|score| !score.is_nan()) {
                    return Err(Error::invalid("score", format_args!("{text:?}"), "is not a number"));
                }
                pair.swap(0, 1);
            }
        }
        Ok(parts)
    }

    /// Takes the parts for one request from the front.
    fn next_chunk(self, parts: &mut std::vec::IntoIter<Vec<u8>>) -> Vec<Vec<u8>> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while chunk.len() < CHUNK_PARTS && bytes < CHUNK_BYTES {
            let before = chunk.len();
            chunk.extend(parts.by_ref().take(self.parts_per_item()));
            if chunk.len() == before {
                break;
            }
            bytes += chunk[before..].iter().map(Vec::len).sum::<usize>();
        }
        // A request can append only one piece to a string.
        if self == Kind::String && !chunk.is_empty() { vec![chunk.concat()] } else { chunk }
    }
}

impl State {
    async fn add(self: &Arc<Self>, parts: Vec<Vec<u8>>) -> Result<u64> {
        let mut committable_size = self.size.lock().await;
        if let (Kind::String, Some(size)) = (self.shadow.kind, *committable_size) {
            check_value_length("the whole string", size as usize + parts.iter().map(Vec::len).sum::<usize>())?;
        }
        // If this fails or is cancelled, `None` stays behind, because a commit would swap in a partial value.
        let mut size = committable_size.take().ok_or_else(already_finished)?;
        let mut parts = parts.into_iter();
        loop {
            let chunk = self.shadow.kind.next_chunk(&mut parts);
            if chunk.is_empty() {
                *committable_size = Some(size);
                return Ok(size);
            }
            self.shadow_may_exist.store(true, Ordering::Release);
            self.renewal.get_or_init(|| self.start_renewal());
            let fill = backend(&self.context).fill_shadow(&self.shadow, size, chunk);
            let reply = send(&self.context, "replace", &self.shadow.key, fill).await;
            size = reply.map_err(|error| error.with_outcome(Outcome::NotApplied))?.ok_or_else(|| self.shadow_lost())?;
        }
    }

    fn start_renewal(self: &Arc<Self>) -> oneshot::Sender<()> {
        let ((sender, dropped), state) = (oneshot::channel(), Arc::downgrade(self));
        self.context.process.spawn(renew(state, dropped));
        sender
    }

    async fn commit(&self) -> Result<u64> {
        let mut committable_size = self.size.lock().await;
        let size = committable_size.ok_or_else(already_finished)?;
        let swap = backend(&self.context).swap_shadow(&self.shadow, size, self.ttl);
        let swapped = send(&self.context, "replace", &self.shadow.key, swap).await;
        if swapped.as_ref().is_err_and(|error| error.outcome() != Some(Outcome::NotApplied)) {
            // If the swap was applied, a retry would find no shadow key and wrongly report that nothing has changed.
            *committable_size = None;
        }
        if !swapped? {
            return Err(self.shadow_lost());
        }
        *committable_size = None;
        self.shadow_may_exist.store(false, Ordering::Release);
        Ok(size)
    }

    fn shadow_lost(&self) -> Error {
        let cause = Cause::unusable(&format!("the shadow key {:?} expired or was evicted", self.shadow.shadow_key));
        let error = UpdateError::Server { kind: ErrorKind::Unavailable, cause, outcome: Outcome::NotApplied };
        to_error(&self.context, "replace", &self.shadow.key, self.context.clock.now(), error)
    }

    fn delete_shadow(&self) {
        if self.shadow_may_exist.swap(false, Ordering::AcqRel) {
            backend(&self.context).delete_shadow_in_background(&self.shadow);
        }
    }
}

/// Keeps the shadow key alive for as long as the replacement can be committed.
async fn renew(state: Weak<State>, mut dropped: oneshot::Receiver<()>) {
    while tokio::time::timeout(RENEWAL_INTERVAL, &mut dropped).await.is_err() {
        let Some(state) = state.upgrade() else { return };
        if state.context.is_closed() || state.size.lock().await.is_none() {
            return;
        }
        // If the key expires after failed renewals, the next call reports it.
        let _ = backend(&state.context).renew_shadow(&state.shadow).await;
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if self.context.is_current() {
            self.delete_shadow();
        } else {
            // After a fork, the drop would wake a task of the parent's runtime.
            std::mem::forget(self.renewal.take());
        }
    }
}

fn already_finished() -> Error {
    Error::new(ErrorKind::Closed, "the replacement was already committed or aborted")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(texts: &[&str]) -> Vec<Vec<u8>> {
        texts.iter().map(|text| text.as_bytes().to_vec()).collect()
    }

    #[test]
    fn kinds_have_names() {
        for kind in Kind::ALL {
            assert_eq!(Kind::from_name(kind.name()).unwrap(), kind);
        }
        assert_eq!(Kind::from_name("zset").unwrap_err().kind(), ErrorKind::Invalid);
    }

    #[test]
    fn pairs_are_whole_and_scores_are_numbers() {
        assert_eq!(Kind::SortedSet.prepare(parts(&["a", "1.5"])).unwrap(), parts(&["1.5", "a"]));
        for (kind, bad) in [
            (Kind::Hash, parts(&["a"])),
            (Kind::SortedSet, parts(&["a", "1", "b"])),
            (Kind::SortedSet, parts(&["a", "x"])),
            (Kind::SortedSet, parts(&["a", "nan"])),
        ] {
            assert_eq!(kind.prepare(bad).unwrap_err().kind(), ErrorKind::Invalid);
        }
    }

    #[test]
    fn chunks_keep_pairs_together_and_lose_nothing() {
        let all: Vec<Vec<u8>> = (0..5000).map(|i: u32| vec![b'x'; 1 + (i as usize * 7919) % 3000]).collect();
        for kind in Kind::ALL {
            let mut rest = all.clone().into_iter();
            let chunks: Vec<_> =
                std::iter::from_fn(|| Some(kind.next_chunk(&mut rest)).filter(|c| !c.is_empty())).collect();
            assert!(
                chunks
                    .iter()
                    .all(|chunk| chunk.len().is_multiple_of(kind.parts_per_item()) && chunk.len() <= CHUNK_PARTS)
            );
            assert!(
                chunks.len() > 5 && chunks.iter().all(|c| c.iter().map(Vec::len).sum::<usize>() < CHUNK_BYTES + 6000)
            );
            assert_eq!(chunks.concat().concat(), all.concat());
        }
    }
}
