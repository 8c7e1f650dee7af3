//! The order of waiters on MySQL.
//!
//! Waiters sleep in `GET_LOCK` for the lock's *queue lock*, each on a connection of its own. Whoever has the queue lock is first, and polls
//! the row until it is free; nobody else takes the row meanwhile. If the first one freezes or dies with its socket open, the server closes
//! its idle session, which lets the next one in. Where that fails, another client takes the row after `claim_window`, and gives it a new
//! queue lock by raising the column `bell`.

use super::connection::{Connection, hex};
use super::operations::{NOW, QUEUE_LOCK};
use super::pool::Pool;
use crate::backend::database::executor::lock;
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Place};
use crate::error::backend::BackendError;
use futures_util::future::join;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

/// This many waiters of a client have a connection. A server has 151 in all, by default.
const MAX_CONNECTIONS: usize = 8;
/// How often the others ask, and all where there is no `GET_LOCK`.
const POLL: Duration = Duration::from_millis(500);
/// The first waiter pauses for a tenth of the time that it has been first, within these bounds.
const FIRST_POLL: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// The shortest `wait_timeout` of a waiter's session, in seconds.
const MIN_IDLE_SECONDS: u64 = 2;
/// How long an unused connection is kept for the next waiter: well below that timeout.
const KEEP_SPARE: Duration = Duration::from_secs(1);
/// How long a call waits for its waiter to leave the queue. After that it leaves in the background.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a sleeping `GET_LOCK` is interrupted, and the pause after each time. The first may come before the statement has begun.
const INTERRUPTS: (usize, Duration) = (10, Duration::from_millis(100));
/// A waiter that has left gives its slot up after this long at the latest. MariaDB takes 5 s to notice a closed socket.
const LINGER: Duration = Duration::from_secs(10);
const NOT_SUPPORTED: &str = "1235";

pub(super) struct Queue {
    shared: Arc<ClientState>,
    /// By token. Dropping an entry ends its task.
    waiters: Mutex<HashMap<String, Entry>>,
}

struct ClientState {
    site: Arc<Database>,
    node: usize,
    pool: Arc<Pool>,
    slots: Semaphore,
    spares: Mutex<Vec<(Connection, Instant)>>,
    /// One interrupt at a time, to leave the pool to calls.
    interrupting: tokio::sync::Mutex<()>,
}

struct Entry {
    queue_lock: String,
    is_first: Arc<AtomicBool>,
    /// True asks the task to leave the queue in order.
    leave: watch::Sender<bool>,
}

/// The task that stands in the queue for one token.
struct Waiter {
    shared: Arc<ClientState>,
    token: String,
    /// As a literal.
    name: String,
    queue_lock: String,
    is_first: Arc<AtomicBool>,
    leave: watch::Receiver<bool>,
}

impl Queue {
    pub(super) fn new(site: Arc<Database>, node: usize, pool: Arc<Pool>) -> Queue {
        let (slots, spares, interrupting) = (Semaphore::new(MAX_CONNECTIONS), Mutex::default(), Default::default());
        Queue {
            shared: Arc::new(ClientState { site, node, pool, slots, spares, interrupting }),
            waiters: Mutex::default(),
        }
    }

    /// How long the server keeps the session of a first waiter that has stopped polling.
    pub(super) fn idle_timeout(&self) -> Duration {
        self.shared.idle_timeout()
    }

    /// Whether this token has the queue lock; `None` if it does not wait for it.
    pub(super) fn is_first(&self, token: &str, queue_lock: &str) -> Option<bool> {
        let waiters = lock(&self.waiters);
        waiters
            .get(token)
            .filter(|entry| entry.queue_lock == queue_lock)
            .map(|entry| entry.is_first.load(Ordering::Acquire))
    }

    /// Lets a token wait for this queue lock, and for no other.
    pub(super) fn join(&self, place: Place<'_>, queue_lock: String) {
        let (is_first, (sender, leave)) = (Arc::<AtomicBool>::default(), watch::channel(false));
        let entry = Entry { queue_lock: queue_lock.clone(), is_first: is_first.clone(), leave: sender };
        if let Some(earlier) = lock(&self.waiters).insert(place.token.to_owned(), entry) {
            earlier.leave.send_replace(true);
        }
        let (shared, token, name) = (self.shared.clone(), place.token.to_owned(), hex(place.key));
        self.shared.site.route.process.spawn(Waiter { shared, token, name, queue_lock, is_first, leave }.run());
    }

    pub(super) async fn leave(&self, token: &str) {
        let Some(entry) = lock(&self.waiters).remove(token) else { return };
        entry.leave.send_replace(true);
        let _ = timeout(LEAVE_TIMEOUT.min(self.shared.site.call_timeout() / 4), entry.leave.closed()).await;
    }

    pub(super) fn close(&self) {
        lock(&self.waiters).clear();
        lock(&self.shared.spares).clear();
    }
}

impl ClientState {
    fn idle_timeout(&self) -> Duration {
        Duration::from_secs(
            (self.site.setup.settings.claim_window.as_millis().div_ceil(1000) as u64).max(MIN_IDLE_SECONDS),
        )
    }

    async fn connection(&self) -> Answer<Connection> {
        if let Some((spare, _)) = lock(&self.spares).pop() {
            return Ok(spare);
        }
        let settings = format!(", wait_timeout = {}", self.idle_timeout().as_secs());
        self.site.logins[self.node].attempt_optional(Connection::open(&self.site, self.node, &settings)).await
    }

    fn keep_spare(self: &Arc<Self>, connection: Connection) {
        lock(&self.spares).push((connection, Instant::now()));
        let shared: Weak<ClientState> = Arc::downgrade(self);
        self.site.route.process.spawn(async move {
            sleep(KEEP_SPARE).await;
            if let Some(shared) = shared.upgrade() {
                lock(&shared.spares).retain(|(_, since)| since.elapsed() < KEEP_SPARE);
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
        let shared = &self.shared;
        let mut slot = pin!(shared.slots.acquire());
        let _slot = loop {
            match self.unless_left(timeout(POLL, &mut slot)).await {
                Some(Ok(slot)) => break slot,
                Some(Err(_)) => shared.site.wake(&self.token, 0),
                None => return,
            }
        };
        loop {
            // A login is finished even if the waiter leaves: servers count an aborted one against the client's address.
            if let Ok(mut connection) = shared.connection().await {
                if self.stand(&mut connection).await.is_ok() {
                    shared.keep_spare(connection);
                } else if !connection.wire.ready {
                    // The slot stays taken for as long as the server has the session.
                    let _ = timeout(LINGER, connection.wire.hang_up()).await;
                }
            }
            shared.site.wake(&self.token, 0);
            if self.unless_left(sleep(POLL)).await.is_none() {
                return;
            }
        }
    }

    /// Stands in the queue until the waiter leaves or the server ends the wait. After `Ok` the session holds nothing.
    async fn stand(&self, connection: &mut Connection) -> Answer<()> {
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
    async fn sleep_until_first(&self, connection: &mut Connection) -> Answer<bool> {
        // Clients of all versions find a lock's waiters by this text in the process list.
        let statement = format!("SELECT GET_LOCK('{}', 86400), '{:.32}'", self.queue_lock, self.token);
        let id = connection.id;
        let answer = {
            let mut query = pin!(connection.wire.query(&statement));
            match self.unless_left(&mut query).await {
                Some(answer) => Some(answer),
                None => self.interrupt(id, query).await,
            }
        };
        match answer {
            Some(Ok(outcome)) => Ok(outcome.rows.first().is_some_and(|row| row.is_true(0))),
            // Interrupted, perhaps just after it got the lock; or refused, as on Galera.
            Some(Err(_)) if connection.wire.ready => {
                let release = format!("DO RELEASE_LOCK('{}')", self.queue_lock);
                connection.query(&release).await.map(|_| false).or_else(|failure| match &*failure.code {
                    NOT_SUPPORTED => Ok(false),
                    _ => Err(failure),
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
                let _turn = self.shared.interrupting.lock().await;
                let interrupt = self.shared.pool.interrupt(id, &self.queue_lock);
                let _ = timeout(self.shared.site.abandon_after(), interrupt).await;
            };
            if let (Ok(answer), ()) = join(timeout(INTERRUPTS.1, &mut query), interrupt).await {
                return Some(answer);
            }
            // After a slow interrupt the answer is about to arrive.
            if let Ok(answer) = timeout(INTERRUPTS.1 / 4, &mut query).await {
                return Some(answer);
            }
        }
        None
    }

    /// Wakes the waiter whenever the row is free or has a new queue lock, until it leaves.
    async fn poll_row(&self, connection: &mut Connection) -> Answer<()> {
        let (name, queue_lock, since) = (&self.name, &self.queue_lock, Instant::now());
        let held = format!(
            "SELECT 1 FROM quorlock WHERE name = {name} AND token <> '' AND ends > {NOW} AND {QUEUE_LOCK} = '{queue_lock}'"
        );
        while !self.has_left() {
            let mut pause = (since.elapsed() / 10).clamp(FIRST_POLL.0, FIRST_POLL.1);
            if connection.query(&held).await?.rows.is_empty() {
                self.shared.site.wake(&self.token, 0);
                pause = FIRST_POLL.1;
            }
            self.unless_left(sleep(pause)).await;
        }
        Ok(())
    }
}
