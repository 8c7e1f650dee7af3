//! Probes whether a server speaks TLS, to explain a connection that failed because the URL has the wrong scheme.

use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(1);

/// A minimal TLS 1.2 ClientHello. Every TLS server replies to it, if only with an alert.
const CLIENT_HELLO: &[u8] = b"\x16\x03\x01\x00\x2f\x01\x00\x00\x2b\x03\x03\
    quorlock asks if you speak TLS..\x00\x00\x04\xc0\x2f\xc0\x30\x01\x00";

pub(crate) async fn speaks_tls(address: SocketAddr) -> bool {
    probe(address, CLIENT_HELLO).await.is_some_and(is_tls_record)
}

/// Like [`speaks_tls`], but on an unused connection that the caller has opened, and without a timeout.
#[cfg(any(feature = "etcd", feature = "zookeeper"))]
pub(crate) async fn stream_speaks_tls(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    exchange(stream, CLIENT_HELLO).await.is_some_and(is_tls_record)
}

/// Whether the server replies to a Redis PING without TLS.
#[cfg(feature = "_tls")]
pub(crate) async fn speaks_plain_redis(address: SocketAddr) -> bool {
    probe(address, b"PING\r\n").await.is_some_and(|first_byte| matches!(first_byte, b'+' | b'-'))
}

/// Whether `first_byte` starts a TLS handshake or alert record.
pub(crate) fn is_tls_record(first_byte: u8) -> bool {
    matches!(first_byte, 0x15 | 0x16)
}

/// Runs [`exchange`] on a new connection, within [`TIMEOUT`].
async fn probe(address: SocketAddr, request: &[u8]) -> Option<u8> {
    timeout(TIMEOUT, async { exchange(&mut TcpStream::connect(address).await.ok()?, request).await }).await.ok()?
}

/// Sends `request`, and returns the first byte of the reply.
async fn exchange(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), request: &[u8]) -> Option<u8> {
    stream.write_all(request).await.ok()?;
    stream.read_u8().await.ok()
}
