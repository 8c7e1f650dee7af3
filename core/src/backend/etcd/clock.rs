//! Reads an etcd member's clock, which scheduled jobs compare their ticks with.
//!
//! No gRPC call reveals the time. But the client port also serves HTTP/1.1, and those responses have a `Date` header.

use crate::backend::database::{Database, DbResult, Node};
use crate::net::url::TlsMode;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::events;
use jiff::fmt::rfc2822::DateTimeParser;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;

/// How long a reading is reused.
const VALID_FOR: Duration = Duration::from_secs(60);
/// A port that serves only gRPC may close the connection without a word. So may a proxy, but not this many times in a row.
const ATTEMPTS: usize = 3;
const MAX_HEAD_BYTES: usize = 8192;
/// The resolution of the header.
const SECOND_US: u64 = 1_000_000;

pub(super) struct MemberClock {
    node: Node,
    last: Mutex<Option<Reading>>,
}

#[derive(Clone, Copy)]
pub(super) struct Reading {
    sent: Moment,
    received: Moment,
    /// `None` if the port serves only gRPC.
    pub date_us: Option<u64>,
}

impl MemberClock {
    pub(super) fn new(node: Node) -> MemberClock {
        MemberClock { node, last: Mutex::default() }
    }

    /// Returns a recent reading, and asks the member if there is none.
    pub(super) async fn read(&self, database: &Database) -> DbResult<Reading> {
        let (mut last, sent) = (self.last.lock().await, SystemClock.now());
        if let Some(reading) = last.filter(|reading| sent.since(reading.received) < VALID_FOR) {
            return Ok(reading);
        }
        let mut head = Vec::new();
        for _ in 0..ATTEMPTS {
            head = self.response_head(database).await?;
            if !head.is_empty() {
                break;
            }
        }
        let date_us = parse_date(&head);
        if date_us.is_none() && last.is_none() {
            events::warn!(
                server = %database.host(self.node).location,
                "etcd does not serve HTTP on this port, so scheduled jobs cannot detect a machine whose clock is ahead"
            );
        }
        Ok(*last.insert(Reading { sent, received: SystemClock.now(), date_us }))
    }

    /// Returns the start of the response to an HTTP request. It is empty if the server closes the connection or refuses that protocol.
    async fn response_head(&self, database: &Database) -> DbResult<Vec<u8>> {
        let mut stream = database.open_stream(self.node).await?;
        if database.tls_mode(self.node) != TlsMode::Disable {
            let Ok(encrypted) = database.encrypt(self.node, stream, Some("http/1.1")).await else {
                return Ok(Vec::new());
            };
            stream = encrypted;
        }
        let host = &database.host(self.node).location;
        let request = format!("GET /version HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        if stream.write_all(request.as_bytes()).await.is_err() || stream.flush().await.is_err() {
            return Ok(Vec::new());
        }
        let mut head = Vec::with_capacity(1024);
        let is_incomplete = |head: &[u8]| {
            let may_be_http = head.iter().zip(b"HTTP/").all(|(byte, expected)| byte == expected);
            may_be_http && head.len() < MAX_HEAD_BYTES && !head.windows(4).any(|bytes| bytes == b"\r\n\r\n")
        };
        while is_incomplete(&head) && stream.read_buf(&mut head).await.is_ok_and(|count| count > 0) {}
        Ok(head)
    }
}

impl Reading {
    /// Estimates the member's time: the local clock, moved into the range that the reading allows.
    pub(super) fn now_us(self) -> u64 {
        let (now, local_us) = (SystemClock.now(), SystemClock.wall_us());
        let Some(date_us) = self.date_us else { return local_us };
        let since = |moment| date_us + now.since(moment).as_micros() as u64;
        local_us.clamp(since(self.received), since(self.sent) + SECOND_US)
    }
}

fn parse_date(head: &[u8]) -> Option<u64> {
    let head = String::from_utf8_lossy(head);
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let (_, date) = headers.find(|(name, _)| name.eq_ignore_ascii_case("date"))?;
    DateTimeParser::new().parse_timestamp(date.trim()).ok()?.as_microsecond().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_is_read_from_the_response_head() {
        let head = b"HTTP/1.1 200 OK\r\ndate: Mon, 28 Dec 2026 07:48:03 GMT\r\n\r\n";
        assert_eq!(parse_date(head), Some(1_798_444_083 * SECOND_US));
        assert_eq!(parse_date(b"\0\0\x06\x04\0\0\0\0\0"), None, "the settings frame of a port that serves only gRPC");
    }

    #[test]
    fn local_clock_is_used_only_within_the_range_of_the_reading() {
        let (now, local_us) = (SystemClock.now(), SystemClock.wall_us());
        let estimate = |date_us| Reading { sent: now, received: now, date_us }.now_us();
        let hour_us = 3600 * SECOND_US;
        assert!(estimate(Some(local_us - 2 * hour_us)) < local_us - hour_us);
        assert!(estimate(Some(local_us + hour_us)) >= local_us + hour_us);
        assert!(estimate(None) >= local_us);
    }
}
