//! Explains why a connection attempt failed, and which other attempt may succeed.

use super::transcript::Transcript;
use crate::backend::redis::errors::{classify, is_max_clients, is_permanent};
use crate::error::backend::BackendError;
use crate::net::endpoint::Endpoint;
use redis::{ErrorKind, ProtocolVersion, RedisConnectionInfo, RedisError};

pub(super) enum ConnectError {
    /// No other attempt will help for now.
    Failed(BackendError),
    /// The server closed the connection without a reply.
    Closed,
    /// Another protocol version may work.
    Protocol(BackendError),
    /// The server has no password, and rejects one.
    UnwantedPassword(BackendError),
    /// The server's certificate is not for the name that was tried.
    #[cfg_attr(not(feature = "_tls"), expect(dead_code))]
    NameMismatch(BackendError),
}

impl From<BackendError> for ConnectError {
    fn from(error: BackendError) -> Self {
        Self::Failed(error)
    }
}

impl ConnectError {
    pub(super) fn into_error(self) -> BackendError {
        match self {
            Self::Failed(error) | Self::Protocol(error) | Self::UnwantedPassword(error) | Self::NameMismatch(error) => {
                error
            }
            Self::Closed => closed_by_server(),
        }
    }

    /// Interprets a Redis handshake that has failed with `cause`.
    pub(super) fn from_handshake(
        endpoint: &Endpoint,
        info: &RedisConnectionInfo,
        cause: &RedisError,
        transcript: &Transcript,
    ) -> Self {
        let Some((index, reply)) = transcript.first_error() else {
            return match cause.kind() {
                _ if transcript.is_tls() => Self::Failed(expects_tls()),
                _ if cause.is_connection_dropped() => Self::Closed,
                ErrorKind::Parse => {
                    let line = transcript.first_line();
                    Self::Failed(BackendError::not_sent(format!("the server is not Redis or Valkey: it sent {line:?}")))
                }
                _ => Self::Failed(transport_error(endpoint, cause)),
            };
        };
        // The code is cleared, because this is not a reply to a call.
        let mut error = BackendError { code: String::new(), maybe_applied: false, ..classify(&reply) };
        let (code, db) = (reply.code().unwrap_or_default(), endpoint.address.db);
        let is_rejected_url = endpoint.credentials.is_none() && matches!(code, "WRONGPASS" | "NOAUTH");
        if let Some(hint) = endpoint.address.missing_password_hint().filter(|_| is_rejected_url) {
            error.cause = format!("{}; {hint}", error.cause);
        }
        if is_permanent(code) || is_max_clients(&reply) {
            return Self::Failed(error);
        }
        let is_resp3 = info.protocol() != ProtocolVersion::RESP2;
        // SELECT follows HELLO or AUTH, if one of them was sent.
        let select_index = usize::from(is_resp3 || info.password().is_some());
        if db != 0 && index == select_index {
            error.cause = match error.cause.contains("cluster mode") {
                true => format!("database {db}: a cluster has only database 0"),
                false => format!("database {db}: {}", error.cause),
            };
            error.permanent |= code == "ERR";
            return Self::Failed(error);
        }
        if is_resp3 {
            return Self::Protocol(BackendError { permanent: false, ..error });
        }
        if ["no password is set", "without any password"].iter().any(|words| error.cause.contains(words)) {
            return Self::UnwantedPassword(error);
        }
        error.permanent |= matches!(cause.kind(), ErrorKind::AuthenticationFailed);
        Self::Failed(error)
    }
}

/// Explains a broken connection that the server did not simply close.
#[cfg_attr(not(feature = "_tls"), expect(unused_variables))]
fn transport_error(endpoint: &Endpoint, error: &RedisError) -> BackendError {
    #[cfg(feature = "_tls")]
    if let crate::net::url::Location::Tcp { host, tls: true, .. } = &endpoint.address.location
        && let Some(error) = std::error::Error::source(error)
        && let Some(error) = error.downcast_ref::<std::sync::Arc<dyn std::error::Error + Send + Sync>>()
        && let Some(error) = error.downcast_ref()
    {
        // In TLS 1.3, a server rejects the client's certificate only after the TLS handshake.
        return tls_error(host, error);
    }
    classify(error)
}

/// Explains a failed TLS handshake.
#[cfg(feature = "_tls")]
pub(super) fn tls_error(host: &str, error: &std::io::Error) -> BackendError {
    use rustls::{Error, InvalidMessage};
    if let Some(cause) = crate::net::tls::describe_certificate_error(error, host) {
        return BackendError::refused(cause);
    }
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => expects_no_tls(),
        _ => BackendError::not_sent(format!("the TLS handshake with {host:?} failed: {error}")),
    }
}

pub(super) fn expects_tls() -> BackendError {
    BackendError::refused("the server expects TLS: write rediss:// instead of redis://")
}

#[cfg(feature = "_tls")]
pub(super) fn expects_no_tls() -> BackendError {
    BackendError::refused("the server does not use TLS on this port: write redis:// instead of rediss://")
}

pub(crate) fn closed_by_server() -> BackendError {
    BackendError::not_sent("the server closed the connection")
}

pub(super) fn unknown_address() -> BackendError {
    BackendError::not_sent("the server's address is not known yet")
}
