//! What a server says while a connection is being made: its last words before it hangs up, which the handshake itself
//! drops, and whether it speaks TLS, which no server says by itself.

use crate::net::tls_probe::is_tls;
use crate::runtime::sync::Locked;
use redis::{Parser, RedisError, Value};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// What a server has said since it was last spoken to.
#[derive(Clone, Default)]
pub(crate) struct Words(Arc<Mutex<Heard>>);

#[derive(Default)]
struct Heard {
    bytes: Vec<u8>,
    answered: bool,
}

impl Words {
    fn lock(&self) -> MutexGuard<'_, Heard> {
        self.0.locked()
    }

    /// This stream, whose first words are kept as long as `self` lives.
    pub(crate) fn of<S>(&self, stream: S) -> Overheard<S> {
        Overheard { stream, words: Arc::downgrade(&self.0) }
    }

    /// The first reply that is an error, and its place among the replies.
    pub(crate) fn error(&self) -> Option<(usize, RedisError)> {
        let heard = self.lock();
        let (mut parser, mut rest) = (Parser::new(), &heard.bytes[..]);
        let replies = std::iter::from_fn(|| parser.parse_value(&mut rest).ok());
        replies.enumerate().find_map(|(place, reply)| match reply {
            Value::ServerError(error) => Some((place, error.into())),
            _ => None,
        })
    }

    /// Whether it is TLS.
    pub(crate) fn is_tls(&self) -> bool {
        self.lock().bytes.first().is_some_and(|&byte| is_tls(byte))
    }

    /// Its first line, as far as it is one.
    pub(crate) fn line(&self) -> String {
        let heard = self.lock();
        let text = String::from_utf8_lossy(&heard.bytes);
        text.lines().next().unwrap_or_default().chars().take(80).collect()
    }
}

/// See [`Words::of`].
pub(crate) struct Overheard<S> {
    stream: S,
    words: Weak<Mutex<Heard>>,
}

impl<S> Overheard<S> {
    fn words(&self) -> Option<Words> {
        self.words.upgrade().map(Words)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Overheard<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if let Some(words) = self.words().filter(|_| read.is_ready()) {
            let mut heard = words.lock();
            heard.bytes.extend_from_slice(&buffer.filled()[before..]);
            heard.answered = true;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Overheard<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        let Some(words) = self.words() else { return written };
        let mut heard = words.lock();
        if std::mem::take(&mut heard.answered) {
            heard.bytes.clear();
        }
        // If it has hung up, why is still to be read.
        written.map(|written| written.or(Ok(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if self.words().is_some() { flushed.map(|_| Ok(())) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
