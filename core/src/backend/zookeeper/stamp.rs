//! Derives fences from transaction IDs, so that they rise whatever the clocks do and still stay close to µs since 1970.
//!
//! The node `fence` holds a *base*. A transaction's fence is the base plus the number of transactions since the base was written, which
//! must be below [`STEP`]. A new base is at least one step above the old one, and so above all of its fences. It is written when the
//! server's clock has passed that step, or when the count would get too large, as it does when an election adds 2^32 to the IDs.

use std::time::Duration;
use tokio::time::Instant;

pub(super) const STEP: u64 = 1_000_000;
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

    pub(super) fn count(self, zxid: u64) -> u64 {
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
    pub stamp: Stamp,
    pub version: i32,
    /// `None` if it is known to have changed since.
    pub seen_at: Option<Instant>,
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
