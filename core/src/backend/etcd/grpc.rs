//! A client for etcd's API v3: transactions, leases and watches.

use super::leases::whole_seconds;
use super::messages::{
    self, Compare, CompareResult, CompareTarget, DeleteRangeRequest, Empty, FilterType, KeyValue, LeaseGrantRequest,
    LeaseRequest, LeaseResponse, LeaseTimeToLiveResponse, Operand, Operation, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, SortOrder, SortTarget, StatusResponse, TxnRequest, WatchCreateRequest,
};
use super::transport::{Transport, not_etcd};
use super::watches::{Watch, Watches};
use crate::backend::database::{Database, DbResult, Driver, Node};
use crate::error::backend::BackendError;
use crate::runtime::wait_group::WaitGroup;
use crate::runtime::weak_map::WeakMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const NOT_FOUND: &str = "5";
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
pub(super) struct Txn(TxnRequest);

pub(super) fn range(keys: &KeyRange) -> RangeRequest {
    RangeRequest { key: keys.start.clone(), range_end: keys.end.clone(), ..RangeRequest::default() }
}

/// Reads the `limit` keys of a range that were written last, up to `revision` unless that is 0.
pub(super) fn latest(keys: &KeyRange, limit: usize, revision: u64) -> RangeRequest {
    let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Mod.into());
    RangeRequest { limit: limit as i64, sort_order, sort_target, max_mod_revision: revision, ..range(keys) }
}

impl Txn {
    /// Requires that the entry is unchanged since it was read. With a `mod_revision` of 0, requires that the key is missing.
    pub(super) fn if_unchanged(self, entry: &Entry) -> Txn {
        self.compare(&single_key(&entry.key), CompareResult::Equal, Operand::ModRevision(entry.mod_revision))
    }

    /// Requires that no existing key in the range was written after `revision`.
    pub(super) fn if_unchanged_since(self, keys: &KeyRange, revision: u64) -> Txn {
        self.compare(keys, CompareResult::Less, Operand::ModRevision(revision + 1))
    }

    /// Requires that the range has no keys.
    pub(super) fn if_empty(self, keys: &KeyRange) -> Txn {
        self.if_unchanged_since(keys, 0)
    }

    /// Requires that the entry is unchanged, and that no other key in the range was written before it.
    pub(super) fn if_oldest(self, entry: &Entry, keys: &KeyRange) -> Txn {
        self.if_unchanged(entry).compare(keys, CompareResult::Greater, Operand::ModRevision(entry.mod_revision - 1))
    }

    /// Requires that the key exists and that its value sorts strictly between the decimal forms of two numbers.
    pub(super) fn if_between(self, key: &str, above: u64, below: u64) -> Txn {
        let (key, decimal) = (single_key(key), |number: u64| Operand::Value(number.to_string().into()));
        self.compare(&key, CompareResult::Greater, decimal(above)).compare(&key, CompareResult::Less, decimal(below))
    }

    /// Runs a nested transaction, whose conditions affect only its own operations.
    pub(super) fn nest(self, inner: Txn) -> Txn {
        self.operation(Operation::Txn(inner.0))
    }

    /// Reads the range if a condition does not hold.
    pub(super) fn else_read(mut self, keys: RangeRequest) -> Txn {
        self.0.failure.push(RequestOp { request: Some(Operation::Range(keys)) });
        self
    }

    /// Reads the first key of a range, without its value and its lease.
    pub(super) fn list_first(self, keys: &KeyRange) -> Txn {
        self.operation(Operation::Range(RangeRequest { limit: 1, keys_only: true, ..range(keys) }))
    }

    pub(super) fn read(self, keys: &KeyRange) -> Txn {
        self.read_range(range(keys))
    }

    pub(super) fn read_range(self, keys: RangeRequest) -> Txn {
        self.operation(Operation::Range(keys))
    }

    /// Reads keys without their values. From etcd 3.7 on, their leases are omitted too.
    pub(super) fn list(self, keys: &KeyRange) -> Txn {
        self.operation(Operation::Range(RangeRequest { keys_only: true, ..range(keys) }))
    }

    pub(super) fn put(self, key: &str, value: impl AsRef<[u8]>, lease: u64) -> Txn {
        self.operation(Operation::Put(PutRequest { key: key.into(), value: value.as_ref().into(), lease }))
    }

    pub(super) fn delete(self, key: &str) -> Txn {
        self.operation(Operation::DeleteRange(DeleteRangeRequest { key: key.into() }))
    }

    fn compare(mut self, keys: &KeyRange, result: CompareResult, operand: Operand) -> Txn {
        let target = match operand {
            Operand::ModRevision(_) => CompareTarget::Mod,
            Operand::Value(_) => CompareTarget::Value,
        };
        self.0.compare.push(Compare {
            result: result.into(),
            target: target.into(),
            key: keys.start.clone(),
            target_union: Some(operand),
            range_end: keys.end.clone(),
        });
        self
    }

    fn operation(mut self, request: Operation) -> Txn {
        self.0.success.push(RequestOp { request: Some(request) });
        self
    }
}

pub(super) struct TxnResponse {
    pub succeeded: bool,
    pub revision: u64,
    /// The Raft term, which each election raises.
    pub term: u64,
    pub entries: Vec<Entry>,
    /// The number of keys in the ranges that were read, whatever their limits.
    pub count: u64,
}

#[derive(Clone, Copy)]
pub(super) struct LeaseGrant {
    pub lease: u64,
    pub term: u64,
}

pub(super) struct LeaseTime {
    /// Rounded down to whole seconds.
    pub remaining: Duration,
    /// The TTL that a keep-alive restarts.
    pub granted: Duration,
}

impl LeaseTime {
    /// The remaining time, rounded up.
    pub(super) fn rounded_up(self) -> Duration {
        (self.remaining + Duration::from_secs(1)).min(self.granted)
    }
}

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Grpc {
    database: Arc<Database>,
    transport: Transport,
    watches: Arc<Watches>,
    revision: Arc<AtomicU64>,
    term: Arc<AtomicU64>,
    /// For each lease, the keep-alive streams that have been answered and are still ending.
    ending_streams: Arc<WeakMap<WaitGroup>>,
}

impl Grpc {
    pub(super) async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(Grpc, Driver)> {
        let (transport, driver) = Transport::connect(database, node).await?;
        let (watches, revision, term, ending_streams) = Default::default();
        Ok((Grpc { database: database.clone(), transport, watches, revision, term, ending_streams }, driver))
    }

    /// The latest revision that this connection has seen.
    pub(super) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// The Raft term of this connection's last response, or 0 before the first.
    pub(super) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    /// Records the revision and the term of a response. A response without a header is malformed.
    fn observe(&self, header: Option<ResponseHeader>) -> DbResult<ResponseHeader> {
        let header = header.ok_or_else(not_etcd)?;
        self.revision.fetch_max(header.revision, Ordering::Relaxed);
        // Not the maximum: a cluster behind a proxy starts with a low term again when it is rebuilt.
        self.term.store(header.raft_term, Ordering::Relaxed);
        Ok(header)
    }

    pub(super) async fn run(&self, txn: Txn) -> DbResult<TxnResponse> {
        let messages::TxnResponse { header, succeeded, responses } = self.transport.call("KV/Txn", txn.0).await?;
        let ResponseHeader { revision, raft_term: term, .. } = self.observe(header)?;
        let entry = |KeyValue { key, mod_revision, value, lease }| Entry {
            key: String::from_utf8_lossy(&key).into_owned(),
            mod_revision,
            value,
            lease,
        };
        let count =
            responses.iter().flat_map(|op| &op.response_range).fold(0, |sum, range| range.count.saturating_add(sum));
        let entries = responses.into_iter().filter_map(|op| op.response_range).flat_map(|range| range.kvs);
        Ok(TxnResponse { succeeded, revision, term, entries: entries.map(entry).collect(), count })
    }

    /// Returns what the member reports without asking the others.
    pub(super) async fn status(&self) -> DbResult<StatusResponse> {
        self.transport.call("Maintenance/Status", Empty {}).await
    }

    pub(super) async fn count_members(&self) -> DbResult<usize> {
        let list: messages::MemberListResponse = self.transport.call("Cluster/MemberList", Empty {}).await?;
        Ok(list.members.len())
    }

    /// A gRPC proxy lists only itself, without an ID.
    pub(super) async fn is_alone(&self) -> DbResult<bool> {
        let list: messages::MemberListResponse = self.transport.call("Cluster/MemberList", Empty {}).await?;
        Ok(matches!(&list.members[..], [only] if only.id != 0))
    }

    /// Creates or renews the lease with this ID, so that it lasts for at least `ttl`. Returns the ID.
    pub(super) async fn grant(&self, lease: u64, ttl: Duration) -> DbResult<u64> {
        match self.request_lease(lease, ttl).await {
            Err(error) if error.code == EXISTS && self.renew(lease).await? >= ttl => Ok(lease),
            granted => Ok(granted?.lease),
        }
    }

    /// Creates a lease that lasts for at least `ttl`, with an ID that the server chooses.
    pub(super) async fn grant_any(&self, ttl: Duration) -> DbResult<LeaseGrant> {
        self.request_lease(0, ttl).await
    }

    async fn request_lease(&self, id: u64, ttl: Duration) -> DbResult<LeaseGrant> {
        let request = LeaseGrantRequest { ttl: whole_seconds(ttl).as_secs().cast_signed(), id };
        let response: LeaseResponse = self.transport.call("Lease/LeaseGrant", request).await?;
        Ok(LeaseGrant { lease: response.id, term: self.observe(response.header)?.raft_term })
    }

    /// Renews a lease and returns its TTL, or zero if it has expired.
    pub(super) async fn renew(&self, lease: u64) -> DbResult<Duration> {
        // While an answered stream for this lease is open, the gRPC proxy answers only after a third of the TTL.
        let ending = self.ending_streams.get_or_default(&lease.to_string());
        ending.wait().await;
        // The proxy also cancels a keep-alive stream that ends before it has answered.
        let mut stream = self.transport.open("Lease/LeaseKeepAlive").await?;
        stream.send(&LeaseRequest { id: lease }, false)?;
        let response: LeaseResponse = stream.next().await?;
        let guard = ending.enter();
        self.database.endpoint.process.spawn(async move {
            stream.finish().await;
            drop((guard, ending));
        });
        Ok(seconds(response.ttl))
    }

    /// Returns `None` if the lease has expired.
    pub(super) async fn lease_time(&self, lease: u64) -> DbResult<Option<LeaseTime>> {
        let LeaseTimeToLiveResponse { ttl, granted_ttl } =
            self.transport.call("Lease/LeaseTimeToLive", LeaseRequest { id: lease }).await?;
        Ok((ttl >= 0).then(|| LeaseTime { remaining: seconds(ttl), granted: seconds(granted_ttl) }))
    }

    /// Revokes a lease, which deletes its keys.
    pub(super) async fn revoke(&self, lease: u64) -> DbResult<()> {
        match self.transport.call::<Empty>("Lease/LeaseRevoke", LeaseRequest { id: lease }).await {
            Err(error) if !lacks_lease(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Watches `keys` for deletions after the returned revision. A watch from an earlier revision would be up to 100 ms late.
    pub(super) async fn watch(&self, keys: &KeyRange) -> DbResult<(u64, Watch)> {
        let (key, range_end, filters) = (keys.start.clone(), keys.end.clone(), vec![FilterType::NoPut.into()]);
        let request = WatchCreateRequest { key, range_end, filters, watch_id: 0 };
        self.watches.create(&self.database, &self.transport, request).await
    }
}

/// The gRPC proxy passes this error on without its code.
pub(super) fn lacks_lease(error: &BackendError) -> bool {
    error.code == NOT_FOUND || error.cause.contains("lease not found")
}

fn seconds(signed: i64) -> Duration {
    Duration::from_secs(signed.max(0).cast_unsigned())
}
