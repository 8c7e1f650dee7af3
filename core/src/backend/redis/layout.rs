//! Whether one call may name keys with different hash tags.
//!
//! A sharding proxy sends a script or a transaction to the server of its first key, so its other keys would land where nobody reads
//! them. No reply shows that. So only a server that says what it is gets such a call, and any other counts as a proxy.

use super::{errors::send_command, info::Info, reply::text};
use crate::error::backend::BackendError;
use redis::Value;
use redis::aio::MultiplexedConnection;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Standalone,
    /// It rejects a call whose keys are in several slots.
    ClusterNode,
    /// Its shards need not follow the slots, so only keys with one hash tag are certain to share a server.
    Proxy,
}

impl Layout {
    /// Goes by INFO, or by HELLO if that reports no mode. A proxy that claims cluster mode must already be [exposed](super::info::confirm_cluster).
    pub(super) async fn of(info: &Info, connection: &MultiplexedConnection) -> Layout {
        match &*info.mode {
            _ if info.is_cluster => Layout::ClusterNode,
            "standalone" => Layout::Standalone,
            "" => match mode_in_hello(connection).await.as_deref() {
                Some("standalone") => Layout::Standalone,
                Some("cluster") => Layout::ClusterNode,
                _ => Layout::Proxy,
            },
            _ => Layout::Proxy,
        }
    }
}

async fn mode_in_hello(connection: &MultiplexedConnection) -> Option<String> {
    let hello = send_command(connection.clone(), &redis::cmd("HELLO")).await.ok()?;
    let is_mode = |(name, _): &(&Value, &Value)| text(name).is_some_and(|name| name == "mode");
    text(hello.as_map_iter()?.find(is_mode)?.1)
}

/// The error for keys that a proxy may keep on different servers. It has the code with which a cluster rejects them.
pub(super) fn cross_shard_error() -> BackendError {
    let cause = "the keys of one call must have a common hash tag, as in {42}:a and {42}:b, because the server may be a sharding proxy: \
        neither INFO nor HELLO says that it is a standalone server";
    BackendError { code: "CROSSSLOT".to_owned(), ..BackendError::refused(cause) }
}
