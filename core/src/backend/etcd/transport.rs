//! gRPC over one HTTP/2 connection to an etcd member, and what its errors mean.

use super::protobuf::Message;
use crate::backend::database::nodes::{CALL_TIMEOUT, Database};
use crate::backend::database::session::{Answer, Driver};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::url::TlsMode;
use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, StatusCode};
use percent_encoding::percent_decode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const MAX_MESSAGE: usize = 64 << 20;
/// HTTP/2's client preface and an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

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
pub(super) struct Exchange {
    request: SendStream<Bytes>,
    response: ResponseFuture,
    body: Option<RecvStream>,
    unread: Vec<u8>,
    skipped_login: bool,
}

impl Transport {
    pub(super) async fn connect(site: &Database, node: usize) -> Answer<(Transport, Driver)> {
        site.route.log_in(|login| Transport::connect_as(login, site, node)).await
    }

    async fn connect_as(login: Login, site: &Database, node: usize) -> Answer<(Transport, Driver)> {
        let (mut stream, tls) = (site.reach(node).await?, site.tls_mode(node) != TlsMode::Disable);
        if tls {
            stream = site.encrypt(node, stream, Some("h2")).await?;
        }
        let (requests, connection) = h2::client::handshake(stream).await.map_err(broken)?;
        let driver = site.start(async { _ = connection.await });
        let origin = format!("{}://{}", if tls { "https" } else { "http" }, site.url.nodes[node].place);
        let mut transport = Transport { requests, origin, token: Bytes::new(), skipped_login: false };
        if let Some(user) = &login.username {
            let login = Message::default().with(1, user).with(2, login.password.as_deref().unwrap_or_default());
            match transport.call("Auth/Authenticate", login).await {
                Err(failure) if failure.cause.contains("not enabled") => transport.skipped_login = true,
                answer => transport.token = answer?.part(2).0.into(),
            }
        }
        Ok((transport, Box::pin(async { _ = driver.await })))
    }

    pub(super) async fn open(&self, method: &str) -> Answer<Exchange> {
        // A member without a leader is to say so, and not to let us wait.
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
        Ok(Exchange { request, response, body: None, unread: Vec::new(), skipped_login: self.skipped_login })
    }

    /// A unary call.
    pub(super) async fn call(&self, method: &str, message: Message) -> Answer<Message> {
        let mut exchange = self.open(method).await?;
        exchange.send(&message, true)?;
        let answer = exchange.next().await?;
        exchange.drain().await.map(|()| answer)
    }
}

impl Exchange {
    pub(super) fn send(&mut self, message: &Message, is_last: bool) -> Answer<()> {
        let framed = [&[0][..], &(message.0.len() as u32).to_be_bytes(), &message.0].concat();
        self.request.send_data(framed.into(), is_last).map_err(broken)
    }

    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Answer<Message> {
        self.receive().await?.ok_or_else(not_etcd)
    }

    /// Ends a stream on which more requests could have followed. Dropping it would reset it, which proxies count as abuse.
    pub(super) async fn finish(mut self) {
        if self.request.send_data(Bytes::new(), true).is_ok() {
            let _ = timeout(CALL_TIMEOUT, self.drain()).await;
        }
    }

    async fn drain(&mut self) -> Answer<()> {
        while self.receive().await?.is_some() {}
        Ok(())
    }

    /// Returns `None` at the end of the stream.
    async fn receive(&mut self) -> Answer<Option<Message>> {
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
            if let [compressed, a, b, c, d, ref rest @ ..] = self.unread[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if compressed != 0 || length > MAX_MESSAGE {
                    return Err(not_etcd());
                }
                if let Some(message) = rest.get(..length).map(<[u8]>::to_vec) {
                    self.unread.drain(..5 + length);
                    return Ok(Some(Message(message)));
                }
            }
            let Some(more) = body.data().await.transpose().map_err(broken)? else {
                let trailers = body.trailers().await.map_err(broken)?;
                return trailers.map_or(Ok(()), |trailers| grpc_status(&trailers, self.skipped_login)).map(|()| None);
            };
            body.flow_control().release_capacity(more.len()).map_err(broken)?;
            self.unread.extend(more);
        }
    }
}

/// Looks for a TLS mistake behind a failed login. HTTP/2 only reports that the connection broke.
pub(super) async fn diagnose(site: &Database, node: usize) -> Option<BackendError> {
    let uses_tls = site.tls_mode(node) != TlsMode::Disable;
    let mut stream = site.reach(node).await.ok()?;
    if !uses_tls {
        let speaks_tls = crate::net::tls_probe::answers_tls(&mut stream).await;
        return speaks_tls.then(|| BackendError::refused("the server expects TLS: write etcds:// in place of etcd://"));
    }
    if let Ok(mut encrypted) = site.encrypt(node, stream, Some("h2")).await {
        return site.tls_refusal(node, &encrypted.read_u8().await.err()?);
    }
    let (mut stream, mut frame) = (site.reach(node).await.ok()?, [0; 4]);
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

fn not_etcd() -> BackendError {
    broken("the reply is not valid etcd gRPC; check the port")
}

/// A proxy answers for itself with these.
fn http_status(status: StatusCode) -> Answer<()> {
    let cause = || format!("HTTP status {status}: the URL must lead to etcd's gRPC port");
    match status.as_u16() {
        200 => Ok(()),
        401 | 403 => Err(BackendError { code: status.as_str().into(), ..BackendError::refused(cause()) }),
        _ => Err(broken(cause())),
    }
}

fn grpc_status(headers: &HeaderMap, skipped_login: bool) -> Answer<()> {
    let header =
        |name| percent_decode(headers.get(name).map_or(b"", |value| value.as_bytes())).decode_utf8_lossy().into_owned();
    let (code, cause) = (header("grpc-status"), header("grpc-message"));
    let is_anonymous = cause.contains("user name is empty");
    let advice = match &*code {
        "" | "0" => return Ok(()),
        // This member has no leader, the token has expired, or authentication was turned on: log in again.
        "14" | "16" => return Err(broken(cause)),
        _ if cause.contains("is old") || cause.contains("invalid auth token") => return Err(broken(cause)),
        _ if skipped_login && (is_anonymous || cause.contains("permission denied")) => return Err(broken(cause)),
        _ if is_anonymous => ": authentication is on; write etcd://USER:PASSWORD@host",
        "7" => ": the user's role needs readwrite permission on the client's prefix (lock: by default)",
        "3" => "",
        // The gRPC proxy passes some errors on without their code.
        _ if cause.contains("authentication failed") || cause.contains("permission denied") => "",
        _ => return Err(BackendError { code, ..broken(cause) }),
    };
    Err(BackendError { code, ..BackendError::refused(format!("{cause}{advice}")) })
}
