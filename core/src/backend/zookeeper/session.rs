//! The state of one connection, and its typed requests.
//!
//! A method that returns `impl DbFuture` sends its request when it is called, not when it is awaited.

use super::connection::{Connection, Reply, SessionKey, malformed};
use super::errors;
use super::layout::Layout;
use super::listing::Listing;
use super::protocol::{
    ANY_VERSION, Acl, Applied, BAD_VERSION, Conflict, GET_CHILDREN, GET_DATA, Identity, MULTI, NO_NODE, NODE_EXISTS,
    NOT_EMPTY, Reader, SYNC, Stat, Txn, Writer,
};
use super::record::Stored;
use super::registry::{ABANDONED_AFTER, Own, Registry};
use super::stamp::Base;
use super::turns::Turns;
use super::waiters::Waiters;
use crate::backend::database::{Contender, Database, DbFuture, DbResult, Node};
use crate::error::backend::BackendError;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sync::Locked;
use futures_util::TryFutureExt;
use futures_util::future::OptionFuture;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// What a client keeps from one connection to the next.
#[derive(Default)]
pub(super) struct ClientState {
    pub registry: Registry,
    /// The session to resume, and the ID of the connection that may close it.
    pub session: Mutex<(SessionKey, Option<u64>)>,
    /// Only the login that has the turn may resume the session.
    pub turns: Turns<Node>,
    /// For each lock that is being broken, the node of its holder from another library.
    pub foreign_holders: Mutex<HashMap<String, String>>,
    pub readers: Mutex<Readers>,
}

/// Remembers who may read each shared lock's node, and when that was read.
#[derive(Default)]
pub(super) struct Readers {
    pub by_lock: HashMap<String, (Instant, Vec<Identity>)>,
    pub has_warned: bool,
}

pub(crate) struct Session {
    pub(super) id: u64,
    pub(super) database: Arc<Database>,
    pub(super) client: Arc<ClientState>,
    pub(super) connection: Connection,
    pub(super) layout: Layout,
    pub(super) username: Option<String>,
    /// For new nodes.
    pub(super) acl: Mutex<Acl>,
    /// When the ACL was last read.
    pub(super) refreshed_at: Mutex<Instant>,
    pub(super) base: Mutex<Base>,
    /// The leader's time of this connection's last write, and when its reply arrived.
    pub(super) clock: Mutex<(u64, Moment)>,
    /// The node `election`. No connection outlives an election.
    pub(super) election: Mutex<Stat>,
    pub(super) waiters: Arc<Mutex<Waiters>>,
}

/// Ends the connection. The next login creates the nodes again.
pub(super) fn nodes_deleted() -> BackendError {
    BackendError::not_sent("quorlock's nodes have been deleted")
}

impl Session {
    /// Sends a request. The result is `None` if its node does not exist.
    pub(super) fn request<'a, T, F: FnOnce(&mut Reader) -> Option<T> + Send>(
        &'a self,
        operation: i32,
        body: Writer,
        read: F,
    ) -> impl DbFuture<Option<T>> + use<'a, T, F> {
        let reply = self.connection.send(operation, body);
        async move {
            match reply.await? {
                Reply { code: 0, body } => read(&mut Reader(&body))
                    .map(Some)
                    .ok_or_else(|| BackendError::outcome_unknown(malformed().to_string())),
                Reply { code: NO_NODE, .. } => Ok(None),
                Reply { code, .. } => Err(self.error(code)),
            }
        }
    }

    pub(super) fn get<'a>(&'a self, path: &str, watch: bool) -> impl DbFuture<Option<(Vec<u8>, Stat)>> + use<'a> {
        self.request(GET_DATA, Writer::default().bytes(path).flag(watch), read_data)
    }

    pub(super) fn get_record<'a>(&'a self, path: &str, watch: bool) -> impl DbFuture<Option<Stored>> + use<'a> {
        self.get(path, watch).map_ok(|node| node.map(|(data, stat)| Stored::new(&data, stat)))
    }

    pub(super) fn children<'a>(&'a self, path: &str) -> impl DbFuture<Option<(Vec<String>, Stat)>> + use<'a> {
        self.children_with_watch(path, false)
    }

    pub(super) fn children_with_watch<'a>(
        &'a self,
        path: &str,
        watch: bool,
    ) -> impl DbFuture<Option<(Vec<String>, Stat)>> + use<'a> {
        self.request(GET_CHILDREN, Writer::default().bytes(path).flag(watch), read_children)
    }

    /// Makes the reads that follow see everything that the leader has committed.
    pub(super) fn sync(&self) {
        drop(self.connection.send(SYNC, Writer::default().bytes(&self.layout.root)));
    }

    /// Reads the current contenders of a lock.
    pub(super) fn list<'a>(&'a self, key: &str) -> impl DbFuture<Listing> + use<'a> {
        self.sync();
        self.list_after_sync(key)
    }

    /// Like [`Session::list`], as of the caller's [`Session::sync`] or later.
    pub(super) fn list_after_sync<'a>(&'a self, key: &str) -> impl DbFuture<Listing> + use<'a> {
        let lock = self.layout.lock(key);
        let children = self.children(&lock);
        let last_writer = OptionFuture::from(self.layout.last_writer(key).map(|path| self.get_record(&path, false)));
        async move {
            let (children, version) = children.await?.map(|(names, stat)| (names, stat.version)).unzip();
            let last_writer = last_writer.await.transpose()?.flatten();
            Ok(Listing { last_writer, ..Listing::new(lock, version, &children.unwrap_or_default()) })
        }
    }

    /// Locks this client's record of a contender's nodes.
    pub(super) async fn own(&self, contender: Contender<'_>) -> Own<'_> {
        self.client.registry.lock(contender, self.layout.queue_nodes_size(contender.key, contender.token)).await
    }

    pub(super) fn txn(&self) -> Txn {
        Txn::new(self.acl.locked().clone())
    }

    /// The inner error means that a node is not as the transaction expected.
    pub(super) fn commit(&self, txn: Txn) -> impl DbFuture<Result<Applied, Conflict>> {
        let (body, read) = txn.finish();
        let reply = self.request(MULTI, body, read);
        async move {
            match reply.await?.ok_or_else(nodes_deleted)? {
                Ok(applied) => {
                    if applied.stat.zxid != 0 {
                        *self.clock.locked() = (applied.stat.modified_ms, SystemClock.now());
                    }
                    Ok(Ok(applied))
                }
                Err(conflict) if [NO_NODE, BAD_VERSION, NODE_EXISTS, NOT_EMPTY].contains(&conflict.code) => {
                    if conflict.path == self.layout.fence {
                        self.base.locked().seen_at = None;
                    }
                    Ok(Err(conflict))
                }
                Err(conflict) => Err(self.error(conflict.code)),
            }
        }
    }

    /// Awaits a transaction that creates nodes for `own`, and makes sure that they are deleted even if no reply arrives.
    pub(super) async fn creating<T>(own: &mut Own<'_>, commit: impl DbFuture<T>) -> DbResult<T> {
        own.keep_for(ABANDONED_AFTER);
        let was_in_doubt = std::mem::replace(&mut own.in_doubt, true);
        let result = commit.await;
        own.in_doubt = was_in_doubt || result.as_ref().is_err_and(|error| error.maybe_applied);
        result
    }

    /// Writes the node `clock`. That reads the leader's time, and proves that this server is part of a majority.
    pub(super) fn read_clock(&self) -> impl DbFuture<Stat> {
        let written = self.commit(self.txn().set(&self.layout.clock, "", ANY_VERSION));
        async { written.await?.map(|applied| applied.stat).map_err(|_| nodes_deleted()) }
    }

    /// Estimates the leader's time. The estimate is early by the time that the last write's reply took.
    pub(super) fn server_time_ms(&self) -> u64 {
        let (time_ms, seen_at) = *self.clock.locked();
        time_ms.saturating_add(SystemClock.now().since(seen_at).as_millis() as u64)
    }

    pub(super) fn remaining(&self, stored: &Stored) -> Duration {
        stored.remaining(self.server_time_ms(), &self.election.locked())
    }

    /// Describes a server's error code.
    pub(super) fn error(&self, code: i32) -> BackendError {
        errors::describe(code, &self.layout.root, self.username.as_deref())
    }
}

fn read_data(reply: &mut Reader) -> Option<(Vec<u8>, Stat)> {
    Some((reply.bytes()?.to_vec(), reply.stat()?))
}

fn read_children(reply: &mut Reader) -> Option<(Vec<String>, Stat)> {
    Some((reply.list(Reader::string)?, reply.stat()?))
}
