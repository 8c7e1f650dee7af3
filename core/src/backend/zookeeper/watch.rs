//! Decides what a blocked contender reads and watches, and when it asks again.
//!
//! Each waiter watches the waiter ahead of it. The first one watches the holders, at a cost that does not grow with their number. A holder
//! cannot expire while it has a queue node, and a delayed release deletes that node. So the waiter watches the lock's children, which
//! renewals do not change, and reads only the holders without a queue node.
//!
//! A sole holder is watched directly. That saves the handoff a round trip, and covers `exact_keys`, where a delayed release keeps the
//! queue node for the other libraries.

use super::layout::holder_node;
use super::listing::{Entry, Listing};
use super::record::Stored;
use super::session::Session;
use crate::backend::database::{Contender, DbResult};
use crate::runtime::sync::Locked;
use futures_util::future::{try_join, try_join_all};
use std::time::Duration;

/// The longest delay that a reply asks for. `wait_queue/position.rs` checks sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How often the first waiter checks whether the session of an expired holder has ended.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Session {
    /// Reads the nodes that block a contender, and watches them if it `waits`. Returns when it should ask again, or `None` for now.
    pub(super) async fn watch(
        &self,
        contender: Contender<'_>,
        listing: &Listing,
        waits: bool,
    ) -> DbResult<Option<Duration>> {
        let token = contender.token;
        let register = |paths: Vec<String>| {
            if waits {
                self.waiters.locked().watch(token, paths, listing.clone());
            }
        };
        if let Some(ahead) = listing.waiters_ahead(token).last() {
            if !waits {
                return Ok(Some(CHECK_INTERVAL));
            }
            register(vec![ahead.queued[0].clone()]);
            let holder = holder_node(&listing.lock, &ahead.token);
            let (queued, holder) = try_join(self.get(&ahead.queued[0], true), self.get(&holder, false)).await?;
            return Ok((queued.is_some() && (holder.is_none() || ahead.is_foreign())).then_some(CHECK_INTERVAL));
        }
        let is_shared = listing.holders().count() > 1;
        let may_expire: Vec<_> = listing.holders().filter(|entry| !is_shared || entry.queued.is_empty()).collect();
        let paths: Vec<_> = may_expire.iter().filter_map(|entry| entry.holder.clone()).collect();
        register(paths.iter().chain(is_shared.then_some(&listing.lock)).cloned().collect());
        if waits && is_shared && self.watch_children(listing, token).await? {
            return Ok(None);
        }
        let records = try_join_all(paths.iter().map(|path| self.holder_record(path, waits))).await?;
        let Some(records) = records.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
        let holders = may_expire.into_iter().zip(&records);
        let expired: Vec<_> = holders
            .filter(|(entry, stored)| self.has_expired(entry, stored))
            .map(|(entry, _)| entry.token.clone())
            .collect();
        if !expired.is_empty() {
            return self.delete_expired(contender.key, &expired).await.map(|()| None);
        }
        let times = records.iter().map(|stored| self.remaining(stored));
        let times = times.map(|remaining| if remaining.is_zero() { SESSION_CHECK_INTERVAL } else { remaining });
        Ok(Some(times.fold(CHECK_INTERVAL, Duration::min)))
    }

    /// Watches a lock's children. Returns whether a change since `listing` matters to the token, because no event reports that one.
    async fn watch_children(&self, listing: &Listing, token: &str) -> DbResult<bool> {
        let (children, _) = self.children_with_watch(&listing.lock, true).await?.unwrap_or_default();
        let current = Listing::new(listing.lock.clone(), None, &children);
        let is_new = |entry: &Entry| listing.find(&entry.token).is_none_or(|old| !old.queued.is_empty());
        Ok(current.admits(token) || current.holders().any(|entry| entry.queued.is_empty() && is_new(entry)))
    }

    /// Reads a holder node, unless a watch shows that it has not changed since the last read.
    async fn holder_record(&self, path: &str, watch: bool) -> DbResult<Option<Stored>> {
        if let Some(stored) = self.waiters.locked().record(path) {
            return Ok(Some(stored));
        }
        if !watch {
            return self.get_record(path, false).await;
        }
        let slot = self.waiters.locked().expect_record(path);
        let result = self.get_record(path, true).await;
        match &result {
            Ok(Some(stored)) => _ = slot.set(stored.clone()),
            // The server has set no watch, so no event would remove the slot.
            _ => self.waiters.locked().forget_record(path),
        }
        result
    }
}
