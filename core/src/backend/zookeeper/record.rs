//! The data of a holder node or a value, and when it expires.

use super::protocol::Stat;
use super::stamp::Stamp;
use std::time::Duration;

/// How far the clock of a new leader may be ahead of its predecessor's, without a held lock expiring early.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 600_000;

/// Stored as `TTL_MS held|kept FENCE_BASE FENCE_ORIGIN PAYLOAD`. The TTL counts from the node's last write.
#[derive(Clone, Default)]
pub(super) struct Record {
    pub ttl: Duration,
    /// Whether a lease relies on it. That is not so for a value, or for a lock that stays taken after its release.
    pub is_held: bool,
    pub stamp: Stamp,
    /// A holder's label, or the value.
    pub payload: Vec<u8>,
}

/// A record as it was read.
#[derive(Clone)]
pub(super) struct Stored {
    pub record: Record,
    pub stat: Stat,
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (ttl, state) = (self.ttl.as_millis(), if self.is_held { "held" } else { "kept" });
        [format!("{ttl} {state} {} {} ", self.stamp.base, self.stamp.origin).as_bytes(), &self.payload].concat()
    }

    fn decode(data: &[u8]) -> Option<Record> {
        let mut fields = data.splitn(5, |byte| *byte == b' ');
        let mut word = || str::from_utf8(fields.next()?).ok();
        let (ttl, is_held) = (Duration::from_millis(word()?.parse().ok()?), word()? != "kept");
        let stamp = Stamp { base: word()?.parse().ok()?, origin: word()?.parse().ok()? };
        Some(Record { ttl, is_held, stamp, payload: fields.next()?.to_vec() })
    }
}

impl Stored {
    /// A record that cannot be read never expires.
    pub(super) fn new(data: &[u8], stat: Stat) -> Stored {
        let unknown = || Record { ttl: crate::options::MAX_DURATION * 100, is_held: true, ..Record::default() };
        Stored { record: Record::decode(data).unwrap_or_else(unknown), stat }
    }

    pub(super) fn fence(&self) -> u64 {
        self.record.stamp.fence(self.stat.zxid)
    }

    /// Returns the time that is left at `now_ms` by the leader's clock. `election` is the first write of any client under this leader.
    ///
    /// An earlier leader had another clock, so the TTL of a lock that was last renewed under it starts again at `election`. Only the order
    /// of the two writes tells that: the upper half of a transaction ID also rises when a standalone server passes 2^32 transactions.
    pub(super) fn remaining(&self, now_ms: u64, election: &Stat) -> Duration {
        let mut start = self.stat.modified_ms;
        if self.record.is_held && self.stat.zxid < election.zxid {
            start = election.modified_ms.min(start.saturating_add(MAX_CLOCK_DIFFERENCE_MS));
        }
        // A time is rounded down, so the write may have been up to a millisecond later.
        let end = Duration::from_millis(start) + self.record.ttl + Duration::from_millis(1);
        end.saturating_sub(Duration::from_millis(now_ms)).min(self.record.ttl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_restarts_the_ttl_of_a_held_lock_only() {
        let written = Stat { zxid: 1 << 32, modified_ms: 1_000_000, ..Stat::default() };
        let left = |state: &str, leader: u64, elected_ms: u64, now_ms: u64| {
            let election = Stat { zxid: leader << 32, modified_ms: elected_ms, ..Stat::default() };
            Stored::new(format!("30000 {state} 5 0 a b").as_bytes(), written).remaining(now_ms, &election).as_millis()
        };
        assert_eq!(left("held", 1, 0, 1_010_000), 20_001);
        assert_eq!(left("held", 1, 0, 1_030_001), 0);
        assert_eq!(left("held", 2, 1_060_000, 1_061_000), 29_001, "the new leader's clock may be a minute ahead");
        assert_eq!(left("held", 2, 9_000_000, 9_000_000), 0, "the holder crashed hours ago");
        assert_eq!(left("kept", 2, 1_060_000, 1_061_000), 0);
    }

    #[test]
    fn a_carry_in_the_transaction_id_is_no_election() {
        let election = Stat { zxid: (1 << 32) - 1, modified_ms: 1_000, ..Stat::default() };
        let written = Stat { zxid: 1 << 32, modified_ms: 1_000_000, ..Stat::default() };
        assert_eq!(Stored::new(b"30000 held 5 0 ", written).remaining(1_010_000, &election).as_millis(), 20_001);
    }

    #[test]
    fn a_record_round_trips() {
        let stored = Stored::new(b"30000 held 5 0 a b", Stat::default());
        assert_eq!((stored.fence(), &stored.record.encode()[..]), (5, &b"30000 held 5 0 a b"[..]));
        assert!(!Stored::new(b"other", Stat::default()).remaining(1 << 41, &Stat::default()).is_zero());
    }
}
