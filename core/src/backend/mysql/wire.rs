//! MySQL's text protocol over a [`Stream`], with the packet codec of `mysql_common`.
//!
//! `mysql_async` is not used because it opens its own socket, cannot verify certificates by our rules, and keeps the socket of an abandoned
//! statement open.

use super::errors::ServerError;
use crate::backend::database::{DbFuture, DbResult, Stream};
use crate::error::backend::BackendError;
use bytes::BytesMut;
use futures_util::FutureExt;
use mysql_common::io::ParseBuf;
use mysql_common::proto::codec::PacketCodec;
use std::io;
use std::str::FromStr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The default `max_allowed_packet` of MySQL 8.
pub(super) const MAX_PACKET: u32 = 64 << 20;
const COM_QUIT: u8 = 1;
const COM_QUERY: u8 = 3;
const NULL: u8 = 0xfb;
const MORE_RESULTS: u16 = 8;

pub(super) enum Error {
    Io(io::Error),
    Server(ServerError),
    /// The client cannot log in the way that the server asks for.
    Refused(String),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl From<Error> for BackendError {
    fn from(error: Error) -> BackendError {
        match error {
            Error::Io(error) => BackendError::outcome_unknown(error.to_string()),
            Error::Server(error) => error.into(),
            Error::Refused(cause) => BackendError::refused(cause),
        }
    }
}

pub(super) fn malformed() -> Error {
    Error::Io(io::Error::other("the reply is not valid MySQL protocol; check the port"))
}

/// The values of one row. NULL is empty.
pub(super) struct Row(Vec<Vec<u8>>);

impl Row {
    pub(super) fn bytes(&self, column: usize) -> &[u8] {
        self.0.get(column).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_true(&self, column: usize) -> bool {
        self.bytes(column) == b"1"
    }

    pub(super) fn get<T: FromStr>(&self, column: usize) -> DbResult<T> {
        let value = str::from_utf8(self.bytes(column)).ok().and_then(|text| text.parse().ok());
        value.ok_or_else(|| BackendError::outcome_unknown("the table quorlock has a row in an unknown format"))
    }
}

/// The result of a statement.
#[derive(Default)]
pub(super) struct Outcome {
    pub rows: Vec<Row>,
    /// How many rows a write matched, whether or not it changed them.
    pub matched: u64,
    /// The last value that a write passed to `LAST_INSERT_ID`, or 0.
    pub insert_id: u64,
    /// Whether the result of the batch's next statement follows.
    has_more: bool,
}

pub(super) struct Wire {
    stream: Stream,
    codec: PacketCodec,
    input: BytesMut,
    /// Whether the connection is logged in and between two statements.
    pub ready: bool,
    /// Whether the server accepts several statements in one query.
    pub supports_batches: bool,
}

impl Wire {
    pub(super) fn new(stream: Stream) -> Wire {
        let mut codec = PacketCodec::default();
        codec.max_allowed_packet = MAX_PACKET as usize;
        Wire { stream, codec, input: BytesMut::new(), ready: false, supports_batches: false }
    }

    /// Wraps the stream in TLS. Bytes that arrived earlier are discarded, because TLS did not protect them.
    pub(super) async fn upgrade<F: DbFuture<Stream>>(&mut self, wrap: impl FnOnce(Stream) -> F) -> DbResult<()> {
        self.input.clear();
        self.stream = wrap(std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()))).await?;
        Ok(())
    }

    pub(super) async fn send(&mut self, mut packet: &[u8]) -> Result<(), Error> {
        let mut output = BytesMut::new();
        self.codec.encode(&mut packet, &mut output).map_err(io::Error::other)?;
        self.stream.write_all(&output).await?;
        Ok(self.stream.flush().await?)
    }

    pub(super) async fn receive(&mut self) -> Result<Vec<u8>, Error> {
        let mut packet = Vec::new();
        while !self.codec.decode(&mut self.input, &mut packet).map_err(|_| malformed())? {
            self.input.reserve(4096);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::other("the server closed the connection").into());
            }
        }
        ServerError::parse(&packet).map_or(Ok(packet), |error| Err(Error::Server(error)))
    }

    pub(super) async fn query(&mut self, statement: &str) -> Result<Outcome, Error> {
        self.batch(statement, 0, &mut Vec::new()).await?.ok_or_else(malformed)
    }

    /// Sends statements that are separated by semicolons, and returns the result of the last. The rows of the `leading` ones before it
    /// are added to `rows`. If one of those fails, the server skips the rest, and this returns `None`.
    pub(super) async fn batch(
        &mut self,
        statements: &str,
        leading: usize,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Outcome>, Error> {
        self.ready = false;
        self.codec.reset_seq_id();
        self.send(&[&[COM_QUERY], statements.as_bytes()].concat()).await?;
        for _ in 0..leading {
            match self.outcome().await {
                Ok(outcome) if outcome.has_more => rows.extend(outcome.rows),
                Ok(_) => return Err(malformed()),
                Err(Error::Server(..)) => {
                    self.ready = true;
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
        let outcome = self.outcome().await;
        self.ready = !matches!(outcome, Err(Error::Io(_)));
        outcome.map(Some)
    }

    async fn outcome(&mut self) -> Result<Outcome, Error> {
        let number = |bytes: &mut ParseBuf<'_>| bytes.checked_eat_lenenc_int().ok_or_else(malformed);
        let columns = match &self.receive().await?[..] {
            [0, ok @ ..] => {
                let mut ok = ParseBuf(ok);
                let (matched, insert_id) = (number(&mut ok)?, number(&mut ok)?);
                let has_more = ok.checked_eat_u16_le().is_some_and(|status| status & MORE_RESULTS != 0);
                return Ok(Outcome { matched, insert_id, has_more, rows: Vec::new() });
            }
            [NULL, ..] => return Err(malformed()),
            header => number(&mut ParseBuf(header))?,
        };
        // Skip the column definitions and the packet that ends them.
        for _ in 0..=columns {
            self.receive().await?;
        }
        let mut outcome = Outcome::default();
        loop {
            let packet = self.receive().await?;
            if packet.first() == Some(&0xfe) && packet.len() < 9 {
                // The status follows the count of warnings.
                outcome.has_more = packet.get(3).is_some_and(|status| u16::from(*status) & MORE_RESULTS != 0);
                return Ok(outcome);
            }
            let (mut rest, mut values) = (ParseBuf(&packet), Vec::new());
            while let Some(&first) = rest.0.first() {
                let value =
                    if first == NULL { rest.checked_skip(1).then_some(&[][..]) } else { rest.checked_eat_lenenc_str() };
                values.push(value.ok_or_else(malformed)?.to_vec());
            }
            outcome.rows.push(Row(values));
        }
    }

    /// Closes the connection, and returns when the server has noticed.
    pub(super) async fn disconnect(&mut self) {
        self.ready = false;
        let _ = self.stream.shutdown().await;
        let _ = tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await;
    }
}

impl Drop for Wire {
    /// Sends `COM_QUIT` if that does not block. Without it, the server logs an aborted connection.
    fn drop(&mut self) {
        if self.ready {
            self.codec.reset_seq_id();
            self.send(&[COM_QUIT]).now_or_never();
        }
    }
}
