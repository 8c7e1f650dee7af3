//! The FIFO queue of waiters on MySQL.
//!
//! Waiters block in `GET_LOCK` on the lock's *queue lock*, each on a connection of its own. The waiter that holds the queue lock is first.
//! It polls the row until the lock is free, and no other client acquires it meanwhile. If the first waiter freezes, or dies with its socket
//! open, the server closes its idle session and the next waiter becomes first. If that fails, another client acquires the lock after
//! `claim_window`, and switches the row to a new queue lock by incrementing the column `bell`.

use super::connection::{Connection, hex};
use super::pool::Pool;
use super::schema::{NOW, QUEUE_LOCK};
use crate::backend::database::{Contender, Database, DbResult};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use futures_util::future::join;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

/// At most this many waiters of a client have a connection. By default, a server allows 151 in total.
const MAX_CONNECTIONS: usize = 8;
/// The polling interval of waiters without a connection, and of all waiters on a server without `GET_LOCK`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first waiter's polling interval is a tenth of the time that it has been first, within these bounds.
const HEAD_POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// The shortest `wait_timeout` of a waiter's session, in seconds.
const MIN_IDLE_SECONDS: u64 = 2;
/// How long an unused connection is kept for the next waiter. It must be well below `MIN_IDLE_SECONDS`.
const SPARE_TTL: Duration = Duration::from_secs(1);
/// How long a call waits for its waiter to leave the queue. After that it leaves in the background.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(250);
/// How many times a blocked `GET_LOCK` is interrupted, and the wait after each. The first interrupt may arrive before the statement starts.
const INTERRUPTS: (usize, Duration) = (10, Duration::from_millis(100));
/// A waiter that has left frees its slot after this time at the latest. MariaDB takes 5 s to notice a closed socket.
const LINGER: Duration = Duration::from_secs(10);
const NOT_SUPPORTED: &str = "1235";

pub(super) struct Queue {
    connections: Arc<Connections>,
    /// By token. Dropping an entry ends its task.
    waiters: Mutex<HashMap<String, Entry>>,
}

struct Connections {
    database: Arc<Database>,
    node: usize,
    pool: Arc<Pool>,
    slots: Semaphore,
    spares: Mutex<Vec<(Connection, Instant)>>,
    /// Allows one interrupt at a time, so that the pool stays available for calls.
    interrupting: tokio::sync::Mutex<()>,
}

struct Entry {
    queue_lock: String,
    is_first: Arc<AtomicBool>,
    /// Sending true asks the task to leave the queue cleanly.
    leave: watch::Sender<bool>,
}

/// The task that waits in the queue for one token.
struct Waiter {
    connections: Arc<Connections>,
    token: String,
    /// The lock's key, as an SQL literal.
    name: String,
    queue_lock: String,
    is_first: Arc<AtomicBool>,
    leave: watch::Receiver<bool>,
}

impl Queue {
    pub(super) fn new(database: Arc<Database>, node: usize, pool: Arc<Pool>) -> Queue {
        let (slots, spares, interrupting) = (Semaphore::new(MAX_CONNECTIONS), Mutex::default(), Default::default());
        let connections = Arc::new(Connections { database, node, pool, slots, spares, interrupting });
        Queue { connections, waiters: Mutex::default() }
    }

    /// How long the server keeps the session of a first waiter that has stopped polling.
    pub(super) fn idle_timeout(&self) -> Duration {
        self.connections.idle_timeout()
    }

    /// Whether this token has the queue lock; `None` if it does not wait for it.
    pub(super) fn is_first(&self, token: &str, queue_lock: &str) -> Option<bool> {
        let waiters = self.waiters.locked();
        let entry = waiters.get(token)?;
        (entry.queue_lock == queue_lock).then(|| entry.is_first.load(Ordering::Acquire))
    }

    /// Starts waiting for `queue_lock`. If the token was waiting for another queue lock, it leaves that queue.
    pub(super) fn join(&self, contender: Contender, queue_lock: String) {
        let (is_first, (sender, leave)) = (Arc::<AtomicBool>::default(), watch::channel(false));
        let entry = Entry { queue_lock: queue_lock.clone(), is_first: is_first.clone(), leave: sender };
        if let Some(previous) = self.waiters.locked().insert(contender.token.to_owned(), entry) {
            previous.leave.send_replace(true);
        }
        let (connections, token, name) = (self.connections.clone(), contender.token.to_owned(), hex(contender.key));
        let waiter = Waiter { connections, token, name, queue_lock, is_first, leave };
        self.connections.database.endpoint.process.spawn(waiter.run());
    }

    pub(super) async fn leave(&self, token: &str) {
        let Some(entry) = self.waiters.locked().remove(token) else { return };
        entry.leave.send_replace(true);
        let _ = timeout(LEAVE_TIMEOUT.min(self.connections.database.call_timeout() / 4), entry.leave.closed()).await;
    }

    pub(super) fn close(&self) {
        self.waiters.locked().clear();
        self.connections.spares.locked().clear();
    }
}

impl Connections {
    fn idle_timeout(&self) -> Duration {
        let seconds = self.database.setup.settings.claim_window.as_millis().div_ceil(1000) as u64;
        Duration::from_secs(seconds.max(MIN_IDLE_SECONDS))
    }

    async fn connection(&self) -> DbResult<Connection> {
        if let Some((spare, _)) = self.spares.locked().pop() {
            return Ok(spare);
        }
        let settings = format!(", wait_timeout = {}", self.idle_timeout().as_secs());
        Connection::open_optional(&self.database, self.node, &settings).await
    }

    fn keep_spare(self: &Arc<Self>, connection: Connection) {
        self.spares.locked().push((connection, Instant::now()));
        let connections = Arc::downgrade(self);
        self.database.endpoint.process.spawn(async move {
            sleep(SPARE_TTL).await;
            if let Some(connections) = connections.upgrade() {
                connections.spares.locked().retain(|(_, since)| since.elapsed() < SPARE_TTL);
            }
        });
    }
}

impl Waiter {
    async fn run(self) {
        let mut leave = self.leave.clone();
        let given_up = async {
            if leave.wait_for(|leave| *leave).await.is_ok() {
                sleep(LINGER).await;
            }
        };
        tokio::select! {
            biased;
            () = given_up => {}
            () = self.wait() => {}
        }
    }

    fn has_left(&self) -> bool {
        *self.leave.borrow()
    }

    /// Returns `None` if the waiter leaves before `work` is done.
    async fn unless_left<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut leave = self.leave.clone();
        tokio::select! {
            biased;
            _ = leave.wait_for(|leave| *leave) => None,
            done = work => Some(done),
        }
    }

    async fn wait(&self) {
        let connections = &self.connections;
        let mut slot = pin!(connections.slots.acquire());
        let _slot = loop {
            match self.unless_left(timeout(POLL_INTERVAL, &mut slot)).await {
                Some(Ok(slot)) => break slot,
                Some(Err(_)) => connections.database.wake(&self.token, 0),
                None => return,
            }
        };
        loop {
            // A login is finished even if the waiter leaves: servers count an aborted one against the client's address.
            if let Ok(mut connection) = connections.connection().await {
                if self.wait_in_queue(&mut connection).await.is_ok() {
                    connections.keep_spare(connection);
                } else if !connection.wire.ready {
                    // The slot stays taken for as long as the server has the session.
                    let _ = timeout(LINGER, connection.wire.disconnect()).await;
                }
            }
            connections.database.wake(&self.token, 0);
            if self.unless_left(sleep(POLL_INTERVAL)).await.is_none() {
                return;
            }
        }
    }

    /// Waits in the queue until the waiter leaves or the server ends the wait. After `Ok`, the session holds no lock.
    async fn wait_in_queue(&self, connection: &mut Connection) -> DbResult<()> {
        if self.has_left() || !self.sleep_until_first(connection).await? {
            return Ok(());
        }
        self.is_first.store(true, Ordering::Release);
        let polled = self.poll_row(connection).await;
        self.is_first.store(false, Ordering::Release);
        polled?;
        connection.query(&format!("DO RELEASE_LOCK('{}')", self.queue_lock)).await.map(drop)
    }

    /// Returns whether the session has the queue lock.
    async fn sleep_until_first(&self, connection: &mut Connection) -> DbResult<bool> {
        // Clients of all versions find a lock's waiters by this text in the process list.
        let statement = format!("SELECT GET_LOCK('{}', 86400), '{:.32}'", self.queue_lock, self.token);
        let id = connection.id;
        let result = {
            let mut query = pin!(connection.wire.query(&statement));
            match self.unless_left(&mut query).await {
                None => self.interrupt(id, query).await,
                result => result,
            }
        };
        match result {
            Some(Ok(outcome)) => Ok(outcome.rows.first().is_some_and(|row| row.is_true(0))),
            // The statement was interrupted, perhaps just after it got the lock, or it was refused, as on Galera.
            Some(Err(_)) if connection.wire.ready => {
                let release = format!("DO RELEASE_LOCK('{}')", self.queue_lock);
                connection.query(&release).await.map(|_| false).or_else(|error| match &*error.code {
                    NOT_SUPPORTED => Ok(false),
                    _ => Err(error),
                })
            }
            Some(Err(error)) => Err(error.into()),
            None => Err(BackendError::not_sent("GET_LOCK cannot be interrupted")),
        }
    }

    /// Interrupts `query` until it returns. Never returns while an interrupt is in flight, which could hit the next statement.
    async fn interrupt<T>(&self, id: u64, mut query: impl Future<Output = T> + Unpin) -> Option<T> {
        for _ in 0..INTERRUPTS.0 {
            let interrupt = async {
                let _guard = self.connections.interrupting.lock().await;
                let interrupt = self.connections.pool.interrupt(id, &self.queue_lock);
                let _ = timeout(self.connections.database.abandon_after(), interrupt).await;
            };
            if let (Ok(result), ()) = join(timeout(INTERRUPTS.1, &mut query), interrupt).await {
                return Some(result);
            }
            // After a slow interrupt, the reply may be about to arrive.
            if let Ok(result) = timeout(INTERRUPTS.1 / 4, &mut query).await {
                return Some(result);
            }
        }
        None
    }

    /// Wakes the waiter whenever the row is free or has a new queue lock, until it leaves.
    async fn poll_row(&self, connection: &mut Connection) -> DbResult<()> {
        let (name, queue_lock, since) = (&self.name, &self.queue_lock, Instant::now());
        let held = format!(
            "SELECT 1 FROM quorlock WHERE name = {name} AND token <> '' AND ends > {NOW} AND {QUEUE_LOCK} = '{queue_lock}'"
        );
        while !self.has_left() {
            let mut interval = (since.elapsed() / 10).clamp(HEAD_POLL_INTERVAL.0, HEAD_POLL_INTERVAL.1);
            if connection.query(&held).await?.rows.is_empty() {
                self.connections.database.wake(&self.token, 0);
                interval = HEAD_POLL_INTERVAL.1;
            }
            self.unless_left(sleep(interval)).await;
        }
        Ok(())
    }
}
