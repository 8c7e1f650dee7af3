//! TLS for client connections: configuration, certificate verification, and reloading of certificate files.

mod config;
mod reload;
mod verify;

pub(crate) use config::TlsConfig;
pub(crate) use reload::TlsReloader;
pub(crate) use verify::{describe_certificate_error, is_name_mismatch};
