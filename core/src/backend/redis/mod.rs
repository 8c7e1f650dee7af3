//! Redis and Valkey: a single server, Sentinel, Cluster, or one member of a quorum.

mod atomic;
pub(crate) mod cluster;
pub(crate) mod connection;
mod decode;
pub(crate) mod info;
pub(crate) mod link;
#[cfg(feature = "memory")]
pub(crate) mod memory;
mod operations;
mod rate_limiter;
pub(crate) mod replicas;
pub(crate) mod reply;
pub(crate) mod reply_shape;
pub(crate) mod restart_guard;
pub(crate) mod scan;
pub(crate) mod script;
mod sender;
pub(crate) mod sentinel;
pub(crate) mod server;

use crate::backend::interface::Backend;
use crate::backend::setup::Setup;
use crate::net::endpoint::Endpoint;
use cluster::Cluster;
use connection::dial::Route;
use link::Link;
use restart_guard::{Members, RestartGuard};
use sender::Redis;
use server::Server;
use std::sync::Arc;

/// Creates the servers of a quorum, or a single deployment, which may turn out to be a cluster.
pub(super) fn backends(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
    let Setup { settings, registration, observer, channel } = setup;
    let (members, in_quorum) = (Arc::new(Members::new(settings, endpoints.len())), endpoints.len() > 1);
    let create = |(index, endpoint): (usize, Endpoint)| {
        let (process, own_channel, registration) = (endpoint.process, channel.clone(), registration.clone());
        let [waiters, holders, leases] = [(); 3].map(|()| observer.clone());
        let on_message = move |channel: &[u8], message: &[u8]| {
            if channel == own_channel.as_bytes() {
                decode::notify(&*waiters, index, message);
            }
        };
        let (route, on_change) =
            (Route::new(endpoint, Arc::new(on_message)), Arc::new(move || holders.server_changed()));
        let link: Arc<dyn Link> = if in_quorum {
            let guard = RestartGuard::new(settings, index, members.clone(), on_change);
            Arc::new(Server::new(route, settings, process, registration, guard))
        } else {
            let holds_leases = Box::new(move || leases.holds_leases());
            Arc::new(Cluster::new(route, settings.clone(), process, registration, on_change, holds_leases))
        };
        Arc::new(Redis { link, setup: setup.clone(), in_quorum }) as Arc<dyn Backend>
    };
    endpoints.into_iter().enumerate().map(create).collect()
}
