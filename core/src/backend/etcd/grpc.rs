//! etcd's API v3, over HTTP/2: transactions, leases, watches. The numbers are those of the fields in its rpc.proto and kv.proto.

use super::protobuf::Message;
use super::transport::Transport;
use super::watches::{Watch, Watches};
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Driver};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const NOT_FOUND: &str = "5";
const EXISTS: &str = "9";

/// From one key to before another.
pub(super) type Keys = Range<Vec<u8>>;

/// This key alone.
pub(super) fn only(key: impl AsRef<[u8]>) -> Keys {
    key.as_ref().to_vec()..vec![]
}

/// All that begin so.
pub(super) fn behind(prefix: &str) -> Keys {
    prefix.into()..[prefix.as_bytes(), &[0xff]].concat()
}

/// A key, as it was read.
#[derive(Clone, Default)]
pub(super) struct Entry {
    pub key: String,
    /// The revision at which it was written.
    pub written: u64,
    pub value: Vec<u8>,
    pub lease: u64,
}

/// Conditions, and what is done if all of them hold.
#[derive(Default)]
pub(super) struct Txn(Message);

fn range(keys: &Keys) -> Message {
    let start = Message::default().with(1, &keys.start);
    if keys.end.is_empty() { start } else { start.with(2, &keys.end) }
}

impl Txn {
    /// It is as it was read; or still missing, if it was never written.
    pub(super) fn if_still(self, entry: &Entry) -> Txn {
        Txn(self.0.with(1, Message::default().with_number(2, 2).with(3, &entry.key).with_number(6, entry.written)))
    }

    /// None of those that are there was written after this revision.
    pub(super) fn if_none_since(self, keys: &Keys, revision: u64) -> Txn {
        let less = Message::default().with_number(1, 2).with_number(2, 2).with_number(6, revision + 1);
        Txn(self.0.with(1, less.with(3, &keys.start).with(64, &keys.end)))
    }

    pub(super) fn read(self, keys: &Keys) -> Txn {
        self.then(1, range(keys))
    }

    /// Reads them without their values.
    pub(super) fn list(self, keys: &Keys) -> Txn {
        self.then(1, range(keys).with_number(8, 1))
    }

    pub(super) fn put(self, key: &str, value: impl AsRef<[u8]>, lease: u64) -> Txn {
        self.then(2, Message::default().with(1, key).with(2, value).with_number(3, lease))
    }

    pub(super) fn delete(self, key: &str) -> Txn {
        self.then(3, range(&only(key)))
    }

    fn then(self, kind: u64, request: Message) -> Txn {
        Txn(self.0.with(2, Message::default().with(kind, request)))
    }
}

/// What came of a transaction.
pub(super) struct Done {
    pub held: bool,
    pub revision: u64,
    /// The Raft term, which each election raises.
    pub term: u64,
    pub read: Vec<Entry>,
}

/// A new lease.
#[derive(Clone, Copy)]
pub(super) struct Granted {
    pub lease: u64,
    pub term: u64,
}

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Grpc {
    site: Arc<Database>,
    transport: Transport,
    watches: Arc<Watches>,
}

impl Grpc {
    pub(super) async fn connect(site: &Arc<Database>, node: usize) -> Answer<(Grpc, Driver)> {
        let (transport, driver) = Transport::connect(site, node).await?;
        Ok((Grpc { site: site.clone(), transport, watches: Arc::default() }, driver))
    }

    pub(super) async fn run(&self, txn: Txn) -> Answer<Done> {
        let answer = self.transport.call("KV/Txn", txn.0).await?;
        let entry = |kv: Message| Entry {
            key: String::from_utf8_lossy(&kv.part(1).0).into_owned(),
            written: kv.number(3),
            value: kv.part(5).0,
            lease: kv.number(6),
        };
        let read = answer.parts(3).flat_map(|step| step.part(1).parts(2).map(entry).collect::<Vec<_>>()).collect();
        Ok(Done {
            held: answer.number(2) == 1,
            revision: answer.part(1).number(3),
            term: answer.part(1).number(4),
            read,
        })
    }

    /// A lease for at least `ttl` from now, with this number. Returns the number.
    pub(super) async fn grant(&self, lease: u64, ttl: Duration) -> Answer<u64> {
        match self.request_lease(lease, ttl).await {
            Err(failure) if failure.code == EXISTS && self.renew(lease).await? >= ttl => Ok(lease),
            granted => Ok(granted?.number(2)),
        }
    }

    /// A lease with any number, for at least `ttl` from now.
    pub(super) async fn grant_any(&self, ttl: Duration) -> Answer<Granted> {
        let answer = self.request_lease(0, ttl).await?;
        Ok(Granted { lease: answer.number(2), term: answer.part(1).number(4) })
    }

    async fn request_lease(&self, lease: u64, ttl: Duration) -> Answer<Message> {
        let seconds = ttl.as_millis().div_ceil(1000) as u64;
        self.transport.call("Lease/LeaseGrant", Message::default().with_number(1, seconds).with_number(2, lease)).await
    }

    /// Gives for how long from now on; zero if it has ended.
    pub(super) async fn renew(&self, lease: u64) -> Answer<Duration> {
        // The gRPC proxy cancels a keep-alive stream that ends before it has answered.
        let mut exchange = self.transport.open("Lease/LeaseKeepAlive").await?;
        exchange.send(&Message::default().with_number(1, lease), false)?;
        let answer = exchange.next().await?;
        self.site.route.process.spawn(exchange.finish());
        Ok(seconds(answer.number(3)))
    }

    /// How long it lasts, rounded up.
    pub(super) async fn left(&self, lease: u64) -> Answer<Duration> {
        let answer = self.transport.call("Lease/LeaseTimeToLive", Message::default().with_number(1, lease)).await?;
        Ok(seconds(answer.number(3).wrapping_add(1)).min(seconds(answer.number(4))))
    }

    /// Ends it, and its keys with it.
    pub(super) async fn revoke(&self, lease: u64) -> Answer<()> {
        match self.transport.call("Lease/LeaseRevoke", Message::default().with_number(1, lease)).await {
            Err(failure) if failure.code != NOT_FOUND => Err(failure),
            _ => Ok(()),
        }
    }

    /// Deletions among these keys, after the revision that this gives. A watch from an earlier one would be up to 100 ms late.
    pub(super) async fn watch(&self, keys: &Keys) -> Answer<(u64, Watch)> {
        self.watches.create(&self.site, &self.transport, range(keys).with_number(5, 0)).await
    }
}

fn seconds(signed: u64) -> Duration {
    Duration::from_secs(signed.cast_signed().max(0).cast_unsigned())
}
