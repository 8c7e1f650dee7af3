//! MySQL and MariaDB: a lock is a row that ends by the server's clock. That row alone says who holds it; a holder needs no connection.
//!
//! Every write, and every read that a decision rests on, checks that the server is still a writable primary.

use super::connection::{Connection, WRITABLE, check_writable, hex};
use super::pool::Pool;
use super::queue::Queue;
use super::{pool, schema, wire};
use crate::backend::database::cancellation;
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Driver, Inside, Place, Seen, Store, Taken};
use std::sync::Arc;
use std::time::Duration;

pub(super) const NOW: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
/// The name of a row's [queue lock](queue). Such names have 64 characters at most, and are the whole server's.
pub(super) const QUEUE_LOCK: &str = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)";
const DAY_US: u64 = 86_400_000_000;
/// A waiter asks at least this often. So it notices a switchover, or a first waiter that does not take the lock.
const ASK_EVERY: Duration = Duration::from_secs(3);

pub(crate) struct MySql {
    site: Arc<Database>,
    pool: Arc<Pool>,
    queue: Queue,
}

/// A lock's row.
struct Row {
    token: String,
    fence: u64,
    /// In µs; below zero for so long as it has been free.
    left: i64,
    label: Vec<u8>,
    queue_lock: String,
    /// Whether somebody has the queue lock.
    awaited: bool,
    /// The server's clock.
    now: u64,
}

/// The condition that this place is in.
fn holds(place: Place<'_>) -> String {
    format!("name = {} AND token = {} AND ends > {NOW}", hex(place.key), hex(place.token))
}

fn after(time: Duration) -> String {
    format!("{NOW} + {}", time.as_micros())
}

fn time(us: i64) -> Duration {
    Duration::from_micros(us.max(0).cast_unsigned())
}

impl MySql {
    /// Returns whether it matched a row.
    async fn update(&self, assignments: String, condition: String) -> Answer<bool> {
        self.pool
            .write(|writable| format!("UPDATE quorlock SET {assignments} WHERE ({condition}) AND {writable}"))
            .await
    }

    async fn delete(&self, condition: String) -> Answer<bool> {
        self.pool.write(|writable| format!("DELETE FROM quorlock WHERE {condition} AND {writable}")).await
    }

    /// Reads these columns, numbered from 2, of the one row that meets the condition.
    async fn select(&self, columns: &str, condition: &str) -> Answer<Option<wire::Row>> {
        let query = format!(
            "SELECT {WRITABLE}, name IS NOT NULL, {columns} FROM (SELECT 1) one LEFT JOIN quorlock ON {condition}"
        );
        let row = self.pool.rows(&query).await?.pop();
        check_writable(row.as_ref(), 0)?;
        Ok(row.filter(|row| row.is_true(1)))
    }

    async fn row(&self, key: &str) -> Answer<Option<Row>> {
        let awaited = format!("IS_FREE_LOCK(COALESCE({QUEUE_LOCK}, 'quorlock')) <=> 0");
        let columns = format!(
            "token, fence, IF(token = '', -ABS(ends - {NOW}), ends - {NOW}), value, {QUEUE_LOCK}, {awaited}, {NOW}"
        );
        let Some(row) = self.select(&columns, &format!("name = {}", hex(key))).await? else { return Ok(None) };
        Ok(Some(Row {
            token: row.get(2)?,
            fence: row.get(3)?,
            left: row.get(4)?,
            label: row.bytes(5).to_vec(),
            queue_lock: row.get(6)?,
            awaited: row.is_true(7),
            now: row.get(8)?,
        }))
    }

    /// Deletes some rows that nobody has used for a day. By their names: a range would lock the next row too, which is in use.
    async fn sweep(&self) -> Answer<()> {
        let unused = format!("ends < {NOW} - {DAY_US} AND fence < {NOW} - {DAY_US}");
        let names = self.pool.rows(&format!("SELECT name FROM quorlock WHERE {unused} LIMIT 256")).await?;
        if !names.is_empty() {
            let names = names.iter().map(|row| hex(row.bytes(0))).collect::<Vec<_>>().join(", ");
            self.delete(format!("name IN ({names}) AND ends + {DAY_US} < {NOW}")).await?;
        }
        Ok(())
    }

    /// Makes the row of a new name.
    async fn insert(&self, place: Place<'_>, ttl: Duration, label: &[u8]) -> Answer<()> {
        let row =
            format!("{} n, {} t, {NOW} f, {} e, 0 b, {} v", hex(place.key), hex(place.token), after(ttl), hex(label));
        let insert = |writable: &str| {
            format!("INSERT INTO quorlock SELECT {row} FROM DUAL WHERE {writable} ON DUPLICATE KEY UPDATE bell = bell")
        };
        self.pool.write(insert).await.map(drop)
    }
}

impl Store for MySql {
    const IN_FLIGHT: usize = pool::MAX_CONNECTIONS / 2;

    async fn connect(site: &Arc<Database>, node: usize) -> Answer<(MySql, Driver)> {
        let mut connection = Connection::open(site, node, "").await?;
        cancellation::stop_all(site, &mut connection).await?;
        schema::prepare(&mut connection).await?;
        let pool = Pool::new(site.clone(), node, connection);
        let queue = Queue::new(site.clone(), node, pool.clone());
        Ok((MySql { site: site.clone(), pool, queue }, Box::pin(std::future::pending())))
    }

    async fn close(&self) {
        self.queue.close();
        self.pool.close();
    }

    async fn take(&self, place: Place<'_>, ttl: Duration, label: &[u8], stay: Option<u64>) -> Answer<Taken> {
        let (window, mut inserted) = (self.site.setup.settings.claim_window, false);
        // One in 16.
        if place.token.ends_with('0') {
            self.sweep().await?;
        }
        let fence = loop {
            let Some(row) = self.row(place.key).await? else {
                self.insert(place, ttl, label).await?;
                inserted = true;
                continue;
            };
            if row.token == place.token && (inserted || self.extend(place, ttl, 0).await?) {
                break row.fence;
            }
            let is_first = self.queue.is_first(place.token, &row.queue_lock);
            let passes = row.awaited && is_first != Some(true);
            // One that is in the queue gives the server time to drop a dead first waiter, which keeps the order.
            let grace = if is_first.is_some() { self.queue.idle_timeout() + window.min(ASK_EVERY) } else { window };
            let not_before = time(row.left + if passes { grace.as_micros() as i64 } else { 0 });
            if !not_before.is_zero() {
                if stay.is_some() && is_first.is_none() {
                    self.queue.join(place, row.queue_lock);
                }
                return Ok(Taken::Behind { ahead: passes.into(), ticket: 0, ask_in: not_before.min(ASK_EVERY) });
            }
            let (fence, name, seen) = (row.now.max(row.fence + 1), hex(place.key), row.fence);
            let ours = format!(
                "token = {}, fence = {fence}, ends = {}, bell = bell + {passes}, value = {}",
                hex(place.token),
                after(ttl),
                hex(label)
            );
            if self.update(ours, format!("name = {name} AND fence = {seen} AND (token = '' OR ends <= {NOW})")).await? {
                break fence;
            }
        };
        self.queue.leave(place.token).await;
        Ok(Taken::In { fence })
    }

    async fn extend(&self, place: Place<'_>, ttl: Duration, fence: u64) -> Answer<bool> {
        self.update(format!("ends = GREATEST(ends, {}), fence = GREATEST(fence, {fence})", after(ttl)), holds(place))
            .await
    }

    async fn release(&self, place: Place<'_>, rest: Duration) -> Answer<bool> {
        self.queue.leave(place.token).await;
        // Without its token it is free, even if the clock is set back.
        let token = if rest.is_zero() { "''" } else { "token" };
        self.update(format!("token = {token}, ends = {}", after(rest)), holds(place)).await
    }

    async fn adopt(&self, old: Place<'_>, fresh: &str, ttl: Duration) -> Answer<bool> {
        let either = format!("{} OR {}", holds(old), holds(Place { token: fresh, ..old }));
        self.update(format!("token = {}, ends = GREATEST(ends, {})", hex(fresh), after(ttl)), either).await
    }

    async fn outdate(&self, key: &str) -> Answer<u64> {
        let query =
            format!("SELECT GREATEST(COALESCE(MAX(fence), 0) + 1, {NOW}) FROM quorlock WHERE name = {}", hex(key));
        self.pool.rows(&query).await?.first().map_or(Ok(0), |row| row.get(0))
    }

    async fn evict(&self, key: &str, fence: u64) -> Answer<()> {
        let older = format!("name = {} AND fence < {fence}", hex(key));
        self.update(format!("token = '', fence = {fence}, ends = {NOW}"), older).await.map(drop)
    }

    async fn look(&self, key: &str) -> Answer<Seen> {
        let Some(Row { token, fence, left, label, queue_lock, awaited, .. }) = self.row(key).await? else {
            return Ok(Seen::default());
        };
        let mut waiting = Vec::new();
        if awaited {
            // Who the first one is, the server does not tell.
            waiting.push(String::new());
            let asleep = format!(
                "FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SELECT GET_LOCK(_{queue_lock}%' AND STATE = 'User lock'"
            );
            for row in self.pool.rows(&format!("SELECT SUBSTRING(INFO, -33, 32) {asleep} ORDER BY TIME DESC")).await? {
                waiting.push(row.get(0)?);
            }
        }
        let inside = (left > 0).then(|| Inside { token, fence, left: time(left), label });
        Ok(Seen { inside: inside.into_iter().collect(), waiting, fence: Some(fence) })
    }

    async fn keep(&self, key: &str, value: &[u8], ttl: Duration, under: Option<Place<'_>>) -> Answer<bool> {
        if ttl.is_zero() {
            return self.delete(format!("name = {}", hex(key))).await.map(|_| true);
        }
        let row = format!("{} n, '' t, 0 f, {} e, 0 b, {} v", hex(key), after(ttl), hex(value));
        let held = under.map(holds);
        let replace = |writable: &str| match held {
            Some(held) => {
                format!("REPLACE INTO quorlock SELECT {row} FROM quorlock WHERE {held} AND {writable} FOR UPDATE")
            }
            None => format!("REPLACE INTO quorlock SELECT {row} FROM DUAL WHERE {writable}"),
        };
        self.pool.write(replace).await
    }

    async fn read(&self, key: &str) -> Answer<Option<Vec<u8>>> {
        let row = self.select("value", &format!("name = {} AND ends > {NOW}", hex(key))).await?;
        Ok(row.map(|row| row.bytes(2).to_vec()))
    }

    async fn keys(&self, prefix: &str) -> Answer<Vec<String>> {
        let held = format!("token <> '' AND ends > {NOW} AND LOCATE({}, name) = 1", hex(prefix));
        self.pool.rows(&format!("SELECT name FROM quorlock WHERE {held}")).await?.iter().map(|row| row.get(0)).collect()
    }
}

impl Drop for MySql {
    fn drop(&mut self) {
        // The pool's tasks keep it alive.
        self.pool.close();
    }
}
