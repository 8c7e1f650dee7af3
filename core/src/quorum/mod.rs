//! Sends one request to all of a client's backends, and counts their replies. A single backend is a quorum of one.

pub(crate) mod ballot;
pub(crate) mod context;
pub(crate) mod fence_agreement;
pub(crate) mod in_flight;
pub(crate) mod per_server;
pub(crate) mod retry;
pub(crate) mod votes;
