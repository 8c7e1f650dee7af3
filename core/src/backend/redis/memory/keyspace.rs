//! An in-process server's data: keys and their expiry, subscriptions, and watched keys.

use super::resp::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A key's value.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs)]
pub enum Content {
    Text(Bytes),
    Hash(BTreeMap<Bytes, Bytes>),
    List(VecDeque<Bytes>),
    Set(BTreeSet<Bytes>),
    Sorted(BTreeMap<Bytes, f64>),
}

/// A key's value and expiry.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredKey {
    /// The value.
    pub content: Content,
    /// The last millisecond in which the key exists.
    pub expires_at_ms: Option<i64>,
}

/// The keys and channels of one server.
#[derive(Default)]
pub struct Keyspace {
    /// Includes expired keys until they are accessed.
    pub keys: BTreeMap<Bytes, StoredKey>,
    /// The server's time. The caller sets it before running a command.
    pub now_us: i64,
    /// The number of write commands so far.
    pub writes: u64,
    /// Whether the server is a replica.
    pub read_only: bool,
    /// Pairs of a channel and a subscribed connection.
    pub subscriptions: Vec<(Bytes, u64)>,
    /// Pairs of a channel and a message that has not been delivered yet.
    pub published: Vec<(Bytes, Bytes)>,
    /// Pairs of a watched key and its connection. The key becomes `None` once it is modified.
    pub(super) watched: Vec<(Option<Bytes>, u64)>,
}

impl Content {
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Content::Text(_) => "string",
            Content::Hash(_) => "hash",
            Content::List(_) => "list",
            Content::Set(_) => "set",
            Content::Sorted(_) => "zset",
        }
    }

    /// The number of bytes in a string, or of items in a collection.
    pub(super) fn size(&self) -> usize {
        match self {
            Content::Text(bytes) => bytes.len(),
            Content::Hash(fields) => fields.len(),
            Content::List(items) => items.len(),
            Content::Set(members) => members.len(),
            Content::Sorted(members) => members.len(),
        }
    }
}

/// Returns the members of a sorted set, ordered by score and then by name.
pub fn by_score(members: &BTreeMap<Bytes, f64>) -> Vec<(&Bytes, f64)> {
    let mut ranked: Vec<_> = members.iter().map(|(member, score)| (member, *score)).collect();
    ranked.sort_by(|a, b| a.1.total_cmp(&b.1));
    ranked
}

impl Keyspace {
    pub(super) fn now_ms(&self) -> i64 {
        self.now_us / 1000
    }

    /// Returns the key's entry, unless it has expired.
    pub fn get(&mut self, key: &[u8]) -> Option<&mut StoredKey> {
        if self.keys.get(key)?.expires_at_ms.is_some_and(|until| until < self.now_ms()) {
            self.keys.remove(key);
            self.mark_modified(key);
        }
        self.keys.get_mut(key)
    }

    /// Deletes the key and returns its entry.
    pub fn remove(&mut self, key: &[u8]) -> Option<StoredKey> {
        self.get(key)?;
        self.mark_modified(key);
        self.keys.remove(key)
    }

    pub(super) fn insert(&mut self, key: &[u8], entry: StoredKey) {
        self.mark_modified(key);
        self.keys.insert(key.to_vec(), entry);
    }

    pub(super) fn mark_modified(&mut self, key: &[u8]) {
        for (watched, _) in &mut self.watched {
            watched.take_if(|watched| watched == key);
        }
    }

    /// Deletes all expired keys, so that setting the clock back cannot revive them.
    pub fn remove_expired(&mut self) {
        for key in self.keys.keys().cloned().collect::<Vec<_>>() {
            self.get(&key);
        }
    }

    /// Returns the connections that are subscribed to a channel.
    pub fn subscribers<'a>(&'a self, channel: &'a [u8]) -> impl Iterator<Item = u64> + 'a {
        self.subscriptions.iter().filter(move |(name, _)| name == channel).map(|(_, connection)| *connection)
    }
}
