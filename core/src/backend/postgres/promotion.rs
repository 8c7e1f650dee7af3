//! Detects a promotion, for the [grace period](crate::backend::database::grace_period).
//!
//! A promoted standby starts a new timeline. The value with the empty key is `TIMELINE TIME`: the latest timeline, and when a client first
//! saw it, in µs by the server's clock. That time is 0 in the first record.

use super::connection::{Connection, column};
use crate::backend::database::{DbResult, grace_period};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use std::borrow::Cow;
use std::sync::Mutex;
use std::time::SystemTime;
use tokio::time::Instant;

/// Updates the record, and returns its age and the server's start time.
const PROBE: &str = "SELECT now - CASE WHEN split_part(stored, ' ', 1) = timeline THEN split_part(stored, ' ', 2)::int8 \
    WHEN quorlock.keep('', (timeline || ' ' || since)::bytea, 3000000000000000, '', NULL) THEN since END, pg_postmaster_start_time() \
    FROM (SELECT encode(quorlock.read(''), 'escape') AS stored, left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline, \
    (date_part('epoch', clock_timestamp()) * 1e6)::int8 AS now) found, \
    LATERAL (SELECT CASE WHEN stored IS NULL THEN 0 ELSE now END AS since) changed";

/// What a connection knows about its server. The start time identifies it, because a pooler changes servers without a login.
#[derive(Clone, Copy)]
pub(super) struct Server {
    started: SystemTime,
    promoted_at: Option<Instant>,
}

pub(super) struct Promotion {
    server: Mutex<Option<Server>>,
    may_read_start: bool,
}

impl Promotion {
    pub(super) fn new(may_read_start: bool) -> Promotion {
        Promotion { server: Mutex::default(), may_read_start }
    }

    /// Puts a constant in the place of the start time if the user may not read that.
    pub(super) fn adapt<'a>(&self, statement: &'a str) -> Cow<'a, str> {
        match self.may_read_start {
            true => statement.into(),
            false => statement.replace("pg_postmaster_start_time()", "'epoch'::timestamptz").into(),
        }
    }

    pub(super) fn promoted_at(&self) -> Option<Instant> {
        self.server.locked().and_then(|server| server.promoted_at)
    }

    /// Probes the server unless that has been done. Sent together with the first acquire, this takes no round trip of its own.
    pub(super) async fn first_probe(&self, connection: &Connection) -> Option<DbResult<Option<Server>>> {
        if self.server.locked().is_some() { None } else { Some(probe(connection, &self.adapt(PROBE)).await) }
    }

    /// Makes sure that the server which has answered an acquire is known. Returns whether it has replaced another one.
    pub(super) async fn confirm(
        &self,
        connection: &Connection,
        started: SystemTime,
        first_probe: Option<DbResult<Option<Server>>>,
    ) -> DbResult<bool> {
        let known = *self.server.locked();
        if known.is_some_and(|server| server.started == started) {
            return Ok(false);
        }
        let probed = match first_probe {
            Some(Ok(probed)) if probed.is_none_or(|server| server.started == started) => probed,
            _ => probe(connection, &self.adapt(PROBE))
                .await
                .map_err(|error| BackendError { maybe_applied: true, ..error })?,
        };
        if probed.is_some_and(|server| server.started != started) {
            return Err(BackendError::outcome_unknown("a pooler has changed the server"));
        }
        *self.server.locked() = probed.or(Some(Server { started, promoted_at: None }));
        Ok(known.is_some())
    }
}

/// Returns `None` if the server rejects the probe, as Aurora does. Its failover loses no commit.
async fn probe(connection: &Connection, statement: &str) -> DbResult<Option<Server>> {
    match connection.query_once(statement).await {
        Ok(rows) => {
            let promoted_at = column::<Option<i64>>(rows.first(), 0)?.and_then(grace_period::promoted_at);
            Ok(Some(Server { started: column(rows.first(), 1)?, promoted_at }))
        }
        // A broken connection, a conflict, a lack of resources, or a lock timeout.
        Err(error) if error.code.is_empty() || ["40", "53", "55P03"].iter().any(|it| error.code.starts_with(it)) => {
            Err(error)
        }
        Err(_) => Ok(None),
    }
}
