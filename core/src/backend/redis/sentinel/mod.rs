//! Finding the primary that sentinels know by its name.
//!
//! The sentinels are asked at every dial, and once a second as long as the connection lasts. After a failover the old primary may accept
//! writes for many seconds, and a lock granted there is granted twice.

mod roster;
mod session;
mod tally;

use crate::backend::redis::connection::dial::{Dialled, Route};
use crate::backend::redis::reply::{Answer, read, text};
use crate::error::backend::BackendError;
use crate::net::url::{Address, Location};
use crate::runtime::sync::Locked;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use redis::Value;
use redis::aio::MultiplexedConnection;
use roster::Roster;
use session::{Report, Session, TIMEOUT};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const ASK_EVERY: Duration = Duration::from_secs(1);
/// The interval for a learned sentinel that does not answer. Sentinels announce a dead peer until they are reset.
const ASK_DORMANT_EVERY: Duration = Duration::from_secs(10);

/// The sentinels that one link knows.
#[derive(Default, Clone)]
pub(crate) struct Sentinels(Arc<Mutex<Roster>>);

impl Sentinels {
    fn roster(&self) -> MutexGuard<'_, Roster> {
        self.0.locked()
    }
}

impl Route {
    /// Connects to the primary that these sentinels know by `name`. The connection ends when they name another one.
    pub(crate) async fn dial_primary(&self, name: &str, sentinels: &[Address]) -> Result<Dialled, BackendError> {
        self.sentinels.roster().restart(self.host_routes(sentinels));
        let mut watch = Watch::new(name, self.sentinels.clone());
        let place = watch.primary().await?;
        let route = self.hosts.current().filter(|route| route.address.place == place).unwrap_or_else(|| {
            let route = Arc::new(self.to(Address { place: place.clone(), ..self.address.clone() }));
            self.hosts.set_current(route.clone());
            route
        });
        let mut moved = Box::pin(watch.until_moved_from(place.clone()));
        let made = tokio::select! {
            made = route.dial_writable() => made,
            // A frozen primary keeps the dial waiting.
            () = &mut moved => Err(BackendError::not_sent("the primary changed while connecting")),
        };
        let Dialled { connection, driver, protocol, round_trip } = made.map_err(|failure| BackendError {
            cause: format!("the sentinels report the primary at {place}: {}", failure.cause),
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

    /// Connects to a server unless it is a replica, which a new primary still is until the failover ends.
    async fn dial_writable(&self) -> Result<Dialled, BackendError> {
        let mut made = self.dial_server().await?;
        // A user who may not run INFO finds out at the first write.
        if made.kind().await?.role == "slave" {
            Err(BackendError::not_sent("the server is a replica"))
        } else {
            Ok(made)
        }
    }
}

/// Improves the failure of a call that was sent to a sentinel as if it were a server. Boxed, because calls rarely need it.
pub(crate) fn recognised(connection: &mut MultiplexedConnection, failure: BackendError) -> BoxFuture<'_, BackendError> {
    Box::pin(async {
        if failure.cause.starts_with("unknown command")
            && let Ok(answer) = timeout(TIMEOUT, connection.send_packed_command(&redis::cmd("ROLE"))).await
            && let Answer::Value(Value::Array(about)) = read(answer)
            && about.first().and_then(text).as_deref() == Some("sentinel")
        {
            return unasked();
        }
        failure
    })
}

/// The failure for a URL that leads to a sentinel instead of a server.
pub(crate) fn unasked() -> BackendError {
    BackendError::refused("the server is a sentinel: write redis+sentinel://…/NAME")
}

/// Polls every known sentinel, each at its own pace, so that a slow one delays no other.
struct Watch {
    /// The primary's name.
    name: String,
    sentinels: Sentinels,
    /// The sentinels that have a question in `questions`.
    polled: Vec<Arc<Route>>,
    questions: FuturesUnordered<BoxFuture<'static, (Session, Result<Report, BackendError>)>>,
}

impl Watch {
    fn new(name: &str, sentinels: Sentinels) -> Watch {
        Watch { name: name.to_owned(), sentinels, polled: Vec::new(), questions: FuturesUnordered::new() }
    }

    /// Waits until the sentinels agree on a primary, or all have answered or timed out.
    async fn primary(&mut self) -> Result<Location, BackendError> {
        loop {
            if let Some(place) = self.next_decision().await {
                return Ok(place);
            }
            if let Some(failure) = self.sentinels.roster().failure(&self.name) {
                return Err(failure);
            }
        }
    }

    /// Waits until the sentinels agree on a primary other than `place`.
    async fn until_moved_from(mut self, place: Location) {
        while !self.next_decision().await.is_some_and(|named| named != place) {}
    }

    /// Waits for one more answer, and returns the primary if the answers settle it.
    async fn next_decision(&mut self) -> Option<Location> {
        let known: Vec<_> = self.sentinels.roster().routes().cloned().collect();
        for route in known {
            if !self.polled.iter().any(|polled| Arc::ptr_eq(polled, &route)) {
                self.polled.push(route.clone());
                self.ask(Session::new(route, &self.name), None);
            }
        }
        let (session, answer) = self.questions.next().await?;
        let mut roster = self.sentinels.roster();
        roster.record(&session.route, answer);
        let decision = roster.decide();
        if roster.routes().any(|route| Arc::ptr_eq(route, &session.route)) {
            let pause = if roster.is_dormant(&session.route) { ASK_DORMANT_EVERY } else { ASK_EVERY };
            self.ask(session, Some(pause));
        } else {
            self.polled.retain(|route| !Arc::ptr_eq(route, &session.route));
        }
        decision
    }

    fn ask(&self, mut session: Session, after: Option<Duration>) {
        self.questions.push(Box::pin(async move {
            if let Some(pause) = after {
                sleep(pause).await;
            }
            let answer = session.ask().await;
            (session, answer)
        }));
    }
}
