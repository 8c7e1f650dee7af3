//! Creates and upgrades the table.
//!
//! The row with the empty name, which no lock has, holds the version. Version 1 has no such row, and the same columns. A row needs no
//! privilege beyond a client's own, and no ALTER TABLE, which would block every lock while a backup runs.

use super::connection::Connection;
use crate::backend::database::session::Answer;
use crate::error::backend::BackendError;

/// The version that this client writes. It works with every version.
const CURRENT: u64 = 2;
/// Names are bytes, as a text would take JOB for job. A row without a token is free, or a value that is kept. Times are µs.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS quorlock (name VARBINARY(2100) PRIMARY KEY, token VARBINARY(100) NOT NULL, fence BIGINT NOT NULL, \
    ends BIGINT NOT NULL, bell BIGINT NOT NULL, value MEDIUMBLOB NOT NULL, KEY (ends)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC";
const VERSION: &str = "SELECT value FROM quorlock WHERE name = ''";
/// So that no client sweeps the version away.
const NEVER: u64 = 1 << 62;

pub(super) async fn prepare(connection: &mut Connection) -> Answer<()> {
    let rows = match connection.query(VERSION).await {
        Ok(outcome) => outcome.rows,
        Err(failure) if !connection.wire.ready => return Err(failure),
        Err(failure) => {
            if !connection.query("SHOW TABLES LIKE 'quorlock'").await?.rows.is_empty() {
                // Another client may have created it just now.
                return connection.query(VERSION).await.map(drop).map_err(|_| failure);
            }
            connection.query(TABLE).await.map_err(|failure| {
                let advice = ", after a user who may create that table has run `quorlock ping` once";
                let advice = if failure.code == "1142" { advice } else { "" };
                BackendError { cause: format!("{}{advice}", failure.cause), ..failure }
            })?;
            Vec::new()
        }
    };
    if rows.first().and_then(|row| row.get(0).ok()).is_some_and(|version: u64| version >= CURRENT) {
        return Ok(());
    }
    let upgrade = |writable: &str| {
        format!(
            "INSERT INTO quorlock SELECT '' n, '' t, 0 f, {NEVER} e, 0 b, '{CURRENT}' v FROM DUAL WHERE {writable} \
             ON DUPLICATE KEY UPDATE value = GREATEST(value + 0, {CURRENT})"
        )
    };
    // A user who may only read can still inspect locks.
    connection
        .write(upgrade)
        .await
        .map(drop)
        .or_else(|failure| if failure.code.is_empty() { Err(failure) } else { Ok(()) })
}
