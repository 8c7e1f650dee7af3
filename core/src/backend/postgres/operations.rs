//! PostgreSQL: a place is a row that ends by the server's clock, and each verb one function of `postgresql.sql`.
//!
//! A lock of the session would get lost in a pooler, cost a connection, and outlive a dead machine. Each call here is one statement without a name, so
//! PgBouncer's transaction mode will do. While somebody waits, a second connection listens, and shows by an advisory lock that it is alive.

use super::connection::{Connection, column, count};
use super::schema;
use crate::backend::database::cancellation;
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Driver, Inside, Place, Seen, Store, Taken, share};
use crate::error::backend::BackendError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};

/// How long a message may take from one of our connections to the other.
const ECHO: Duration = Duration::from_secs(2);
const SETTINGS: &str = "SELECT current_setting('transaction_read_only') = 'on', current_setting('transaction_isolation') = 'read committed', pg_backend_pid()";
/// Not by SET, which would stay on a pooler's connection for others.
const READ_COMMITTED: &str = r"-c default_transaction_isolation=read\ committed";

pub(crate) struct PostgreSql {
    site: Arc<Database>,
    node: usize,
    connection: Connection,
    backend_pid: i32,
}

/// An argument of a function.
type Given<'a> = (Box<dyn ToSql + Send + Sync + 'a>, Type);

fn bytes(bytes: &(impl AsRef<[u8]> + ?Sized)) -> Given<'_> {
    (Box::new(bytes.as_ref()), Type::BYTEA)
}

fn text<'a>(text: impl Into<Option<&'a str>>) -> Given<'a> {
    (Box::new(text.into()), Type::TEXT)
}

fn number<'a>(number: impl Into<Option<u64>>) -> Given<'a> {
    (Box::new(number.into().map(u64::cast_signed)), Type::INT8)
}

fn time<'a>(time: Duration) -> Given<'a> {
    number(time.as_micros() as u64)
}

impl PostgreSql {
    async fn call(&self, function: &str, given: &[Given<'_>]) -> Answer<Vec<Row>> {
        let marks: Vec<_> = (1..=given.len()).map(|at| format!("${at}")).collect();
        let given: Vec<_> = given.iter().map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone())).collect();
        let rows =
            self.connection.query(&format!("SELECT * FROM quorlock.{function}({})", marks.join(", ")), &given).await;
        rows.map_err(|failure| schema::with_advice(failure, &self.site))
    }

    async fn value<T: FromSqlOwned>(&self, function: &str, given: &[Given<'_>]) -> Answer<T> {
        column(self.call(function, given).await?.first(), 0)
    }

    fn claim(&self) -> Given<'_> {
        time(self.site.setup.settings.claim_window)
    }
}

impl Store for PostgreSql {
    async fn connect(site: &Arc<Database>, node: usize) -> Answer<(PostgreSql, Driver)> {
        let (mut connection, mut driver) = Connection::open(site, node, None).await?;
        let settings = connection.query(SETTINGS, &[]);
        let (settings, version, stopped) = tokio::join!(settings, schema::version(&connection), async {
            cancellation::stop_all(site, &mut &connection).await
        });
        let settings = settings?;
        if column(settings.first(), 0)? {
            return Err(BackendError::not_sent("the server is read-only: connect to the primary"));
        }
        stopped?;
        let mut backend_pid = column(settings.first(), 2)?;
        if !column::<bool>(settings.first(), 1)? {
            drop((connection, driver));
            (connection, driver) = Connection::open(site, node, Some(READ_COMMITTED)).await?;
            backend_pid = column(connection.query(SETTINGS, &[]).await?.first(), 2)?;
        }
        schema::prepare(&connection, version?, site).await?;
        Ok((PostgreSql { site: site.clone(), node, connection, backend_pid }, driver))
    }

    async fn close(&self) {
        self.connection.cancel(&self.site, self.node, self.backend_pid).await;
    }

    async fn listen(&self) -> Answer<Driver> {
        let (listener, driver) =
            self.site.logins[self.node].attempt_optional(Connection::open(&self.site, self.node, None)).await?;
        let client = self.site.client();
        listener.execute(&format!("LISTEN quorlock_{client}")).await?;
        self.connection.execute(&format!("NOTIFY quorlock_{client}")).await?;
        if timeout(ECHO, listener.echo.notified()).await.is_err() {
            listener.execute(&format!("UNLISTEN quorlock_{client}")).await?;
            return Err(BackendError::refused(
                "NOTIFY is not delivered, which is typical of a pooler in transaction mode",
            ));
        }
        listener.execute(&format!("SELECT pg_advisory_lock_shared(hashtextextended('{client}', 1))")).await?;
        Ok(Box::pin(async move {
            driver.await;
            drop(listener);
        }))
    }

    async fn take(&self, place: Place<'_>, ttl: Duration, label: &[u8], stay: Option<u64>) -> Answer<Taken> {
        let (weight, room) = share(place.token);
        let given = [
            bytes(place.key),
            text(place.token),
            number(weight),
            number(room),
            time(ttl),
            bytes(label),
            number(stay),
            self.claim(),
        ];
        let rows = self.call("take", &given).await?;
        let [fence, ahead, ticket, ask_in] = [0, 1, 2, 3].map(|at| count(rows.first(), at));
        Ok(match fence? {
            0 => Taken::Behind { ahead: ahead?, ticket: ticket?, ask_in: Duration::from_micros(ask_in?) },
            fence => Taken::In { fence },
        })
    }

    async fn extend(&self, place: Place<'_>, ttl: Duration, fence: u64) -> Answer<bool> {
        self.value("extend", &[bytes(place.key), text(place.token), time(ttl), number(fence)]).await
    }

    async fn release(&self, place: Place<'_>, rest: Duration) -> Answer<bool> {
        self.value("release", &[bytes(place.key), text(place.token), time(rest), self.claim()]).await
    }

    async fn adopt(&self, old: Place<'_>, fresh: &str, ttl: Duration) -> Answer<bool> {
        self.value(
            "adopt",
            &[bytes(old.key), text(old.token), text(fresh), number(share(fresh).0), time(ttl), self.claim()],
        )
        .await
    }

    async fn outdate(&self, key: &str) -> Answer<u64> {
        self.value("outdate", &[bytes(key)]).await.map(i64::cast_unsigned)
    }

    async fn evict(&self, key: &str, fence: u64) -> Answer<()> {
        self.call("evict", &[bytes(key), number(fence), self.claim()]).await.map(drop)
    }

    async fn look(&self, key: &str) -> Answer<Seen> {
        let mut seen = Seen::default();
        for row in self.call("look", &[bytes(key)]).await?.iter().map(Some) {
            match (column(row, 0)?, count(row, 1)?) {
                (None, fence) => seen.fence = Some(fence),
                (Some(token), 0) => seen.waiting.push(token),
                (Some(token), fence) => seen.inside.push(Inside {
                    token,
                    fence,
                    left: Duration::from_micros(count(row, 2)?),
                    label: column(row, 3)?,
                }),
            }
        }
        Ok(seen)
    }

    async fn keep(&self, key: &str, value: &[u8], ttl: Duration, under: Option<Place<'_>>) -> Answer<bool> {
        let (lock, token) = under.map(|place| (place.key, place.token)).unzip();
        self.value("keep", &[bytes(key), bytes(value), time(ttl), bytes(lock.unwrap_or_default()), text(token)]).await
    }

    async fn read(&self, key: &str) -> Answer<Option<Vec<u8>>> {
        self.value("read", &[bytes(key)]).await
    }

    async fn keys(&self, prefix: &str) -> Answer<Vec<String>> {
        let rows = self.call("keys", &[bytes(prefix)]).await?;
        Ok(rows.iter().flat_map(|row| row.try_get(0)).flat_map(String::from_utf8).collect())
    }
}
