//! gRPC over one HTTP/2 connection to an etcd member, and what its errors mean.
//!
//! A reconnect adds writes to a slow cluster. So unless `server_timeout` is set, a slow member gets up to 6 s beyond a
//! call's timeout, and the lock's next call and `close` wait for that too.

use super::messages::{AuthenticateRequest, AuthenticateResponse};
use crate::backend::database::{CALL_TIMEOUT, Database, DbResult, Driver, Node};
use crate::error::backend::{BackendError, Reason};
use crate::net::credentials::Login;
use crate::net::url::TlsMode;
use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, StatusCode};
use percent_encoding::percent_decode;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const MAX_MESSAGE: usize = 64 << 20;
/// The flow control window. With the default of 64 KiB, a listing would wait a round trip for every few hundred keys.
const WINDOW: u32 = 256 << 10;
/// `h2` closes the connection when its unread small frames exceed this, and counts up to 256 bytes for each. The default allows about 150
/// replies, and more than that arrive together after a pause. This is more than the flow control window lets a server send.
const DATA_FRAME_BUDGET: usize = 256 * WINDOW as usize;
/// HTTP/2's client preface and an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// The names of gRPC's status codes, in numeric order.
const STATUS_NAMES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED \
    RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Transport {
    requests: SendRequest<Bytes>,
    origin: String,
    token: Bytes,
    /// The URL has a user, but authentication was off when this connection was made.
    skipped_login: bool,
}

/// One HTTP/2 stream.
pub(super) struct GrpcStream {
    request: SendStream<Bytes>,
    response: ResponseFuture,
    body: Option<RecvStream>,
    buffer: Vec<u8>,
    skipped_login: bool,
}

impl Transport {
    pub(super) async fn connect(database: &Database, node: Node) -> DbResult<(Transport, Driver)> {
        database.endpoint.log_in(|login| Transport::connect_as(login, database, node)).await
    }

    async fn connect_as(login: Login, database: &Database, node: Node) -> DbResult<(Transport, Driver)> {
        let (mut stream, tls) = (database.open_stream(node).await?, database.tls_mode(node) != TlsMode::Disable);
        if tls {
            stream = database.encrypt(node, stream, Some("h2")).await?;
        }
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW).data_frame_budget(DATA_FRAME_BUDGET);
        let (requests, connection) = builder.handshake(stream).await.map_err(broken)?;
        let driver = database.start(async { _ = connection.await });
        let origin = format!("{}://{}", if tls { "https" } else { "http" }, database.host(node).location);
        let mut transport = Transport { requests, origin, token: Bytes::new(), skipped_login: false };
        if let Some(user) = &login.username {
            let login =
                AuthenticateRequest { name: user.clone(), password: login.password.clone().unwrap_or_default() };
            match transport.call::<AuthenticateResponse>("Auth/Authenticate", login).await {
                Err(error) if error.cause.contains("not enabled") => transport.skipped_login = true,
                response => transport.token = response?.token.into(),
            }
        }
        Ok((transport, Box::pin(async { _ = driver.await })))
    }

    pub(super) async fn open(&self, method: &str) -> DbResult<GrpcStream> {
        // With `hasleader`, a member without a leader returns an error instead of blocking.
        let mut head = Request::post(format!("{}/etcdserverpb.{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("hasleader", "true");
        if !self.token.is_empty() {
            head = head.header("token", &self.token[..]);
        }
        let head = head.body(()).map_err(broken)?;
        let (response, request) =
            self.requests.clone().ready().await.map_err(broken)?.send_request(head, false).map_err(broken)?;
        Ok(GrpcStream { request, response, body: None, buffer: Vec::new(), skipped_login: self.skipped_login })
    }

    /// A unary call.
    pub(super) async fn call<R: Message + Default>(&self, method: &str, message: impl Message) -> DbResult<R> {
        let mut stream = self.open(method).await?;
        stream.send(&message, true)?;
        let response = stream.next().await?;
        stream.drain().await.map(|()| response)
    }
}

impl GrpcStream {
    pub(super) fn send(&mut self, message: &impl Message, is_last: bool) -> DbResult<()> {
        let encoded = message.encode_to_vec();
        let framed = [&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded].concat();
        self.request.send_data(framed.into(), is_last).map_err(broken)
    }

    /// Cancel safe.
    pub(super) async fn next<R: Message + Default>(&mut self) -> DbResult<R> {
        self.receive().await?.and_then(|encoded| R::decode(&encoded[..]).ok()).ok_or_else(not_etcd)
    }

    /// Ends a stream on which more requests could have followed. Dropping it would reset it, which proxies count as abuse.
    pub(super) async fn finish(mut self) {
        if self.request.send_data(Bytes::new(), true).is_ok() {
            let _ = timeout(CALL_TIMEOUT, self.drain()).await;
        }
    }

    async fn drain(&mut self) -> DbResult<()> {
        while self.receive().await?.is_some() {}
        Ok(())
    }

    /// Returns the next encoded message, or `None` at the end of the stream.
    async fn receive(&mut self) -> DbResult<Option<Vec<u8>>> {
        let body = match &mut self.body {
            Some(body) => body,
            none => {
                let response = (&mut self.response).await.map_err(broken)?;
                grpc_status(response.headers(), self.skipped_login)?;
                http_status(response.status())?;
                none.insert(response.into_body())
            }
        };
        loop {
            if let [compressed, a, b, c, d, ref rest @ ..] = self.buffer[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if compressed != 0 || length > MAX_MESSAGE {
                    return Err(not_etcd());
                }
                if let Some(message) = rest.get(..length).map(<[u8]>::to_vec) {
                    self.buffer.drain(..5 + length);
                    return Ok(Some(message));
                }
            }
            let Some(chunk) = body.data().await.transpose().map_err(broken)? else {
                let trailers = body.trailers().await.map_err(broken)?;
                return trailers.map_or(Ok(()), |trailers| grpc_status(&trailers, self.skipped_login)).map(|()| None);
            };
            body.flow_control().release_capacity(chunk.len()).map_err(broken)?;
            self.buffer.extend(chunk);
        }
    }
}

/// Checks whether a TLS misconfiguration caused a failed login. HTTP/2 only reports that the connection broke.
pub(super) async fn diagnose(database: &Database, node: Node) -> Option<BackendError> {
    let uses_tls = database.tls_mode(node) != TlsMode::Disable;
    let mut stream = database.open_stream(node).await.ok()?;
    if !uses_tls {
        let speaks_tls = crate::net::tls_probe::stream_speaks_tls(&mut stream).await;
        return speaks_tls.then(|| BackendError::refused("the server expects TLS: write etcds:// in place of etcd://"));
    }
    if let Ok(mut encrypted) = database.encrypt(node, stream, Some("h2")).await {
        return database.tls_refusal(node, &encrypted.read_u8().await.err()?);
    }
    let (mut stream, mut frame) = (database.open_stream(node).await.ok()?, [0; 4]);
    stream.write_all(PREFACE).await.ok()?;
    stream.read_exact(&mut frame).await.ok()?;
    let is_settings = matches!(frame, [0, _, _, 4]);
    is_settings.then(|| {
        BackendError::refused("the server does not offer TLS: turn TLS on there, or write etcd:// in place of etcds://")
    })
}

pub(super) fn broken(error: impl ToString) -> BackendError {
    BackendError::outcome_unknown(error.to_string())
}

pub(super) fn not_etcd() -> BackendError {
    broken("the reply is not valid etcd gRPC; check the port")
}

/// Checks the HTTP status. Anything but 200 comes from a proxy, not from etcd.
fn http_status(status: StatusCode) -> DbResult<()> {
    let cause = || format!("HTTP status {status}: the URL must lead to etcd's gRPC port");
    match status.as_u16() {
        200 => Ok(()),
        401 | 403 => Err(BackendError { code: status.as_str().into(), ..BackendError::refused(cause()) }),
        _ => Err(broken(cause())),
    }
}

/// A part of etcd's message. Its status code also stands for other errors.
pub(super) const QUOTA_REACHED: &str = "space exceeded";

/// Returns the server's message, or else the name of its status code. Adds what an operator must do if the cluster is out of order.
fn describe_status(code: &str, message: String) -> String {
    let advice = match code {
        _ if message.contains(QUOTA_REACHED) => {
            ": etcd has reached its quota; run etcdctl compact, defrag and alarm disarm"
        }
        _ if message.contains("no leader") => ": a majority of the etcd members must be running and reach each other",
        "15" => ": etcd has found corrupt data; see etcdctl alarm list",
        _ => "",
    };
    if !message.is_empty() {
        return message + advice;
    }
    let name = code.parse().ok().and_then(|code: usize| STATUS_NAMES.split(' ').nth(code));
    format!("gRPC status {}{advice}", name.unwrap_or("UNKNOWN"))
}

fn grpc_status(headers: &HeaderMap, skipped_login: bool) -> DbResult<()> {
    let header =
        |name| percent_decode(headers.get(name).map_or(b"", |value| value.as_bytes())).decode_utf8_lossy().into_owned();
    let (code, message) = (header("grpc-status"), header("grpc-message"));
    if matches!(&*code, "" | "0") {
        return Ok(());
    }
    let cause = describe_status(&code, message);
    let is_anonymous = cause.contains("user name is empty");
    let is_failed_login = cause.contains("authentication failed");
    let advice = match &*code {
        // This member has no leader, the token has expired, or authentication was turned on: log in again.
        "14" | "16" => return Err(broken(cause)),
        _ if cause.contains("is old") || cause.contains("invalid auth token") => return Err(broken(cause)),
        _ if skipped_login && (is_anonymous || cause.contains("permission denied")) => return Err(broken(cause)),
        _ if is_anonymous => ": authentication is on; write etcd://USER:PASSWORD@host",
        "7" => ": the user's role needs readwrite permission on the client's prefix (lock: by default)",
        "12" => ": the server must be etcd, with API v3; check the port",
        "3" => "",
        // The gRPC proxy passes some errors on without their code.
        _ if is_failed_login || cause.contains("permission denied") => "",
        _ => return Err(BackendError { code, ..broken(cause) }),
    };
    let reason = if is_failed_login { Reason::LoginFailed } else { Reason::Other };
    Err(BackendError { code, reason, ..BackendError::refused(format!("{cause}{advice}")) })
}
