//! The SQL of the fence table. Only numbers and hex digits are ever interpolated.
//!
//! - `id` is the SHA-256 hash of a lock's key, in hex.
//! - `fence` is the highest fencing token that a transaction has claimed for that lock.
//! - `claimed_at` is the database's time in microseconds. Every claim raises it, even with an equal token, so it is also the row's version.

use super::dialect::Dialect;
use super::parameters::{Statement, Values};
use super::rows::{DAY, MIN_RETENTION};
use crate::error::{Error, Result};
use crate::options::MAX_DURATION;
use std::time::Duration;

const DEFAULT_RETENTION: Duration = DAY.saturating_mul(7);
const INSERT: &str = "INSERT INTO quorlock_fences (id, fence, claimed_at)";

/// Returns the statement that creates the table `quorlock_fences` unless it exists. In MySQL, it commits an open transaction.
pub fn create_table_statement(dialect: Dialect) -> String {
    let create = "CREATE TABLE IF NOT EXISTS quorlock_fences";
    let columns = "fence BIGINT NOT NULL, claimed_at BIGINT NOT NULL";
    match dialect {
        // IF NOT EXISTS alone fails when several processes start together. It also needs the CREATE privilege, and checks only the
        // first schema of the search path, where a second table would hide the one that other processes use.
        Dialect::PostgreSql => format!(
            "DO $$ BEGIN IF to_regclass('quorlock_fences') IS NULL THEN {create} (id TEXT PRIMARY KEY, {columns}); END IF; \
             EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN NULL; END $$"
        ),
        Dialect::MySql => {
            format!("{create} (id BINARY(64) PRIMARY KEY, {columns}, KEY claimed_at (claimed_at)) ENGINE = InnoDB")
        }
        Dialect::Sqlite => format!("{create} (id TEXT PRIMARY KEY, {columns})"),
    }
}

/// Returns a statement that deletes rows whose last claim is older than `older_than`, by default 7 days.
///
/// It deletes one batch and skips locked rows. Repeat it, committing each time, until it deletes nothing.
///
/// # Errors
/// - [`Invalid`](crate::ErrorKind::Invalid): `older_than` is below 2 days or above a year.
pub fn prune_statement(dialect: Dialect, older_than: Option<Duration>) -> Result<String> {
    let age = older_than.unwrap_or(DEFAULT_RETENTION);
    if !(MIN_RETENTION..=MAX_DURATION).contains(&age) {
        let reason = "must be from 2 days to a year, because a row must outlive the leases that it rejects";
        return Err(Error::invalid("older_than", format_args!("{age:?}"), reason));
    }
    let select = "SELECT id FROM quorlock_fences";
    let old = format!("WHERE claimed_at < {} - {} LIMIT 10000", now(dialect), age.as_micros());
    Ok(match dialect {
        Dialect::PostgreSql => {
            format!("DELETE FROM quorlock_fences WHERE id = ANY (ARRAY({select} {old} FOR UPDATE SKIP LOCKED))")
        }
        // InnoDB locks every row that it scans, so both sides must use their index.
        Dialect::MySql => format!(
            "DELETE fences FROM ({select} FORCE INDEX (claimed_at) {old} FOR UPDATE SKIP LOCKED) AS expired \
             STRAIGHT_JOIN quorlock_fences AS fences FORCE INDEX (PRIMARY) ON fences.id = expired.id"
        ),
        Dialect::Sqlite => format!("DELETE FROM quorlock_fences WHERE id IN ({select} {old})"),
    })
}

fn now(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::PostgreSql => "CAST(date_part('epoch', statement_timestamp()) * 1000000 AS BIGINT)",
        Dialect::MySql => "UNIX_TIMESTAMP() * 1000000",
        Dialect::Sqlite => "CAST((julianday('now') - 2440587.5) * 86400000000 AS INTEGER)",
    }
}

fn join(ids: &[String], separator: &str, item: impl FnMut(&String) -> String) -> String {
    ids.iter().map(item).collect::<Vec<_>>().join(separator)
}

/// Waits at most `wait` for PostgreSQL's table lock. The statement of [`raise`] takes that lock before its own timeout applies.
pub(super) fn lock_table(wait: Duration) -> String {
    format!(
        "DO $$ DECLARE saved TEXT DEFAULT current_setting('lock_timeout'); BEGIN SET LOCAL lock_timeout = {}; \
         LOCK TABLE quorlock_fences IN ROW EXCLUSIVE MODE; PERFORM set_config('lock_timeout', saved, true); END $$",
        wait.as_millis().max(1)
    )
}

/// Returns the rows of an INSERT.
fn new_rows(values: &mut Values, ids: &[String], fence: u64) -> String {
    let now = now(values.dialect);
    join(ids, ", ", |id| format!("({}, {}, {now})", values.text(id), values.integer(fence)))
}

/// Raises the rows to `fence`. Only PostgreSQL can apply the timeouts within the statement, and return the transaction's ID as a second row.
pub(super) fn raise(
    mut values: Values,
    ids: &[String],
    fence: u64,
    wait: Option<Duration>,
    idle_timeout: Option<Duration>,
    with_transaction_id: bool,
) -> Statement {
    let now = now(values.dialect);
    let on_conflict = |max| {
        format!(
            "ON CONFLICT (id) DO UPDATE SET fence = {max}(quorlock_fences.fence, excluded.fence), \
             claimed_at = {max}(quorlock_fences.claimed_at + 1, excluded.claimed_at) RETURNING fence"
        )
    };
    let sql = match values.dialect {
        // Each part reads the one before it, which fixes their order: save lock_timeout, set it, write, and restore it.
        Dialect::PostgreSql => {
            let (ids, fence) = (join(ids, ", ", |id| values.text(id)), values.integer(fence));
            let mut millis = |time: Duration| values.text(&time.as_millis().max(1).to_string());
            let wait = wait.map_or("COALESCE(NULLIF(timeout, '0'), '10s')".into(), &mut millis);
            let idle = idle_timeout
                .map(|idle| format!(", set_config('idle_in_transaction_session_timeout', {}, true)", millis(idle)));
            let result = if with_transaction_id { "unnest(ARRAY[max(fence), txid_current()])" } else { "max(fence)" };
            format!(
                "WITH saved AS MATERIALIZED (SELECT current_setting('lock_timeout') AS timeout), \
                 claimed AS ({INSERT} SELECT unnest(ARRAY[{ids}]), {fence}, {now} FROM saved \
                 WHERE set_config('lock_timeout', {wait}, true) IS NOT NULL {on_conflict}) \
                 SELECT {result} AS fence, set_config('lock_timeout', (SELECT timeout FROM saved), true) AS restored{idle} FROM claimed",
                on_conflict = on_conflict("GREATEST"),
                idle = idle.unwrap_or_default(),
            )
        }
        // MySQL has no RETURNING, and with CLIENT_FOUND_ROWS it counts a rejected row like a new one. An overflow is an error in every
        // sql_mode, so that is how a stale claim fails.
        Dialect::MySql => format!(
            "{INSERT} VALUES {} ON DUPLICATE KEY UPDATE fence = IF(fence <= {}, {}, fence + {}), \
             claimed_at = GREATEST(claimed_at + 1, {now})",
            new_rows(&mut values, ids, fence),
            values.integer(fence),
            values.integer(fence),
            i64::MAX
        ),
        Dialect::Sqlite => format!("{INSERT} VALUES {} {}", new_rows(&mut values, ids, fence), on_conflict("max")),
    };
    values.finish(sql)
}

/// Locks the rows in MySQL without changing them, because a transaction sees a row that it has changed whatever its snapshot.
pub(super) fn lock_unchanged(mut values: Values, ids: &[String], fence: u64) -> Statement {
    let sql = format!(
        "{INSERT} VALUES {} ON DUPLICATE KEY UPDATE fence = IF(fence <= {}, fence, fence + {})",
        new_rows(&mut values, ids, fence),
        values.integer(fence),
        i64::MAX
    );
    values.finish(sql)
}

/// Returns a write that changes nothing in SQLite. Python's driver begins its transaction only at the first write.
pub(super) fn empty_write() -> String {
    format!("{INSERT} SELECT '', 0, 0 WHERE 0 RETURNING fence")
}

/// Reads a column in MySQL. With an IN list, the server could scan and lock the rows of other locks.
pub(super) fn read(mut values: Values, column: &str, ids: &[String], locking: &str) -> Statement {
    let select =
        |id: &String| format!("(SELECT {column} FROM quorlock_fences WHERE id = {} {locking})", values.text(id));
    let sql = join(ids, " UNION ALL ", select);
    values.finish(sql)
}
