//! Moves clients off a primary that has become a replica.
//!
//! Behind a DNS name or a virtual IP, only a write shows that the primary has moved. Waiters do not write: they would sleep on the old
//! primary, be dropped from the new primary's queues as dead, and come back in random order. So the first client whose write is
//! rejected notifies all clients that are subscribed on the old primary.

use crate::backend::redis::{connection::OnMessage, errors::send_command, reply::text, scan::pattern};
use crate::runtime::sync::Locked;
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The payload of the notice. Earlier versions ignore it.
const NOTICE: &str = "demoted";
/// After sending or receiving a notice, a client sends none for this long. The name may take a while to move.
const COOLDOWN: Duration = Duration::from_secs(10);
/// How long the sender lets the others go first, so that they are subscribed on the new primary when its own release arrives there.
const HEAD_START: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_millis(500);

/// Tracks whether a server has been demoted to a replica.
pub(super) struct Demotion {
    /// Notified when the server answers as a replica, or another client reports that it does.
    pub noticed: Arc<Notify>,
    /// The common prefix of all clients' channels.
    channel_prefix: String,
    last_notice: Mutex<Option<Instant>>,
    pub warned: AtomicBool,
}

impl Demotion {
    pub(super) fn new(prefix: &str) -> Demotion {
        let (noticed, last_notice, warned) = Default::default();
        Demotion { noticed, channel_prefix: format!("{prefix}wake:"), last_notice, warned }
    }

    /// Returns a message handler that acts on notices and passes all other messages to `next`.
    pub(super) fn intercept(self: &Arc<Demotion>, next: OnMessage) -> OnMessage {
        let demotion = self.clone();
        Arc::new(move |channel, message| {
            if message != NOTICE.as_bytes() {
                return next(channel, message);
            }
            demotion.start_cooldown();
            demotion.noticed.notify_one();
        })
    }

    /// Returns false if there has been a notice recently.
    fn start_cooldown(&self) -> bool {
        let mut last_notice = self.last_notice.locked();
        let is_new = last_notice.is_none_or(|at| at.elapsed() >= COOLDOWN);
        if is_new {
            *last_notice = Some(Instant::now());
        }
        is_new
    }

    /// Notifies the clients that are subscribed on this connection's server, unless a client has done so recently.
    pub(super) async fn notify_others(&self, connection: &MultiplexedConnection) {
        if !self.start_cooldown() {
            return;
        }
        let publish = async {
            let mut list = redis::cmd("PUBSUB");
            list.arg("CHANNELS").arg(pattern(&self.channel_prefix));
            let Ok(Value::Array(channels)) = send_command(connection.clone(), &list).await else { return false };
            let mut notices = Pipeline::with_capacity(channels.len());
            for channel in channels.iter().filter_map(text) {
                notices.cmd("PUBLISH").arg(channel).arg(NOTICE);
            }
            !notices.is_empty() && connection.clone().send_packed_commands(&notices, 0, notices.len()).await.is_ok()
        };
        if timeout(TIMEOUT, publish).await == Ok(true) {
            sleep(HEAD_START).await;
        }
    }
}
