//! Records what a server sends during the Redis handshake.
//!
//! The redis crate discards the error that a server sends before it disconnects. The raw bytes also show whether the server expects TLS,
//! which it does not report in any other way.

use crate::net::tls_probe::is_tls_record;
use crate::runtime::sync::Locked;
use redis::{Parser, RedisError, Value};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// What the server has sent since the client last wrote.
#[derive(Default)]
pub(super) struct Transcript(Arc<Mutex<Received>>);

#[derive(Default)]
struct Received {
    bytes: Vec<u8>,
    /// Whether a read has completed since the last write.
    has_read: bool,
}

impl Transcript {
    /// Wraps a stream so that its input is recorded for as long as `self` lives.
    pub(super) fn record<S>(&self, stream: S) -> RecordedStream<S> {
        RecordedStream { stream, received: Arc::downgrade(&self.0) }
    }

    /// Returns the first error reply, and its index among the replies.
    pub(super) fn first_error(&self) -> Option<(usize, RedisError)> {
        let received = self.0.locked();
        let (mut parser, mut unparsed) = (Parser::new(), &received.bytes[..]);
        let replies = std::iter::from_fn(|| parser.parse_value(&mut unparsed).ok());
        replies.enumerate().find_map(|(index, reply)| match reply {
            Value::ServerError(error) => Some((index, error.into())),
            _ => None,
        })
    }

    pub(super) fn is_tls(&self) -> bool {
        self.0.locked().bytes.first().is_some_and(|&byte| is_tls_record(byte))
    }

    pub(super) fn first_line(&self) -> String {
        String::from_utf8_lossy(&self.0.locked().bytes).lines().next().unwrap_or_default().chars().take(80).collect()
    }
}

pub(super) struct RecordedStream<S> {
    stream: S,
    received: Weak<Mutex<Received>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for RecordedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if let Some(received) = self.received.upgrade().filter(|_| read.is_ready()) {
            let mut received = received.locked();
            received.bytes.extend_from_slice(&buffer.filled()[before..]);
            received.has_read = true;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RecordedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        let Some(received) = self.received.upgrade() else { return written };
        let mut received = received.locked();
        if std::mem::take(&mut received.has_read) {
            received.bytes.clear();
        }
        // A write error is ignored: if the server has disconnected, its reason is still to be read.
        written.map(|written| written.or(Ok(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if self.received.upgrade().is_some() { flushed.map(|_| Ok(())) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
