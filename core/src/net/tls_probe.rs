//! Finds out whether a server speaks TLS, which no server announces.

use std::net::SocketAddr;
use std::time::Duration;
#[cfg(feature = "etcd")]
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Limit for finding out what a server speaks.
const LIMIT: Duration = Duration::from_secs(1);

/// What a TLS client begins with (1.2, one cipher). Whoever speaks TLS answers, if only with an alert.
const CLIENT_HELLO: &[u8] = b"\x16\x03\x01\x00\x2f\x01\x00\x00\x2b\x03\x03\
    quorlock asks if you speak TLS..\x00\x00\x04\xc0\x2f\xc0\x30\x01\x00";

/// Whether a server there answers those who speak TLS.
pub(crate) async fn speaks_tls(address: SocketAddr) -> bool {
    first_byte(address, CLIENT_HELLO).await.is_some_and(is_tls)
}

/// The same on a new connection, without a timeout.
#[cfg(feature = "etcd")]
pub(crate) async fn answers_tls(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    stream.write_all(CLIENT_HELLO).await.is_ok() && stream.read_u8().await.is_ok_and(is_tls)
}

/// Whether a server there answers those who do not speak TLS.
#[cfg(feature = "_tls")]
pub(crate) async fn speaks_plainly(address: SocketAddr) -> bool {
    first_byte(address, b"PING\r\n").await.is_some_and(|byte| matches!(byte, b'+' | b'-'))
}

/// Whether a message that begins so is one of TLS: a handshake or an alert.
pub(crate) fn is_tls(byte: u8) -> bool {
    matches!(byte, 0x15 | 0x16)
}

async fn first_byte(address: SocketAddr, words: &[u8]) -> Option<u8> {
    let asked = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(words).await.ok()?;
        stream.read_u8().await.ok()
    };
    timeout(LIMIT, asked).await.ok().flatten()
}
