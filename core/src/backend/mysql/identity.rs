//! Tells whether a server may lack what another one, or its own last run, has committed.

use super::wire::Row;

/// Three columns. `UUID_SHORT` contains the start time in seconds, which no other function or variable has on all versions.
pub(super) const COLUMNS: &str = "@@global.server_id, UUID_SHORT() >> 24, \
    @@global.innodb_flush_log_at_trx_commit IN (0, 2) OR (@@global.log_bin AND @@global.sync_binlog <> 1)";
/// Returns a row on Galera and Group Replication. Their members have different IDs, and lose no commit.
pub(super) const GROUP: &str =
    "SHOW VARIABLES WHERE Variable_name IN ('wsrep_on', 'group_replication_group_name') AND Value NOT IN ('', 'OFF')";
const ID_BITS: u32 = 33;
const START_BITS: u32 = 29;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Identity {
    server_id: u64,
    /// The low bits of the start time.
    started: u64,
    /// Whether a crash can lose a commit. A clean restart looks the same.
    is_unflushed: bool,
}

impl Identity {
    /// Reads the [`COLUMNS`] from the index `first` on.
    pub(super) fn parse(row: &Row, first: usize) -> Option<Identity> {
        let started = row.get::<u64>(first + 1).ok()? % (1 << START_BITS);
        Some(Identity { server_id: row.get(first).ok()?, started, is_unflushed: row.is_true(first + 2) })
    }

    /// The stored form, which is never 0.
    pub(super) fn stored(self) -> u64 {
        (self.started << ID_BITS) | (self.server_id + 1)
    }

    /// Whether this server may lack commits of the `stored` one, which is 0 if there is none.
    pub(super) fn has_replaced(self, stored: u64) -> bool {
        let is_other_server = stored % (1 << ID_BITS) != self.server_id + 1;
        stored != 0 && (is_other_server || (self.is_unflushed && stored != self.stored()))
    }

    /// Returns the identity of a server that is known only by its ID, if that is another one.
    pub(super) fn moved_to(self, server_id: u64) -> Option<Identity> {
        (server_id != self.server_id).then_some(Identity { server_id, started: 0, is_unflushed: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_id_is_a_change_and_a_restart_is_one_only_without_flushing() {
        let first = Identity { server_id: u32::MAX.into(), started: (1 << START_BITS) - 1, is_unflushed: false };
        assert!(i64::try_from(first.stored()).is_ok());
        for (now, expected) in [
            (first, false),
            (Identity { is_unflushed: true, ..first }, false),
            (Identity { started: 7, ..first }, false),
            (Identity { started: 7, is_unflushed: true, ..first }, true),
            (Identity { server_id: 0, ..first }, true),
        ] {
            assert_eq!((now.has_replaced(first.stored()), now.has_replaced(0)), (expected, false));
        }
    }
}
