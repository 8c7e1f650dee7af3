//! One connection to PostgreSQL: TLS and login, statements and their cancellation, and what its errors mean.

use crate::backend::database::cancellation::{self, Running, Sessions, TAG};
use crate::backend::database::login_backoff::LOGIN_TIMEOUT;
use crate::backend::database::nodes::{Database, Stream, TRY_OTHER_TRANSPORT, no_tls_on_server};
use crate::backend::database::session::{Answer, Driver};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::tcp::unreached;
use crate::net::url::TlsMode;
use std::error::Error as _;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Config, Error, NoTls, Row};

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// The pause between the cancel requests for statements that were sent together.
const CANCEL_EVERY: Duration = Duration::from_millis(25);
/// PgBouncer reports these permanent errors with the code of a broken connection.
const POOLER_REFUSALS: [&str; 7] = [
    "authentication failed",
    "no such user",
    "no such database",
    "login rejected",
    "SSL required",
    "unsupported startup parameter",
    "not allowed",
];

pub(super) struct Connection {
    client: Client,
    encrypted: bool,
    /// The comment before each statement.
    tag: String,
    /// Statements that were sent and have no answer, including those that nobody waits for any more.
    unanswered: AtomicUsize,
    /// A statement was cancelled. A commit whose wait for the standby is cancelled reports success, so no later answer counts.
    cancelled: Arc<AtomicBool>,
    /// A notification has arrived that is for no waiter.
    pub echo: Arc<Notify>,
}

pub(super) fn column<T: FromSqlOwned>(row: Option<&Row>, at: usize) -> Answer<T> {
    row.ok_or_else(|| BackendError::outcome_unknown("the query returned no row"))?.try_get(at).map_err(failure)
}

pub(super) fn count(row: Option<&Row>, at: usize) -> Answer<u64> {
    Ok(column::<Option<i64>>(row, at)?.unwrap_or_default().max(0).cast_unsigned())
}

fn failure(error: Error) -> BackendError {
    let Some(said) = error.as_db_error() else {
        return BackendError::outcome_unknown(
            error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")),
        );
    };
    let (code, cause) = (said.code().code(), said.message());
    match code.get(..2) {
        // Not supported, the login, the database, permissions.
        Some("0A" | "28" | "3D" | "42") => BackendError { code: code.into(), ..BackendError::refused(cause) },
        // The connection, a standby, the schema is gone, a shutdown: reconnect.
        Some("08" | "25" | "3F" | "57") => BackendError::outcome_unknown(cause),
        _ => BackendError { code: code.into(), ..BackendError::outcome_unknown(cause) },
    }
}

/// `switchable`: the other transport has not been ruled out.
fn login_failure(error: Error, site: &Database, node: usize, switchable: bool) -> BackendError {
    let of_tls = error.source().and_then(|source| site.tls_refusal(node, source.downcast_ref()?));
    let is_bad_option = error.code().is_some_and(|code| matches!(code.code(), "22023" | "55P02"));
    let of_transport = of_tls.is_some();
    let mut failure = of_tls.unwrap_or_else(|| failure(error));
    let has = |words: &[&str]| words.iter().any(|word| failure.cause.contains(word));
    if has(&["password missing"]) {
        return BackendError::refused("a password is needed");
    }
    let (of_transport, needs_tls) =
        (of_transport || has(&["pg_hba.conf", "SSL"]), has(&["no encryption", "SSL off", "SSL required"]));
    failure.permanent |= is_bad_option || has(&POOLER_REFUSALS) || has(&["unsupported authentication"]);
    if needs_tls && site.tls_mode(node) == TlsMode::Disable {
        failure.cause += ": the server may require TLS; write sslmode=require";
    }
    if of_transport && switchable {
        failure.code = TRY_OTHER_TRANSPORT.into();
    }
    failure
}

/// Returns the stream, and whether it is encrypted.
async fn transport(site: &Database, node: usize, ask_for_tls: bool) -> Answer<(Box<dyn Stream>, bool)> {
    let mut stream = site.reach(node).await?;
    if !ask_for_tls {
        return Ok((stream, false));
    }
    stream.write_all(&SSL_REQUEST).await.map_err(|error| unreached(&error))?;
    match stream.read_u8().await.map_err(|error| unreached(&error))? {
        b'S' => Ok((site.encrypt(node, stream, Some("postgresql")).await?, true)),
        b'N' if site.tls_mode(node) < TlsMode::Require => Ok((stream, false)),
        b'N' => Err(no_tls_on_server()),
        _ => Err(BackendError::not_sent(
            "the server is overloaded or is not PostgreSQL: it did not answer the request for TLS",
        )),
    }
}

impl Connection {
    /// `options` follow the URL's startup options.
    pub(super) async fn open(site: &Arc<Database>, node: usize, options: Option<&str>) -> Answer<(Connection, Driver)> {
        site.route.log_in(|login| Connection::open_as(login, site, node, options)).await
    }

    async fn open_as(
        login: Login,
        site: &Arc<Database>,
        node: usize,
        options: Option<&str>,
    ) -> Answer<(Connection, Driver)> {
        let mut config = Config::new();
        // TLS is negotiated before the driver gets the stream.
        config.dbname(&site.url.database).application_name("quorlock").ssl_mode(SslMode::Disable);
        login.username.iter().for_each(|user| _ = config.user(user));
        if let Some(password) = login.password.as_ref().or(site.url.nodes[node].password.as_ref()) {
            config.password(password);
        }
        let options: Vec<_> = site.url.options.as_deref().into_iter().chain(options).collect();
        if !options.is_empty() {
            config.options(options.join(" "));
        }
        let config = &config;
        let ((client, mut connection), encrypted) = site
            .negotiate(node, |ask_for_tls| async move {
                let (stream, encrypted) = transport(site, node, ask_for_tls).await?;
                let connected = config.connect_raw(stream, NoTls).await;
                Ok((connected.map_err(|error| login_failure(error, site, node, encrypted == ask_for_tls))?, encrypted))
            })
            .await?;
        let (waiters, echo) = (site.clone(), Arc::<Notify>::default());
        let (tag, unanswered) = (cancellation::tag(site, site.abandon_after_seconds()), AtomicUsize::new(0));
        let cancelled = Arc::<AtomicBool>::default();
        let opened =
            Connection { client, encrypted, tag, unanswered, cancelled: cancelled.clone(), echo: echo.clone() };
        let driver = site.start(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                match message {
                    AsyncMessage::Notification(message) => match message.payload().split_once(' ') {
                        Some((token, in_ms)) => waiters.wake(token, in_ms.parse::<u32>().unwrap_or_default().into()),
                        None => echo.notify_one(),
                    },
                    // Somebody cancelled the wait for the standby.
                    AsyncMessage::Notice(notice) if notice.routine() == Some("SyncRepWaitForLSN") => {
                        cancelled.store(true, Ordering::SeqCst);
                    }
                    _ => {}
                }
            }
        });
        Ok((opened, Box::pin(async { _ = driver.await })))
    }

    pub(super) async fn query(&self, statement: &str, arguments: &[(&(dyn ToSql + Sync), Type)]) -> Answer<Vec<Row>> {
        self.run(self.client.query_typed(&format!("{}{statement}", self.tag), arguments)).await
    }

    pub(super) async fn execute(&self, statements: &str) -> Answer<()> {
        self.run(self.client.batch_execute(&format!("{}{statements}", self.tag))).await
    }

    /// The same for statements that may take as long as a login.
    pub(super) async fn execute_during_login(&self, site: &Database, statements: &str) -> Answer<()> {
        self.run(
            self.client.batch_execute(&format!("{}{statements}", cancellation::tag(site, LOGIN_TIMEOUT.as_secs()))),
        )
        .await
    }

    async fn run<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Answer<T> {
        self.unanswered.fetch_add(1, Ordering::SeqCst);
        let answer = request.await;
        self.unanswered.fetch_sub(1, Ordering::SeqCst);
        if self.cancelled.load(Ordering::SeqCst) {
            return Err(BackendError::outcome_unknown("the statement was cancelled"));
        }
        answer.map_err(failure)
    }

    /// Cancels the statements that have no answer. This needs no login, so it also works on a server that is full.
    ///
    /// Behind a pooler it does nothing, and the next login stops them: PgBouncer 1.18 crashes if a cancelling client leaves too early.
    pub(super) async fn cancel(&self, site: &Database, node: usize, backend_pid: i32) -> Option<()> {
        self.cancelled.store(true, Ordering::SeqCst);
        let mut request = Vec::new();
        self.client
            .cancel_token()
            .cancel_query_raw(tokio::io::join(tokio::io::empty(), &mut request), NoTls)
            .await
            .ok()?;
        // A pooler gives its clients process IDs of its own.
        if self.unanswered.load(Ordering::SeqCst) == 0 || request.get(8..12)? != backend_pid.to_be_bytes() {
            return None;
        }
        let mut all_answered = pin!(self.client.batch_execute(""));
        loop {
            let (mut stream, _) = transport(site, node, self.encrypted).await.ok()?;
            stream.write_all(&request).await.ok()?;
            stream.flush().await.ok()?;
            // The server closes the connection when it has acted.
            let _ = stream.read_u8().await;
            if timeout(CANCEL_EVERY, &mut all_answered).await.is_ok() {
                return Some(());
            }
        }
    }
}

fn tagged_sessions() -> String {
    format!(
        "FROM pg_catalog.pg_stat_activity WHERE usename = session_user AND datname = current_database() \
         AND pid <> pg_backend_pid() AND state = 'active' AND query LIKE '{TAG}%'"
    )
}

impl Sessions for &Connection {
    async fn running(&mut self) -> Answer<Vec<Running>> {
        let seconds = "floor(date_part('epoch', clock_timestamp() - query_start))::int8";
        let rows =
            self.query(&format!("SELECT pid::int8, {seconds}, left(query, 80) {}", tagged_sessions()), &[]).await?;
        let each = rows.iter().map(Some);
        each.map(|row| Ok(Running { session: count(row, 0)?, seconds: count(row, 1)?, text: column(row, 2)? }))
            .collect()
    }

    /// Only if the session is still running that statement: behind a pooler it serves the application next.
    async fn stop(&mut self, statement: &Running) -> Answer<()> {
        let Running { session, seconds, text } = statement;
        let same =
            format!("pid = {session} AND left(query, 80) = $1 AND clock_timestamp() - query_start >= '{seconds}s'");
        let terminate = format!("SELECT pg_terminate_backend(pid) {} AND {same}", tagged_sessions());
        self.query(&terminate, &[(text, Type::TEXT)]).await.map(drop)
    }
}
