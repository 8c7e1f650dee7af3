//! Reads the row with the empty name, which has the schema's version and the server's identity.

use super::wire::Row;
use crate::backend::database::grace_period;
use tokio::time::Instant;

/// The server's clock, in µs.
pub(super) const NOW: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

#[derive(Clone, Copy)]
pub(super) struct Record {
    pub version: u64,
    pub identity: u64,
    pub promoted_at: Option<Instant>,
}

impl Record {
    pub(super) fn query() -> String {
        format!("SELECT value, bell, {NOW} - fence FROM quorlock WHERE name = ''")
    }

    /// Parses the result of [`Record::query`], which has just arrived.
    pub(super) fn parse(rows: &[Row]) -> Option<Record> {
        let row = rows.first()?;
        let promoted_at = row.get(2).ok().and_then(grace_period::promoted_at);
        Some(Record { version: row.get(0).unwrap_or_default(), identity: row.get(1).ok()?, promoted_at })
    }
}
