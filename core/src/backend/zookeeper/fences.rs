//! Derives fences from transaction IDs, so that they rise whatever the clocks do and still stay close to µs since 1970.
//!
//! The node `fence` holds a *base*. A transaction's fence is the base plus the number of transactions since the base was written, which
//! must be below [`STEP`]. A new base is at least one step above the old one, and so above all of its fences. It is written when the
//! server's clock has passed that step, or when the count would get too large, as it does when an election adds 2^32 to the IDs.

use super::protocol::{ANY_VERSION, Stat, Txn};
use super::session::{Session, nodes_deleted};
use crate::backend::database::DbResult;
use crate::runtime::sync::Locked;
use std::time::Duration;
use tokio::time::Instant;

const STEP: u64 = 1_000_000;
/// How long a base lasts while locks are in use.
pub(super) const BASE_LIFETIME: Duration = Duration::from_micros(STEP);

/// Determines a fence together with the ID of the transaction that stores it, which is not known beforehand.
#[derive(Clone, Copy, Default)]
pub(super) struct Stamp {
    pub base: u64,
    /// The transaction that wrote the base. 0 if the base itself is the fence.
    pub origin: u64,
}

impl Stamp {
    pub(super) fn exactly(fence: u64) -> Stamp {
        Stamp { base: fence, origin: 0 }
    }

    fn count(self, zxid: u64) -> u64 {
        if self.origin == 0 { 0 } else { zxid.saturating_sub(self.origin) }
    }

    pub(super) fn fence(self, zxid: u64) -> u64 {
        self.base.saturating_add(self.count(zxid).min(STEP - 1))
    }

    /// Whether the fence is unique. One that is not must be discarded.
    pub(super) fn is_valid(self, zxid: u64) -> bool {
        self.count(zxid) < STEP - 1
    }
}

/// The node `fence` as this connection last saw it.
#[derive(Clone, Copy, Default)]
pub(super) struct Base {
    stamp: Stamp,
    pub version: i32,
    /// `None` if it is known to have changed since.
    seen_at: Option<Instant>,
}

impl Session {
    /// Whether the base was current within this time.
    pub(super) fn knows_base(&self, within: Duration) -> bool {
        self.base.locked().seen_at.is_some_and(|at| at.elapsed() < within)
    }

    pub(super) fn forget_base(&self) {
        self.base.locked().seen_at = None;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_stays_below_the_next_base() {
        let stamp = Stamp { base: 7 * STEP, origin: 1 << 32 };
        assert_eq!((stamp.fence((1 << 32) + 5), stamp.is_valid((1 << 32) + 5)), (7 * STEP + 5, true));
        assert_eq!((stamp.fence(2 << 32), stamp.is_valid(2 << 32)), (8 * STEP - 1, false), "after an election");
        assert_eq!(Stamp::exactly(9).fence(2 << 32), 9);
    }
}
