//! Locks on PostgreSQL, etcd and MySQL. To all above, each is one Redis server: a [`Link`] that answers as the scripts do.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "etcd", feature = "mysql")),
    allow(dead_code, reason = "no store needs all of it")
)]

pub(crate) mod adapter;
pub(crate) mod cancellation;
pub(crate) mod connector;
pub(crate) mod login_backoff;
pub(crate) mod nodes;
pub(crate) mod store;
pub(crate) mod verbs;

use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::link::Link;
use crate::backend::registration::Registration;
use crate::net::url::{Kind, StoreUrl};
use crate::options::ClientSettings;
use adapter::Adapter;
use std::sync::Arc;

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
    let site = nodes::Database { url, names, logins, route, settings, channel };
    match site.url.kind {
        #[cfg(feature = "postgresql")]
        Kind::PostgreSql => Arc::new(Adapter::<super::postgres::PostgreSql>::new(site, registration)),
        #[cfg(feature = "etcd")]
        Kind::Etcd => Arc::new(Adapter::<super::etcd::Etcd>::new(site, registration)),
        #[cfg(feature = "mysql")]
        Kind::MySql => Arc::new(Adapter::<super::mysql::MySql>::new(site, registration)),
        #[allow(unreachable_patterns, reason = "with all features")]
        _ => unreachable!("its URL was refused"),
    }
}
