//! One session on a writable MySQL or MariaDB primary. Statements are plain text, which every proxy supports. User input is hex-encoded.

use super::login::login;
use super::wire::{Outcome, Row, Wire};
use crate::backend::database::cancellation::{self, RunningStatement, StatementControl, TAG};
use crate::backend::database::{Database, DbResult};
use crate::error::backend::BackendError;

/// `read_only` does not stop a user with all privileges, so each statement checks it. Newer MariaDB versions report `OFF` instead of 0.
pub(super) const WRITABLE: &str =
    "(CONCAT(@@global.read_only) IN ('0', 'OFF') AND CONCAT(@@global.innodb_read_only) IN ('0', 'OFF'))";
/// The statement was rolled back. Galera also reports a conflict between nodes this way.
const DEADLOCK: &str = "1213";
const DEADLOCK_RETRIES: usize = 5;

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
    /// `settings` are additional assignments for SET, each preceded by a comma.
    pub(super) async fn open(database: &Database, node: usize, settings: &str) -> DbResult<Connection> {
        let connect =
            |user| async move { database.negotiate(node, |use_tls| login(database, node, &user, use_tls)).await };
        let (mut wire, id) = database.endpoint.log_in(connect).await?;
        // A statement timeout would end a waiter's GET_LOCK, and so cost it its position in the queue. The lock timeouts end the statements
        // of a client that has crashed.
        let seconds = database.abandon_after_seconds() + 1;
        let set = format!(
            "SET autocommit = 1, sql_mode = 'STRICT_ALL_TABLES', lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}{settings} \
             /*M!100101 , max_statement_time = 0 */ /*!50708 , max_execution_time = 0 */"
        );
        if let Err(error) = wire.query(&set).await {
            if !wire.ready {
                return Err(error.into());
            }
            // Some proxies allow only the usual settings.
            wire.query("SET autocommit = 1").await?;
        }
        let facts = format!(
            "SELECT {WRITABLE}, CONNECTION_ID() = {id}, @@global.log_bin AND @@session.binlog_format = 'STATEMENT'"
        );
        let facts = wire.query(&facts).await?.rows;
        check_writable(facts.first(), 0)?;
        let (is_direct, replicates_statements) = (facts[0].is_true(1), facts[0].is_true(2));
        let tag = cancellation::tag(database, database.abandon_after_seconds());
        Ok(Connection { wire, id, is_direct, replicates_statements, tag })
    }

    /// Opens an additional connection, unless the node is in its login backoff.
    pub(super) async fn open_optional(database: &Database, node: usize, settings: &str) -> DbResult<Connection> {
        database.backoffs[node].attempt_optional(Connection::open(database, node, settings)).await
    }

    pub(super) async fn query(&mut self, statement: &str) -> DbResult<Outcome> {
        let (statement, mut retries) = (format!("{}{statement}", self.tag), 0);
        loop {
            match self.wire.query(&statement).await.map_err(BackendError::from) {
                Err(error) if error.code == DEADLOCK && retries < DEADLOCK_RETRIES => retries += 1,
                outcome => return outcome,
            }
        }
    }

    async fn confirm_writable(&mut self) -> DbResult<()> {
        check_writable(self.query(&format!("SELECT {WRITABLE}")).await?.rows.first(), 0)
    }

    /// Runs a write that counts only on a writable primary, and returns whether it matched a row.
    ///
    /// `statement` gets a condition to put into its WHERE clause.
    pub(super) async fn write(&mut self, statement: impl FnOnce(&str) -> String) -> DbResult<bool> {
        if self.replicates_statements {
            // With the condition in it, a replica would skip the statement.
            self.confirm_writable().await?;
            let matched = self.query(&statement("TRUE")).await?.matched > 0;
            return self.confirm_writable().await.map(|()| matched);
        }
        let matched = self.query(&statement(WRITABLE)).await?.matched > 0;
        if !matched {
            self.confirm_writable().await?;
        }
        Ok(matched)
    }
}

impl StatementControl for Connection {
    async fn running(&mut self) -> DbResult<Vec<RunningStatement>> {
        let query = format!(
            "SELECT ID, TIME, LEFT(INFO, 140), USER, USER() FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND DB = DATABASE() \
             AND (INFO LIKE '{TAG}%' OR INFO LIKE 'SELECT GET_LOCK(%')"
        );
        // A user with the PROCESS privilege sees everybody's sessions. USER() is `name@host`.
        let is_same_user = |row: &&Row| row.bytes(4).rsplitn(2, |byte| *byte == b'@').nth(1) == Some(row.bytes(3));
        let running = |row: &Row| {
            let text = String::from_utf8_lossy(row.bytes(2)).into_owned();
            Ok(RunningStatement { session: row.get(0)?, seconds: row.get(1).unwrap_or_default(), text })
        };
        self.query(&query).await?.rows.iter().filter(is_same_user).map(running).collect()
    }

    async fn stop(&mut self, statement: &RunningStatement) -> DbResult<()> {
        // A proxy would interpret the ID as one of its own sessions.
        if self.is_direct {
            self.query(&format!("KILL {}", statement.session)).await?;
        }
        Ok(())
    }
}
