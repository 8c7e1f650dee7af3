//! Reads and raises the base of the fences, and issues fences. [`super::stamp`] explains the scheme.

use super::protocol::{ANY_VERSION, Stat, Txn};
use super::session::{Session, nodes_deleted};
use super::stamp::{Base, STEP, Stamp};
use crate::backend::database::DbResult;
use crate::runtime::sync::Locked;
use std::time::Duration;
use tokio::time::Instant;

impl Session {
    /// Whether the base was current within this time.
    pub(super) fn knows_base(&self, within: Duration) -> bool {
        self.base.locked().seen_at.is_some_and(|at| at.elapsed() < within)
    }

    pub(super) async fn read_base(&self) -> DbResult<Base> {
        let (data, Stat { zxid, version, .. }) =
            self.get(&self.layout.fence, false).await?.ok_or_else(nodes_deleted)?;
        let base = str::from_utf8(&data).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default();
        Ok(self.remember(Base { stamp: Stamp { base, origin: zxid }, version, seen_at: None }))
    }

    fn remember(&self, base: Base) -> Base {
        let mut known = self.base.locked();
        if base.stamp.origin >= known.stamp.origin {
            *known = Base { seen_at: Some(Instant::now()), ..base };
        }
        base
    }

    /// Makes `txn` issue a fence. After it is applied, pass the returned base and the transaction's ID to [`Session::end_fence`].
    pub(super) fn begin_fence(&self, txn: Txn, always_raise: bool) -> (Txn, Stamp, Base) {
        let (old, now_us) = (*self.base.locked(), self.server_time_ms().saturating_mul(1000));
        let next = old.stamp.base.saturating_add(STEP);
        if always_raise || now_us >= next || old.stamp.count(self.connection.zxid()) >= STEP / 2 {
            let stamp = Stamp::exactly(next.max(now_us));
            let txn = txn.set(&self.layout.fence, stamp.base.to_string(), old.version);
            (txn, stamp, Base { stamp, version: old.version.wrapping_add(1), seen_at: None })
        } else {
            (txn.check(&self.layout.fence, old.version), old.stamp, old)
        }
    }

    pub(super) fn end_fence(&self, mut base: Base, zxid: u64) {
        if base.stamp.origin == 0 {
            base.stamp.origin = zxid;
        }
        self.remember(base);
    }

    /// Returns a fence that is above all earlier ones and below all later ones, of any lock.
    pub(super) async fn issue_fence(&self) -> DbResult<u64> {
        loop {
            self.read_base().await?;
            let (txn, stamp, base) = self.begin_fence(self.txn(), false);
            match self.commit(txn.set(&self.layout.clock, "", ANY_VERSION)).await? {
                Ok(applied) if stamp.is_valid(applied.stat.zxid) => {
                    self.end_fence(base, applied.stat.zxid);
                    return Ok(stamp.fence(applied.stat.zxid));
                }
                Err(conflict) if conflict.path == self.layout.clock => return Err(nodes_deleted()),
                _ => {}
            }
        }
    }
}
