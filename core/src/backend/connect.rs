//! Maps URLs to backends.

use crate::backend::capability::{Capability, Kind};
use crate::backend::interface::Backend;
use crate::backend::redis;
use crate::backend::setup::Setup;
use crate::error::{Error, ErrorKind, Result};
use crate::net::{endpoint::Endpoint, url::Location};
#[cfg(feature = "_stores")]
use crate::{backend::database::Adapter, net::url::DatabaseKind};
use std::sync::Arc;

fn kind(location: &Location) -> Kind {
    match location {
        #[cfg(feature = "_stores")]
        Location::Database(url) => match url.kind {
            #[cfg(quorlock_sim)]
            DatabaseKind::Etcd => Adapter::<super::simulated::Simulated<true>>::KIND,
            #[cfg(quorlock_sim)]
            _ => Adapter::<super::simulated::Simulated<false>>::KIND,
            #[cfg(feature = "postgresql")]
            DatabaseKind::PostgreSql => Adapter::<super::postgres::PostgreSql>::KIND,
            #[cfg(feature = "etcd")]
            DatabaseKind::Etcd => Adapter::<super::etcd::Etcd>::KIND,
            #[cfg(feature = "mysql")]
            DatabaseKind::MySql => Adapter::<super::mysql::MySql>::KIND,
            #[cfg(feature = "zookeeper")]
            DatabaseKind::ZooKeeper => Adapter::<super::zookeeper::ZooKeeper>::KIND,
            #[allow(unreachable_patterns, reason = "unreachable with all features")]
            _ => unreachable!("the URL of a disabled backend is refused"),
        },
        _ => redis::KIND,
    }
}

/// Creates one backend for each endpoint. They connect on first use.
pub(crate) fn backends(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
    (kind(&endpoints[0].address.location).create)(endpoints, setup)
}

/// Rejects `feature` unless the backend at `location` has this capability.
pub(crate) fn require(location: &Location, capability: Capability, feature: &str) -> Result<()> {
    if kind(location).capabilities.contains(&capability) {
        return Ok(());
    }
    let needs = capability.offered_by();
    Err(Error::new(ErrorKind::Invalid, format!("{feature} needs {needs}, but this client uses {location}")))
}
