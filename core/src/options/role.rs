//! What a client may store on its servers. An operator's command may run with a wrong URL, or as another user than the application.

/// Why a client exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It takes real locks.
    Full,
    /// `ping` takes a test lock and installs the schema. It stores a quorum's member list, unless a URL looks wrong.
    Pinger,
    /// `doctor` takes a test lock, if the schema is installed.
    Examiner,
    /// `status` and `watch` only read, except that a server of a quorum gets a job's record that it lacks.
    Observer,
}

impl Role {
    /// Whether the client installs and upgrades the schema, and stores a quorum's member list.
    pub(crate) fn sets_up_servers(self) -> bool {
        matches!(self, Role::Full | Role::Pinger)
    }
}
