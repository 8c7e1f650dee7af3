//! Which calls may overtake others while they wait for their turn on a connection.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Keeps a lock, or claims a handoff. It overtakes all other calls.
    Renewal,
    /// Another request of a holder, such as its release. It overtakes ordinary calls, but no `Write` and no `Acquire` with its token.
    Holder,
    /// An ordinary call that may change data which a lock protects.
    Write,
    /// An ordinary call that may acquire a lock.
    Acquire,
    /// Any other ordinary call.
    Other,
    /// A background call of which there may be one for each waiter.
    Bulk,
}

impl Priority {
    pub(crate) fn of_command(name: &str) -> Priority {
        if matches!(name, "SET" | "DELEX" | "DELIFEQ") { Priority::Write } else { Priority::Other }
    }
}
