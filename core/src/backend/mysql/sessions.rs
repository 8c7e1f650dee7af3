//! Lists and stops the statements that other sessions are running.
//!
//! The list is advisory: it counts waiters, and finds statements to stop. A server that does not provide it fails no call.

use super::connection::{Connection, hex};
use super::wire::Row;
use crate::backend::database::DbResult;
use crate::backend::database::cancellation::{RunningStatement, StatementControl, TAG};

/// How a waiter's statement starts. Clients of all versions find a lock's waiters by that statement's text in the process list.
pub(super) const WAITS_FOR: &str = "SELECT GET_LOCK('";
/// Both queries return the columns ID, USER, HOST, DB, COMMAND, TIME, STATE and INFO.
const SELECT: &str = "SELECT ID, USER, '', DB, '', TIME, STATE, LEFT(INFO, 140) FROM information_schema.PROCESSLIST";
const SHOW: &str = "SHOW FULL PROCESSLIST";
const USER: usize = 1;
const DB: usize = 3;
const INFO: usize = 7;
/// How much of a statement is kept. It covers a waiter's whole `GET_LOCK`.
pub(super) const TEXT_BYTES: usize = 140;

/// A session in the client's database.
pub(super) struct Session {
    pub id: u64,
    /// A user with the PROCESS privilege also sees the sessions of other users.
    pub is_same_user: bool,
    /// How long it has been in its state.
    pub seconds: u64,
    /// Whether it is blocked in `GET_LOCK`.
    pub is_waiting: bool,
    /// The beginning of its statement.
    pub text: String,
}

/// Returns the SQL condition that no other session runs an overdue statement, or one of `client`. It can fail, as in [`list`].
pub(super) fn nothing_to_stop(client: &str) -> String {
    let is_overdue = "TIME >= SUBSTRING_INDEX(SUBSTRING_INDEX(INFO, ' ', 4), ' ', -1) + 0";
    format!(
        "NOT EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND DB = DATABASE() \
         AND (LOCATE('{client}', INFO) OR INFO LIKE '{TAG}%' AND {is_overdue}))"
    )
}

/// Returns the other sessions whose statement starts with one of `prefixes`. Fails only if the connection breaks.
pub(super) async fn list(connection: &mut Connection, prefixes: &[&str]) -> DbResult<Vec<Session>> {
    let matches = prefixes.iter().map(|prefix| format!(" OR LEFT(INFO, {}) = {}", prefix.len(), hex(prefix)));
    let filtered = format!("{SELECT} WHERE ID = CONNECTION_ID(){}", matches.collect::<String>());
    // MySQL 9 fails on information_schema while any visible statement is not valid utf8mb3, such as one with an emoji. SHOW is the second
    // choice because it transfers all of the application's statements.
    for query in [&filtered, SHOW] {
        match connection.query_once(query).await {
            Ok(outcome) => return Ok(others(&outcome.rows, connection.tag(), prefixes)),
            Err(_) if connection.wire.ready => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Vec::new())
}

fn others(rows: &[Row], tag: &str, prefixes: &[&str]) -> Vec<Session> {
    // The listing itself tells the user and the database. It is found by its text, because a proxy may assign its own session IDs.
    let is_listing = |row: &Row| {
        let statement = row.bytes(INFO).strip_prefix(tag.as_bytes()).unwrap_or_default();
        statement.starts_with(b"SELECT ID, USER") || statement == SHOW.as_bytes()
    };
    let Some(own) = rows.iter().find(|row| is_listing(row)) else { return Vec::new() };
    let is_wanted = |row: &&Row| {
        let has_prefix = prefixes.iter().any(|prefix| row.bytes(INFO).starts_with(prefix.as_bytes()));
        has_prefix && row.bytes(DB) == own.bytes(DB) && !is_listing(row)
    };
    let session = |row: &Row| {
        Some(Session {
            id: row.get(0).ok()?,
            is_same_user: row.bytes(USER) == own.bytes(USER),
            seconds: row.get(5).unwrap_or_default(),
            is_waiting: row.bytes(6) == b"User lock",
            text: String::from_utf8_lossy(row.bytes(INFO).chunks(TEXT_BYTES).next()?).into_owned(),
        })
    };
    rows.iter().filter(is_wanted).filter_map(session).collect()
}

impl StatementControl for Connection {
    async fn running(&mut self) -> DbResult<Vec<RunningStatement>> {
        let sessions = list(self, &[TAG, WAITS_FOR]).await?.into_iter().filter(|session| session.is_same_user);
        Ok(sessions.map(|Session { id, seconds, text, .. }| RunningStatement { session: id, seconds, text }).collect())
    }

    async fn stop(&mut self, statement: &RunningStatement) -> DbResult<()> {
        // A proxy would interpret the ID as one of its own sessions.
        if self.is_direct {
            self.query_once(&format!("KILL {}", statement.session)).await?;
        }
        Ok(())
    }
}
