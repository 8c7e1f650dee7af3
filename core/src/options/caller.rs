//! Identifies the code that acquires or holds a lock, for deadlock detection and draining.

/// See [`Lock::inside`](crate::Lock::inside).
pub const SOME_BLOCK: u64 = u64::MAX;

/// Something that a call and a lease can have in common. The caller is then the lease's holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum HolderId {
    Thread(u64),
    HostThread(u64),
    Task(tokio::task::Id),
    /// A client that is scoped to one request.
    Request(usize),
    /// A block of code that releases its lease at its end.
    Block(u64),
    /// Every lease has this ID. A call has it if it is known to work for some holder.
    Unknown,
}

impl HolderId {
    pub(crate) fn of_block(block: u64) -> HolderId {
        if block == SOME_BLOCK { HolderId::Unknown } else { HolderId::Block(block) }
    }
}

pub(crate) type HolderIds = smallvec::SmallVec<HolderId, 1>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Caller {
    /// Its IDs other than that of its thread or task.
    pub ids: HolderIds,
    /// The client's leases with a smaller ID existed before the call. The others may be the call's own.
    pub first_new_lease: u64,
    /// It campaigns in an election, so it may wait indefinitely.
    pub is_standby: bool,
}

impl Caller {
    /// Returns this caller for a call whose own leases have IDs from `first_new_lease` on.
    pub(crate) fn starting_at(self, first_new_lease: u64) -> Caller {
        Caller { first_new_lease, ..self }
    }
}
