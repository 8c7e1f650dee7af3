//! A whole value that takes the place of another in one step: readers see the old one or the new one.
//!
//! It is filled under a shadow key, which runs out by itself if its writer dies, and is then renamed.

use super::{Atomic, beside, check_key, failed, link, ttl_ms};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::{Call, SHADOW_FILL, SHADOW_SWAP};
use crate::error::backend::BackendError;
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_handle::Open;
use crate::runtime::{self, Lasting};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a shadow stays when nothing is added to it.
const SHADOW_TTL: Duration = Duration::from_secs(60);
/// What one call carries: the server does nothing else meanwhile.
const CHUNK_PARTS: usize = 1000;
const CHUNK_BYTES: usize = 1 << 20;

/// The Redis data type of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A string.
    String,
    /// A hash of fields and values.
    Hash,
    /// An ordered list.
    List,
    /// A set of distinct members.
    Set,
    /// A set whose members are ordered by score.
    SortedSet,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 5] = [Kind::String, Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet];

    /// Returns `string`, `hash`, `list`, `set` or `sorted_set`.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "sorted_set",
        }
    }

    /// Parses a name that [`Kind::name`] returns.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is not one of those.
    pub fn from_name(name: &str) -> Result<Kind> {
        let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
        kind.ok_or_else(|| {
            Error::invalid("kind", format_args!("{name:?}"), "must be string, hash, list, set or sorted_set")
        })
    }

    /// What TYPE says of it, and the commands that count and add.
    const fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Kind::String => ("string", "STRLEN", "APPEND"),
            Kind::Hash => ("hash", "HLEN", "HSET"),
            Kind::List => ("list", "LLEN", "RPUSH"),
            Kind::Set => ("set", "SCARD", "SADD"),
            Kind::SortedSet => ("zset", "ZCARD", "ZADD"),
        }
    }

    /// How many parts make one item.
    const fn parts(self) -> usize {
        match self {
            Kind::Hash | Kind::SortedSet => 2,
            Kind::String | Kind::List | Kind::Set => 1,
        }
    }
}

/// A new value being built in a shadow key. Created by [`Atomic::replace`].
///
/// The key keeps its old value until [`commit`](Replacement::commit). Dropping the replacement aborts it, and deletes
/// the shadow key in the background.
pub struct Replacement {
    inner: Arc<Inner>,
}

struct Inner {
    base: Open,
    keys: [String; 2],
    kind: Kind,
    ttl: Vec<u8>,
    /// What has been added so far; `None` once it is committed or given up.
    size: tokio::sync::Mutex<Option<u64>>,
    /// There may be a shadow.
    begun: AtomicBool,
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
        let ttl = ttl.map(ttl_ms).transpose()?.unwrap_or_default();
        let base = self.base()?;
        let shadow = beside(key, &format!("shadow:{}", uuid::Uuid::new_v4().simple()));
        let (size, begun) = (tokio::sync::Mutex::new(Some(0)), AtomicBool::new(false));
        Ok(Replacement { inner: Arc::new(Inner { base, keys: [key.to_owned(), shadow], kind, ttl, size, begun }) })
    }
}

impl Replacement {
    /// The number of items that [`Replacement::add`] sends in one request.
    pub const BATCH: usize = CHUNK_PARTS / 2;

    /// Appends `parts` to the new value. Returns the number of items so far, or of bytes for a string.
    ///
    /// `parts` are chunks for a string, members for a list or set, alternating fields and values for a hash, and
    /// alternating members and scores for a sorted set.
    ///
    /// # Errors
    /// See [`Atomic`]. The outcome is always [not applied](Outcome::NotApplied), because the key still has its old
    /// value.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) is also returned if the shadow key is gone, because nothing was
    ///   added for a minute or the server evicted it.
    /// - [`Invalid`](crate::ErrorKind::Invalid): a pair is incomplete, or a score is not a number.
    ///
    /// After any error other than Invalid, the replacement can only be discarded, and further calls fail with Closed.
    ///
    /// # Cancel safety
    /// Dropping the future has the same effect as such an error.
    pub async fn add(&self, parts: Vec<Vec<u8>>) -> Result<u64> {
        let inner = self.here()?;
        let parts = inner.kind.checked(parts)?;
        runtime::run(Box::pin(async move { inner.add(parts).await })).await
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
        let inner = self.here()?;
        runtime::run(Box::pin(async move { inner.commit().await })).await
    }

    /// Aborts the replacement. The key keeps its value.
    pub async fn discard(&self) {
        let Ok(inner) = self.here() else { return };
        let work = runtime::run(Box::pin(async move {
            *inner.size.lock().await = None;
            inner.clear();
            Ok(())
        }));
        // Without a runtime there is no shadow either.
        let _ = work.await;
    }

    fn here(&self) -> Result<Arc<Inner>> {
        self.inner.base.check_process("the replacement was started")?;
        if self.inner.base.is_closed() {
            return Err(Error::new(ErrorKind::Closed, "the client is closed"));
        }
        Ok(self.inner.clone())
    }
}

impl fmt::Debug for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inner { keys, kind, .. } = &*self.inner;
        f.debug_struct("Replacement").field("key", &keys[0]).field("kind", kind).finish_non_exhaustive()
    }
}

impl Kind {
    /// The parts in the order of the server's command.
    fn checked(self, mut parts: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>> {
        if !parts.len().is_multiple_of(self.parts()) {
            return Err(Error::invalid("parts", parts.len(), format_args!("a {} takes pairs", self.name())));
        }
        if self == Kind::String {
            parts.retain(|piece| !piece.is_empty());
        }
        if self == Kind::SortedSet {
            for pair in parts.chunks_exact_mut(2) {
                let text = String::from_utf8_lossy(&pair[1]);
                if !text.parse::<f64>().is_ok_and(|score| !score.is_nan()) {
                    return Err(Error::invalid("score", format_args!("{text:?}"), "is not a number"));
                }
                pair.swap(0, 1);
            }
        }
        Ok(parts)
    }

    /// What goes out in one call: some of the parts, taken from the front.
    fn chunk(self, parts: &mut std::vec::IntoIter<Vec<u8>>) -> Vec<Vec<u8>> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while chunk.len() < CHUNK_PARTS && bytes < CHUNK_BYTES {
            let before = chunk.len();
            chunk.extend(parts.by_ref().take(self.parts()));
            if chunk.len() == before {
                break;
            }
            bytes += chunk[before..].iter().map(Vec::len).sum::<usize>();
        }
        // A string takes one piece at a time.
        if self == Kind::String && !chunk.is_empty() { vec![chunk.concat()] } else { chunk }
    }
}

impl Inner {
    async fn add(&self, parts: Vec<Vec<u8>>) -> Result<u64> {
        let mut size = self.size.lock().await;
        // What fails or is dropped in the middle can only be given up: a commit would swap in a part, or nothing.
        let mut now = size.take().ok_or_else(finished)?;
        let mut parts = parts.into_iter();
        let (_, count, fill) = self.kind.words();
        loop {
            let chunk = self.kind.chunk(&mut parts);
            if chunk.is_empty() {
                *size = Some(now);
                return Ok(now);
            }
            self.begun.store(true, Ordering::Release);
            let ttl = SHADOW_TTL.as_millis().to_string();
            let head = [ttl.as_str(), count, &now.to_string(), fill].map(|word| word.as_bytes().to_vec());
            let call = Call::once(&SHADOW_FILL, &[&self.keys[1]], head.into_iter().chain(chunk).collect());
            let reply = self.run(call).await.map_err(|error| error.with_outcome(Outcome::NotApplied))?;
            now = match (reply.code(), reply.number(1)) {
                (1, Some(size)) => size.unsigned_abs(),
                _ => return Err(self.lost()),
            };
        }
    }

    async fn commit(&self) -> Result<u64> {
        let mut state = self.size.lock().await;
        let size = state.ok_or_else(finished)?;
        let (kind, count, _) = self.kind.words();
        let args = [kind, count, &size.to_string()].map(|word| word.as_bytes().to_vec());
        let args = args.into_iter().chain([self.ttl.clone()]).collect();
        let nothing = format!("{}:nothing", self.keys[1]);
        let reply = self.run(Call::once(&SHADOW_SWAP, &[&self.keys[0], &self.keys[1], &nothing], args)).await;
        if reply.as_ref().is_err_and(|error| error.outcome() != Some(Outcome::NotApplied)) {
            // Once more it would find no shadow, and say that nothing was done.
            *state = None;
        }
        let reply = reply?;
        if reply.code() != 1 {
            return Err(self.lost());
        }
        *state = None;
        self.begun.store(false, Ordering::Release);
        Ok(size)
    }

    async fn run(&self, call: Call) -> Result<Reply> {
        let began = self.base.clock.now();
        let answer = link(&self.base).run(Arc::new(call)).await;
        answer.map_err(|failure| failed(&self.base, "replace", &self.keys, began, failure))
    }

    fn lost(&self) -> Error {
        let began = self.base.clock.now();
        let failure = BackendError::not_sent(format!("the shadow key {:?} expired or was evicted", self.keys[1]));
        failed(&self.base, "replace", &self.keys, began, failure)
    }

    /// Deletes the shadow, in the background.
    fn clear(&self) {
        if self.begun.swap(false, Ordering::AcqRel) {
            let call = Call::command("UNLINK", &[&self.keys[1]], vec![]);
            link(&self.base).settle(Arc::new(call), SHADOW_TTL);
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.base.lasts() {
            self.clear();
        }
    }
}

fn finished() -> Error {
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
        assert_eq!(Kind::SortedSet.checked(parts(&["a", "1.5"])).unwrap(), parts(&["1.5", "a"]));
        for (kind, bad) in [
            (Kind::Hash, parts(&["a"])),
            (Kind::SortedSet, parts(&["a", "1", "b"])),
            (Kind::SortedSet, parts(&["a", "x"])),
            (Kind::SortedSet, parts(&["a", "nan"])),
        ] {
            assert_eq!(kind.checked(bad).unwrap_err().kind(), ErrorKind::Invalid);
        }
    }

    #[test]
    fn chunks_keep_pairs_together_and_lose_nothing() {
        let all: Vec<Vec<u8>> = (0..5000).map(|i: u32| vec![b'x'; 1 + (i as usize * 7919) % 3000]).collect();
        for kind in Kind::ALL {
            let mut left = all.clone().into_iter();
            let chunks: Vec<_> = std::iter::from_fn(|| Some(kind.chunk(&mut left)).filter(|c| !c.is_empty())).collect();
            assert!(chunks.iter().all(|chunk| chunk.len().is_multiple_of(kind.parts()) && chunk.len() <= CHUNK_PARTS));
            assert!(
                chunks.len() > 5 && chunks.iter().all(|c| c.iter().map(Vec::len).sum::<usize>() < CHUNK_BYTES + 6000)
            );
            assert_eq!(chunks.concat().concat(), all.concat());
        }
    }
}
