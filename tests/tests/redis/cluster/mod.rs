//! Redis Cluster.

mod addresses;
mod routing;
