//! With `exact_keys`, lets those who may read a lock's node read its queue nodes too.
//!
//! Kazoo and Curator wait by reading the queue node ahead of theirs, and their users may have no permissions on quorlock's own nodes. They
//! get only the read permission, and none on a holder node.

use super::protocol::{Acl, GET_ACL, Identity, Reader, Writer};
use super::session::Session;
use crate::backend::database::DbResult;
use crate::error::mask::masked;
use crate::runtime::events;
use crate::runtime::sync::Locked;
use std::time::Duration;
use tokio::time::Instant;

/// How long a change of an ACL may go unnoticed by a new contender.
pub(super) const MAX_ACL_AGE: Duration = Duration::from_secs(10);
/// The readers of more locks than this are not remembered.
const MAX_REMEMBERED: usize = 4096;
const READ: i32 = 1;

impl Session {
    /// Returns the ACL for a lock's queue nodes.
    pub(super) async fn queue_acl(&self, key: &str) -> DbResult<Acl> {
        let readers = self.readers_of(key).await?;
        let own = self.acl.locked().clone();
        let mut entries = Reader(&own);
        let Some(count) = entries.int().filter(|_| !readers.is_empty()) else { return Ok(own) };
        let acl = Writer::default().int(count + readers.len() as i32).raw(entries.0);
        Ok(readers.iter().fold(acl, |acl, (scheme, id)| acl.int(READ).bytes(scheme).bytes(id)).0.into())
    }

    /// Returns who may read a lock's node, if it exists and is shared with other libraries.
    pub(super) async fn readers_of(&self, key: &str) -> DbResult<Vec<Identity>> {
        if !self.layout.is_exact(key) {
            return Ok(Vec::new());
        }
        let lock = self.layout.lock(key);
        if let Some((_, known)) =
            self.client.readers.locked().by_lock.get(&lock).filter(|(at, _)| at.elapsed() < MAX_ACL_AGE)
        {
            return Ok(known.clone());
        }
        let read = |reply: &mut Reader| reply.list(|entry| Some((entry.int()?, (entry.string()?, entry.string()?))));
        let Some(entries) = self.request(GET_ACL, Writer::default().bytes(&lock), read).await? else {
            return Ok(Vec::new());
        };
        // The server hides the hashes from a user without the admin permission. That user's own locks work all the same.
        let (hidden, visible): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .filter_map(|(permissions, identity)| (permissions & READ != 0).then_some(identity))
            .partition(|(scheme, id)| scheme == "digest" && id.ends_with(":x"));
        let mut readers = self.client.readers.locked();
        if !visible.iter().any(|(scheme, _)| scheme == "world")
            && hidden.iter().any(|(_, id)| id.strip_suffix(":x") != self.username.as_deref())
            && !std::mem::replace(&mut readers.has_warned, true)
        {
            events::warn!(
                path = masked(&lock),
                "cannot copy the ACL of a shared lock, so other users may get NoAuth while they wait for it: give this client's \
                 user the admin permission on the lock's path"
            );
        }
        if readers.by_lock.len() >= MAX_REMEMBERED {
            readers.by_lock.clear();
        }
        readers.by_lock.insert(lock, (Instant::now(), visible.clone()));
        Ok(visible)
    }
}
