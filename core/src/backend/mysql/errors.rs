//! Decides what an error from the server means for the client.
//!
//! An error is a refusal, a reason to reconnect, or a failure of one statement. The last kind is the default and is
//! [retried](super::connection::Connection::query), because each compatible server has its own numbers for a write conflict.

use crate::error::{
    backend::{BackendError, Reason},
    mask::masked_message,
};

pub(super) const TOO_OLD: &str = "quorlock needs MySQL 5.7, MariaDB 10.2 or later, with InnoDB";
/// MySQL answers an unknown user with a random authentication plugin.
pub(super) const MAYBE_UNKNOWN_USER: &str = "the user may not exist";
pub(super) const ACCESS_DENIED: u16 = 1045;

/// An error packet.
pub(super) struct ServerError {
    pub number: u16,
    /// Whether its SQLSTATE has the class 08, after which the server closes the connection.
    ends_connection: bool,
    pub message: String,
}

enum Action {
    Refuse,
    /// Reconnect, beginning with the next host.
    Reconnect,
    Retry,
}

impl ServerError {
    /// Returns `None` for any other packet.
    pub(super) fn parse(packet: &[u8]) -> Option<ServerError> {
        let [0xff, low, high, rest @ ..] = packet else { return None };
        let number = u16::from_le_bytes([*low, *high]);
        let message = match rest {
            [b'#', _, _, _, _, _, message @ ..] | message => masked_message(&String::from_utf8_lossy(message)),
        };
        let described = || format!("the server returned error {number} without a message");
        let message = if message.is_empty() { described() } else { message };
        Some(ServerError { number, ends_connection: rest.starts_with(b"#08"), message })
    }

    /// Returns what the client does, and advice for the operator unless the message says it all.
    fn classify(&self) -> (Action, &'static str) {
        use Action::{Reconnect, Refuse, Retry};
        match self.number {
            // Read-only server, schema, table or session.
            1036 | 1290 | 1792 | 1836 | 1874 | 3989 => (Reconnect, "connect to the primary"),
            // Unlockable table, Galera or Group Replication node outside its cluster, shutdown, dropped table, forced recovery, offline
            // mode, or killed or idle session.
            1015 | 1047 | 3100 | 1053 | 1146 | 1881 | 3032 | 1927 | 3169 | 4031 => (Reconnect, ""),
            1153 => (Reconnect, "raise max_allowed_packet, or store a smaller value"),
            1021 | 1114 | 3675 => (Retry, "free disk space on the server, or raise the limit of its tablespace"),
            1820 | 1862 => (Refuse, "the password has expired; set a new one with ALTER USER"),
            3118 | 4151 => (Refuse, "unlock it with ALTER USER ... ACCOUNT UNLOCK"),
            3159 => (Refuse, "write sslmode=require"),
            1251 | 1524 => (Refuse, MAYBE_UNKNOWN_USER),
            1054 | 1136 => (Refuse, "the database has another table called quorlock"),
            1142 | 1143 => (Refuse, "GRANT SELECT, INSERT, UPDATE, DELETE ON quorlock"),
            // Unknown syntax, variable, engine or function. The version in the greeting proves nothing, because proxies invent one.
            1064 | 1193 | 1286 | 1305 => (Refuse, TOO_OLD),
            1071 | 1709 => {
                (Refuse, "quorlock needs MySQL 5.7, MariaDB 10.2 or later, with an innodb_page_size of 16k or more")
            }
            1665 => (Refuse, "set binlog_format = ROW"),
            // Failed login, unknown database, or blocked host or account.
            1044 | ACCESS_DENIED | 1049 | 1129 | 1130 | 1275 | 1698 | 3955 | 3957 | 4150 => (Refuse, ""),
            _ if self.ends_connection => (Reconnect, ""),
            _ => (Retry, ""),
        }
    }
}

impl From<ServerError> for BackendError {
    fn from(error: ServerError) -> BackendError {
        let ((action, advice), code) = (error.classify(), error.number.to_string());
        let reason = if error.number == ACCESS_DENIED { Reason::LoginFailed } else { Reason::Other };
        let cause = if advice.is_empty() {
            error.message
        } else {
            format!("{}: {advice}", error.message.trim_end_matches('.'))
        };
        match action {
            Action::Refuse => BackendError { code, reason, ..BackendError::refused(cause) },
            Action::Reconnect => BackendError::outcome_unknown(cause),
            Action::Retry => BackendError { code, ..BackendError::outcome_unknown(cause) },
        }
    }
}

/// Whether the statement failed on a connection that is still usable, and may succeed if it is sent again.
pub(super) fn is_retryable(error: &BackendError) -> bool {
    !error.permanent && !error.code.is_empty()
}
