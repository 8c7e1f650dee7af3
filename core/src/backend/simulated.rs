//! A database for the simulation, so that it runs the layer which all databases share. Its server is `tests/sim/src/database`.
//!
//! A request is a list of strings, and so is its reply. A connection answers in order. As on PostgreSQL, waiters need a second one.

use crate::backend::database::{
    Attempt, Contender, Database, DatabaseSession, DbResult, Driver, HolderEntry, Node, Snapshot, busy, demand,
    grace_period,
};
use crate::backend::redis::memory::parts::{Bytes, Reply, parse_commands};
use crate::backend::reply::{AcquireReply, Busy};
use crate::error::backend::BackendError;
use futures_util::FutureExt;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// With `IS_CONSENSUS`, it has the traits of etcd instead of PostgreSQL's.
pub(crate) struct Simulated<const IS_CONSENSUS: bool>(Arc<Database>, Node, Connection, OnceLock<Option<Instant>>);

struct Connection(mpsc::UnboundedSender<(Bytes, oneshot::Sender<Vec<Bytes>>)>);

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn number(word: &[u8]) -> u64 {
    text(word).parse().expect("a number")
}

/// Sends a request whose arguments are formatted, and then any that are bytes.
macro_rules! call {
    ($connection:expr, $($word:expr),* $(; $bytes:expr)?) => {
        $connection.call(vec![$(Reply::text($word.to_string()),)* $(Reply::text($bytes))?]).await
    };
}

impl Connection {
    async fn open(database: &Arc<Database>, node: Node) -> DbResult<(Connection, Driver)> {
        let (mut stream, (sender, mut requests)) = (database.open_stream(node).await?, mpsc::unbounded_channel());
        let (connection, notifier) = (Connection(sender), database.clone());
        let driver = database.start(
            async move {
                let (mut received, mut callers) = (Bytes::new(), VecDeque::new());
                loop {
                    tokio::select! {
                        biased;
                        read = stream.read_buf(&mut received) => read.ok().filter(|count| *count > 0).map(drop)?,
                        request = requests.recv() => {
                            let (bytes, caller) = request?;
                            callers.push_back(caller);
                            stream.write_all(&bytes).await.ok()?;
                        }
                    }
                    for reply in parse_commands(&mut received) {
                        match &reply[0][..] {
                            b"WAKE" => notifier.wake(&text(&reply[1]), number(&reply[2])),
                            _ => drop(callers.pop_front()?.send(reply)),
                        }
                    }
                }
            }
            .map(|_: Option<()>| ()),
        );
        Ok((connection, Box::pin(async { _ = driver.await })))
    }

    /// Also returns the server's ID.
    async fn log_in(database: &Arc<Database>, node: Node) -> DbResult<(Connection, Driver, String)> {
        let (connection, driver) = Connection::open(database, node).await?;
        let id = text(&call!(connection, "LOGIN")?[0]);
        Ok((connection, driver, id))
    }

    async fn call(&self, words: Vec<Reply>) -> DbResult<Vec<Bytes>> {
        let (mut bytes, (caller, reply)) = (Bytes::new(), oneshot::channel());
        Reply::List(words).write(&mut bytes);
        let _ = self.0.send((bytes, caller));
        let mut reply = reply.await.map_err(|_| BackendError::outcome_unknown("connection lost"))?;
        match &*text(&reply.remove(0)) {
            "OK" => Ok(reply),
            // The connection cannot be used for locks.
            "FATAL" => Err(BackendError::outcome_unknown(text(&reply[0]))),
            code => Err(BackendError {
                code: code.into(),
                permanent: code == "REFUSED",
                ..BackendError::not_sent(text(&reply[0]))
            }),
        }
    }
}

impl<const IS_CONSENSUS: bool> Simulated<IS_CONSENSUS> {
    fn window(&self) -> u128 {
        self.0.setup.settings.claim_window.as_micros()
    }
}

impl<const IS_CONSENSUS: bool> DatabaseSession for Simulated<IS_CONSENSUS> {
    const HAS_EQUAL_NODES: bool = IS_CONSENSUS;
    const LEAVES_ATOMICALLY: bool = !IS_CONSENSUS;
    const IS_PIPELINED: bool = !IS_CONSENSUS;
    const HAS_DURABLE_RELEASES: bool = false;

    async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(Self, Driver)> {
        let (connection, driver, _) = Connection::log_in(database, node).await?;
        Ok((Simulated(database.clone(), node, connection, OnceLock::new()), driver))
    }

    async fn listen(&self) -> DbResult<Driver> {
        let (listener, driver, _) =
            self.0.backoff(self.1).attempt_optional(Connection::log_in(&self.0, self.1)).await?;
        call!(listener, "SUBSCRIBE", self.0.client())?;
        Ok(Box::pin(driver.map(|()| drop(listener))))
    }

    fn promoted_at(&self) -> Option<Instant> {
        *self.3.get()?
    }

    async fn server_id(&self) -> DbResult<Option<String>> {
        Ok(Some(text(&call!(self.2, "IDENTIFY")?[0])))
    }

    async fn server_id_at(&self, node: Node) -> DbResult<Option<String>> {
        Ok(Some(self.0.backoff(node).attempt_optional(Connection::log_in(&self.0, node)).await?.2))
    }

    async fn is_responsive(&self) -> bool {
        // On the session's connection, the request would wait behind the slow one.
        let ping = async {
            let (connection, _driver) = Connection::open(&self.0, self.1).await?;
            call!(connection, "PING")
        };
        IS_CONSENSUS && ping.await.is_ok()
    }

    /// It takes two round trips, so a release could overtake it.
    async fn acquire(
        &self,
        Attempt { contender, ttl, label, ticket, leaves, .. }: Attempt<'_>,
    ) -> DbResult<AcquireReply> {
        let (Contender { key, token }, demand) = (contender, demand(contender.token));
        let queues = ticket.map_or(if leaves { -2 } else { -1 }, u64::cast_signed);
        if IS_CONSENSUS || self.3.get().is_some() {
            call!(self.2, "PING")?;
        } else {
            let age_us = number(&call!(self.2, "PROMOTION")?[0]);
            self.3.get_or_init(|| grace_period::promoted_at(age_us.cast_signed()));
        }
        let reply = call!(self.2, "ACQUIRE", key, token, self.window(), ttl.as_micros(), demand.weight, demand.capacity, queues; label)?;
        Ok(match reply.iter().map(|word| number(word)).collect::<Vec<_>>()[..] {
            [ahead, assigned, retry_in, was_queued] => {
                let busy = busy(ticket.and(Some(ahead)), assigned, Duration::from_micros(retry_in));
                AcquireReply::Busy(Busy { was_queued: was_queued == 1, ..busy })
            }
            ref granted => AcquireReply::granted(granted[0]),
        })
    }

    async fn extend(&self, Contender { key, token }: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        Ok(call!(self.2, "EXTEND", key, token, self.window(), ttl.as_micros(), fence)?[0] == b"1")
    }

    async fn release(&self, Contender { key, token }: Contender<'_>, delay: Duration) -> DbResult<bool> {
        Ok(call!(self.2, "RELEASE", key, token, self.window(), delay.as_micros())?[0] == b"1")
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        let weight = demand(new_token).weight;
        Ok(call!(self.2, "ADOPT", old.key, new_token, self.window(), ttl.as_micros(), weight, old.token)?[0] == b"1")
    }

    async fn next_fence(&self, key: &str) -> DbResult<u64> {
        Ok(number(&call!(self.2, "NEXT_FENCE", key, "", self.window())?[0]))
    }

    async fn evict(&self, key: &str, fence: u64) -> DbResult<()> {
        call!(self.2, "FORCE_RELEASE", key, "", self.window(), fence).map(drop)
    }

    async fn inspect(&self, key: &str) -> DbResult<Snapshot> {
        let reply = call!(self.2, "INSPECT", key)?;
        let mut snapshot = Snapshot { last_fence: Some(number(&reply[0])), ..Snapshot::default() };
        for row in reply[1..].chunks(4) {
            let (token, remaining, label) = (text(&row[0]), Duration::from_micros(number(&row[2])), row[3].clone());
            match number(&row[1]) {
                0 => snapshot.waiters.push(token),
                fence => snapshot.holders.push(HolderEntry { token, fence, remaining, label }),
            }
        }
        Ok(snapshot)
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        let (lock, token) = if_held.map_or(("", ""), |holder| (holder.key, holder.token));
        Ok(call!(self.2, "WRITE", key, lock, token, ttl.as_micros(); value)?[0] == b"1")
    }

    async fn read(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        Ok(self.read_with_time(key).await?.0)
    }

    async fn read_with_time(&self, key: &str) -> DbResult<(Option<Vec<u8>>, u64)> {
        let reply = call!(self.2, "READ", key)?;
        Ok((reply.get(1).cloned(), number(&reply[0])))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        Ok(call!(self.2, "SCAN", prefix)?.iter().map(|key| text(key)).collect())
    }

    async fn scan_values(&self, prefix: &str, _suffix: &str) -> DbResult<Vec<String>> {
        self.scan(prefix).await
    }
}
