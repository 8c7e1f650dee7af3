//! The state of the Redis backend, and the path by which it sends a call and decodes the reply.

use super::link::Link;
use super::reply::Reply;
use super::script::Call;
use super::user_scripts::UserScripts;
use crate::backend::reply::Response;
use crate::backend::setup::Setup;
use crate::backend::supervisor::recent_releases::RecentReleases;
use crate::error::backend::BackendError;
use crate::runtime::{Process, executor::Task};
use std::sync::{Arc, Mutex};

/// One Redis server, Sentinel deployment or cluster.
pub(super) struct Redis {
    pub link: Arc<dyn Link>,
    pub setup: Setup,
    /// Whether it is one of several servers.
    pub in_quorum: bool,
    pub process: &'static Process,
    pub recent_releases: Mutex<RecentReleases>,
    /// The tokens that were rolled back. Their queue entries can outlast any TTL, and ordinary releases must not displace them.
    pub rollbacks: Mutex<RecentReleases>,
    /// The task that repeats the recent releases after a restart or a failover.
    pub repeating: Mutex<Option<Task<()>>>,
    pub scripts: UserScripts,
    pub fenced_scripts: UserScripts,
}

impl Redis {
    /// Sends `call`, and decodes its reply.
    pub(super) fn send<T: 'static>(
        &self,
        call: impl Into<Arc<Call>>,
        decode: fn(Reply) -> Result<T, BackendError>,
    ) -> Response<T> {
        let reply = self.link.run(call.into());
        Box::pin(async move { decode(reply.await?) })
    }
}
