//! Maps URLs to backends.

use crate::backend::interface::Backend;
use crate::backend::redis;
use crate::backend::setup::Setup;
use crate::net::endpoint::Endpoint;
#[cfg(feature = "_stores")]
use crate::{
    backend::database::Adapter,
    net::url::{DatabaseKind, Location},
};
use std::sync::Arc;

/// Creates one backend for each endpoint. They connect on first use.
pub(crate) fn backends(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
    #[cfg(feature = "_stores")]
    if let Location::Database(url) = &endpoints[0].address.location {
        let create = match url.kind {
            #[cfg(feature = "postgresql")]
            DatabaseKind::PostgreSql => Adapter::<super::postgres::PostgreSql>::create,
            #[cfg(feature = "etcd")]
            DatabaseKind::Etcd => Adapter::<super::etcd::Etcd>::create,
            #[cfg(feature = "mysql")]
            DatabaseKind::MySql => Adapter::<super::mysql::MySql>::create,
            #[cfg(feature = "zookeeper")]
            DatabaseKind::ZooKeeper => Adapter::<super::zookeeper::ZooKeeper>::create,
            #[allow(unreachable_patterns, reason = "unreachable with all features")]
            _ => unreachable!("the URL of a disabled backend is refused"),
        };
        return vec![create((**url).clone(), endpoints[0].clone(), setup)];
    }
    redis::backends(endpoints, setup)
}
