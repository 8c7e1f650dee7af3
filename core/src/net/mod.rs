//! What every backend needs to reach a server: URLs, DNS, TCP, TLS, credentials and timeouts.

pub(crate) mod adaptive_timeout;
pub(crate) mod credentials;
pub(crate) mod dns;
pub(crate) mod endpoint;
pub(crate) mod risks;
pub(crate) mod slow_calls;
pub(crate) mod tcp;
#[cfg(feature = "_tls")]
pub(crate) mod tls;
pub(crate) mod tls_probe;
pub(crate) mod url;
