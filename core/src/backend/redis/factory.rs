//! Creates the Redis backends of a client.

use super::cluster::Cluster;
use super::connection::Connector;
use super::decode;
use super::link::Link;
use super::restart_guard::{Members, RestartGuard};
use super::sender::Redis;
use super::server::Server;
use crate::backend::interface::Backend;
use crate::backend::setup::Setup;
use crate::net::endpoint::Endpoint;
use std::sync::Arc;

/// Creates the servers of a quorum, or a single deployment, which may turn out to be a cluster.
pub(crate) fn backends(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
    let (members, in_quorum) = (Arc::new(Members::new(&setup.settings, endpoints.len())), endpoints.len() > 1);
    let create = |(index, endpoint): (usize, Endpoint)| {
        let (observer, own_channel) = (setup.observer.clone(), setup.channel.clone());
        let on_message = move |channel: &[u8], message: &[u8]| {
            if channel == own_channel.as_bytes() {
                decode::notify(&*observer, index, message);
            }
        };
        let connector = Connector::new(endpoint, Arc::new(on_message));
        let link: Arc<dyn Link> = if in_quorum {
            let observer = setup.observer.clone();
            let on_change = Arc::new(move || observer.server_changed());
            Arc::new(Server::new(
                connector,
                setup,
                RestartGuard::new(&setup.settings, index, members.clone(), on_change),
            ))
        } else {
            Arc::new(Cluster::new(connector, setup.clone()))
        };
        Arc::new(Redis { link, setup: setup.clone(), in_quorum, members: members.clone() }) as Arc<dyn Backend>
    };
    endpoints.into_iter().enumerate().map(create).collect()
}
