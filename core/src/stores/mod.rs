//! Locks on PostgreSQL, etcd and MySQL. To all above, each is one Redis server: a [`Link`] that answers as the scripts do.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "etcd", feature = "mysql")),
    allow(dead_code, reason = "no store needs all of it")
)]

mod abandoned;
#[cfg(feature = "etcd")]
mod etcd;
mod keeper;
mod logins;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgresql")]
mod postgresql;
mod site;
mod store;
mod stored;
mod verbs;

use crate::options::ClientSettings;
use crate::servers::address::{Kind, StoreUrl};
use crate::servers::dial::Route;
use crate::servers::link::Link;
use crate::servers::registration::Registration;
use std::sync::Arc;
use stored::Stored;

/// Prepares a link; it connects at the first call. `channel`: on which the client's waiters expect to be woken.
pub(crate) fn link(
    url: StoreUrl,
    route: Route,
    settings: Arc<ClientSettings>,
    registration: Arc<Registration>,
    channel: String,
) -> Arc<dyn Link> {
    let names = url.nodes.iter().map(|_| Default::default()).collect();
    let logins = url.nodes.iter().map(|_| Default::default()).collect();
    let site = site::Site { url, names, logins, route, settings, channel };
    match site.url.kind {
        #[cfg(feature = "postgresql")]
        Kind::PostgreSql => Arc::new(Stored::<postgresql::PostgreSql>::new(site, registration)),
        #[cfg(feature = "etcd")]
        Kind::Etcd => Arc::new(Stored::<etcd::Etcd>::new(site, registration)),
        #[cfg(feature = "mysql")]
        Kind::MySql => Arc::new(Stored::<mysql::MySql>::new(site, registration)),
        #[allow(unreachable_patterns, reason = "with all features")]
        _ => unreachable!("its URL was refused"),
    }
}
