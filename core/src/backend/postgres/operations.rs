//! Locks on PostgreSQL. Each holder or waiter is a row that expires by the server's clock. Each operation calls a function in `schema.sql`.
//!
//! Session-level advisory locks would get lost in a pooler, cost a connection each, and outlive a dead machine. Each call here is one
//! unnamed statement and changes no session setting, so it works in PgBouncer's transaction mode. While the client has waiters, a second
//! connection listens for notifications, and holds an advisory lock to show that it is alive.

use super::connection::{Connection, column, unsigned};
use super::promotion::Promotion;
use super::{checks, schema};
use crate::backend::checks::{Facts, Verdict};
use crate::backend::database::{
    Attempt, Contender, Database, DatabaseSession, DbResult, Driver, HolderEntry, Node, Snapshot, busy, cancellation,
    demand,
};
use crate::backend::reply::{AcquireReply, Busy, Upkeep};
use crate::error::backend::BackendError;
use crate::net::risks::Check;
use futures_util::future::join;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};

/// How long a test notification may take from one of the client's connections to the other.
const ECHO_TIMEOUT: Duration = Duration::from_secs(2);
/// `pg_is_in_recovery` is volatile, which keeps Pgpool-II from sending this statement and the next to a standby.
const SETTINGS: &str = "SELECT pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on', \
    current_setting('default_transaction_isolation') <> 'read committed', pg_backend_pid(), \
    current_setting('server_version_num')::int8, current_setting('server_version'), \
    current_setting('yb_silence_advisory_locks_not_supported_error', true), \
    has_function_privilege('pg_catalog.pg_postmaster_start_time()', 'EXECUTE')";
/// A promoted standby has the system identifier of its primary, so the start time identifies a server.
const SERVER_ID: &str = "SELECT pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on', \
    (date_part('epoch', pg_postmaster_start_time()) * 1e6)::int8::text";
/// Where a primary's read-only default comes from. A standby returns no row.
const READ_ONLY_SOURCE: &str = "SELECT source FROM pg_catalog.pg_settings \
    WHERE name = 'default_transaction_read_only' AND setting = 'on' AND NOT pg_is_in_recovery()";
const NOW_US: &str = "(date_part('epoch', clock_timestamp()) * 1e6)::int8";
/// No function of the schema lists values, so this needs the permission to read the table.
const SCAN_VALUES: &str =
    "SELECT key FROM quorlock.kept WHERE position($1 IN key) = 1 AND substr(key, length(key) - length($2) + 1) = $2";
const TAKE: &str = "SELECT *, pg_postmaster_start_time() FROM quorlock.take($1, $2, $3, $4, $5, $6, $7, $8)";
/// Both calls run under the key's advisory lock, which lasts until the commit. Every version of the schema has them.
const TAKE_OR_LEAVE: &str = "SELECT *, pg_postmaster_start_time(), CASE WHEN got IS NULL THEN quorlock.release($1, $2, 0, $8) END \
    FROM quorlock.take($1, $2, $3, $4, $5, $6, $7, $8)";
/// Does the same with fewer scans of the queue, as the ticket of `take`.
const LEAVE: i64 = -1;
/// The schema needs `hashtextextended`.
const OLDEST_VERSION: u64 = 110_000;

pub(crate) struct PostgreSql {
    database: Arc<Database>,
    node: Node,
    connection: Connection,
    backend_pid: i32,
    schema_version: u64,
    lacks_schema: AtomicBool,
    promotion: Promotion,
}

/// An argument of an SQL function.
type Argument<'a> = (Box<dyn ToSql + Send + Sync + 'a>, Type);

fn bytes(bytes: &(impl AsRef<[u8]> + ?Sized)) -> Argument<'_> {
    (Box::new(bytes.as_ref()), Type::BYTEA)
}

fn text<'a>(text: impl Into<Option<&'a str>>) -> Argument<'a> {
    (Box::new(text.into()), Type::TEXT)
}

fn number<'a>(number: impl Into<Option<u64>>) -> Argument<'a> {
    (Box::new(number.into().map(u64::cast_signed)), Type::INT8)
}

fn time<'a>(time: Duration) -> Argument<'a> {
    number(time.as_micros() as u64)
}

/// Fails if the first column says that the session is read-only. Even reads fail then, because a role's setting hides that of a former primary.
async fn check_writable(rows: &[Row], connection: &Connection) -> DbResult<()> {
    if !column::<bool>(rows.first(), 0)? {
        return Ok(());
    }
    let source = connection.query(READ_ONLY_SOURCE, &[]).await.and_then(|rows| column::<String>(rows.first(), 0));
    let subject = match source.as_deref() {
        Ok("user" | "database user") => "role",
        Ok("client") => "connection",
        Ok("database") => "database",
        _ => return Err(BackendError::not_sent("the server is read-only: connect to the primary")),
    };
    Err(BackendError::not_sent(format!(
        "this {subject} is read-only (default_transaction_read_only): use one that may write"
    )))
}

async fn server_id(connection: &Connection) -> DbResult<Option<String>> {
    let rows = connection.query(SERVER_ID, &[]).await?;
    check_writable(&rows, connection).await?;
    column(rows.first(), 1)
}

impl PostgreSql {
    async fn call(&self, function: &str, args: &[Argument<'_>]) -> DbResult<Vec<Row>> {
        let placeholders: Vec<_> = (1..=args.len()).map(|index| format!("${index}")).collect();
        self.query(&format!("SELECT * FROM quorlock.{function}({})", placeholders.join(", ")), args).await
    }

    async fn query(&self, statement: &str, args: &[Argument<'_>]) -> DbResult<Vec<Row>> {
        let args: Vec<_> = args.iter().map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone())).collect();
        self.connection.query(statement, &args).await.map_err(|error| schema::with_advice(error, &self.database))
    }

    async fn value<T: FromSqlOwned>(&self, function: &str, args: &[Argument<'_>]) -> DbResult<T> {
        column(self.call(function, args).await?.first(), 0)
    }

    /// Looks for a missing schema again, because another client may have installed it since.
    async fn has_schema(&self) -> DbResult<bool> {
        if self.lacks_schema() && schema::version(&self.connection).await?.is_some() {
            self.lacks_schema.store(false, Ordering::Relaxed);
        }
        Ok(!self.lacks_schema())
    }

    fn claim_window(&self) -> Argument<'_> {
        time(self.database.setup.settings.claim_window)
    }
}

impl DatabaseSession for PostgreSql {
    const HAS_DURABLE_RELEASES: bool = false;
    const CHECKS: &[Check] = &[Check::Persistence, Check::Replication, Check::Connections];
    const LEAVES_ATOMICALLY: bool = true;
    const IS_PIPELINED: bool = true;
    const TESTS_NOTIFICATIONS: bool = true;

    async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(PostgreSql, Driver)> {
        let (connection, driver) = Connection::open(database, node).await?;
        let settings = connection.query(SETTINGS, &[]);
        let (settings, version, stopped) = tokio::join!(settings, schema::version(&connection), async {
            cancellation::stop_all(database, &mut &connection).await
        });
        let settings = settings?;
        if unsigned(settings.first(), 3)? < OLDEST_VERSION {
            return Err(BackendError::refused("the server is too old for quorlock: upgrade to PostgreSQL 11 or later"));
        }
        let (name, setting): (String, Option<String>) = (column(settings.first(), 4)?, column(settings.first(), 5)?);
        if let Some(risk) = checks::unsafe_look_alike(&name, setting.as_deref()) {
            return Err(BackendError::refused(format!("{risk}: turn it off for quorlock's role")));
        }
        check_writable(&settings, &connection).await?;
        stopped?;
        if column(settings.first(), 1)? {
            connection.override_isolation();
        }
        let backend_pid = column(settings.first(), 2)?;
        let installed = schema::prepare(&connection, version?, database).await?;
        let (schema_version, lacks_schema) = (installed.unwrap_or_default(), installed.is_none().into());
        let (database, promotion) = (database.clone(), Promotion::new(column(settings.first(), 6)?));
        Ok((PostgreSql { database, node, connection, backend_pid, schema_version, lacks_schema, promotion }, driver))
    }

    fn lacks_schema(&self) -> bool {
        self.lacks_schema.load(Ordering::Relaxed)
    }

    fn promoted_at(&self) -> Option<Instant> {
        self.promotion.promoted_at()
    }

    async fn server_id(&self) -> DbResult<Option<String>> {
        server_id(&self.connection).await
    }

    async fn server_id_at(&self, node: Node) -> DbResult<Option<String>> {
        let identify = async {
            let (connection, driver) = Connection::open(&self.database, node).await?;
            let id = server_id(&connection).await;
            // The driver ends the session properly, or the server would log a broken connection.
            drop(connection);
            driver.await;
            id
        };
        self.database.backoff(node).attempt_optional(identify).await
    }

    async fn examine(&self) -> DbResult<Vec<(Check, Verdict)>> {
        let rows = self.connection.query(checks::FACTS, &[]).await?;
        Ok(checks::judge(&Facts(Ok(column(rows.first(), 0)?))))
    }

    async fn close(&self) {
        self.connection.cancel(&self.database, self.node, self.backend_pid).await;
    }

    async fn listen(&self) -> DbResult<Driver> {
        let login = Connection::open(&self.database, self.node);
        let (listener, driver) = self.database.backoff(self.node).attempt_optional(login).await?;
        let client = self.database.client();
        listener.execute(&format!("LISTEN quorlock_{client}")).await?;
        self.connection.execute(&format!("NOTIFY quorlock_{client}")).await?;
        if timeout(ECHO_TIMEOUT, listener.echo.notified()).await.is_err() {
            listener.execute(&format!("UNLISTEN quorlock_{client}")).await?;
            let cause = "NOTIFY is not delivered, which is typical of a pooler in transaction mode";
            return Err(BackendError::refused(cause));
        }
        listener.execute(&format!("SELECT pg_advisory_lock_shared(hashtextextended('{client}', 1))")).await?;
        Ok(Box::pin(async move {
            driver.await;
            drop(listener);
        }))
    }

    async fn acquire(
        &self,
        Attempt { contender, ttl, label, ticket, leaves, .. }: Attempt<'_>,
    ) -> DbResult<AcquireReply> {
        let Contender { key, token } = contender;
        let (demand, window) = (demand(token), self.claim_window());
        let (weight, capacity) = (number(demand.weight), number(demand.capacity));
        let releases = leaves && self.schema_version < schema::WITH_LEAVE;
        let stay: Argument = if leaves && !releases { (Box::new(LEAVE), Type::INT8) } else { number(ticket) };
        let args = [bytes(key), text(token), weight, capacity, time(ttl), bytes(label), stay, window];
        let statement = self.promotion.adapt(if releases { TAKE_OR_LEAVE } else { TAKE });
        let take = self.query(&statement, &args);
        let rows = if self.database.role().sets_up_servers() {
            let (probed, rows) = join(self.promotion.first_probe(&self.connection), take).await;
            let rows = rows?;
            if self.promotion.confirm(&self.connection, column(rows.first(), 4)?, probed).await? {
                self.database.server_changed();
            }
            rows
        } else {
            take.await?
        };
        let [fence, ahead, assigned, retry_in] = [0, 1, 2, 3].map(|index| unsigned(rows.first(), index));
        Ok(match fence? {
            0 => {
                let (was_queued, upkeep) = match self.schema_version {
                    schema::WITH_LINES.. => (column::<Option<i64>>(rows.first(), 0)?.is_some(), Upkeep::Shared),
                    _ => (true, Upkeep::Own),
                };
                let busy = busy(ticket.and(Some(ahead?)), assigned?, Duration::from_micros(retry_in?));
                AcquireReply::Busy(Busy { was_queued, upkeep, ..busy })
            }
            fence => AcquireReply::granted(fence),
        })
    }

    async fn extend(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        self.value("extend", &[bytes(holder.key), text(holder.token), time(ttl), number(fence)]).await
    }

    async fn release(&self, contender: Contender<'_>, delay: Duration) -> DbResult<bool> {
        self.value("release", &[bytes(contender.key), text(contender.token), time(delay), self.claim_window()]).await
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        let weight = number(demand(new_token).weight);
        let args = [bytes(old.key), text(old.token), text(new_token), weight, time(ttl), self.claim_window()];
        self.value("adopt", &args).await
    }

    async fn next_fence(&self, key: &str) -> DbResult<u64> {
        self.value("outdate", &[bytes(key)]).await.map(i64::cast_unsigned)
    }

    async fn evict(&self, key: &str, fence: u64) -> DbResult<()> {
        self.call("evict", &[bytes(key), number(fence), self.claim_window()]).await.map(drop)
    }

    async fn inspect(&self, key: &str) -> DbResult<Snapshot> {
        let mut snapshot = Snapshot::default();
        if !self.has_schema().await? {
            return Ok(snapshot);
        }
        for row in self.call("look", &[bytes(key)]).await?.iter().map(Some) {
            match (column(row, 0)?, unsigned(row, 1)?) {
                (None, fence) => snapshot.last_fence = Some(fence),
                (Some(token), 0) => snapshot.waiters.push(token),
                (Some(token), fence) => {
                    let remaining = Duration::from_micros(unsigned(row, 2)?);
                    snapshot.holders.push(HolderEntry { token, fence, remaining, label: column(row, 3)? });
                }
            }
        }
        Ok(snapshot)
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        let (lock, token) = if_held.map(|contender| (contender.key, contender.token)).unzip();
        self.value("keep", &[bytes(key), bytes(value), time(ttl), bytes(lock.unwrap_or_default()), text(token)]).await
    }

    async fn read(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        if !self.has_schema().await? {
            return Ok(None);
        }
        self.value("read", &[bytes(key)]).await
    }

    async fn read_with_time(&self, key: &str) -> DbResult<(Option<Vec<u8>>, u64)> {
        let value = if self.has_schema().await? { "quorlock.read($1)" } else { "NULL::bytea" };
        let rows =
            self.connection.query(&format!("SELECT {value}, {NOW_US}"), &[(&key.as_bytes(), Type::BYTEA)]).await?;
        Ok((column(rows.first(), 0)?, unsigned(rows.first(), 1)?))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        if !self.has_schema().await? {
            return Ok(Vec::new());
        }
        let rows = self.call("keys", &[bytes(prefix)]).await?;
        Ok(rows.iter().flat_map(|row| row.try_get(0)).flat_map(String::from_utf8).collect())
    }

    async fn scan_values(&self, prefix: &str, suffix: &str) -> DbResult<Vec<String>> {
        if !self.has_schema().await? {
            return Ok(Vec::new());
        }
        let (prefix, suffix) = (prefix.as_bytes(), suffix.as_bytes());
        let rows = self.connection.query(SCAN_VALUES, &[(&prefix, Type::BYTEA), (&suffix, Type::BYTEA)]).await;
        let rows = rows.map_err(|error| schema::with_select_advice(error, &self.database))?;
        Ok(rows.iter().flat_map(|row| row.try_get(0)).flat_map(String::from_utf8).collect())
    }
}
