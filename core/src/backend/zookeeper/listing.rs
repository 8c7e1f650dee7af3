//! Interprets the children of a lock's node as holders and waiters, and applies the admission rule to them.

use super::layout::{CURATOR_MARKER, HOLDER, KAZOO_MARKER, QUEUED};
use super::record::Stored;
use crate::backend::database::{admits, also_admitted, demand, queues_behind};
use std::collections::HashMap;

/// What precedes the sequence number in the nodes of Kazoo's and Curator's locks and read-write locks.
const FOREIGN_MARKERS: [&str; 4] = ["lock__", "lock-", "__READ__", "__WRIT__"];
const SEQUENCE_DIGITS: usize = 10;

/// The nodes of one contender.
#[derive(Clone, Default)]
pub(super) struct Entry {
    /// Empty for a contender of another library. That counts as a waiter for the whole lock, and holds it if it is first.
    pub token: String,
    /// The path of its holder node.
    pub holder: Option<String>,
    /// The paths of its queue nodes, oldest first.
    pub queued: Vec<String>,
    /// The sequence number of its first queue node.
    pub position: i64,
}

impl Entry {
    pub(super) fn nodes(&self) -> Vec<String> {
        self.holder.iter().chain(&self.queued).cloned().collect()
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.token.is_empty()
    }
}

/// A lock's contenders at one point in time.
#[derive(Clone)]
pub(super) struct Listing {
    /// The path of the lock's node.
    pub lock: String,
    /// The version of that node, or `None` if it does not exist.
    pub version: Option<i32>,
    /// Whether it has no children at all.
    pub is_unused: bool,
    /// In queue order.
    pub entries: Vec<Entry>,
    /// For a read-write lock, the value that has its last writer's fence.
    pub last_writer: Option<Stored>,
}

/// Returns the token and the sequence number of a queue node.
pub(super) fn parse_queued(name: &str) -> Option<(&str, i64)> {
    if let Some(rest) = name.strip_prefix(QUEUED)
        && let Some((token, number)) = rest.split_once(KAZOO_MARKER).or_else(|| rest.split_once(CURATOR_MARKER))
    {
        return Some((token, number.parse().ok()?));
    }
    let (start, number) = name.split_at_checked(name.len().checked_sub(SEQUENCE_DIGITS)?)?;
    // The counter is signed, and overflows.
    let (start, sign) = start.strip_suffix('-').filter(|it| it.ends_with(['_', '-'])).map_or((start, 1), |it| (it, -1));
    let is_contender = FOREIGN_MARKERS.iter().any(|marker| start.ends_with(marker));
    Some(("", sign * number.parse::<i64>().ok().filter(|_| is_contender)?))
}

impl Listing {
    pub(super) fn new(lock: String, version: Option<i32>, children: &[String]) -> Listing {
        let mut queued: Vec<_> = children.iter().filter_map(|name| Some((parse_queued(name)?, name))).collect();
        queued.sort_by_key(|((_, position), _)| *position);
        let (mut entries, mut index) = (Vec::new(), HashMap::new());
        let mut entry_of = |entries: &mut Vec<Entry>, name, token: &str, position| {
            *index.entry(name).or_insert_with(|| {
                entries.push(Entry { token: token.to_owned(), position, ..Entry::default() });
                entries.len() - 1
            })
        };
        for ((token, position), name) in queued {
            let at = entry_of(&mut entries, if token.is_empty() { name } else { token }, token, position);
            entries[at].queued.push(format!("{lock}/{name}"));
        }
        for name in children {
            // With `exact_keys`, a child may be another lock. Its name is no token.
            if let Some(token) =
                name.strip_prefix(HOLDER).filter(|it| crate::backend::mode::Mode::from_token(it).is_some())
            {
                let at = entry_of(&mut entries, token, token, 0);
                entries[at].holder = Some(format!("{lock}/{name}"));
            }
        }
        Listing { lock, version, is_unused: children.is_empty(), entries, last_writer: None }
    }

    pub(super) fn find(&self, token: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.token == token && !entry.is_foreign())
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.holder.is_some())
    }

    /// The contender of another library that holds the lock.
    pub(super) fn foreign_holder(&self) -> Option<&Entry> {
        self.entries.iter().find(|entry| !entry.queued.is_empty()).filter(|entry| entry.is_foreign())
    }

    fn earlier_waiters<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.entries.iter().take_while(move |entry| entry.token != token).filter(|entry| entry.holder.is_none())
    }

    /// The waiters that this token must not overtake.
    pub(super) fn waiters_ahead<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.earlier_waiters(token).filter(|entry| queues_behind(token, &entry.token))
    }

    /// The earlier waiters of a semaphore that are configured with fewer permits.
    pub(super) fn overtaken<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.earlier_waiters(token).filter(|entry| !queues_behind(token, &entry.token))
    }

    /// The waiters behind a newly admitted token that can be admitted too.
    pub(super) fn admitted_behind<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a str> {
        let taken = self.holders().chain(self.earlier_waiters(token)).map(|entry| demand(&entry.token).weight).sum();
        let rest = self.entries.iter().skip_while(move |entry| entry.token != token).filter(|it| it.holder.is_none());
        also_admitted(taken, rest.map(|entry| entry.token.as_str())).skip(1)
    }

    /// Applies the admission rule to a token that does not hold the lock.
    pub(super) fn admits(&self, token: &str) -> bool {
        admits(token, self.holders().chain(self.waiters_ahead(token)).map(|entry| entry.token.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(letter: &str, mode: &str) -> String {
        letter.repeat(73) + mode
    }

    fn listing(children: &[String]) -> Listing {
        Listing::new("/job".into(), Some(0), children)
    }

    #[test]
    fn other_libraries_queue_with_us_and_other_children_are_ignored() {
        let own = token("a", "");
        let ours = [format!("q_{own}-lock-0000000006"), format!("q_{own}__lock__0000000005")];
        let admits = |other: &str| listing(&[ours[0].clone(), other.to_owned(), ours[1].clone()]).admits(&own);
        for earlier in
            ["0f__lock__0000000004", "0f__rlock__0000000001", "_c_0f-lock-0000000004", "0f__lock__-2147483648"]
        {
            assert!(!admits(earlier), "{earlier}");
        }
        for other in ["0f__lock__0000000007", "_c_0f-lock-0000000007", "0000000001", "h_ouse", "größe", "q_"] {
            assert!(admits(other), "{other}");
        }
    }

    #[test]
    fn a_holder_counts_once_and_also_without_a_queue_node() {
        let [a, b, c] = ["a", "b", "c"].map(|letter| token(letter, "2"));
        let mut children =
            vec![format!("h_{a}"), format!("q_{a}__lock__0000000009"), format!("q_{b}__lock__0000000002")];
        assert!(listing(&children).admits(&b) && !listing(&children).admits(&c));
        children.push(format!("h_{c}"));
        assert!(!listing(&children).admits(&b));
        let larger = token("d", "3");
        assert!(listing(&children).admits(&larger) && listing(&children).overtaken(&larger).count() == 1);
    }
}
