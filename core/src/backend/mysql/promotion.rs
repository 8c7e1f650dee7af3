//! Detects a promotion or an unflushed restart, for the [grace period](crate::backend::database::grace_period).
//!
//! In the [version row](super::schema), `bell` is the latest [`Identity`], and `fence` is when a client first saw it, in µs by the server's
//! clock. That time is 0 in the first record.

use super::identity::{self, Identity};
use super::pool::Pool;
use super::record::{NOW, Record};
use crate::backend::database::{DbResult, grace_period, ignore_server_error};
use crate::runtime::sync::Locked;
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

#[derive(Clone, Copy)]
struct State {
    /// `None` if the server needs no check.
    identity: Option<Identity>,
    is_checked: bool,
    promoted_at: Option<Instant>,
}

pub(super) struct Promotion(Mutex<State>);

impl Promotion {
    pub(super) fn new(identity: Option<Identity>) -> Promotion {
        Promotion(Mutex::new(State { identity, is_checked: false, promoted_at: None }))
    }

    pub(super) fn promoted_at(&self) -> Option<Instant> {
        self.0.locked().promoted_at
    }

    pub(super) fn is_needed(&self) -> bool {
        self.0.locked().identity.is_some()
    }

    /// Notes the server that has answered through a proxy. Returns whether it has replaced another one.
    pub(super) fn saw_server(&self, server_id: u64) -> bool {
        let mut state = self.0.locked();
        let moved = state.identity.and_then(|identity| identity.moved_to(server_id));
        moved.inspect(|_| *state = State { identity: moved, is_checked: false, ..*state }).is_some()
    }

    /// Compares the server with the record, unless that has been done. The record has usually arrived with the first write.
    pub(super) async fn check(&self, pool: &Arc<Pool>) -> DbResult<()> {
        let State { identity: Some(identity), is_checked: false, .. } = *self.0.locked() else { return Ok(()) };
        let record = match pool.take_record() {
            Some(record) => Some(record),
            None => Record::parse(&pool.rows(&Record::query()).await?),
        };
        let mut state = State { identity: Some(identity), is_checked: true, promoted_at: None };
        match record {
            Some(record) if !identity.has_replaced(record.identity) => state.promoted_at = record.promoted_at,
            Some(_) if !ignore_server_error(pool.rows(identity::GROUP).await)?.is_empty() => state.identity = None,
            Some(_) => {
                let bell = identity.stored();
                let update = |writable: &str| {
                    format!(
                        "UPDATE quorlock SET bell = {bell}, fence = {NOW} WHERE name = '' AND bell <> {bell} AND {writable}"
                    )
                };
                // Another client may have recorded this server long ago, but after our first write.
                let current = match ignore_server_error(pool.write(update).await)? {
                    0 => Record::parse(&pool.rows(&Record::query()).await?),
                    _ => None,
                };
                let recorded = current.filter(|record| !identity.has_replaced(record.identity));
                state.promoted_at = recorded.map_or_else(|| grace_period::promoted_at(0), |record| record.promoted_at);
            }
            None => {}
        }
        let mut current = self.0.locked();
        if current.identity == Some(identity) {
            *current = state;
        }
        Ok(())
    }
}
