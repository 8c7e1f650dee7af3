//! TLS for client connections: configuration, certificate verification, and reloading of certificate files.

#[cfg(test)]
mod client_hello;
mod config;
mod explain;
mod reload;
mod verify;
mod x509;

pub(crate) use config::TlsConfig;
#[cfg(feature = "_stores")]
pub(crate) use explain::is_handshake_failure;
pub(crate) use explain::{describe_certificate_error, is_name_mismatch};
pub(crate) use reload::TlsReloader;
