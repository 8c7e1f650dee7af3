//! Redis Cluster.

mod addresses;
mod failover;
mod resharding;
mod routing;
mod support;
