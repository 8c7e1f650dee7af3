//! Whether a server delivers pub/sub messages as RESP3 pushes.
//!
//! Commands and messages share a connection, which is safe only if a message cannot be taken for a reply. Kvrocks speaks RESP3 but sends
//! messages as plain arrays. Each would be read as the reply to the oldest request, and every later reply would go to the wrong caller.
//!
//! So a client publishes a probe to its own channel before it relies on messages. It also watches the incoming bytes for a message in
//! array form, the probe included, and breaks the connection before such a message is parsed. From then on its waiters poll.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// The payload of the probe message.
pub(crate) const PROBE: &str = "probe";
/// Why a server that sends arrays cannot wake waiters.
pub(super) const SENDS_ARRAYS: &str =
    "it sends pub/sub messages as plain arrays instead of RESP3 pushes, as Kvrocks does";

/// How a server delivers messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Delivery {
    #[default]
    Untested,
    Pushes,
    Arrays,
}

/// What is known about the servers behind one URL. It outlives connections.
#[derive(Default)]
pub(crate) struct Pushes {
    delivery: watch::Sender<Delivery>,
    /// How a message to this client begins in array form. The channel's name is random, so no stored value contains this.
    array_header: OnceLock<Vec<u8>>,
}

impl Pushes {
    pub(super) fn delivery(&self) -> Delivery {
        *self.delivery.borrow()
    }

    /// Starts watching for messages on the client's channel. Must be called before subscribing to it.
    pub(super) fn watch_channel(&self, channel: &str) {
        self.array_header
            .get_or_init(|| format!("*3\r\n$7\r\nmessage\r\n${}\r\n{channel}", channel.len()).into_bytes());
    }

    /// Notes that a message has arrived as a push.
    pub(super) fn note_push(&self) {
        if self.delivery() == Delivery::Untested {
            self.delivery.send_if_modified(|delivery| {
                let untested = *delivery == Delivery::Untested;
                if untested {
                    *delivery = Delivery::Pushes;
                }
                untested
            });
        }
    }

    /// Waits until a message has arrived as a push.
    pub(super) async fn wait_for_push(&self) {
        let _ = self.delivery.subscribe().wait_for(|delivery| *delivery == Delivery::Pushes).await;
    }

    /// Wraps a stream so that it fails at a message in array form.
    pub(super) fn guard<S>(self: &Arc<Pushes>, stream: S) -> GuardedStream<S> {
        GuardedStream { stream, pushes: self.clone(), matched: 0 }
    }
}

pub(super) struct GuardedStream<S> {
    stream: S,
    pushes: Arc<Pushes>,
    /// How many bytes of the array header match the end of the data read so far.
    matched: usize,
}

impl<S: AsyncRead + Unpin> AsyncRead for GuardedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, before) = (&mut *self, buffer.filled().len());
        ready!(Pin::new(&mut this.stream).poll_read(cx, buffer))?;
        let Some(header) = this.pushes.array_header.get() else { return Poll::Ready(Ok(())) };
        let found = this.matched == header.len()
            || buffer.filled()[before..].iter().any(|byte| {
                this.matched =
                    if *byte == header[this.matched] { this.matched + 1 } else { usize::from(*byte == header[0]) };
                this.matched == header.len()
            });
        if found {
            buffer.set_filled(before);
            this.pushes.delivery.send_replace(Delivery::Arrays);
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, SENDS_ARRAYS)));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GuardedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    /// Reads two chunks through a guarded stream, and returns the delivery mode that it detects.
    async fn delivery_after(first: &[u8], second: &[u8]) -> Delivery {
        let pushes = Arc::new(Pushes::default());
        pushes.watch_channel("wake:ab");
        let read = pushes.guard(first.chain(second)).read_to_end(&mut Vec::new()).await;
        assert_eq!(read.is_err(), pushes.delivery() == Delivery::Arrays);
        pushes.delivery()
    }

    #[tokio::test]
    async fn a_message_in_array_form_breaks_the_stream_wherever_a_read_ends() {
        let bytes = b":1\r\n*3\r\n*3\r\n$7\r\nmessage\r\n$7\r\nwake:ab\r\n$1\r\nx\r\n";
        for split in 0..bytes.len() {
            assert_eq!(delivery_after(&bytes[..split], &bytes[split..]).await, Delivery::Arrays, "{split}");
        }
    }

    #[tokio::test]
    async fn pushes_and_replies_that_resemble_messages_pass() {
        let (push, reply) =
            (b">3\r\n$7\r\nmessage\r\n$7\r\nwake:ab\r\n$1\r\nx\r\n", b"*3\r\n$7\r\nmessage\r\n$7\r\nwake:cd\r\n_\r\n");
        assert_eq!(delivery_after(push, reply).await, Delivery::Untested);
    }
}
