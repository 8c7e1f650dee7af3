//! Redis Cluster.

mod addresses;
mod failover;
mod outages;
mod resharding;
mod routing;
mod support;
