//! Opens connections to Redis: the handshake, protocol negotiation and proxies.

mod certificate_names;
mod connect_error;
mod connector;
pub(super) mod dedicated;
pub(super) mod dial;
mod hosts;
mod negotiate;
mod peer;
pub(super) mod primary;
pub(super) mod proxy;
mod pubsub;
mod pushes;
mod race;
#[cfg(all(test, unix))]
mod test_servers;
mod transcript;

pub(super) use connect_error::closed_by_server;
pub(super) use connector::{Connected, Connector, HANDSHAKE_TIMEOUT, OnMessage};
pub(super) use hosts::Hosts;
pub(super) use pushes::PROBE;
