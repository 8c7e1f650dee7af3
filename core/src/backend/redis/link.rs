//! The interface between the Redis backend and what carries its calls: one server, or a cluster.

use super::connection::dedicated::DedicatedConnection;
use super::layout::Layout;
use super::replication::Replication;
use super::reply::Reply;
use super::script::Call;
use crate::backend::interface::Connection;
use crate::backend::reply::{Response, Scanned};
use crate::error::backend::BackendError;
use std::sync::Arc;
use std::time::Duration;

/// A dedicated connection, and what is known about its server.
pub(crate) struct Dedicated {
    pub connection: DedicatedConnection,
    /// The replicas that must confirm its writes.
    pub replication: Option<Arc<Replication>>,
    pub layout: Layout,
}

/// Delivers calls to the server that has their keys. The defaults suit a server that has all keys.
pub(crate) trait Link: Connection {
    /// Runs a call within its timeout.
    fn run(&self, call: Arc<Call>) -> Response<Reply>;
    /// Sends a call in the background until the server has answered it, for about `retry_for`.
    fn run_in_background(&self, call: Arc<Call>, retry_for: Duration);
    /// Returns a connection to the owner of `key` for one caller's exclusive use. If all are in use, waits for up to `wait`.
    /// Set `fresh` if the caller's previous connection turned out to have broken while idle.
    fn dedicated_connection(&self, key: &str, fresh: bool, wait: Duration) -> Response<Dedicated>;
    /// Records an error from a dedicated connection. Returns whether it means that the key has moved, or is moving, to another node.
    fn note_redirect(&self, _error: &BackendError) -> bool {
        false
    }
    /// Whether one call can cover all of `keys`, as far as is known.
    fn allows_multi_lock(&self, keys: &[&str]) -> bool;
    /// See [`Values::check_retention`](crate::backend::interface::Values::check_retention).
    fn check_retention(&self, key: &str, lifetime: Option<Duration>) -> Response<()>;
    /// Lists the keys that start with `prefix`.
    fn scan(&self, prefix: String) -> Response<Scanned>;
    fn is_closed(&self) -> bool;
}
