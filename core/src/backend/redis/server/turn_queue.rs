//! The calls that wait for the end of their [turn](super::turn), and the answers that they get.

use crate::backend::redis::{replication::Replication, script::Call};
use crate::error::backend::BackendError;
use redis::Value;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// In the order of their arrival. While it is not empty, a task that will send them is ready to run.
pub(super) type TurnQueue = Vec<QueuedCall>;

pub(super) struct QueuedCall {
    pub call: Arc<Call>,
    pub answer: oneshot::Sender<Answer>,
}

#[derive(Clone)]
pub(super) enum Answer {
    /// The primary's reply, and the replicas that may have to confirm it.
    Reply(Value, Option<Arc<Replication>>),
    Failed(BackendError),
    /// The caller must send the call itself. So a call whose caller has left is never sent again.
    SendAlone(Progress),
}

/// What has happened to a call so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// The start of its timeout, if that is running.
    pub started: Option<Instant>,
    /// An earlier copy may have run, such as one on a connection that broke.
    pub was_sent: bool,
    /// A copy has failed in a list, possibly after a part of its work.
    pub has_failed: bool,
    /// The server has not cached its script.
    pub needs_source: bool,
}
