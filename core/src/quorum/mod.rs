//! Sends one request to all of a client's backends, and counts their replies.

pub(crate) mod ballot;
pub(crate) mod context;
pub(crate) mod in_flight;
pub(crate) mod retry;
pub(crate) mod votes;
