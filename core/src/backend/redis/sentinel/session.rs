//! The connection to one sentinel, and the queries that are sent on it.

use super::tally::Primary;
use crate::backend::redis::{connection::Connector, errors::Outcome, info::has_flag, reply::text};
use crate::error::backend::{BackendError, Reason};
use crate::net::url::Location;
use crate::runtime::executor::Task;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};
use std::collections::BTreeSet;
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for a sentinel's answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How often the list of peers is read while their number stays the same.
const LIST_PEERS_EVERY: Duration = Duration::from_secs(30);

/// What a sentinel answered.
pub(super) struct Report {
    /// `None` if it does not know the primary.
    pub primary: Option<Primary>,
    /// For how long it has named that primary, if it reports that. The sentinel that leads a failover does not, until the failover is over.
    pub named_for: Option<Duration>,
    /// How many replicas it knows, which it could promote, if it reports that.
    pub replicas: Option<u32>,
    /// How long the primary may be silent before it counts as down, if it reports that.
    pub down_after: Option<Duration>,
    pub contact: Contact,
    /// Its own ID, if it reports one.
    pub id: Option<String>,
    /// How many other sentinels it knows, if it reports that.
    pub peer_count: Option<usize>,
    /// The other sentinels that watch the primary, if they were listed this time.
    pub peers: Option<Vec<AnnouncedSentinel>>,
    /// The addresses of the replicas that it never promotes, if it was asked for them and may list them.
    pub unpromotable: BTreeSet<String>,
}

/// A sentinel's contact with the primary that it names, or with a peer. The default is that of a sentinel which does not report it.
#[derive(Clone, Copy, Default)]
pub(super) struct Contact {
    /// When it reported this, and for how long it had had no answer then.
    silence: Option<(Instant, Duration)>,
    /// Its connection is closed, or it takes the other side to be down.
    is_lost: bool,
    /// It has begun to replace the primary.
    pub fails_over: bool,
}

/// A sentinel, as another one announces it.
#[derive(Clone)]
pub(super) struct AnnouncedSentinel {
    pub location: Location,
    pub id: String,
    pub contact: Contact,
}

/// Queries one sentinel repeatedly, and reconnects when necessary.
pub(super) struct SentinelSession {
    pub connector: Arc<Connector>,
    /// The primary's name.
    name: String,
    /// Whether each query also lists the replicas.
    pub lists_replicas: bool,
    open: Option<OpenConnection>,
}

struct OpenConnection {
    connection: MultiplexedConnection,
    /// Dropping the task closes the socket, even if a request is in flight.
    _driver: Task<()>,
    id: Option<String>,
    /// The sentinel's ACL denies SENTINEL MASTER.
    denies_details: bool,
    /// When the peers were last listed, and how many the sentinel counted then.
    listed: Option<(Instant, Option<String>)>,
}

impl SentinelSession {
    pub(super) fn new(connector: Arc<Connector>, name: &str) -> SentinelSession {
        SentinelSession { connector, name: name.to_owned(), lists_replicas: false, open: None }
    }

    /// Makes the next query list the peers.
    pub(super) fn forget_peers(&mut self) {
        self.open.iter_mut().for_each(|open| open.listed = None);
    }

    /// Asks for the primary. One name may have the addresses of several sentinels, so this passes over those that do not know it.
    pub(super) async fn query(&mut self) -> Result<Report, BackendError> {
        let mut report = self.query_one().await?;
        for _ in 1..self.connector.address_count() {
            if report.primary.is_none() {
                self.connector.prefer_other_addresses();
                self.open = None;
                report = self.query_one().await?;
            }
        }
        Ok(report)
    }

    /// A connection that does not answer in time is closed, so the next query opens a new one.
    async fn query_one(&mut self) -> Result<Report, BackendError> {
        if let Some(open) = self.open.take()
            && let Ok(report) = self.query_in_time(open).await?
        {
            return Ok(report);
        }
        // A sentinel without a password would count a failed login at each address check.
        let mut was_open = self.connector.is_open.load(Ordering::Relaxed);
        loop {
            // Connecting has timeouts of its own, after which the next attempt uses another address of the name.
            let ((connection, driver), is_open) = self.connector.connect_sentinel(was_open).await?;
            let driver = self.connector.process.executor.spawn(driver);
            let open = OpenConnection { connection, _driver: driver, id: None, denies_details: false, listed: None };
            let report = self.query_in_time(open).await?;
            self.connector.is_open.store(is_open && report.is_ok(), Ordering::Relaxed);
            if !std::mem::take(&mut was_open) || !report.as_ref().is_err_and(|error| error.permanent) {
                return report;
            }
        }
    }

    /// Keeps the connection if the query succeeds. The outer error is a timeout.
    async fn query_in_time(&mut self, mut open: OpenConnection) -> Result<Result<Report, BackendError>, BackendError> {
        let timed_out = |_| BackendError::not_sent(format!("no answer within {} ms", TIMEOUT.as_millis()));
        let report = timeout(TIMEOUT, self.query_on(&mut open)).await.map_err(timed_out)?;
        self.open = report.is_ok().then_some(open);
        Ok(report)
    }

    async fn query_on(&self, open: &mut OpenConnection) -> Result<Report, BackendError> {
        let mut commands = Pipeline::with_capacity(3);
        commands.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(&self.name);
        if !open.denies_details {
            commands.cmd("SENTINEL").arg("MASTER").arg(&self.name);
        }
        if open.listed.is_none() {
            commands.cmd("SENTINEL").arg("MYID");
        }
        if self.lists_replicas {
            commands.cmd("SENTINEL").arg("REPLICAS").arg(&self.name);
        }
        let mut replies = open.send(&commands).await?.into_iter();
        let unpromotable =
            self.lists_replicas.then(|| replies.next_back()).flatten().map(unpromotable).unwrap_or_default();
        let location = self.read_address(replies.next().unwrap_or(Value::Nil))?;
        let details = if open.denies_details { None } else { replies.next() }.unwrap_or(Value::Nil);
        open.denies_details |= matches!(&details, Value::ServerError(error) if error.code() == "NOPERM");
        if let Some(id) = replies.next() {
            open.id = text(&id);
        }

        let count = field(&details, "num-other-sentinels");
        let peer_count = count.as_ref().and_then(|count| count.parse().ok());
        let is_current = |(at, counted): &(Instant, _)| at.elapsed() < LIST_PEERS_EVERY && *counted == count;
        let mut peers = None;
        if !open.listed.as_ref().is_some_and(is_current) {
            open.listed = Some((Instant::now(), count));
            // Without its ID, a sentinel that is known by two addresses would be counted twice.
            if open.id.is_some() && location.is_some() {
                peers = Some(self.list_peers(open).await?);
            }
        }
        let epoch = field(&details, "config-epoch").and_then(|epoch| epoch.parse().ok());
        let named_for = location.as_ref().and_then(|location| self.named_for(location, &details));
        let primary = location.map(|location| Primary { location, epoch });
        let replicas = field(&details, "num-slaves").map(|count| count.parse().unwrap_or(1));
        let down_after =
            field(&details, "down-after-milliseconds").and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
        let contact = if named_for.is_some() { Contact::of(&details) } else { Contact::default() };
        Ok(Report {
            primary,
            named_for,
            replicas,
            down_after,
            contact,
            id: open.id.clone(),
            peer_count,
            peers,
            unpromotable,
        })
    }

    /// A sentinel resets the role's age when it switches to a new primary. During its own failover, `details` still describe the old one.
    fn named_for(&self, location: &Location, details: &Value) -> Option<Duration> {
        let described = self.tcp_location(field(details, "ip")?, &field(details, "port")?)?;
        let age_ms = field(details, "role-reported-time")?.parse().ok()?;
        (described == *location).then(|| Duration::from_millis(age_ms))
    }

    async fn list_peers(&self, open: &mut OpenConnection) -> Result<Vec<AnnouncedSentinel>, BackendError> {
        let mut command = Pipeline::with_capacity(1);
        command.cmd("SENTINEL").arg("SENTINELS").arg(&self.name);
        let Some(Value::Array(peers)) = open.send(&command).await?.pop() else { return Ok(Vec::new()) };
        let peer = |peer| {
            Some(AnnouncedSentinel {
                location: self.tcp_location(field(peer, "ip")?, &field(peer, "port")?)?,
                id: field(peer, "runid")?,
                contact: Contact::of(peer),
            })
        };
        Ok(peers.iter().filter_map(peer).collect())
    }

    fn read_address(&self, reply: Value) -> Result<Option<Location>, BackendError> {
        let malformed = || BackendError::not_sent("the sentinel's reply is not an address");
        match Outcome::of(Ok(reply)) {
            Outcome::Value(Value::Nil) => Ok(None),
            Outcome::Value(Value::Array(address)) => {
                let [host, port] = &address[..] else { return Err(malformed()) };
                let location = text(host).zip(text(port)).and_then(|(host, port)| self.tcp_location(host, &port));
                location.map(Some).ok_or_else(malformed)
            }
            Outcome::Failed(error) if error.code == "NOAUTH" => Err(BackendError::refused(
                "a password is needed: set sentinel_user and sentinel_pass in the URL's query to log in to the sentinels",
            ).because(Reason::LoginFailed)),
            Outcome::Failed(error) if error.cause.starts_with("unknown command") => {
                Err(BackendError::refused("the server is not a sentinel"))
            }
            Outcome::Failed(error) => Err(error),
            _ => Err(malformed()),
        }
    }

    fn tcp_location(&self, host: String, port: &str) -> Option<Location> {
        Some(Location::Tcp { host, port: port.parse().ok()?, tls: self.connector.address.uses_tls() })
    }
}

impl Contact {
    /// Whether it is connected, and has had an answer less than `silence` before it was `asked`.
    pub(super) fn is_intact(&self, asked: Instant, silence: Duration) -> bool {
        !self.is_lost && self.silence.is_none_or(|(reported, own)| reported + silence > asked + own)
    }

    fn of(details: &Value) -> Contact {
        let flags = field(details, "flags").unwrap_or_default();
        let silence_ms = field(details, "last-ok-ping-reply").and_then(|ms| ms.parse().ok());
        Contact {
            silence: silence_ms.map(|ms| (Instant::now(), Duration::from_millis(ms))),
            is_lost: has_flag(&flags, "disconnected") || has_flag(&flags, "s_down"),
            fails_over: has_flag(&flags, "failover_in_progress"),
        }
    }
}

impl OpenConnection {
    async fn send(&mut self, commands: &Pipeline) -> Result<Vec<Value>, BackendError> {
        let replies = self.connection.send_packed_commands(commands, 0, commands.len()).await;
        replies.map_err(|_| BackendError::not_sent("connection lost"))
    }
}

/// Improves the error of a call that was sent to a sentinel as if it were a data server. Boxed, because calls rarely need it.
pub(crate) fn detect_sentinel(
    connection: &mut MultiplexedConnection,
    error: BackendError,
) -> BoxFuture<'_, BackendError> {
    Box::pin(async {
        if error.cause.starts_with("unknown command")
            && let Ok(Ok(Value::Array(role))) =
                timeout(TIMEOUT, connection.send_packed_command(&redis::cmd("ROLE"))).await
            && role.first().and_then(text).as_deref() == Some("sentinel")
        {
            return not_a_data_server();
        }
        error
    })
}

pub(crate) fn not_a_data_server() -> BackendError {
    BackendError::refused("the server is a sentinel: write redis+sentinel://…/NAME")
}

/// Returns the addresses of the replicas with `replica-priority 0` in a reply to SENTINEL REPLICAS.
fn unpromotable(reply: Value) -> BTreeSet<String> {
    let Value::Array(replicas) = reply else { return BTreeSet::new() };
    let barred = replicas.iter().filter(|replica| field(replica, "slave-priority").as_deref() == Some("0"));
    barred.filter_map(|replica| Some(format!("{}:{}", field(replica, "ip")?, field(replica, "port")?))).collect()
}

/// Returns a field of a flat list of names and values.
fn field(fields: &Value, name: &str) -> Option<String> {
    let Value::Array(fields) = fields else { return None };
    fields.as_chunks().0.iter().find(|[key, _]| text(key).as_deref() == Some(name)).and_then(|[_, value]| text(value))
}
