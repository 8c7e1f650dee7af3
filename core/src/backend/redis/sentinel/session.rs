//! The connection to one sentinel, and the questions that are asked on it.

use super::tally::Named;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::reply::{Answer, read, text};
use crate::error::backend::BackendError;
use crate::net::url::Location;
use crate::runtime::executor::Task;
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for connecting to a sentinel and getting its answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
/// How often the list of peers is read while their number stays the same.
const LIST_PEERS_EVERY: Duration = Duration::from_secs(30);

/// What a sentinel answered.
pub(crate) struct Report {
    /// `None` if it does not know the primary.
    pub primary: Option<Named>,
    /// Its own ID, if it reports one.
    pub id: Option<String>,
    /// The other sentinels that watch the primary, if they were listed this time.
    pub peers: Option<Vec<Peer>>,
}

/// A sentinel, as another one announces it.
#[derive(Clone)]
pub(crate) struct Peer {
    pub place: Location,
    pub id: String,
}

/// Asks one sentinel repeatedly, and reconnects when necessary.
pub(crate) struct Session {
    pub route: Arc<Route>,
    /// The primary's name.
    name: String,
    open: Option<Open>,
}

struct Open {
    connection: MultiplexedConnection,
    /// Dropping the task closes the socket, even if a request is in flight.
    _driver: Task<()>,
    id: Option<String>,
    /// The sentinel's ACL denies SENTINEL MASTER.
    denies_details: bool,
    /// When the peers were last listed, and how many the sentinel counted then.
    listed: Option<(Instant, Option<String>)>,
}

impl Session {
    pub(crate) fn new(route: Arc<Route>, name: &str) -> Session {
        Session { route, name: name.to_owned(), open: None }
    }

    /// Asks for the primary. A connection that does not answer in time is closed, so the next question opens a new one.
    pub(crate) async fn ask(&mut self) -> Result<Report, BackendError> {
        let asked = async {
            if let Some(mut open) = self.open.take()
                && let Ok(report) = self.ask_on(&mut open).await
            {
                return Ok((open, report));
            }
            let (connection, driver) = self.route.dial_sentinel().await?;
            let driver = self.route.process.tasks.start(driver);
            let mut open = Open { connection, _driver: driver, id: None, denies_details: false, listed: None };
            let report = self.ask_on(&mut open).await?;
            Ok((open, report))
        };
        let timed_out = |_| Err(BackendError::not_sent(format!("no answer within {} ms", TIMEOUT.as_millis())));
        let (open, report) = timeout(TIMEOUT, asked).await.unwrap_or_else(timed_out)?;
        self.open = Some(open);
        Ok(report)
    }

    async fn ask_on(&self, open: &mut Open) -> Result<Report, BackendError> {
        let mut questions = Pipeline::with_capacity(3);
        questions.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(&self.name);
        if !open.denies_details {
            questions.cmd("SENTINEL").arg("MASTER").arg(&self.name);
        }
        if open.listed.is_none() {
            questions.cmd("SENTINEL").arg("MYID");
        }
        let mut replies = open.send(&questions).await?.into_iter();
        let place = self.read_address(replies.next().unwrap_or(Value::Nil))?;
        let details = if open.denies_details { None } else { replies.next() }.unwrap_or(Value::Nil);
        open.denies_details |= matches!(&details, Value::ServerError(error) if error.code() == "NOPERM");
        if let Some(id) = replies.next() {
            open.id = text(&id);
        }

        let count = field(&details, "num-other-sentinels");
        let is_current = |(at, counted): &(Instant, _)| at.elapsed() < LIST_PEERS_EVERY && *counted == count;
        let mut peers = None;
        if !open.listed.as_ref().is_some_and(is_current) {
            open.listed = Some((Instant::now(), count));
            // Without its ID, a sentinel that is known by two addresses would be counted twice.
            if open.id.is_some() && place.is_some() {
                peers = Some(self.list_peers(open).await?);
            }
        }
        let epoch = field(&details, "config-epoch").and_then(|epoch| epoch.parse().ok());
        Ok(Report { primary: place.map(|place| Named { place, epoch }), id: open.id.clone(), peers })
    }

    async fn list_peers(&self, open: &mut Open) -> Result<Vec<Peer>, BackendError> {
        let mut question = Pipeline::with_capacity(1);
        question.cmd("SENTINEL").arg("SENTINELS").arg(&self.name);
        let Some(Value::Array(peers)) = open.send(&question).await?.pop() else { return Ok(Vec::new()) };
        let peer = |peer| {
            Some(Peer { place: self.place(field(peer, "ip")?, &field(peer, "port")?)?, id: field(peer, "runid")? })
        };
        Ok(peers.iter().filter_map(peer).collect())
    }

    fn read_address(&self, reply: Value) -> Result<Option<Location>, BackendError> {
        let malformed = || BackendError::not_sent("the sentinel's reply is not an address");
        match read(Ok(reply)) {
            Answer::Value(Value::Nil) => Ok(None),
            Answer::Value(Value::Array(address)) => {
                let [host, port] = &address[..] else { return Err(malformed()) };
                let place = text(host).zip(text(port)).and_then(|(host, port)| self.place(host, &port));
                place.map(Some).ok_or_else(malformed)
            }
            Answer::Failed(failure) if failure.code == "NOAUTH" => Err(BackendError::refused(
                "a password is needed: set sentinel_user and sentinel_pass in the URL's query to log in to the sentinels",
            )),
            Answer::Failed(failure) if failure.cause.starts_with("unknown command") => {
                Err(BackendError::refused("the server is not a sentinel"))
            }
            Answer::Failed(failure) => Err(failure),
            _ => Err(malformed()),
        }
    }

    fn place(&self, host: String, port: &str) -> Option<Location> {
        Some(Location::Tcp { host, port: port.parse().ok()?, tls: self.route.address.tls() })
    }
}

impl Open {
    async fn send(&mut self, questions: &Pipeline) -> Result<Vec<Value>, BackendError> {
        let replies = self.connection.send_packed_commands(questions, 0, questions.len()).await;
        replies.map_err(|_| BackendError::not_sent("connection lost"))
    }
}

/// Returns a field of a flat list of names and values.
fn field(fields: &Value, name: &str) -> Option<String> {
    let Value::Array(fields) = fields else { return None };
    fields.chunks_exact(2).find(|pair| text(&pair[0]).as_deref() == Some(name)).and_then(|pair| text(&pair[1]))
}
