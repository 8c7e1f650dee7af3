//! TLS for client connections: configuration, certificate verification, and reloading of certificate files.

mod config;
mod reload;
mod verify;

pub(crate) use config::TlsConfig;
pub(crate) use reload::Tls;
pub(crate) use verify::{is_for_another_name, refusal};
