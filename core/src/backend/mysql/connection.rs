//! One session on a writable MySQL or MariaDB primary. Statements are plain text, which every proxy supports. User input is hex-encoded.
//! Several statements share a query only on a direct connection, because a proxy may route a batch by its first statement.

use super::errors::is_retryable;
use super::identity::{self, Identity};
use super::login::login;
use super::record::Record;
use super::wire::{Outcome, Row, Wire};
use crate::backend::database::cancellation;
use crate::backend::database::{Database, DbResult, Node, ignore_server_error};
use crate::error::backend::BackendError;
use crate::runtime::rng::{Rng, SystemRng};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// `read_only` does not stop a user with all privileges, so each statement checks it. Newer MariaDB versions report `OFF` instead of 0.
pub(super) const WRITABLE: &str =
    "(CONCAT(@@global.read_only) IN ('0', 'OFF') AND CONCAT(@@global.innodb_read_only) IN ('0', 'OFF'))";
/// How many times a failed statement is retried, and the longest pause before the first retry. The pause then doubles.
const RETRIES: (u32, Duration) = (8, Duration::from_millis(1));
/// Whether the table exists and the user has a privilege on it.
const HAS_TABLE: &str =
    "EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'quorlock')";

pub(super) struct Connection {
    pub wire: Wire,
    /// The session ID from the server's greeting.
    pub id: u64,
    /// False behind a proxy that assigns its own session IDs.
    pub is_direct: bool,
    /// Whether replication is statement-based. Replicas then run the text of each statement, with `read_only` on.
    replicates_statements: bool,
    /// The comment before each statement.
    tag: String,
    /// Only a statement's first retry may start later than this, so that the caller gets the server's error and not a timeout.
    retry_window: Duration,
    /// The SET statement, until it has been sent.
    settings: Option<String>,
    /// Idempotent writes and [`Record::query`], to send before the next statement. Their errors are ignored.
    pub piggybacked: Vec<String>,
    /// The version row, until the pool has taken it.
    pub record: Option<Record>,
    /// `None` if the server does not report it.
    pub identity: Option<Identity>,
}

/// Returns a hexadecimal SQL literal.
pub(super) fn hex(bytes: impl AsRef<[u8]>) -> String {
    let nibbles = bytes.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    format!("X'{}'", nibbles.flat_map(|digit| char::from_digit(digit.into(), 16)).collect::<String>())
}

/// Fails unless the column with [`WRITABLE`] is true. The error causes a reconnect to the next host.
pub(super) fn check_writable(row: Option<&Row>, column: usize) -> DbResult<()> {
    match row {
        Some(row) if row.is_true(column) => Ok(()),
        _ => Err(BackendError::outcome_unknown("the server is read-only: connect to the primary")),
    }
}

impl Connection {
    /// Opens a client's first connection. Also returns whether the table exists and the SQL condition `is_idle` holds.
    pub(super) async fn open_first(database: &Database, node: Node, is_idle: &str) -> DbResult<(Connection, bool)> {
        let mut connection = Connection::log_in(database, node, "").await?;
        // This must not read the table itself, which may be locked, because the lock timeouts are not set yet.
        let is_ready = format!("{HAS_TABLE} AND {is_idle}");
        let is_ready = match connection.probe(&format!("{is_ready}, {}", identity::COLUMNS)).await {
            // The process list may be unreadable, and a proxy may refuse information_schema.
            Err(_) if connection.wire.ready => connection.identify().await,
            outcome => outcome,
        }?;
        Ok((connection, is_ready))
    }

    /// Opens an additional connection, unless the node is in its login backoff. `settings` are additional assignments for SET, each
    /// preceded by a comma. If the node is known to be direct, SET shares the probe's round trip.
    pub(super) async fn open_optional(
        database: &Database,
        node: Node,
        settings: &str,
        is_direct: bool,
    ) -> DbResult<Connection> {
        let open = async {
            let mut connection = Connection { is_direct, ..Connection::log_in(database, node, settings).await? };
            connection.identify().await?;
            connection.send_pending().await.map(|()| connection)
        };
        database.backoff(node).attempt_optional(open).await
    }

    async fn log_in(database: &Database, node: Node, settings: &str) -> DbResult<Connection> {
        let connect =
            |user| async move { database.negotiate(node, |use_tls| login(database, node, &user, use_tls)).await };
        let (wire, id) = database.endpoint.log_in(connect).await?;
        // A statement timeout would end a waiter's GET_LOCK, and so cost it its position in the queue. The lock timeouts end the statements
        // of a client that has crashed.
        let seconds = database.abandon_after_seconds() + 1;
        let settings = Some(format!(
            "SET autocommit = 1, sql_mode = 'STRICT_ALL_TABLES', lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}{settings} \
             /*M!100101 , max_statement_time = 0 */ /*!50708 , max_execution_time = 0 */"
        ));
        let tag = cancellation::tag(database, database.abandon_after_seconds());
        Ok(Connection {
            wire,
            id,
            is_direct: false,
            replicates_statements: false,
            tag,
            retry_window: database.call_timeout() / 2,
            settings,
            piggybacked: Vec::new(),
            record: None,
            identity: None,
        })
    }

    /// Probes without a condition, and also works on a server that rejects the identity's columns.
    async fn identify(&mut self) -> DbResult<bool> {
        match self.probe(&format!("FALSE, {}", identity::COLUMNS)).await {
            Err(error) if self.wire.ready && !error.code.is_empty() => self.probe("FALSE").await,
            outcome => outcome,
        }
    }

    /// Finds out what kind of server this is, and fails if it is read-only. Returns the value of the SQL condition `extra`, which the
    /// identity's columns may follow.
    async fn probe(&mut self, extra: &str) -> DbResult<bool> {
        let id = self.id;
        let facts = format!(
            "SELECT {WRITABLE}, CONNECTION_ID() = {id}, @@global.log_bin AND @@session.binlog_format = 'STATEMENT', {extra}"
        );
        let facts = if self.is_direct { self.send(&facts).await? } else { self.wire.query(&facts).await? }.rows;
        check_writable(facts.first(), 0)?;
        (self.is_direct, self.replicates_statements) = (facts[0].is_true(1), facts[0].is_true(2));
        self.identity = Identity::parse(&facts[0], 4);
        Ok(facts[0].is_true(3))
    }

    /// Whether a write may depend on the session's state, and report through `LAST_INSERT_ID`. A replica that runs the statement's text
    /// would get another result, and a proxy may report an ID of its own.
    pub(super) fn allows_session_state(&self) -> bool {
        self.is_direct && !self.replicates_statements
    }

    /// Sends the settings and the piggybacked writes, one at a time.
    async fn send_pending(&mut self) -> DbResult<()> {
        if let Some(settings) = self.settings.clone() {
            if let Err(error) = self.wire.query(&settings).await {
                if !self.wire.ready {
                    return Err(error.into());
                }
                // Some proxies allow only the usual settings.
                self.wire.query("SET autocommit = 1").await?;
            }
            self.settings = None;
        }
        for write in std::mem::take(&mut self.piggybacked) {
            let outcome = self.wire.query(&format!("{}{write}", self.tag)).await;
            let rows = ignore_server_error(outcome.map_err(BackendError::from))?.rows;
            self.record = Record::parse(&rows).or(self.record);
        }
        Ok(())
    }

    /// Runs a statement after those that are pending, in the same round trip if possible.
    async fn send(&mut self, statement: &str) -> DbResult<Outcome> {
        let writes = self.piggybacked.iter().map(|write| format!("{}{write}", self.tag));
        let pending: Vec<_> = self.settings.iter().cloned().chain(writes).collect();
        if !pending.is_empty() && self.is_direct && self.wire.supports_batches {
            let batch = format!("{}; {statement}", pending.join("; "));
            let mut rows = Vec::new();
            if let Some(outcome) = self.wire.batch(&batch, pending.len(), &mut rows).await.transpose() {
                self.record = Record::parse(&rows);
                (self.settings, self.piggybacked) = (None, Vec::new());
                return Ok(outcome?);
            }
        }
        self.send_pending().await?;
        Ok(self.wire.query(statement).await?)
    }

    /// The comment before each statement.
    pub(super) fn tag(&self) -> &str {
        &self.tag
    }

    /// Runs a statement without retrying it.
    pub(super) async fn query_once(&mut self, statement: &str) -> DbResult<Outcome> {
        self.send(&format!("{}{statement}", self.tag)).await
    }

    /// Runs an idempotent statement, and retries it if it fails in a way that is not known to be lasting.
    ///
    /// This covers every write conflict. It is also safe in the rare case that the failed statement took effect: a repeated acquire finds
    /// its own token, and a repeated release reports the lease as lost.
    pub(super) async fn query(&mut self, statement: &str) -> DbResult<Outcome> {
        let (deadline, mut retries) = (Instant::now() + self.retry_window, 0);
        loop {
            match self.query_once(statement).await {
                Err(error)
                    if is_retryable(&error) && retries < RETRIES.0 && (retries == 0 || Instant::now() < deadline) =>
                {
                    sleep(SystemRng.jitter(RETRIES.1 * (1 << retries))).await;
                    retries += 1;
                }
                outcome => return outcome,
            }
        }
    }

    async fn confirm_writable(&mut self) -> DbResult<()> {
        check_writable(self.query(&format!("SELECT {WRITABLE}")).await?.rows.first(), 0)
    }

    /// Runs a write that counts only on a writable primary.
    ///
    /// `statement` gets a condition to put into its WHERE clause.
    pub(super) async fn write(&mut self, statement: impl FnOnce(&str) -> String) -> DbResult<Outcome> {
        if self.replicates_statements {
            // With the condition in it, a replica would skip the statement.
            self.confirm_writable().await?;
            let outcome = self.query(&statement("TRUE")).await?;
            return self.confirm_writable().await.map(|()| outcome);
        }
        let outcome = self.query(&statement(WRITABLE)).await?;
        if outcome.matched == 0 {
            self.confirm_writable().await?;
        }
        Ok(outcome)
    }
}
