//! The FIFO queue of waiters on MySQL.
//!
//! Waiters block in `GET_LOCK` on the lock's *queue lock*, each on a connection of its own. The waiter that holds the queue lock is first.
//! It polls the row until the lock is free, and no other client acquires it meanwhile. If the first waiter freezes, or dies with its socket
//! open, the server closes its idle session and the next waiter becomes first. If that fails, another client acquires the lock after
//! `claim_window`, and switches the row to a new queue lock by incrementing the column `bell`.
//!
//! Polling would dominate the handoff after a short hold. So a new holder keeps the queue lock for the first moments of its lease, and a
//! waiter tries to acquire as soon as it gets that lock. It is only a wake-up: the row decides. The session with the queue lock also has a
//! *token lock*, which nobody waits for. It tells clients of all versions whether that session is the holder's or a waiter's.

use super::backlog::Backlog;
use super::connection::{Connection, hex};
use super::pool::Pool;
use super::record::NOW;
use super::schema::QUEUE_LOCK;
use super::sessions::{TEXT_BYTES, WAITS_FOR};
use crate::backend::database::{Attempt, Contender, Database, DbResult, Node, following};
use crate::backend::reply::AcquireReply;
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use futures_util::future::join;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

/// At most this many waiters of a client have a connection. By default, a server allows 151 in total.
pub(super) const MAX_CONNECTIONS: usize = 8;
/// The polling interval of a lock whose waiters have no connection, and of the waiters on a server without `GET_LOCK`.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first waiter's polling interval is a tenth of the time that it has been first, within these bounds.
const HEAD_POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// How long a new holder keeps the queue lock, and with it one of the waiters' connections.
const HANDOFF_WINDOW: Duration = Duration::from_millis(100);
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
    /// The former waiters that may still have the queue lock, by token.
    holders: Mutex<HashMap<String, Entry>>,
    /// By key. None is empty.
    backlogs: Mutex<HashMap<String, Backlog>>,
}

struct Connections {
    database: Arc<Database>,
    node: Node,
    pool: Arc<Pool>,
    slots: Arc<Semaphore>,
    spares: Mutex<Vec<(Connection, Instant)>>,
    spare_added: Notify,
    /// Hands out connections in order of arrival. Otherwise a new waiter would take a spare one, and overtake those that await a login.
    turn: tokio::sync::Mutex<()>,
    /// Held during a login. The next waiter still takes a spare connection meanwhile, because a login can hang.
    logging_in: tokio::sync::Mutex<()>,
    /// Allows one interrupt at a time, so that the pool stays available for calls.
    interrupting: tokio::sync::Mutex<()>,
}

struct Entry {
    key: String,
    ticket: u64,
    queue_lock: String,
    progress: Arc<Progress>,
    stage: watch::Sender<Stage>,
}

/// How far a waiter's task has got.
#[derive(Default)]
struct Progress {
    has_slot: AtomicBool,
    is_first: AtomicBool,
    /// Notified when an attempt as the first waiter has failed.
    found_busy: Notify,
}

/// What a waiter's task is asked to do.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Stage {
    Wait,
    /// Keep the queue lock until the release, or for the handoff window.
    Hold,
    Leave,
}

/// The task that waits in the queue for one token.
struct QueueTask {
    connections: Arc<Connections>,
    token: String,
    /// The lock's key, as an SQL literal.
    name: String,
    queue_lock: String,
    progress: Arc<Progress>,
    stage: watch::Receiver<Stage>,
}

impl Queue {
    pub(super) fn new(database: Arc<Database>, node: Node, pool: Arc<Pool>) -> Queue {
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let (spares, spare_added, turn, logging_in, interrupting) = Default::default();
        let connections =
            Arc::new(Connections { database, node, pool, slots, spares, spare_added, turn, logging_in, interrupting });
        Queue { connections, waiters: Mutex::default(), holders: Mutex::default(), backlogs: Mutex::default() }
    }

    /// How long the server keeps the session of a first waiter that has stopped polling.
    pub(super) fn idle_timeout(&self) -> Duration {
        self.connections.idle_timeout()
    }

    /// Whether this client has a waiter for the lock.
    pub(super) fn has_waiter(&self, key: &str) -> bool {
        let is_queued = self.waiters.locked().values().any(|entry| entry.key == key);
        is_queued || self.backlogs.locked().contains_key(key)
    }

    /// Returns the queue lock that this token waits for, and whether it has it.
    pub(super) fn position(&self, token: &str) -> Option<(String, bool)> {
        self.waiters
            .locked()
            .get(token)
            .map(|entry| (entry.queue_lock.clone(), entry.progress.is_first.load(Ordering::Acquire)))
    }

    /// Makes the first waiter start to poll.
    pub(super) fn record_busy(&self, token: &str) {
        let waiters = self.waiters.locked();
        let first = waiters.get(token).filter(|entry| entry.progress.is_first.load(Ordering::Acquire));
        first.inspect(|entry| entry.progress.found_busy.notify_one());
    }

    /// Whether this token may use one of the waiters' connections. Otherwise nothing wakes it yet.
    pub(super) fn has_connection(&self, token: &str) -> bool {
        self.waiters.locked().get(token).is_some_and(|entry| entry.progress.has_slot.load(Ordering::Acquire))
    }

    /// Makes an election's standby give up its connection for this waiter, unless that is a standby too. It would keep it indefinitely.
    pub(super) fn displace_standby(&self, token: &str) {
        let observer = &self.connections.database.setup.observer;
        if !observer.is_standby(token) {
            let mut waiters = self.waiters.locked();
            let connected = waiters.iter().filter(|(_, entry)| entry.progress.has_slot.load(Ordering::Acquire));
            let standby =
                connected.filter(|(token, _)| observer.is_standby(token)).max_by_key(|(_, entry)| entry.ticket);
            // Its task wakes it on the way out, and it joins again.
            let standby = standby.map(|(token, _)| token.clone()).and_then(|token| waiters.remove(&token));
            standby.inspect(|entry| _ = entry.stage.send_replace(Stage::Leave));
        }
    }

    /// Returns the client IDs of the waiters that are blocked on `queue_lock`, oldest first.
    pub(super) async fn blocked_clients(&self, queue_lock: &str) -> DbResult<Vec<String>> {
        let mut sessions = self.connections.pool.sessions(&format!("{WAITS_FOR}{queue_lock}'")).await?;
        sessions.retain(|session| session.is_waiting);
        sessions.sort_by_key(|session| Reverse(session.seconds));
        Ok(sessions.iter().map(|session| session.text.rsplit('\'').nth(1).unwrap_or_default().to_owned()).collect())
    }

    /// Returns the reply for a waiter that belongs in its lock's backlog. The client's first waiter moves from there to the queue.
    pub(super) fn defer(&self, &Attempt { contender, follows, is_new, .. }: &Attempt) -> Option<AcquireReply> {
        let (Contender { key, token }, mut backlogs) = (contender, self.backlogs.locked());
        if follows && is_new && !backlogs.contains_key(key) && self.count(key) >= MAX_CONNECTIONS {
            let waiters = self.waiters.locked();
            let last = waiters.values().filter(|entry| entry.key == key).max_by_key(|entry| entry.ticket)?;
            let (queue_lock, ticket) = (last.queue_lock.clone(), last.ticket);
            backlogs.insert(key.to_owned(), Backlog { queue_lock, ticket, tokens: [].into(), gave_up_at: None });
        }
        let backlog = backlogs.get_mut(key)?;
        if follows {
            backlog.tokens.extend(is_new.then(|| token.to_owned()));
            return backlog.tokens.iter().rev().any(|it| it == token).then(|| following(backlog.ticket, !is_new));
        }
        if backlog.remove(token) {
            self.join(contender, backlog.queue_lock.clone(), backlog.ticket);
        }
        drop(backlogs);
        self.advance(key);
        None
    }

    /// How many waiters of this lock have a connection or wait for one.
    fn count(&self, key: &str) -> usize {
        self.waiters.locked().values().filter(|entry| entry.key == key).count()
    }

    /// Moves waiters from the lock's backlog to its queue, as far as there is room.
    fn advance(&self, key: &str) {
        let mut backlogs = self.backlogs.locked();
        let Some(backlog) = backlogs.get_mut(key) else { return };
        while !backlog.is_overloaded()
            && self.count(key) < MAX_CONNECTIONS
            && let Some(token) = backlog.tokens.pop_front()
        {
            self.join(Contender { key, token: &token }, backlog.queue_lock.clone(), backlog.ticket);
        }
        if backlog.tokens.is_empty() {
            backlogs.remove(key);
        }
    }

    /// Records the queue lock that the row names now.
    pub(super) fn update_backlog(&self, key: &str, queue_lock: &str) {
        if let Some(backlog) = self.backlogs.locked().get_mut(key) {
            queue_lock.clone_into(&mut backlog.queue_lock);
        }
    }

    /// Starts waiting for `queue_lock`. If the token was waiting for another queue lock, it leaves that queue.
    pub(super) fn join(&self, contender: Contender, queue_lock: String, ticket: u64) {
        let (progress, (sender, stage)) = (Arc::<Progress>::default(), watch::channel(Stage::Wait));
        let slot = self.connections.slots.clone().try_acquire_owned().ok();
        progress.has_slot.store(slot.is_some(), Ordering::Release);
        let entry = Entry {
            key: contender.key.to_owned(),
            ticket,
            queue_lock: queue_lock.clone(),
            progress: progress.clone(),
            stage: sender,
        };
        if let Some(previous) = self.waiters.locked().insert(contender.token.to_owned(), entry) {
            previous.stage.send_replace(Stage::Leave);
        }
        let (connections, token, name) = (self.connections.clone(), contender.token.to_owned(), hex(contender.key));
        let waiter = QueueTask { connections, token, name, queue_lock, progress, stage };
        self.connections.database.endpoint.process.spawn(waiter.run(slot));
    }

    /// Returns whether the contender was in the backlog, and so cannot hold the lock.
    pub(super) async fn leave(&self, Contender { key, token }: Contender<'_>) -> bool {
        let (entry, was_deferred) = {
            let mut backlogs = self.backlogs.locked();
            let (entry, mut backlog) = (self.waiters.locked().remove(token), backlogs.get_mut(key));
            // A waiter that gives up further back says nothing about those ahead of it.
            let was_next = backlog.as_ref().is_some_and(|backlog| backlog.tokens.front().is_some_and(|it| it == token));
            let was_deferred = backlog.as_mut().is_some_and(|backlog| backlog.remove(token));
            if let Some(backlog) = backlog.filter(|_| was_next || entry.is_some()) {
                backlog.gave_up_at = Some(Instant::now());
            }
            (entry, was_deferred)
        };
        self.advance(key);
        self.finish(entry).await;
        was_deferred
    }

    /// Leaves the queue after a grant. The first waiter does so in the background.
    pub(super) async fn leave_as_holder(&self, token: &str, ttl: Duration) {
        let entry = self.waiters.locked().remove(token);
        entry.as_ref().inspect(|entry| self.advance(&entry.key));
        match entry {
            Some(entry) if entry.progress.is_first.load(Ordering::Acquire) => {
                // The session of a frozen holder must not keep the queue lock beyond the TTL.
                entry.stage.send_replace(if ttl >= self.idle_timeout() { Stage::Hold } else { Stage::Leave });
                let mut holders = self.holders.locked();
                holders.retain(|_, holder| !holder.stage.is_closed());
                holders.insert(token.to_owned(), entry);
            }
            entry => self.finish(entry).await,
        }
    }

    /// Wakes the next waiter for a release, if this holder still has the queue lock.
    pub(super) async fn hand_off(&self, token: &str) {
        let entry = self.holders.locked().remove(token);
        self.finish(entry).await;
    }

    async fn finish(&self, entry: Option<Entry>) {
        let Some(entry) = entry else { return };
        entry.stage.send_replace(Stage::Leave);
        let _ = timeout(LEAVE_TIMEOUT.min(self.connections.database.call_timeout() / 4), entry.stage.closed()).await;
    }

    pub(super) fn close(&self) {
        self.backlogs.locked().clear();
        self.waiters.locked().clear();
        self.holders.locked().clear();
        self.connections.spares.locked().clear();
    }
}

impl Connections {
    fn idle_timeout(&self) -> Duration {
        let seconds = self.database.setup.settings.claim_window.as_millis().div_ceil(1000) as u64;
        Duration::from_secs(seconds.max(MIN_IDLE_SECONDS))
    }

    async fn connection(&self) -> DbResult<Connection> {
        let turn = self.turn.lock().await;
        let _logging_in = loop {
            if let Some((spare, _)) = self.spares.locked().pop() {
                return Ok(spare);
            }
            tokio::select! {
                biased;
                () = self.spare_added.notified() => {}
                guard = self.logging_in.lock() => break guard,
            }
        };
        drop(turn);
        let settings = format!(", wait_timeout = {}", self.idle_timeout().as_secs());
        Connection::open_optional(&self.database, self.node, &settings, self.pool.is_direct).await
    }

    fn keep_spare(self: &Arc<Self>, connection: Connection) {
        self.spares.locked().push((connection, Instant::now()));
        self.spare_added.notify_one();
        let connections = Arc::downgrade(self);
        self.database.endpoint.process.spawn(async move {
            sleep(SPARE_TTL).await;
            if let Some(connections) = connections.upgrade() {
                connections.spares.locked().retain(|(_, since)| since.elapsed() < SPARE_TTL);
            }
        });
    }
}

impl QueueTask {
    async fn run(self, slot: Option<OwnedSemaphorePermit>) {
        let given_up = async {
            if self.reaches(Stage::Hold).await {
                sleep(LINGER).await;
            }
        };
        tokio::select! {
            biased;
            () = given_up => {}
            () = self.wait(slot) => {}
        }
    }

    fn has_left(&self) -> bool {
        *self.stage.borrow() != Stage::Wait
    }

    /// Waits for this stage or a later one. Returns false if the entry is dropped first.
    async fn reaches(&self, stage: Stage) -> bool {
        self.stage.clone().wait_for(|current| *current >= stage).await.is_ok()
    }

    /// Returns `None` if the waiter leaves before `work` is done.
    async fn unless_left<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.reaches(Stage::Hold) => None,
            done = work => Some(done),
        }
    }

    /// Waits for a slot. A standby takes only one that no other waiter wants.
    async fn free_slot(&self) -> Option<OwnedSemaphorePermit> {
        let Connections { database, slots, .. } = &*self.connections;
        while database.setup.observer.is_standby(&self.token) {
            sleep(POLL_INTERVAL).await;
            if let Ok(slot) = slots.clone().try_acquire_owned() {
                return Some(slot);
            }
        }
        slots.clone().acquire_owned().await.ok()
    }

    async fn wait(&self, mut slot: Option<OwnedSemaphorePermit>) {
        let connections = &self.connections;
        if slot.is_none() {
            let Some(Some(free)) = self.unless_left(self.free_slot()).await else { return };
            slot = Some(free);
            self.progress.has_slot.store(true, Ordering::Release);
        }
        let _slot = slot;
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
        if self.has_left() {
            return Ok(());
        }
        let token_lock = format!("SHA2({}, 224)", hex(&self.token));
        if self.sleep_until_first(connection, &token_lock).await? {
            self.progress.is_first.store(true, Ordering::Release);
            let polled = self.poll_row(connection).await;
            self.progress.is_first.store(false, Ordering::Release);
            polled?;
            let _ = timeout(HANDOFF_WINDOW, self.reaches(Stage::Leave)).await;
        }
        // An interrupted statement may have got the locks too. Galera refuses both statements.
        let release = format!("DO RELEASE_LOCK('{}'), RELEASE_LOCK({token_lock})", self.queue_lock);
        match connection.query_once(&release).await {
            Err(error) if error.code != NOT_SUPPORTED => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns whether the session has the queue lock and the token lock.
    async fn sleep_until_first(&self, connection: &mut Connection, token_lock: &str) -> DbResult<bool> {
        let wait = format!("{WAITS_FOR}{}', 86400), '{:.32}'", self.queue_lock, self.token);
        // Other clients take the last quoted string in the process list for the client's ID, so the next quote must be out of their sight.
        let (id, statement) = (connection.id, format!("{wait:<TEXT_BYTES$}, GET_LOCK({token_lock}, 0)"));
        let result = {
            let mut query = pin!(connection.wire.query(&statement));
            match self.unless_left(&mut query).await {
                None => self.interrupt(id, &wait, query).await,
                result => result,
            }
        };
        match result {
            Some(Ok(outcome)) => Ok(outcome.rows.first().is_some_and(|row| row.is_true(0))),
            Some(Err(_)) if connection.wire.ready => Ok(false),
            Some(Err(error)) => Err(error.into()),
            None => Err(BackendError::not_sent("GET_LOCK cannot be interrupted")),
        }
    }

    /// Interrupts `query` until it returns. Never returns while an interrupt is in flight, which could hit the next statement.
    async fn interrupt<T>(&self, id: u64, statement: &str, mut query: impl Future<Output = T> + Unpin) -> Option<T> {
        for _ in 0..INTERRUPTS.0 {
            let interrupt = async {
                let _guard = self.connections.interrupting.lock().await;
                let interrupt = self.connections.pool.interrupt(id, statement);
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

    /// Wakes the waiter now, and then whenever the row is free or has a new queue lock, until it leaves.
    async fn poll_row(&self, connection: &mut Connection) -> DbResult<()> {
        let (name, queue_lock, since) = (&self.name, &self.queue_lock, Instant::now());
        let held = format!("name = {name} AND token <> '' AND ends > {NOW} AND {QUEUE_LOCK} = '{queue_lock}'");
        let poll = format!("SELECT 1 FROM quorlock WHERE {held}");
        self.connections.database.wake(&self.token, 0);
        // A poll in flight would delay the release of the queue lock.
        self.unless_left(timeout(POLL_INTERVAL, self.progress.found_busy.notified())).await;
        while !self.has_left() {
            let mut interval = (since.elapsed() / 10).clamp(HEAD_POLL_INTERVAL.0, HEAD_POLL_INTERVAL.1);
            if connection.query_once(&poll).await?.rows.is_empty() {
                self.connections.database.wake(&self.token, 0);
                interval = HEAD_POLL_INTERVAL.1;
            }
            self.unless_left(sleep(interval)).await;
        }
        Ok(())
    }
}
