//! The paths of quorlock's nodes.
//!
//! ```text
//! CHROOT/quorlock/
//!   locks/KEY/h_TOKEN                 a holder node
//!   locks/KEY/q_TOKEN__lock__NUMBER   a queue node
//!   values/KEY                        a job's result, a client's registration, or another value with a TTL
//!   fence  clock  election  sweep     see the modules `stamp`, `session`, `record` and `sweep`
//! ```
//!
//! With `exact_keys`, an exclusive lock is at `CHROOT/NAME`. Its queue nodes have the names that Kazoo's lock recipe looks for. Each has a
//! twin for Curator's, `q_TOKEN-lock-NUMBER`, because no one name suits both. Each library ignores the other's form.

use crate::backend::mode::Mode;
use crate::options::ClientSettings;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::sync::Arc;

pub(super) const HOLDER: &str = "h_";
pub(super) const QUEUED: &str = "q_";
/// What precedes the sequence number in a queue node's name.
pub(super) const KAZOO_MARKER: &str = "__lock__";
pub(super) const CURATOR_MARKER: &str = "-lock-";

/// Escaped in a key, together with everything that is not ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b'/');

pub(super) struct Layout {
    settings: Arc<ClientSettings>,
    /// Empty, or a path without a trailing slash.
    chroot: String,
    pub root: String,
    pub locks: String,
    pub values: String,
    pub fence: String,
    pub clock: String,
    pub election: String,
    pub sweep: String,
}

impl Layout {
    /// `chroot` has no slash at either end.
    pub(super) fn new(chroot: &str, settings: Arc<ClientSettings>) -> Layout {
        let chroot = if chroot.is_empty() { String::new() } else { format!("/{chroot}") };
        let root = format!("{chroot}/quorlock");
        let [locks, values, fence, clock, election, sweep] =
            ["locks", "values", "fence", "clock", "election", "sweep"].map(|name| format!("{root}/{name}"));
        Layout { settings, chroot, root, locks, values, fence, clock, election, sweep }
    }

    /// The nodes that a login creates.
    pub(super) fn permanent_nodes(&self) -> [&str; 6] {
        [&self.locks, &self.values, &self.fence, &self.clock, &self.election, &self.sweep]
    }

    fn has_mode(&self, key: &str, mode: Mode) -> bool {
        let suffix = key.strip_prefix(&self.settings.prefix).and_then(|name| name.rsplit_once(':'));
        suffix.is_some_and(|(name, suffix)| name.contains('}') && Some(suffix) == mode.key_suffix())
    }

    /// Whether this lock is shared with other libraries.
    pub(super) fn is_exact(&self, key: &str) -> bool {
        self.settings.exact_keys && !Mode::KINDS.iter().any(|mode| self.has_mode(key, *mode))
    }

    /// The parent of a lock's contenders.
    pub(super) fn lock(&self, key: &str) -> String {
        if !self.is_exact(key) {
            return format!("{}/{}", self.locks, utf8_percent_encode(key, ESCAPED));
        }
        let path: String = key.split('/').filter(|part| !part.is_empty()).map(exact_part).collect();
        format!("{}{}", self.chroot, if path.is_empty() { "/%2F" } else { &path })
    }

    /// The space that a contender's queue nodes take in the server's log: each path with its sequence number and its length.
    pub(super) fn queue_nodes_size(&self, key: &str, token: &str) -> usize {
        (queue_node(&self.lock(key), token, KAZOO_MARKER).len() + 10 + 4) * if self.is_exact(key) { 2 } else { 1 }
    }

    pub(super) fn value(&self, key: &str) -> String {
        format!("{}/{}", self.values, utf8_percent_encode(key, ESCAPED))
    }

    /// The value that has the fence of a read-write lock's last writer. Other locks have none.
    pub(super) fn last_writer(&self, key: &str) -> Option<String> {
        self.has_mode(key, Mode::Write).then(|| self.value(&format!("{key}:fence")))
    }
}

/// Returns the key of a child of [`Layout::locks`].
pub(super) fn key_of(name: &str) -> String {
    percent_decode_str(name).decode_utf8_lossy().into_owned()
}

pub(super) fn holder_node(lock: &str, token: &str) -> String {
    format!("{lock}/{HOLDER}{token}")
}

/// The path of a queue node, without its sequence number.
pub(super) fn queue_node(lock: &str, token: &str, marker: &str) -> String {
    format!("{lock}/{QUEUED}{token}{marker}")
}

/// Returns `/PART`. Only what ZooKeeper forbids is escaped, so every path that another library can lock stays as it is.
fn exact_part(part: &str) -> String {
    let is_relative = matches!(part, "." | "..");
    let escape = |c: char| {
        if is_relative || !crate::net::url::is_valid_in_znode(c) {
            c.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect()
        } else {
            c.to_string()
        }
    };
    format!("/{}", part.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    fn layout(chroot: &str, exact_keys: bool) -> Layout {
        let options = ClientOptions { exact_keys: Some(exact_keys), ..Default::default() };
        Layout::new(chroot, Arc::new(options.resolve().unwrap()))
    }

    #[test]
    fn a_key_is_one_path_component() {
        let path = layout("apps/shop", false).lock("lock:{a/%ü\0}");
        assert_eq!(path, "/apps/shop/quorlock/locks/lock:{a%2F%25%C3%BC%00}");
        assert_eq!(key_of(path.rsplit('/').next().unwrap()), "lock:{a/%ü\0}");
    }

    #[test]
    fn exact_keys_use_the_name_as_a_path() {
        let table = [
            ("/locks/job", "/locks/job"),
            ("locks//größe 100%/", "/locks/größe 100%"),
            ("../🔒", "/%2E%2E/%F0%9F%94%92"),
            ("/", "/%2F"),
            ("lock:a:rw", "/lock:a:rw"),
            ("lock:{a}:rw", "/quorlock/locks/lock:{a}:rw"),
            ("lock:{a}:semaphore", "/quorlock/locks/lock:{a}:semaphore"),
        ];
        for (key, path) in table {
            assert_eq!(layout("", true).lock(key), path);
        }
    }
}
