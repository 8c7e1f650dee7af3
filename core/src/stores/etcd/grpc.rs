//! etcd's API v3, over HTTP/2: transactions, leases, watches. The numbers are those of the fields in its rpc.proto and kv.proto.

use super::protobuf::Message;
use crate::servers::answer::Failure;
use crate::stores::site::Site;
use crate::stores::store::{Answer, Driver};
use bytes::Bytes;
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use percent_encoding::percent_decode;
use std::ops::Range;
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
    pub read: Vec<Entry>,
}

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Grpc {
    requests: SendRequest<Bytes>,
    origin: String,
    login: Bytes,
}

/// The answers to one request.
pub(super) struct Answers {
    _request: SendStream<Bytes>,
    body: RecvStream,
    unread: Vec<u8>,
}

impl Grpc {
    pub(super) async fn connect(site: &Site, node: usize) -> Answer<(Grpc, Driver)> {
        let stream = site.encrypt(node, site.reach(node).await?, "h2").await?;
        let (requests, connection) = h2::client::handshake(stream).await.map_err(broken)?;
        let (driver, address) = (site.start(async { _ = connection.await }), &site.route.address);
        let origin = format!("{}://{}", if address.tls() { "https" } else { "http" }, site.url.nodes[node].place);
        let mut grpc = Grpc { requests, origin, login: Bytes::new() };
        if let Some(user) = &address.username {
            let login = Message::default().with(1, user).with(2, address.password.as_deref().unwrap_or_default());
            match grpc.call("Auth/Authenticate", login).await {
                Err(failure) if failure.cause.contains("not enabled") => {}
                answer => grpc.login = answer?.part(2).0.into(),
            }
        }
        Ok((grpc, Box::pin(async { _ = driver.await })))
    }

    /// `alone`: no more requests could follow.
    async fn send(&self, method: &str, message: Message, alone: bool) -> Answer<Answers> {
        // A member without a leader is to say so, and not to let us wait.
        let mut head = Request::post(format!("{}/etcdserverpb.{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("hasleader", "true");
        if !self.login.is_empty() {
            head = head.header("token", &self.login[..]);
        }
        let head = head.body(()).map_err(broken)?;
        let (response, mut request) =
            self.requests.clone().ready().await.map_err(broken)?.send_request(head, false).map_err(broken)?;
        request
            .send_data([&[0][..], &(message.0.len() as u32).to_be_bytes(), &message.0].concat().into(), alone)
            .map_err(broken)?;
        let response = response.await.map_err(broken)?;
        status(response.headers())?;
        Ok(Answers { _request: request, body: response.into_body(), unread: Vec::new() })
    }

    async fn call(&self, method: &str, message: Message) -> Answer<Message> {
        let mut answers = self.send(method, message, true).await?;
        let answer = answers.next().await?;
        // To its end, or the stream would be reset.
        let _ = answers.next().await;
        Ok(answer)
    }

    pub(super) async fn run(&self, txn: Txn) -> Answer<Done> {
        let answer = self.call("KV/Txn", txn.0).await?;
        let entry = |kv: Message| Entry {
            key: String::from_utf8_lossy(&kv.part(1).0).into_owned(),
            written: kv.number(3),
            value: kv.part(5).0,
            lease: kv.number(6),
        };
        let read = answer.parts(3).flat_map(|step| step.part(1).parts(2).map(entry).collect::<Vec<_>>()).collect();
        Ok(Done { held: answer.number(2) == 1, revision: answer.part(1).number(3), read })
    }

    /// A lease for at least `ttl` from now, with this number; with 0, any. Gives its number.
    pub(super) async fn grant(&self, lease: u64, ttl: Duration) -> Answer<u64> {
        let seconds = ttl.as_millis().div_ceil(1000) as u64;
        match self.call("Lease/LeaseGrant", Message::default().with_number(1, seconds).with_number(2, lease)).await {
            Err(failure) if failure.code == EXISTS && self.renew(lease).await? >= ttl => Ok(lease),
            granted => Ok(granted?.number(2)),
        }
    }

    /// Gives for how long from now on; zero if it has ended.
    pub(super) async fn renew(&self, lease: u64) -> Answer<Duration> {
        Ok(seconds(self.call("Lease/LeaseKeepAlive", Message::default().with_number(1, lease)).await?.number(3)))
    }

    /// How long it lasts, rounded up.
    pub(super) async fn left(&self, lease: u64) -> Answer<Duration> {
        let answer = self.call("Lease/LeaseTimeToLive", Message::default().with_number(1, lease)).await?;
        Ok(seconds(answer.number(3).wrapping_add(1)).min(seconds(answer.number(4))))
    }

    /// Ends it, and its keys with it.
    pub(super) async fn revoke(&self, lease: u64) -> Answer<()> {
        match self.call("Lease/LeaseRevoke", Message::default().with_number(1, lease)).await {
            Err(failure) if failure.code != NOT_FOUND => Err(failure),
            _ => Ok(()),
        }
    }

    /// Deletions among these keys, after the revision that this gives. A watch from an earlier one would be up to 100 ms late.
    pub(super) async fn watch(&self, keys: &Keys) -> Answer<(u64, Answers)> {
        let mut answers =
            self.send("Watch/Watch", Message::default().with(1, range(keys).with_number(5, 0)), false).await?;
        Ok((answers.next().await?.part(1).number(3), answers))
    }
}

impl Answers {
    pub(super) async fn next(&mut self) -> Answer<Message> {
        loop {
            if let [_, a, b, c, d, ref rest @ ..] = self.unread[..]
                && let Some(message) = rest.get(..u32::from_be_bytes([a, b, c, d]) as usize).map(<[u8]>::to_vec)
            {
                self.unread.drain(..5 + message.len());
                return Ok(Message(message));
            }
            let Some(more) = self.body.data().await.transpose().map_err(broken)? else {
                self.body.trailers().await.map_err(broken)?.iter().try_for_each(status)?;
                return Err(broken("it does not answer as etcd does"));
            };
            self.body.flow_control().release_capacity(more.len()).map_err(broken)?;
            self.unread.extend(more);
        }
    }
}

fn seconds(signed: u64) -> Duration {
    Duration::from_secs(signed.cast_signed().max(0).cast_unsigned())
}

fn broken(error: impl ToString) -> Failure {
    Failure::unanswered(error.to_string())
}

fn status(headers: &HeaderMap) -> Answer<()> {
    let header =
        |name| percent_decode(headers.get(name).map_or(b"", |value| value.as_bytes())).decode_utf8_lossy().into_owned();
    let (code, cause) = (header("grpc-status"), header("grpc-message"));
    match &*code {
        "" | "0" => Ok(()),
        // This member has no leader, or the login has run out: all begins anew.
        _ if matches!(&*code, "14" | "16") || cause.contains("is old") => Err(broken(cause)),
        // The login, rights.
        "3" | "7" => Err(Failure { code, ..Failure::refused(cause) }),
        _ => Err(Failure { code, ..broken(cause) }),
    }
}
