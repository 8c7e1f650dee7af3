//! The connections on which a client's statements run. MySQL answers one statement at a time, so a busy client needs a few.

use super::connection::Connection;
use super::identity::{self, Identity};
use super::record::Record;
use super::sessions::{self, Session};
use super::wire::{Outcome, Row};
use crate::backend::database::{Database, DbResult, Node, ignore_server_error};
use crate::error::backend::BackendError;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// Half of them serve all ordinary calls in flight. The other half is reserved for renewals.
pub(super) const MAX_CONNECTIONS: usize = 4;
/// A statement that has waited this long for a connection opens another one.
const GROW_AFTER: Duration = Duration::from_millis(10);
/// Each connection but the first is closed when it has been idle this long.
const SHRINK_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Pool {
    database: Arc<Database>,
    node: Node,
    /// As the first connection has found.
    pub is_direct: bool,
    identity: Option<Identity>,
    /// One permit for each idle connection. The semaphore is closed when a connection breaks.
    available: Semaphore,
    state: Mutex<State>,
}

struct State {
    /// The most recently used one is last.
    idle: Vec<(Connection, Instant)>,
    /// Counts the connections that are idle, in use or being opened.
    count: usize,
    is_growing: bool,
    /// A statement of the address check has a connection.
    is_checking: bool,
    /// Each task opens one connection, and later closes an idle one.
    extras: Vec<Task<()>>,
    /// Writes that share the round trip of the first other write. Reads do not take them along, so that they work on a locked table.
    deferred: Vec<String>,
    /// The version row, as the login or the first write has found it.
    record: Option<Record>,
}

/// A connection in use.
struct PooledConnection<'a> {
    pool: &'a Pool,
    connection: Option<Connection>,
    is_for_check: bool,
}

impl PooledConnection<'_> {
    fn for_write(&mut self) -> DbResult<&mut Connection> {
        let connection = self.connection.as_mut().ok_or_else(broken)?;
        connection.piggybacked.append(&mut self.pool.state.locked().deferred);
        Ok(connection)
    }
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        match self.connection.take().filter(|connection| connection.wire.ready) {
            Some(connection) => self.pool.checkin(connection),
            None => self.pool.close(),
        }
        if self.is_for_check {
            self.pool.state.locked().is_checking = false;
        }
    }
}

fn broken() -> BackendError {
    BackendError::not_sent("connection lost")
}

impl Pool {
    pub(super) fn new(database: Arc<Database>, node: Node, mut first: Connection, deferred: Vec<String>) -> Arc<Pool> {
        let (is_direct, identity, record) = (first.is_direct, first.identity, first.record.take());
        let idle = vec![(first, Instant::now())];
        let state =
            State { idle, count: 1, is_growing: false, is_checking: false, extras: Vec::new(), deferred, record };
        Arc::new(Pool { database, node, is_direct, identity, available: Semaphore::new(1), state: Mutex::new(state) })
    }

    pub(super) fn take_record(&self) -> Option<Record> {
        self.state.locked().record.take()
    }

    pub(super) async fn rows(self: &Arc<Self>, query: &str) -> DbResult<Vec<Row>> {
        let mut pooled = self.checkout().await?;
        Ok(pooled.connection.as_mut().ok_or_else(broken)?.query(query).await?.rows)
    }

    /// Like `rows`, for the address check. The pool does not grow for this statement or for those that wait behind it: if the password
    /// has changed, that login could lock the account. The statement must not wait for any lock.
    pub(super) async fn rows_for_check(&self, query: &str) -> DbResult<Vec<Row>> {
        let mut pooled = self.take_idle(self.available.acquire().await)?;
        (pooled.is_for_check, self.state.locked().is_checking) = (true, true);
        Ok(pooled.connection.as_mut().ok_or_else(broken)?.query(query).await?.rows)
    }

    /// See [`Connection::write`]. Returns the number of affected rows, which includes those that matched but did not change.
    pub(super) async fn write(self: &Arc<Self>, statement: impl FnOnce(&str) -> String) -> DbResult<u64> {
        Ok(self.checkout().await?.for_write()?.write(statement).await?.matched)
    }

    /// Like `write`, but does nothing unless [`Connection::allows_session_state`].
    pub(super) async fn write_with_session_state(
        self: &Arc<Self>,
        statement: impl FnOnce(&str) -> String,
    ) -> DbResult<Outcome> {
        let mut pooled = self.checkout().await?;
        if !pooled.connection.as_ref().is_some_and(Connection::allows_session_state) {
            return Ok(Outcome::default());
        }
        pooled.for_write()?.write(statement).await
    }

    /// Adds a write to the deferred ones. Returns false if there are none, or they have been sent.
    pub(super) fn defer(&self, statement: String) -> bool {
        let deferred = &mut self.state.locked().deferred;
        let is_open = !deferred.is_empty();
        deferred.extend(is_open.then_some(statement));
        is_open
    }

    /// See [`sessions::list`].
    pub(super) async fn sessions(self: &Arc<Self>, prefix: &str) -> DbResult<Vec<Session>> {
        sessions::list(self.checkout().await?.connection.as_mut().ok_or_else(broken)?, &[prefix]).await
    }

    /// Interrupts session `id` if it runs `statement`. Behind a load balancer, the ID alone could name another client's session.
    pub(super) async fn interrupt(self: &Arc<Self>, id: u64, statement: &str) -> DbResult<()> {
        let mut pooled = self.checkout().await?;
        let connection = pooled.connection.as_mut().ok_or_else(broken)?;
        if connection.is_direct
            && sessions::list(connection, &[statement]).await?.iter().any(|session| session.id == id)
        {
            connection.query_once(&format!("KILL QUERY {id}")).await?;
        }
        Ok(())
    }

    pub(super) fn close(&self) {
        self.available.close();
        let mut state = self.state.locked();
        let closed = (std::mem::take(&mut state.idle), std::mem::take(&mut state.extras));
        drop(state);
        drop(closed);
    }

    fn checkin(&self, mut connection: Connection) {
        let mut state = self.state.locked();
        state.record = connection.record.take().or(state.record);
        if !self.available.is_closed() {
            state.idle.push((connection, Instant::now()));
            self.available.add_permits(1);
        }
    }

    /// Takes whichever connection is free first, so a slow or refused login delays no statement.
    async fn checkout(self: &Arc<Self>) -> DbResult<PooledConnection<'_>> {
        let mut permit = pin!(self.available.acquire());
        let permit = loop {
            match timeout(GROW_AFTER, &mut permit).await {
                Ok(permit) => break permit,
                Err(_) => self.grow(),
            }
        };
        self.take_idle(permit)
    }

    fn take_idle(&self, permit: Result<SemaphorePermit<'_>, AcquireError>) -> DbResult<PooledConnection<'_>> {
        permit.map_err(|_| broken())?.forget();
        let (connection, _) = self.state.locked().idle.pop().ok_or_else(broken)?;
        Ok(PooledConnection { pool: self, connection: Some(connection), is_for_check: false })
    }

    fn grow(self: &Arc<Self>) {
        let mut state = self.state.locked();
        if state.is_growing || state.is_checking || state.count == MAX_CONNECTIONS || self.available.is_closed() {
            return;
        }
        (state.is_growing, state.count) = (true, state.count + 1);
        state.extras.retain(|task| !task.is_finished());
        state.extras.push(self.database.start(self.clone().run_extra_connection()));
    }

    /// Closes the pool if the address now leads to another server, so that the next login notices the promotion.
    async fn open_extra(&self) -> DbResult<Connection> {
        let mut connection = Connection::open_optional(&self.database, self.node, "", self.is_direct).await?;
        let has_moved =
            connection.identity.zip(self.identity).is_some_and(|(now, first)| now.has_replaced(first.stored()));
        if has_moved && self.is_direct && ignore_server_error(connection.query(identity::GROUP).await)?.rows.is_empty()
        {
            self.close();
        }
        Ok(connection)
    }

    async fn run_extra_connection(self: Arc<Self>) {
        let opened = self.open_extra().await;
        self.state.locked().is_growing = false;
        if let Ok(connection) = opened {
            self.checkin(connection);
            while !self.close_unused() {
                sleep(SHRINK_AFTER / 2).await;
            }
        }
        self.state.locked().count -= 1;
    }

    fn close_unused(&self) -> bool {
        let mut state = self.state.locked();
        let is_unused = state.idle.first().is_some_and(|(_, since)| since.elapsed() >= SHRINK_AFTER);
        let Some(permit) = self.available.try_acquire().ok().filter(|_| is_unused) else { return false };
        permit.forget();
        state.idle.remove(0);
        true
    }
}
