//! Opens connections to Redis: the handshake, protocol negotiation and proxies.

pub(crate) mod certificate_names;
pub(crate) mod dedicated;
pub(crate) mod dial;
pub(crate) mod hosts;
pub(crate) mod proxy;
mod pubsub;
pub(crate) mod pushes;
pub(crate) mod transcript;
