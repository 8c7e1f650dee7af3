//! How much one server's reply counts in a quorum.

/// What a server's yes is worth. `votes::elected` says which combinations make a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Vote {
    /// It has forgotten no lease that is still valid.
    #[default]
    Full,
    /// It looks like the first start in a new deployment, but a server that has not answered may know better.
    Unverified,
    /// It has restarted recently.
    Restarted,
    /// It may have replaced another server recently.
    Suspect,
    /// It is young, and `restart_guard` is on.
    None,
}
