//! Where a primary is that sentinels know by its name.
//!
//! They are asked at every dial, and once a second as long as a connection lasts: after a failover the old primary may go on
//! taking writes for many seconds, and a lock that is given there is given twice.

use crate::servers::address::{Address, Place};
use crate::servers::answer::{Answer, Failure, read};
use crate::servers::dial::{Connection, Dialled, Route};
use crate::servers::tcp::first_of;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use redis::Value;
use redis::aio::MultiplexedConnection;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

const NO_CLUSTER: &str =
    "several hosts in one URL are the nodes of one cluster, and this server is in none: a quorum is a list of URLs";
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Limit for one round of questions.
const LIMIT: Duration = Duration::from_secs(2);
/// What is left for the other sentinels when one has answered.
const GRACE: Duration = Duration::from_millis(500);

/// What a link knows of its primary, or of the node of a cluster that it leads to.
#[derive(Default)]
pub(crate) struct Primary {
    /// The ways to the sentinels, or to the nodes.
    routes: OnceLock<Vec<Arc<Route>>>,
    /// The way to where it was at the last dial.
    route: watch::Sender<Option<Arc<Route>>>,
}

impl Route {
    /// The ways to these addresses: what is known of their names outlives a dial.
    fn ways(&self, addresses: &[Address]) -> &[Arc<Route>] {
        let way = |address: &Address| Arc::new(self.to(address.clone()));
        self.name.primary.routes.get_or_init(|| addresses.iter().map(way).collect())
    }

    /// A connection to the first of these nodes of a cluster that answers.
    pub(super) async fn dial_node(&self, nodes: &[Address]) -> Result<Dialled, Failure> {
        let attempts = self.ways(nodes).iter().map(|route| async move {
            let made = async {
                let mut made = route.dial_server().await?;
                let kind = made.kind().await?;
                if kind.cluster || kind.run.is_empty() { Ok(made) } else { Err(Failure::refused(NO_CLUSTER)) }
            };
            let made: Result<_, Failure> = made.await;
            let made = made.map_err(|f| Failure { cause: format!("{}: {}", route.address.place, f.cause), ..f })?;
            Ok((made, route.clone()))
        });
        let (made, route) = first_of(attempts).await?;
        self.name.primary.route.send_replace(Some(route));
        Ok(made)
    }

    /// A connection to the primary that these sentinels know by `name`. It ends when they name another one.
    pub(super) async fn dial_primary(&self, name: &str, sentinels: &[Address]) -> Result<Dialled, Failure> {
        let primary = &self.name.primary;
        let sentinels = self.ways(sentinels).iter().map(|route| Sentinel { route: route.clone(), connection: None });
        let mut sentinels = Sentinels { name: name.to_owned(), all: sentinels.collect() };
        let place = sentinels.ask().await?;
        let known = primary.route.borrow().clone().filter(|route| route.address.place == place);
        let route = known.unwrap_or_else(|| {
            let route = Arc::new(self.to(Address { place: place.clone(), ..self.address.clone() }));
            primary.route.send_replace(Some(route.clone()));
            route
        });
        let mut moved = Box::pin(sentinels.name_another(place.clone()));
        let made = tokio::select! {
            made = route.dial_writable() => made,
            // One that is frozen lets a dial wait.
            () = &mut moved => Err(Failure::not_sent("they name another one by now")),
        };
        let Dialled { connection, driver, protocol, round_trip } = made.map_err(|failure| Failure {
            cause: format!("the sentinels name {place}: {}", failure.cause),
            ..failure
        })?;
        let driver = Box::pin(async {
            tokio::select! {
                () = driver => {}
                () = moved => {}
            }
        });
        Ok(Dialled { connection, driver, protocol, round_trip })
    }

    /// A connection for one caller alone, to the primary to which the others go. It ends when they go to another one.
    pub(super) async fn dial_primary_apart(&self) -> Result<Connection, Failure> {
        let mut primary = self.name.primary.route.subscribe();
        let route = primary.borrow_and_update().clone();
        let route = route.ok_or_else(|| Failure::not_sent("it is not known yet where the server is"))?;
        let (connection, driver) = route.dial_server_apart().await?;
        let driver = Box::pin(async move {
            tokio::select! {
                () = driver => {}
                Ok(()) = primary.changed() => {}
            }
        });
        Ok((connection, driver))
    }

    /// A connection to a server that is no replica: until a failover is over, its new primary is one.
    async fn dial_writable(&self) -> Result<Dialled, Failure> {
        let mut made = self.dial_server().await?;
        // Who may not ask is told by the first write.
        if made.kind().await?.role == "slave" { Err(Failure::not_sent("it is a replica")) } else { Ok(made) }
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::SimpleString(text) => Some(text.clone()),
        _ => None,
    }
}

/// Why a call has failed, which may have been sent to a sentinel as if that were a server. Boxed, as calls seldom need it.
pub(super) fn recognised(connection: &mut MultiplexedConnection, failure: Failure) -> BoxFuture<'_, Failure> {
    Box::pin(async {
        if failure.cause.starts_with("unknown command")
            && let Ok(answer) = timeout(LIMIT, connection.send_packed_command(&redis::cmd("ROLE"))).await
            && let Answer::Value(Value::Array(about)) = read(answer)
            && about.first().and_then(text).as_deref() == Some("sentinel")
        {
            return unasked();
        }
        failure
    })
}

/// Why nothing can be asked of a sentinel as if it were a server.
pub(super) fn unasked() -> Failure {
    Failure::refused("this is a sentinel: write redis+sentinel://…/NAME")
}

/// Those that know one primary.
struct Sentinels {
    /// The primary's.
    name: String,
    all: Vec<Sentinel>,
}

struct Sentinel {
    route: Arc<Route>,
    connection: Option<MultiplexedConnection>,
}

/// What one of them says: where the primary is, if it knows one of that name.
type Said = Result<Option<Place>, Failure>;

impl Sentinels {
    /// Ends when they name another place than this.
    async fn name_another(mut self, place: Place) {
        loop {
            sleep(ASK_EVERY).await;
            if self.ask().await.is_ok_and(|named| named != place) {
                return;
            }
        }
    }

    /// What most say of those that answer: one that is cut off knows only the old primary.
    async fn ask(&mut self) -> Result<Place, Failure> {
        let Sentinels { name, all } = self;
        let name = name.as_str();
        let mut said: Vec<Said> = all.iter().map(|_| Err(Failure::not_sent("no answer"))).collect();
        let mut asked: FuturesUnordered<_> =
            all.iter_mut().enumerate().map(|(i, sentinel)| async move { (i, sentinel.ask(name).await) }).collect();
        let mut end = pin!(sleep(LIMIT));
        while most(&said, asked.len()).is_none() {
            let answer = tokio::select! {
                answer = asked.next() => answer,
                () = &mut end => None,
            };
            let Some((i, answer)) = answer else { break };
            if answer.is_ok() {
                let sooner = end.deadline().min(Instant::now() + GRACE);
                end.as_mut().reset(sooner);
            }
            said[i] = answer;
        }
        drop(asked);
        match most(&said, 0) {
            Some(Some(place)) => Ok(place.clone()),
            Some(None) => Err(Failure::refused(format!("the sentinels know no primary called {name:?}"))),
            None => {
                let for_good = said.iter().all(|said| said.as_ref().is_err_and(|failure| failure.for_good));
                let each = all.iter().zip(said).map(|(sentinel, said)| {
                    let at = &sentinel.route.address.place;
                    match said {
                        Ok(Some(place)) => format!("{at} names {place}"),
                        Ok(None) => format!("{at} knows no {name:?}"),
                        Err(failure) => format!("{at}: {}", failure.cause),
                    }
                });
                let cause = format!("the sentinels name no primary: {}", each.collect::<Vec<_>>().join("; "));
                Err(Failure { for_good, ..Failure::not_sent(cause) })
            }
        }
    }
}

/// What more than half say of those that have answered, or may yet.
fn most(said: &[Said], pending: usize) -> Option<&Option<Place>> {
    let answers: Vec<_> = said.iter().flatten().collect();
    let votes = |answer: &Option<Place>| answers.iter().filter(|other| **other == answer).count();
    answers.iter().copied().find(|answer| 2 * votes(answer) > answers.len() + pending)
}

impl Sentinel {
    async fn ask(&mut self, name: &str) -> Said {
        let mut question = redis::cmd("SENTINEL");
        question.arg("GET-MASTER-ADDR-BY-NAME").arg(name);
        if let Some(connection) = &mut self.connection {
            let answer = read(connection.send_packed_command(&question).await);
            if !matches!(answer, Answer::Broken) {
                return self.understood(answer);
            }
        }
        let (connection, driver) = self.route.dial_sentinel().await?;
        // It ends when the connection is dropped.
        self.route.process.spawn(driver);
        let connection = self.connection.insert(connection);
        let answer = read(connection.send_packed_command(&question).await);
        self.understood(answer)
    }

    fn understood(&self, answer: Answer) -> Said {
        match answer {
            Answer::Value(Value::Nil) => Ok(None),
            Answer::Value(Value::Array(place)) => {
                let place = match &place[..] {
                    [host, port] => text(host).zip(text(port).and_then(|port| port.parse().ok())),
                    _ => None,
                };
                let (host, port) = place.ok_or_else(|| Failure::not_sent("an answer that is no address"))?;
                Ok(Some(Place::Tcp { host, port, tls: self.route.address.tls() }))
            }
            Answer::Failed(failure) if failure.code == "NOAUTH" => Err(Failure::refused(
                "a password is needed: sentinel_user and sentinel_pass in the URL's query are for the sentinels",
            )),
            Answer::Failed(failure) if failure.cause.starts_with("unknown command") => {
                Err(Failure::refused("it is no sentinel"))
            }
            Answer::Failed(failure) => Err(failure),
            _ => Err(Failure::not_sent("the connection broke")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_most_of_those_say_that_answer() {
        let place = |port| Place::Tcp { host: "h".to_owned(), port, tls: false };
        let named = |port| Ok(Some(place(port)));
        let silent = || Err(Failure::not_sent("no answer"));
        for (said, pending, expected) in [
            (vec![named(1), named(2), named(2)], 0, Some(Some(2))),
            (vec![silent(), named(2), named(2)], 1, Some(Some(2))),
            // The third may yet agree with either.
            (vec![named(1), named(2), silent()], 1, None),
            (vec![named(1), silent(), silent()], 2, None),
            (vec![named(1), named(2), silent()], 0, None),
            (vec![named(1), silent(), silent()], 0, Some(Some(1))),
            (vec![Ok(None), Ok(None), named(1)], 0, Some(None)),
            (vec![silent(), silent()], 0, None),
        ] {
            let expected = expected.map(|port: Option<u16>| port.map(place));
            assert!(most(&said, pending) == expected.as_ref(), "{}, {pending}", said.len());
        }
    }
}
