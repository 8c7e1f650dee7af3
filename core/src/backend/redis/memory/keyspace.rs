//! What a server in memory has: keys that run out by its clock, and who listens to or watches what.

use super::resp::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a key holds.
#[derive(Debug, Clone, PartialEq)]
pub enum Content {
    /// A string.
    Text(Bytes),
    /// Values by their fields.
    Hash(BTreeMap<Bytes, Bytes>),
    /// A list.
    List(VecDeque<Bytes>),
    /// A set.
    Set(BTreeSet<Bytes>),
    /// Scores by their members.
    Sorted(BTreeMap<Bytes, f64>),
}

/// A key's content, and its end.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// What it holds.
    pub content: Content,
    /// The last millisecond in which it is there.
    pub until_ms: Option<i64>,
}

/// See the module.
#[derive(Default)]
pub struct Space {
    /// Also those that have run out, until somebody asks for them.
    pub keys: BTreeMap<Bytes, Entry>,
    /// What its clock shows. Whoever runs a command sets it.
    pub now_us: i64,
    /// Commands so far that may have changed a key.
    pub writes: u64,
    /// It is a replica.
    pub read_only: bool,
    /// Each channel with a connection that listens to it.
    pub listeners: Vec<(Bytes, u64)>,
    /// Channels and messages that have not been passed on yet.
    pub published: Vec<(Bytes, Bytes)>,
    /// Each watched key with its connection; `None` in its place once it has changed.
    pub(crate) watched: Vec<(Option<Bytes>, u64)>,
}

impl Content {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Content::Text(_) => "string",
            Content::Hash(_) => "hash",
            Content::List(_) => "list",
            Content::Set(_) => "set",
            Content::Sorted(_) => "zset",
        }
    }

    /// Its bytes, or its items.
    pub(crate) fn size(&self) -> usize {
        match self {
            Content::Text(bytes) => bytes.len(),
            Content::Hash(fields) => fields.len(),
            Content::List(items) => items.len(),
            Content::Set(members) => members.len(),
            Content::Sorted(members) => members.len(),
        }
    }
}

/// The members of a sorted set, in its order.
pub fn ranked(members: &BTreeMap<Bytes, f64>) -> Vec<(&Bytes, f64)> {
    let mut ranked: Vec<_> = members.iter().map(|(member, score)| (member, *score)).collect();
    ranked.sort_by(|a, b| a.1.total_cmp(&b.1));
    ranked
}

impl Space {
    pub(crate) fn now_ms(&self) -> i64 {
        self.now_us / 1000
    }

    /// The key, if it is there now.
    pub fn get(&mut self, key: &[u8]) -> Option<&mut Entry> {
        if self.keys.get(key)?.until_ms.is_some_and(|until| until < self.now_ms()) {
            self.keys.remove(key);
            self.changed(key);
        }
        self.keys.get_mut(key)
    }

    /// Deletes the key; gives what it had.
    pub fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        self.get(key)?;
        self.changed(key);
        self.keys.remove(key)
    }

    pub(crate) fn put(&mut self, key: &[u8], entry: Entry) {
        self.changed(key);
        self.keys.insert(key.to_vec(), entry);
    }

    pub(crate) fn changed(&mut self, key: &[u8]) {
        for (watched, _) in &mut self.watched {
            watched.take_if(|watched| watched == key);
        }
    }

    /// Drops what has run out: a clock that is set back must not bring it up again.
    pub fn sweep(&mut self) {
        for key in self.keys.keys().cloned().collect::<Vec<_>>() {
            self.get(&key);
        }
    }

    /// The connections that listen to a channel.
    pub fn listening<'a>(&'a self, channel: &'a [u8]) -> impl Iterator<Item = u64> + 'a {
        self.listeners.iter().filter(move |(to, _)| to == channel).map(|(_, connection)| *connection)
    }
}
