//! One server: how it is reached, what it is sent, and what its answers mean. [`link::Link`] is the seam below which it can be another.

pub(crate) mod address;
pub(crate) mod answer;
pub(crate) mod channels;
pub(crate) mod cluster;
pub(crate) mod dial;
pub(crate) mod door;
pub(crate) mod exclusive;
pub(crate) mod guard;
pub(crate) mod info;
pub(crate) mod link;
#[cfg(feature = "memory")]
pub(crate) mod memory;
pub(crate) mod names;
pub(crate) mod patience;
pub(crate) mod registration;
pub(crate) mod replicas;
pub(crate) mod scan;
pub(crate) mod script;
pub(crate) mod sentinel;
pub(crate) mod server;
pub(crate) mod slot;
pub(crate) mod tcp;
#[cfg(feature = "_tls")]
pub(crate) mod tls;
pub(crate) mod value;
