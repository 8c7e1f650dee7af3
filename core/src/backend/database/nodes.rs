//! The nodes of a database: one for each address of each host in its URL.
//!
//! One name often has the addresses of all members. A member that is frozen, or read-only, still accepts TCP, so only a login shows
//! whether an address is usable.

use super::DbResult;
use super::login_backoff::LoginBackoff;
use crate::backend::checks::STEP_TIMEOUT;
use crate::error::backend::BackendError;
use crate::net::dns::HostResolver;
use crate::net::url::{DatabaseUrl, Location};
use crate::runtime::sync::Locked;
use futures_util::future::join_all;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::timeout;

/// A resolver asks its second name server after 5 s. The rest of the login timeout is left for the login.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(7);

/// One server. A client's additional connections use the same node as its first one, whatever the name resolves to by then.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Node {
    /// The position of its host in the URL.
    pub host: usize,
    /// `None` for a Unix socket, and for a name that could not be resolved.
    pub(super) address: Option<SocketAddr>,
}

/// A node to try, with the outcome of its host's lookup.
pub(super) type Candidate = (Node, DbResult<()>);

pub(super) struct Nodes {
    /// One for each host.
    resolvers: Vec<HostResolver>,
    backoffs: Mutex<HashMap<Node, Arc<LoginBackoff>>>,
}

impl Nodes {
    pub(super) fn new(url: &DatabaseUrl) -> Nodes {
        Nodes { resolvers: url.nodes.iter().map(|_| HostResolver::default()).collect(), backoffs: Mutex::default() }
    }

    /// Looks up the host at this position in the URL, and returns its nodes. There is at least one.
    pub(super) async fn resolve(&self, url: &DatabaseUrl, host: usize) -> Vec<Candidate> {
        // A name may return only some of its addresses at a time, so a backoff outlasts its address.
        self.backoffs.locked().retain(|_, backoff| Arc::strong_count(backoff) > 1 || backoff.has_failed_recently());
        let node = |address| Node { host, address };
        let Location::Tcp { host: name, port, .. } = &url.nodes[host].location else {
            return vec![(node(None), Ok(()))];
        };
        match self.resolvers[host].addresses_within(name, *port, LOOKUP_TIMEOUT).await {
            Ok(addresses) => addresses.into_iter().map(|address| (node(Some(address)), Ok(()))).collect(),
            Err(error) => vec![(node(None), Err(error))],
        }
    }

    /// Returns the nodes of all hosts. A host that is not resolved in time has one without an address.
    pub(super) async fn all(&self, url: &DatabaseUrl) -> Vec<Node> {
        let resolve = async |host| {
            let unresolved = |_| vec![(Node { host, address: None }, Ok(()))];
            timeout(STEP_TIMEOUT, self.resolve(url, host)).await.unwrap_or_else(unresolved)
        };
        let hosts = join_all((0..url.nodes.len()).map(resolve).collect::<Vec<_>>()).await;
        hosts.into_iter().flatten().map(|(node, _)| node).collect()
    }

    /// Returns why a node has refused its last login, if any has.
    pub(super) fn refusal(&self) -> Option<BackendError> {
        self.backoffs.locked().values().find_map(|backoff| backoff.refusal())
    }

    pub(super) fn backoff(&self, node: Node) -> Arc<LoginBackoff> {
        self.backoffs.locked().entry(node).or_default().clone()
    }

    /// Ends the backoffs that have lasted this long, and returns whether there were any.
    pub(super) fn end_backoffs_after(&self, max: Duration) -> bool {
        self.backoffs.locked().values().filter(|backoff| backoff.end_backoff_after(max)).count() > 0
    }
}
