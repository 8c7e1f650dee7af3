//! Locks on MySQL and MariaDB. A lock is a row that expires by the server's clock, so a holder needs no connection.
//!
//! Every write, and every read that a decision depends on, checks that the server is still a writable primary.
//!
//! A reply that grants or extends a lease must come from a statement that changed a row. Only such a statement writes the binary log, and
//! so waits for a semisynchronous replica. Finding the row as it should be proves nothing: an abandoned statement may have committed locally.

use super::connection::{Connection, WRITABLE, check_writable, hex};
use super::pool::Pool;
use super::promotion::Promotion;
use super::queue::{POLL_INTERVAL, Queue};
use super::record::{NOW, Record};
use super::schema::{self, QUEUE_LOCK, TOKEN_LOCK};
use super::{checks, pool, sessions, wire};
use crate::backend::capability::Capability;
use crate::backend::checks::Verdict;
use crate::backend::database::{
    Attempt, Contender, Database, DatabaseSession, DbResult, Driver, HolderEntry, Node, Snapshot, busy, cancellation,
    fingerprint, ignore_server_error,
};
use crate::backend::reply::{AcquireReply, Busy, Upkeep};
use crate::error::backend::BackendError;
use crate::net::risks::Check;
use futures_util::future::join;
use sha1_smol::Sha1;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const DAY_US: u64 = 86_400_000_000;
/// A waiter checks the lock at least this often, to notice a switchover or a first waiter that does not acquire.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The insert ID of [`MySql::acquire_if_free`] is this number plus the fence of a grant. Smaller values mean no grant.
const GRANTED: u64 = 1 << 62;
/// The insert ID of a busy lock is this number plus the µs until the next attempt. Up to this number, the row must be read to decide.
/// It is large because the server reports the value of an AUTO_INCREMENT column instead, if an administrator has added one.
const UNDECIDED: u64 = 1 << 61;
/// MariaDB has no `server_uuid`, and a copied data directory keeps it.
const SERVER_ID: &str = "SELECT HEX(CONCAT_WS(' ', @@hostname, @@port, @@server_id /*!50700 , @@server_uuid */))";

pub(crate) struct MySql {
    database: Arc<Database>,
    pool: Arc<Pool>,
    queue: Queue,
    lacks_schema: AtomicBool,
    promotion: Promotion,
}

struct LockRow {
    token: String,
    fence: u64,
    /// If negative, how long the lock has been free.
    remaining_us: i64,
    label: Vec<u8>,
    queue_lock: String,
    /// Whether a waiter holds the queue lock.
    has_waiter: bool,
    /// Whether a waiter or the holder does, so that others may be blocked on it.
    has_queue: bool,
    /// The server's clock.
    now: u64,
}

impl LockRow {
    /// The index of a column that is selected after [`LockRow::columns`].
    const NEXT_COLUMN: usize = 9;

    fn columns() -> String {
        // A new holder keeps the queue lock for a moment.
        let first = format!("IS_USED_LOCK(COALESCE({QUEUE_LOCK}, 'quorlock'))");
        let has_waiter = format!("{first} <> COALESCE(IS_USED_LOCK(COALESCE({TOKEN_LOCK}, 'quorlock')), 0)");
        format!(
            "token, fence, IF(token = '', -ABS(ends - {NOW}), ends - {NOW}), value, {QUEUE_LOCK}, {has_waiter}, {NOW}"
        )
    }

    fn parse(row: &wire::Row) -> DbResult<LockRow> {
        Ok(LockRow {
            token: row.get(2)?,
            fence: row.get(3)?,
            remaining_us: row.get(4)?,
            label: row.bytes(5).to_vec(),
            queue_lock: row.get(6)?,
            has_waiter: row.is_true(7),
            has_queue: !row.bytes(7).is_empty(),
            now: row.get(8)?,
        })
    }
}

/// The SQL condition that `contender` holds its lock.
fn holds(contender: Contender) -> String {
    format!("name = {} AND token = {} AND ends > {NOW}", hex(contender.key), hex(contender.token))
}

fn from_now(time: Duration) -> String {
    format!("{NOW} + {}", time.as_micros())
}

/// The SQL assignment that makes a lease last at least `ttl`. It changes the row even if the lease already lasts longer.
fn extension(ttl: Duration) -> String {
    format!("ends = GREATEST(ends + 1, {})", from_now(ttl))
}

fn time(us: i64) -> Duration {
    Duration::from_micros(us.max(0).cast_unsigned())
}

impl MySql {
    /// Returns the table to read. It looks for a missing one again, because another client may have created it since.
    async fn table(&self) -> DbResult<&'static str> {
        if self.lacks_schema() && !self.pool.rows(schema::FIND_TABLE).await?.is_empty() {
            self.lacks_schema.store(false, Ordering::Relaxed);
        }
        Ok(if self.lacks_schema() { schema::EMPTY_TABLE } else { "quorlock" })
    }

    /// Returns whether it matched a row.
    async fn update(&self, assignments: String, condition: String) -> DbResult<bool> {
        let update = |writable: &str| format!("UPDATE quorlock SET {assignments} WHERE ({condition}) AND {writable}");
        Ok(self.pool.write(update).await? > 0)
    }

    async fn delete(&self, condition: String) -> DbResult<bool> {
        Ok(self.pool.write(|writable| format!("DELETE FROM quorlock WHERE {condition} AND {writable}")).await? > 0)
    }

    /// Reads the row that meets the condition. In the result, `columns` start at index 2.
    async fn select(&self, columns: &str, condition: &str) -> DbResult<Option<wire::Row>> {
        Ok(self.select_all(columns, condition).await?.pop())
    }

    async fn select_all(&self, columns: &str, condition: &str) -> DbResult<Vec<wire::Row>> {
        Ok(self.join(columns, condition).await?.into_iter().filter(|row| row.is_true(1)).collect())
    }

    /// Like [`MySql::select_all`], but returns one row even if none matches. Its column 1 is then false.
    async fn join(&self, columns: &str, condition: &str) -> DbResult<Vec<wire::Row>> {
        let table = self.table().await?;
        let query = format!(
            "SELECT {WRITABLE}, name IS NOT NULL, {columns} FROM (SELECT 1) one LEFT JOIN {table} ON {condition}"
        );
        let rows = self.pool.rows(&query).await?;
        check_writable(rows.last(), 0)?;
        Ok(rows)
    }

    async fn row(&self, key: &str) -> DbResult<Option<LockRow>> {
        // A proxy changes servers without a login.
        let server_id = if !self.pool.is_direct && self.promotion.is_needed() { "@@global.server_id" } else { "NULL" };
        let rows = self.join(&format!("{}, {server_id}", LockRow::columns()), &format!("name = {}", hex(key))).await?;
        let Some(row) = rows.last() else { return Ok(None) };
        if row.get(LockRow::NEXT_COLUMN).is_ok_and(|id| self.promotion.saw_server(id)) {
            self.pool.take_record();
            self.database.server_changed();
        }
        row.is_true(1).then(|| LockRow::parse(row)).transpose()
    }

    async fn snapshot(&self, row: LockRow) -> DbResult<Snapshot> {
        let LockRow { token, fence, remaining_us, label, queue_lock, has_waiter, has_queue, .. } = row;
        // The server does not reveal who the waiter with the queue lock is.
        let mut waiters = Vec::from_iter(has_waiter.then(String::new));
        if has_queue {
            waiters.extend(self.queue.blocked_clients(&queue_lock).await?);
        }
        let holder = (remaining_us > 0).then(|| HolderEntry { token, fence, remaining: time(remaining_us), label });
        Ok(Snapshot { holders: holder.into_iter().collect(), waiters, last_fence: Some(fence) })
    }

    /// Deletes some rows that have been unused for a day. It deletes by name, because a range would also lock the next, live row.
    async fn sweep(&self) -> DbResult<()> {
        let unused = format!("ends < {NOW} - {DAY_US} AND fence < {NOW} - {DAY_US}");
        let names = self.pool.rows(&format!("SELECT name FROM quorlock WHERE {unused} LIMIT 256")).await?;
        if !names.is_empty() {
            let names = names.iter().map(|row| hex(row.bytes(0))).collect::<Vec<_>>().join(", ");
            self.delete(format!("name IN ({names}) AND ends + {DAY_US} < {NOW}")).await?;
        }
        Ok(())
    }

    /// Acquires the lock in one statement if it is new, or free with no waiter ahead. Returns `None` if the row must be read to decide.
    async fn acquire_if_free(&self, attempt: &Attempt<'_>) -> DbResult<Option<AcquireReply>> {
        let is_next = match self.queue.position(attempt.contender.token) {
            None => format!("IS_FREE_LOCK({QUEUE_LOCK})"),
            Some((queue_lock, true)) => format!("{QUEUE_LOCK} = '{queue_lock}'"),
            Some((_, false)) => return Ok(None),
        };
        let (name, token, label) = (hex(attempt.contender.key), hex(attempt.contender.token), hex(attempt.label));
        let (ends, fence) = (from_now(attempt.ttl), format!("GREATEST(fence + 1, {NOW})"));
        let row =
            format!("{name} n, {token} t, LAST_INSERT_ID({GRANTED} + {NOW}) - {GRANTED} f, {ends} e, 0 b, {label} v");
        // Assignments run from left to right. The first one decides, and `won` is true from then until the last one.
        let won = format!("token = {token} AND ends <= {NOW}");
        let retry_in = format!("{UNDECIDED} + LEAST(GREATEST(ends - {NOW}, 0), {})", CHECK_INTERVAL.as_micros());
        let report = format!("IF({won}, {GRANTED} + {fence}, IF(token IN ('', {token}), {UNDECIDED}, {retry_in}))");
        let set = format!(
            "token = IF(ends <= {NOW} AND {is_next}, {token}, token), \
             fence = IF(LAST_INSERT_ID({report}) >= {GRANTED}, {fence}, fence), \
             value = IF({won}, {label}, value), ends = IF({won}, {ends}, ends)"
        );
        let upsert = |writable: &str| {
            format!("INSERT INTO quorlock SELECT {row} FROM DUAL WHERE {writable} ON DUPLICATE KEY UPDATE {set}")
        };
        let outcome = self.pool.write_with_session_state(upsert).await?;
        Ok(match outcome.insert_id {
            id if outcome.matched == 0 || id <= UNDECIDED => None,
            id @ GRANTED.. => Some(AcquireReply::granted(id - GRANTED)),
            // To join the queue, a waiter needs the name of the queue lock.
            id => attempt
                .ticket
                .is_none()
                .then(|| AcquireReply::Busy(busy(None, 0, Duration::from_micros(id - UNDECIDED)))),
        })
    }

    /// Follows a grant.
    async fn start_holding(&self, holder: Contender<'_>, ttl: Duration) -> DbResult<()> {
        self.queue.leave_as_holder(holder.token, ttl).await;
        self.promotion.check(&self.pool).await.map_err(|error| BackendError { maybe_applied: true, ..error })
    }

    /// Creates the row of a new lock, held by `contender`. Returns false if the row exists.
    async fn insert(&self, contender: Contender<'_>, ttl: Duration, label: &[u8]) -> DbResult<bool> {
        let (name, token) = (hex(contender.key), hex(contender.token));
        let row = format!("{name} n, {token} t, {NOW} f, {} e, 0 b, {} v", from_now(ttl), hex(label));
        // The server counts a changed row as 2, but an unchanged one as 1, like a new one. So an existing row gets 1 µs more.
        let insert = |writable: &str| {
            format!(
                "INSERT INTO quorlock SELECT {row} FROM DUAL WHERE {writable} ON DUPLICATE KEY UPDATE ends = ends + 1"
            )
        };
        Ok(self.pool.write(insert).await? == 1)
    }
}

impl DatabaseSession for MySql {
    const CAPABILITIES: &[Capability] = &[];
    const IN_FLIGHT: usize = pool::MAX_CONNECTIONS / 2;
    const CHECKS: &[Check] = &[Check::Persistence, Check::Replication, Check::Fifo, Check::Connections];

    async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(MySql, Driver)> {
        let is_idle = sessions::nothing_to_stop(database.client());
        let (mut connection, is_ready) = Connection::open_first(database, node, &is_idle).await?;
        let (mut deferred, mut has_table) = (Vec::new(), true);
        let installs = database.role().sets_up_servers();
        if is_ready && connection.allows_session_state() {
            if installs {
                deferred = vec![schema::upgrade(connection.identity, WRITABLE), Record::query()];
            }
        } else {
            cancellation::stop_all(database, &mut connection).await?;
            match installs {
                true => schema::prepare(&mut connection).await?,
                false => has_table = schema::find(&mut connection, database).await?,
            }
        }
        let promotion = Promotion::new(connection.identity.filter(|_| installs));
        let pool = Pool::new(database.clone(), node, connection, deferred);
        let queue = Queue::new(database.clone(), node, pool.clone());
        let lacks_schema = AtomicBool::new(!has_table);
        Ok((
            MySql { database: database.clone(), pool, queue, lacks_schema, promotion },
            Box::pin(std::future::pending()),
        ))
    }

    fn lacks_schema(&self) -> bool {
        self.lacks_schema.load(Ordering::Relaxed)
    }

    fn promoted_at(&self) -> Option<Instant> {
        self.promotion.promoted_at()
    }

    async fn server_id(&self) -> DbResult<Option<String>> {
        self.pool.rows_for_check(SERVER_ID).await?.first().map(|row| row.get(0)).transpose()
    }

    async fn server_id_at(&self, node: Node) -> DbResult<Option<String>> {
        let mut connection = Connection::open_optional(&self.database, node, "", false).await?;
        connection.query(SERVER_ID).await?.rows.first().map(|row| row.get(0)).transpose()
    }

    async fn login_may_lock_account(&self) -> DbResult<bool> {
        // MariaDB has one limit for all accounts, and MySQL one for each.
        let global =
            self.pool.rows_for_check("SELECT FALSE /*M!100402 OR @@max_password_errors < 4294967295 */").await?;
        let own = ignore_server_error(self.pool.rows_for_check("SHOW CREATE USER CURRENT_USER()").await)?;
        let account_has = |words: &str| own.iter().any(|row| String::from_utf8_lossy(row.bytes(0)).contains(words));
        if !global.iter().any(|row| row.is_true(0)) && !account_has("FAILED_LOGIN_ATTEMPTS") {
            return Ok(false);
        }
        if let Some(cache) = &self.database.endpoint.credentials {
            cache.get().await?;
        }
        // MariaDB shows the hash of a native password, which reveals whether ours is still right.
        let password = Sha1::from(self.database.login().password.unwrap_or_default()).digest().bytes();
        Ok(!account_has(&Sha1::from(password).digest().to_string().to_uppercase()))
    }

    async fn examine(&self) -> DbResult<Vec<(Check, Verdict)>> {
        checks::examine(&self.pool, self.database.client()).await
    }

    async fn close(&self) {
        self.queue.close();
        self.pool.close();
    }

    async fn acquire(&self, attempt: Attempt<'_>) -> DbResult<AcquireReply> {
        let Attempt { contender, ttl, label, ticket, follows, .. } = attempt;
        if let Some(reply) = self.queue.defer(&attempt) {
            return Ok(reply);
        }
        let (window, mut inserted) = (self.database.setup.settings.claim_window, false);
        // One attempt in 16 sweeps, chosen by the token's random last digit.
        if contender.token.ends_with('0') {
            self.sweep().await?;
        }
        if let Some(reply) = self.acquire_if_free(&attempt).await? {
            if matches!(reply, AcquireReply::Granted { .. }) {
                self.start_holding(contender, ttl).await?;
            }
            return Ok(reply);
        }
        self.queue.record_busy(contender.token);
        let fence = loop {
            let Some(row) = self.row(contender.key).await? else {
                inserted = self.insert(contender, ttl, label).await?;
                continue;
            };
            if row.token == contender.token && (inserted || self.extend(contender, ttl, 0).await?) {
                break row.fence;
            }
            let is_first = self.queue.position(contender.token).filter(|at| at.0 == row.queue_lock).map(|at| at.1);
            let jumps_queue = row.has_waiter && is_first != Some(true);
            // A queued waiter gives the server time to drop a dead first waiter, which preserves the order.
            let grace =
                if is_first.is_some() { self.queue.idle_timeout() + window.min(CHECK_INTERVAL) } else { window };
            let not_before = time(row.remaining_us + if jumps_queue { grace.as_micros() as i64 } else { 0 });
            if !not_before.is_zero() {
                let mut retry_in = not_before.min(CHECK_INTERVAL);
                let Some(ticket) = ticket else { return Ok(AcquireReply::Busy(busy(None, 0, retry_in))) };
                let (was_queued, ticket) = (is_first.is_some(), if ticket == 0 { row.now } else { ticket });
                if !was_queued {
                    self.queue.update_backlog(contender.key, &row.queue_lock);
                    self.queue.join(contender, row.queue_lock, ticket);
                }
                // Without a connection, the client's first waiter polls, and the others sleep.
                let lacks_connection = !self.queue.has_connection(contender.token);
                if lacks_connection {
                    retry_in = retry_in.min(POLL_INTERVAL);
                }
                if lacks_connection && !follows {
                    self.queue.displace_standby(contender.token);
                }
                let upkeep = if lacks_connection && follows { Upkeep::Unwatched } else { Upkeep::Shared };
                let busy = busy(Some((jumps_queue || follows).into()), ticket, retry_in);
                let holder = (row.remaining_us > 0).then(|| fingerprint(row.fence));
                return Ok(AcquireReply::Busy(Busy { was_queued, holder, upkeep, ..busy }));
            }
            let (fence, name, old_fence) = (row.now.max(row.fence + 1), hex(contender.key), row.fence);
            let (token, ends, label) = (hex(contender.token), from_now(ttl), hex(label));
            let set = format!(
                "token = {token}, fence = {fence}, ends = {ends}, bell = bell + {jumps_queue}, value = {label}"
            );
            let is_free = format!("name = {name} AND fence = {old_fence} AND (token = '' OR ends <= {NOW})");
            if self.update(set, is_free).await? {
                break fence;
            }
        };
        self.start_holding(contender, ttl).await?;
        Ok(AcquireReply::granted(fence))
    }

    async fn extend(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        let set = format!("{}, fence = GREATEST(fence, {fence})", extension(ttl));
        self.update(set, holds(holder)).await
    }

    async fn release(&self, contender: Contender<'_>, delay: Duration) -> DbResult<bool> {
        if self.queue.leave(contender).await {
            return Ok(false);
        }
        // Clearing the token keeps the lock free even if the server's clock is set back.
        let token = if delay.is_zero() { "''" } else { "token" };
        let update = self.update(format!("token = {token}, ends = {}", from_now(delay)), holds(contender));
        // The wake-up does not wait for the update's reply. The waiter's write arrives a round trip later, and waits for the row's lock.
        // If it overtakes the update, it finds the lock busy, and the waiter's next poll notices the release.
        join(update, self.queue.hand_off(contender.token)).await.0
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        let either = format!("{} OR {}", holds(old), holds(Contender { token: new_token, ..old }));
        self.update(format!("token = {}, {}", hex(new_token), extension(ttl)), either).await
    }

    async fn next_fence(&self, key: &str) -> DbResult<u64> {
        let query =
            format!("SELECT GREATEST(COALESCE(MAX(fence), 0) + 1, {NOW}) FROM quorlock WHERE name = {}", hex(key));
        self.pool.rows(&query).await?.first().map_or(Ok(0), |row| row.get(0))
    }

    async fn evict(&self, key: &str, fence: u64) -> DbResult<()> {
        let older = format!("name = {} AND fence < {fence}", hex(key));
        self.update(format!("token = '', fence = {fence}, ends = {NOW}"), older).await.map(drop)
    }

    /// The server does not know the waiters that have no connection.
    fn has_own_waiter(&self, key: &str) -> bool {
        self.queue.has_waiter(key)
    }

    async fn inspect(&self, key: &str) -> DbResult<Snapshot> {
        let Some(row) = self.row(key).await? else { return Ok(Snapshot::default()) };
        self.snapshot(row).await
    }

    /// Reads several locks with one query.
    async fn inspect_all(&self, keys: &[String]) -> DbResult<Vec<Snapshot>> {
        let names = keys.iter().map(hex).collect::<Vec<_>>().join(", ");
        let rows = self.select_all(&format!("{}, name", LockRow::columns()), &format!("name IN ({names})")).await?;
        let mut snapshots = Vec::new();
        for key in keys {
            snapshots.push(match rows.iter().find(|row| row.bytes(LockRow::NEXT_COLUMN) == key.as_bytes()) {
                Some(row) => self.snapshot(LockRow::parse(row)?).await?,
                None => Snapshot::default(),
            });
        }
        Ok(snapshots)
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        if ttl.is_zero() {
            return self.delete(format!("name = {}", hex(key))).await.map(|_| true);
        }
        let row = format!("{} n, '' t, 0 f, {} e, 0 b, {} v", hex(key), from_now(ttl), hex(value));
        let source = |writable: &str| match if_held.map(holds) {
            Some(held) => format!("quorlock WHERE {held} AND {writable} FOR UPDATE"),
            None => format!("DUAL WHERE {writable}"),
        };
        let replace = |writable: &str| format!("REPLACE INTO quorlock SELECT {row} FROM {}", source(writable));
        // Nobody looks up a client's registration before that client has written something else.
        if key == self.database.setup.registration.key() && self.pool.defer(replace(WRITABLE)) {
            return Ok(true);
        }
        Ok(self.pool.write(replace).await? > 0)
    }

    async fn read(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        let row = self.select("value", &format!("name = {} AND ends > {NOW}", hex(key))).await?;
        Ok(row.map(|row| row.bytes(2).to_vec()))
    }

    async fn read_with_time(&self, key: &str) -> DbResult<(Option<Vec<u8>>, u64)> {
        let rows = self.join(&format!("value, {NOW}"), &format!("name = {} AND ends > {NOW}", hex(key))).await?;
        rows.last().map_or(Ok((None, 0)), |row| Ok((row.is_true(1).then(|| row.bytes(2).to_vec()), row.get(3)?)))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        let held = format!("token <> '' AND ends > {NOW} AND LOCATE({}, name) = 1", hex(prefix));
        let table = self.table().await?;
        self.pool.rows(&format!("SELECT name FROM {table} WHERE {held}")).await?.iter().map(|row| row.get(0)).collect()
    }

    async fn scan_values(&self, prefix: &str, suffix: &str) -> DbResult<Vec<String>> {
        let matches = format!("LOCATE({}, name) = 1 AND RIGHT(name, {}) = {}", hex(prefix), suffix.len(), hex(suffix));
        let table = self.table().await?;
        let rows = self.pool.rows(&format!("SELECT name FROM {table} WHERE {matches}")).await?;
        rows.iter().map(|row| row.get(0)).collect()
    }
}

impl Drop for MySql {
    fn drop(&mut self) {
        // The pool's own tasks would keep it alive.
        self.pool.close();
    }
}
