//! Creates the Redis backends of a client.

use super::cluster::Cluster;
use super::connection::Connector;
use super::link::Link;
use super::restart_guard::{Members, RestartGuard};
use super::script::{EVAL, FENCED_UPDATE};
use super::sender::Redis;
use super::server::Server;
use super::user_scripts::UserScripts;
use super::{decode, demand};
use crate::backend::capability::{Capability, Kind};
use crate::backend::interface::Backend;
use crate::backend::setup::Setup;
use crate::backend::supervisor::recent_releases::RecentReleases;
use crate::net::endpoint::Endpoint;
use std::sync::{Arc, Mutex, Weak};

pub(crate) const KIND: Kind = {
    use Capability::*;
    let capabilities = &[SharedLocks, ExactKeys, DropIns, RateLimits, AtomicUpdates, RestartGuard, ConfirmReplicas];
    Kind { capabilities, create: backends }
};

/// Creates the servers of a quorum, or a single deployment, which may turn out to be a cluster.
fn backends(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
    let (members, in_quorum) = (Arc::new(Members::new(&setup.settings, endpoints.len())), endpoints.len() > 1);
    let count = endpoints.len();
    let create = |(index, endpoint): (usize, Endpoint)| {
        let (observer, own_channel) = (setup.observer.clone(), setup.channel.clone());
        let on_message = move |channel: &[u8], message: &[u8]| {
            if channel == own_channel.as_bytes() {
                decode::notify(&*observer, index, message);
            } else {
                demand::on_announcement(&*observer, message);
            }
        };
        let process = endpoint.process;
        let connector = Connector::new(endpoint, Arc::new(on_message));
        Arc::new_cyclic(|backend: &Weak<Redis>| {
            let (observer, backend) = (setup.observer.clone(), backend.clone());
            let on_change = Arc::new(move || {
                observer.server_changed();
                backend.upgrade().inspect(Redis::repeat_releases);
            });
            let link: Arc<dyn Link> = if in_quorum {
                let guard =
                    RestartGuard::new(&setup.settings, index, members.clone(), connector.risks.clone(), on_change);
                Arc::new(Server::new(connector, setup, guard))
            } else {
                Arc::new(Cluster::new(connector, setup.clone(), on_change))
            };
            let (recent_releases, repeating) = (Mutex::new(RecentReleases::new(count)), Mutex::default());
            let rollbacks = Mutex::new(RecentReleases::for_rollbacks(count));
            let (scripts, fenced_scripts) = (UserScripts::new(&EVAL), UserScripts::new(&FENCED_UPDATE));
            Redis {
                link,
                setup: setup.clone(),
                in_quorum,
                process,
                recent_releases,
                rollbacks,
                repeating,
                scripts,
                fenced_scripts,
            }
        }) as Arc<dyn Backend>
    };
    endpoints.into_iter().enumerate().map(create).collect()
}
