//! How much one server's reply counts in a quorum.

/// How far a server's grant can be trusted. The quorum layer decides which combinations make a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Vote {
    /// The server has lost no lease that is still valid.
    #[default]
    Full,
    /// The server appears to be part of a new deployment, but a server that has not replied may show otherwise.
    Unverified,
    /// The server has restarted recently.
    Restarted,
    /// The server may have replaced another one recently.
    Suspect,
    /// The server started recently and `restart_guard` is on, so its grant does not count.
    None,
}
