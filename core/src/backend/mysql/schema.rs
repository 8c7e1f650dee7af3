//! Defines, creates and upgrades the table `quorlock`. Older clients use its column names, so they cannot change:
//!
//! | Column | Meaning |
//! |---|---|
//! | `name` | The key of a lock or a stored value |
//! | `token` | The holder's owner token. It is empty for a released lock and for a stored value. |
//! | `fence` | The lock's last fencing token |
//! | `ends` | The expiry time, in µs by the server's clock |
//! | `bell` | The generation of the row's [queue lock](super::queue). Incrementing it abandons a queue whose first waiter is stuck. |
//! | `value` | The holder's label, or the stored value |
//!
//! The row with the empty name, which no lock has, holds the version and the [server's identity](super::promotion). Version 1 has the same
//! columns but no such row. Using a row needs no extra privilege, and no ALTER TABLE, which would block every lock while a backup runs.

use super::connection::Connection;
use super::identity::Identity;
use super::record::Record;
use crate::backend::database::{Database, DbResult, ignore_server_error};
use crate::error::backend::BackendError;
use crate::options::Role;

/// The name of a row's [queue lock](super::queue). It is a hash because such names are global to the server and limited to 64 characters.
pub(super) const QUEUE_LOCK: &str = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)";
/// The name of the [token lock](super::queue) of a row's holder.
pub(super) const TOKEN_LOCK: &str = "SHA2(token, 224)";
/// The version that this client writes. It works with every version.
const CURRENT: u64 = 2;
/// Names are binary, because text would compare JOB and job as equal.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS quorlock (name VARBINARY(2100) PRIMARY KEY, token VARBINARY(100) NOT NULL, fence BIGINT NOT NULL, \
    ends BIGINT NOT NULL, bell BIGINT NOT NULL, value MEDIUMBLOB NOT NULL, KEY (ends)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC";
/// Stands in for a missing table in a query.
pub(super) const EMPTY_TABLE: &str = "(SELECT '' name, '' token, 0 fence, 0 ends, 0 bell, '' value LIMIT 0) quorlock";
pub(super) const FIND_TABLE: &str = "SHOW TABLES LIKE 'quorlock'";
const COMMAND_DENIED: &str = "1142";
/// The expiry of the version row, so that no client sweeps it.
const NEVER: u64 = 1 << 62;

/// Returns the statement that records the current version, unless a later one is recorded, and the first identity.
pub(super) fn upgrade(identity: Option<Identity>, writable: &str) -> String {
    let bell = identity.map_or(0, Identity::stored);
    format!(
        "INSERT INTO quorlock SELECT '' n, '' t, 0 f, {NEVER} e, {bell} b, '{CURRENT}' v FROM DUAL WHERE {writable} \
         ON DUPLICATE KEY UPDATE value = GREATEST(value + 0, {CURRENT}), bell = IF(bell = 0, {bell}, bell)"
    )
}

/// Returns whether the table exists, without creating it. An examiner fails if its first lock would lack a privilege.
pub(super) async fn find(connection: &mut Connection, database: &Database) -> DbResult<bool> {
    if !connection.query(FIND_TABLE).await?.rows.is_empty() {
        return Ok(true);
    }
    // The server hides a table from a user without privileges, which must not look as if all locks were free.
    let mut trials = vec![Record::query()];
    if database.role() == Role::Examiner {
        // Preparing a statement checks its privileges, but does not run it.
        let prepare = |statement: &str| format!("PREPARE quorlock FROM '{}'", statement.replace('\'', "''"));
        trials.extend([prepare(TABLE), prepare(&upgrade(None, "TRUE"))]);
    }
    for trial in trials {
        match connection.query_once(&trial).await {
            Err(error) if error.code == COMMAND_DENIED || !connection.wire.ready => return Err(with_advice(error)),
            _ => {}
        }
    }
    database.warn_of_missing_schema();
    Ok(false)
}

fn with_advice(error: BackendError) -> BackendError {
    let advice = ", after a user who may create that table has run `quorlock ping` once";
    let advice = if error.code == COMMAND_DENIED { advice } else { "" };
    BackendError { cause: format!("{}{advice}", error.cause), ..error }
}

pub(super) async fn prepare(connection: &mut Connection) -> DbResult<()> {
    let rows = match connection.query(&Record::query()).await {
        Ok(outcome) => outcome.rows,
        Err(error) if !connection.wire.ready => return Err(error),
        Err(error) => {
            if !connection.query(FIND_TABLE).await?.rows.is_empty() {
                // Another client may have created it just now.
                connection.query(&Record::query()).await.map_err(|_| error)?.rows
            } else {
                connection.query(TABLE).await.map_err(with_advice)?;
                Vec::new()
            }
        }
    };
    let identity = connection.identity;
    let record = Record::parse(&rows).unwrap_or(Record { version: 0, identity: 0, promoted_at: None });
    connection.record = Some(record);
    if record.version >= CURRENT && (record.identity != 0 || identity.is_none()) {
        return Ok(());
    }
    // A user who may only read can still inspect locks.
    ignore_server_error(connection.write(|writable| upgrade(identity, writable)).await.map(drop))
}
