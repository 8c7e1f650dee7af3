//! URLs, TLS, credentials, timeouts and reconnects.

mod credentials;
mod reconnect;
mod timeouts;
mod tls;
mod tls_chains;
mod urls;
