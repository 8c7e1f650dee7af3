//! The connections on which a client's statements run. MySQL answers one statement at a time, so a busy client needs a few.

use super::connection::Connection;
use super::wire::Row;
use crate::backend::database::executor::lock;
use crate::backend::database::nodes::Database;
use crate::backend::database::session::Answer;
use crate::error::backend::BackendError;
use crate::runtime::executor::Task;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// Half of them are enough for all calls in flight, so the other half is there for renewals.
pub(super) const MAX_CONNECTIONS: usize = 4;
/// A statement that has waited this long for a connection opens another one.
const GROW_AFTER: Duration = Duration::from_millis(10);
/// Each connection but the first is closed when it has been idle this long.
const SHRINK_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Pool {
    site: Arc<Database>,
    node: usize,
    /// One permit for each idle connection. It is closed when a connection breaks.
    available: Semaphore,
    state: Mutex<State>,
}

struct State {
    /// The most recently used one is last.
    idle: Vec<(Connection, Instant)>,
    /// Idle, in use and being opened.
    count: usize,
    is_growing: bool,
    /// Each opens a connection, and later closes one.
    extras: Vec<Task<()>>,
}

/// A connection in use.
struct Lent<'a> {
    pool: &'a Pool,
    connection: Option<Connection>,
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        match self.connection.take().filter(|connection| connection.wire.ready) {
            Some(connection) => self.pool.put(connection),
            None => self.pool.close(),
        }
    }
}

fn broken() -> BackendError {
    BackendError::not_sent("connection lost")
}

impl Pool {
    pub(super) fn new(site: Arc<Database>, node: usize, first: Connection) -> Arc<Pool> {
        let state = State { idle: vec![(first, Instant::now())], count: 1, is_growing: false, extras: Vec::new() };
        Arc::new(Pool { site, node, available: Semaphore::new(1), state: Mutex::new(state) })
    }

    pub(super) async fn rows(self: &Arc<Self>, query: &str) -> Answer<Vec<Row>> {
        let mut lent = self.lend().await?;
        Ok(lent.connection.as_mut().ok_or_else(broken)?.query(query).await?.rows)
    }

    /// See [`Connection::write`].
    pub(super) async fn write(self: &Arc<Self>, statement: impl FnOnce(&str) -> String) -> Answer<bool> {
        let mut lent = self.lend().await?;
        lent.connection.as_mut().ok_or_else(broken)?.write(statement).await
    }

    /// Interrupts a session's statement, if that contains `text`. Behind a load balancer the ID alone may be somebody else's.
    pub(super) async fn interrupt(self: &Arc<Self>, id: u64, text: &str) -> Answer<()> {
        let mut lent = self.lend().await?;
        let connection = lent.connection.as_mut().ok_or_else(broken)?;
        let find = format!("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {id} AND LOCATE('{text}', INFO)");
        if connection.is_direct && !connection.query(&find).await?.rows.is_empty() {
            connection.query(&format!("KILL QUERY {id}")).await?;
        }
        Ok(())
    }

    pub(super) fn close(&self) {
        self.available.close();
        let mut state = lock(&self.state);
        let closed = (std::mem::take(&mut state.idle), std::mem::take(&mut state.extras));
        drop(state);
        drop(closed);
    }

    fn put(&self, connection: Connection) {
        let mut state = lock(&self.state);
        if !self.available.is_closed() {
            state.idle.push((connection, Instant::now()));
            self.available.add_permits(1);
        }
    }

    /// Takes whichever connection is free first, so a login that is slow or refused delays nobody.
    async fn lend(self: &Arc<Self>) -> Answer<Lent<'_>> {
        let mut permit = pin!(self.available.acquire());
        let permit = loop {
            match timeout(GROW_AFTER, &mut permit).await {
                Ok(permit) => break permit,
                Err(_) => self.grow(),
            }
        };
        permit.map_err(|_| broken())?.forget();
        let (connection, _) = lock(&self.state).idle.pop().ok_or_else(broken)?;
        Ok(Lent { pool: self, connection: Some(connection) })
    }

    fn grow(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        if state.is_growing || state.count == MAX_CONNECTIONS || self.available.is_closed() {
            return;
        }
        (state.is_growing, state.count) = (true, state.count + 1);
        state.extras.retain(|task| !task.is_finished());
        state.extras.push(self.site.start(self.clone().keep_extra()));
    }

    async fn keep_extra(self: Arc<Self>) {
        let opened = self.site.logins[self.node].attempt_optional(Connection::open(&self.site, self.node, "")).await;
        lock(&self.state).is_growing = false;
        if let Ok(connection) = opened {
            self.put(connection);
            while !self.close_unused() {
                sleep(SHRINK_AFTER / 2).await;
            }
        }
        lock(&self.state).count -= 1;
    }

    fn close_unused(&self) -> bool {
        let mut state = lock(&self.state);
        let is_unused = state.idle.first().is_some_and(|(_, since)| since.elapsed() >= SHRINK_AFTER);
        let Some(permit) = self.available.try_acquire().ok().filter(|_| is_unused) else { return false };
        permit.forget();
        state.idle.remove(0);
        true
    }
}
