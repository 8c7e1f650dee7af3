//! PostgreSQL: a place is a row that ends by the server's clock, and each verb one function of `postgresql.sql`.
//!
//! A lock of the session would get lost in a pooler, cost a connection, and outlive a dead machine. Each call here is one statement without a name, so
//! PgBouncer's transaction mode will do. While somebody waits, a second connection listens, and shows by an advisory lock that it is alive.

use crate::servers::answer::Failure;
use crate::servers::tcp::unreached;
use crate::stores::site::Site;
use crate::stores::store::{Answer, Driver, Inside, Place, Seen, Store, Taken, share};
use std::error::Error as _;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Config, Error, NoTls, Row};

/// SSLRequest.
const ASK_FOR_TLS: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// How long a message may take from one of our connections to the other.
const ECHO: Duration = Duration::from_secs(2);
const FACTS: &str = "SELECT current_setting('transaction_read_only') = 'on', current_setting('transaction_isolation') = 'read committed', \
    EXISTS (SELECT FROM pg_tables WHERE schemaname = 'quorlock' AND tablename = 'places')";

pub(super) struct PostgreSql {
    site: Arc<Site>,
    node: usize,
    client: Client,
    /// A message has come that is for no waiter.
    echo: Arc<Notify>,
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

fn column<T: FromSqlOwned>(row: Option<&Row>, at: usize) -> Answer<T> {
    row.ok_or_else(|| Failure::unanswered("an answer without a row"))?.try_get(at).map_err(failure)
}

fn count(row: Option<&Row>, at: usize) -> Answer<u64> {
    Ok(column::<Option<i64>>(row, at)?.unwrap_or_default().max(0).cast_unsigned())
}

fn failure(error: Error) -> Failure {
    let Some(said) = error.as_db_error() else {
        let cause = error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"));
        return if cause.contains("password missing") {
            Failure::refused("a password is needed")
        } else {
            Failure::unanswered(cause)
        };
    };
    let (code, cause) = (said.code().code(), said.message());
    match code.get(..2) {
        // Not supported, the login, the database, rights.
        Some("0A" | "28" | "3D" | "42") => Failure { code: code.into(), ..Failure::refused(cause) },
        // The connection, a standby, the schema is gone, a shutdown: all begins anew.
        Some("08" | "25" | "3F" | "57") => Failure::unanswered(cause),
        _ => Failure { code: code.into(), ..Failure::unanswered(cause) },
    }
}

impl PostgreSql {
    async fn open(site: &Arc<Site>, node: usize, options: Option<&str>) -> Answer<(PostgreSql, Driver)> {
        let (mut stream, login) = (site.reach(node).await?, &site.route.address);
        if login.tls() {
            stream.write_all(&ASK_FOR_TLS).await.map_err(|error| unreached(&error))?;
            if stream.read_u8().await.map_err(|error| unreached(&error))? != b'S' {
                return Err(Failure::refused("the server speaks no TLS, which sslmode asks for"));
            }
        }
        let mut config = Config::new();
        config.dbname(&site.url.database).application_name("quorlock").ssl_mode(SslMode::Disable);
        login.username.iter().for_each(|user| _ = config.user(user));
        login.password.iter().for_each(|password| _ = config.password(password));
        options.iter().for_each(|options| _ = config.options(*options));
        let (client, mut connection) =
            config.connect_raw(site.encrypt(node, stream, "postgresql").await?, NoTls).await.map_err(failure)?;
        let store = PostgreSql { site: site.clone(), node, client, echo: Arc::default() };
        let (waiters, echo) = (site.clone(), store.echo.clone());
        let driver = site.start(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                let AsyncMessage::Notification(message) = message else { continue };
                match message.payload().split_once(' ') {
                    Some((token, in_ms)) => waiters.wake(token, in_ms.parse::<u32>().unwrap_or_default().into()),
                    None => echo.notify_one(),
                }
            }
        });
        Ok((store, Box::pin(async { _ = driver.await })))
    }

    async fn call(&self, function: &str, given: &[Given<'_>]) -> Answer<Vec<Row>> {
        let marks: Vec<_> = (1..=given.len()).map(|at| format!("${at}")).collect();
        let given: Vec<_> = given.iter().map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone())).collect();
        self.client
            .query_typed(&format!("SELECT * FROM quorlock.{function}({})", marks.join(", ")), &given)
            .await
            .map_err(failure)
    }

    async fn value<T: FromSqlOwned>(&self, function: &str, given: &[Given<'_>]) -> Answer<T> {
        column(self.call(function, given).await?.first(), 0)
    }

    async fn execute(&self, statements: &str) -> Answer<()> {
        self.client.batch_execute(statements).await.map_err(failure)
    }

    /// In one transaction.
    async fn install(&self) -> Answer<()> {
        match self.execute(include_str!("postgresql.sql")).await {
            // Another client was quicker.
            Err(failure) if matches!(&*failure.code, "42P06" | "42P07" | "42710" | "23505") => Ok(()),
            Err(failure) if failure.for_good => Err(Failure::refused(format!(
                "{}: connect once as a user who may create the schema quorlock (quorlock ping), then GRANT USAGE ON SCHEMA quorlock \
                 and GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock",
                failure.cause
            ))),
            made => made,
        }
    }

    fn claim(&self) -> Given<'_> {
        time(self.site.settings.claim_window)
    }
}

impl Store for PostgreSql {
    async fn connect(site: &Arc<Site>, node: usize) -> Answer<(PostgreSql, Driver)> {
        let (store, driver) = PostgreSql::open(site, node, None).await?;
        let facts = store.client.query_typed(FACTS, &[]).await.map_err(failure)?;
        let [read_only, read_committed, installed] = [0, 1, 2].map(|at| column::<bool>(facts.first(), at));
        if read_only? {
            return Err(Failure::not_sent("it is read-only: give the URL of the primary"));
        }
        if !installed? {
            store.install().await?;
        }
        if read_committed? {
            return Ok((store, driver));
        }
        // Not by SET, which would stay on a pooler's connection for others.
        PostgreSql::open(site, node, Some(r"-c default_transaction_isolation=read\ committed")).await
    }

    async fn listen(&self) -> Answer<Driver> {
        let (listener, driver) = PostgreSql::open(&self.site, self.node, None).await?;
        let client = self.site.channel.rsplit(':').next().unwrap_or_default();
        listener.execute(&format!("LISTEN quorlock_{client}")).await?;
        self.execute(&format!("NOTIFY quorlock_{client}")).await?;
        if timeout(ECHO, listener.echo.notified()).await.is_err() {
            listener.execute(&format!("UNLISTEN quorlock_{client}")).await?;
            return Err(Failure::refused("no NOTIFY arrives, as behind a pooler in transaction mode"));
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
