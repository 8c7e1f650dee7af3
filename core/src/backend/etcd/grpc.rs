//! A client for etcd's API v3: transactions, leases and watches. The numbers are field numbers from its `rpc.proto` and `kv.proto`.

use super::leases::whole_seconds;
use super::protobuf::Message;
use super::transport::Transport;
use super::watches::{Watch, Watches};
use crate::backend::database::{Database, DbResult, Driver, Node};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(super) const NOT_FOUND: &str = "5";
const EXISTS: &str = "9";

/// A half-open range of keys. An empty end means only the start key.
pub(super) type KeyRange = Range<Vec<u8>>;

pub(super) fn single_key(key: impl AsRef<[u8]>) -> KeyRange {
    key.as_ref().to_vec()..vec![]
}

pub(super) fn with_prefix(prefix: &str) -> KeyRange {
    prefix.into()..[prefix.as_bytes(), &[0xff]].concat()
}

/// A key-value pair, as read from etcd.
#[derive(Clone, Default)]
pub(super) struct Entry {
    pub key: String,
    pub mod_revision: u64,
    pub value: Vec<u8>,
    pub lease: u64,
}

/// A transaction: conditions, and the operations that run if all of them hold.
#[derive(Default)]
pub(super) struct Txn(Message);

fn range(keys: &KeyRange) -> Message {
    let start = Message::default().with(1, &keys.start);
    if keys.end.is_empty() { start } else { start.with(2, &keys.end) }
}

impl Txn {
    /// Requires that the entry is unchanged since it was read. With a `mod_revision` of 0, requires that the key is missing.
    pub(super) fn if_unchanged(self, entry: &Entry) -> Txn {
        Txn(self.0.with(1, Message::default().with_number(2, 2).with(3, &entry.key).with_number(6, entry.mod_revision)))
    }

    /// Requires that no existing key in the range was written after `revision`.
    pub(super) fn if_unchanged_since(self, keys: &KeyRange, revision: u64) -> Txn {
        let compare = Message::default().with_number(1, 2).with_number(2, 2).with_number(6, revision + 1);
        Txn(self.0.with(1, compare.with(3, &keys.start).with(64, &keys.end)))
    }

    /// Requires that the range has no keys.
    pub(super) fn if_empty(self, keys: &KeyRange) -> Txn {
        self.if_unchanged_since(keys, 0)
    }

    /// Requires that the entry is unchanged, and that no other key in the range was written before it.
    pub(super) fn if_oldest(self, entry: &Entry, keys: &KeyRange) -> Txn {
        let compare = Message::default().with_number(1, 1).with_number(2, 2).with_number(6, entry.mod_revision - 1);
        Txn(self.if_unchanged(entry).0.with(1, compare.with(3, &keys.start).with(64, &keys.end)))
    }

    /// Requires that the key exists and that its value sorts strictly between the decimal forms of two numbers.
    pub(super) fn if_between(self, key: &str, above: u64, below: u64) -> Txn {
        let compare = |result, number: u64| {
            Message::default().with_number(1, result).with_number(2, 3).with(3, key).with(7, number.to_string())
        };
        Txn(self.0.with(1, compare(1, above)).with(1, compare(2, below)))
    }

    /// Runs a nested transaction, whose conditions affect only its own operations.
    pub(super) fn nest(self, inner: Txn) -> Txn {
        self.operation(4, inner.0)
    }

    /// Reads the range if a condition does not hold.
    pub(super) fn else_read(self, keys: &KeyRange) -> Txn {
        Txn(self.0.with(3, Message::default().with(1, range(keys))))
    }

    /// Reads the first key of a range, without its value.
    pub(super) fn list_first(self, keys: &KeyRange) -> Txn {
        self.operation(1, range(keys).with_number(3, 1).with_number(8, 1))
    }

    pub(super) fn read(self, keys: &KeyRange) -> Txn {
        self.operation(1, range(keys))
    }

    /// Reads keys without their values.
    pub(super) fn list(self, keys: &KeyRange) -> Txn {
        self.operation(1, range(keys).with_number(8, 1))
    }

    pub(super) fn put(self, key: &str, value: impl AsRef<[u8]>, lease: u64) -> Txn {
        self.operation(2, Message::default().with(1, key).with(2, value).with_number(3, lease))
    }

    pub(super) fn delete(self, key: &str) -> Txn {
        self.operation(3, range(&single_key(key)))
    }

    fn operation(self, kind: u64, request: Message) -> Txn {
        Txn(self.0.with(2, Message::default().with(kind, request)))
    }
}

pub(super) struct TxnResponse {
    pub succeeded: bool,
    pub revision: u64,
    /// The Raft term, which each election raises.
    pub term: u64,
    pub entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
pub(super) struct LeaseGrant {
    pub lease: u64,
    pub term: u64,
}

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Grpc {
    database: Arc<Database>,
    transport: Transport,
    watches: Arc<Watches>,
    revision: Arc<AtomicU64>,
}

impl Grpc {
    pub(super) async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(Grpc, Driver)> {
        let (transport, driver) = Transport::connect(database, node).await?;
        Ok((Grpc { database: database.clone(), transport, watches: Arc::default(), revision: Arc::default() }, driver))
    }

    /// The latest revision that this connection has seen.
    pub(super) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// A unary call whose response starts with a header.
    async fn call(&self, method: &str, request: Message) -> DbResult<Message> {
        let response = self.transport.call(method, request).await?;
        self.revision.fetch_max(response.message(1).number(3), Ordering::Relaxed);
        Ok(response)
    }

    pub(super) async fn run(&self, txn: Txn) -> DbResult<TxnResponse> {
        let response = self.call("KV/Txn", txn.0).await?;
        let entry = |kv: Message| Entry {
            key: String::from_utf8_lossy(&kv.message(1).0).into_owned(),
            mod_revision: kv.number(3),
            value: kv.message(5).0,
            lease: kv.number(6),
        };
        let entries =
            response.messages(3).flat_map(|op| op.message(1).messages(2).map(entry).collect::<Vec<_>>()).collect();
        let (header, succeeded) = (response.message(1), response.number(2) == 1);
        Ok(TxnResponse { succeeded, revision: header.number(3), term: header.number(4), entries })
    }

    /// Creates or renews the lease with this ID, so that it lasts for at least `ttl`. Returns the ID.
    pub(super) async fn grant(&self, lease: u64, ttl: Duration) -> DbResult<u64> {
        match self.request_lease(lease, ttl).await {
            Err(error) if error.code == EXISTS && self.renew(lease).await? >= ttl => Ok(lease),
            granted => Ok(granted?.number(2)),
        }
    }

    /// Creates a lease that lasts for at least `ttl`, with an ID that the server chooses.
    pub(super) async fn grant_any(&self, ttl: Duration) -> DbResult<LeaseGrant> {
        let response = self.request_lease(0, ttl).await?;
        Ok(LeaseGrant { lease: response.number(2), term: response.message(1).number(4) })
    }

    async fn request_lease(&self, lease: u64, ttl: Duration) -> DbResult<Message> {
        let seconds = whole_seconds(ttl).as_secs();
        self.call("Lease/LeaseGrant", Message::default().with_number(1, seconds).with_number(2, lease)).await
    }

    /// Renews a lease and returns its TTL, or zero if it has expired.
    pub(super) async fn renew(&self, lease: u64) -> DbResult<Duration> {
        // The gRPC proxy cancels a keep-alive stream that ends before it has answered.
        let mut stream = self.transport.open("Lease/LeaseKeepAlive").await?;
        stream.send(&Message::default().with_number(1, lease), false)?;
        let response = stream.next().await?;
        self.database.endpoint.process.spawn(stream.finish());
        Ok(seconds(response.number(3)))
    }

    /// Returns the time until a lease expires, rounded up.
    pub(super) async fn time_to_live(&self, lease: u64) -> DbResult<Duration> {
        let response = self.transport.call("Lease/LeaseTimeToLive", Message::default().with_number(1, lease)).await?;
        Ok(seconds(response.number(3).wrapping_add(1)).min(seconds(response.number(4))))
    }

    /// Revokes a lease, which deletes its keys.
    pub(super) async fn revoke(&self, lease: u64) -> DbResult<()> {
        match self.transport.call("Lease/LeaseRevoke", Message::default().with_number(1, lease)).await {
            Err(error) if error.code != NOT_FOUND => Err(error),
            _ => Ok(()),
        }
    }

    /// Watches `keys` for deletions after the returned revision. A watch from an earlier revision would be up to 100 ms late.
    pub(super) async fn watch(&self, keys: &KeyRange) -> DbResult<(u64, Watch)> {
        self.watches.create(&self.database, &self.transport, range(keys).with_number(5, 0)).await
    }
}

fn seconds(signed: u64) -> Duration {
    Duration::from_secs(signed.cast_signed().max(0).cast_unsigned())
}
