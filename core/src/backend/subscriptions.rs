//! Tracks a client's subscriptions on one server. They are renewed on each new connection.
//!
//! On Redis they share the connection with the commands, so that messages and replies keep their order.

use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a channel stays subscribed after its last subscriber has gone, so that the next waiter need not wait for a subscription.
const LINGER: Duration = Duration::from_secs(5);
/// How long to sleep while there are no channels.
const IDLE_INTERVAL: Duration = Duration::from_hours(24);

/// Returns a process-wide unique ID for a connection. Waiters compare it to notice that their messages now come over another connection.
pub(crate) fn next_generation() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum SubscriptionState {
    /// Requested, or to be requested on the next connection.
    #[default]
    Pending,
    /// Confirmed on the connection with this generation.
    Confirmed(u64),
    /// Refused on this connection: missing permission, no RESP3, or no push messages.
    Refused(String),
}

struct Channel {
    subscribers: usize,
    idle_since: Instant,
    cell: Arc<StateCell>,
}

#[derive(Default)]
struct Versioned {
    /// Incremented whenever the subscribers are woken.
    version: u64,
    state: SubscriptionState,
}

/// A channel's state. A `watch` channel would wake its receivers in arbitrary order, but waiters must retry in FIFO order.
#[derive(Default)]
struct StateCell {
    current: Mutex<Versioned>,
    changed: Notify,
}

impl StateCell {
    fn set(&self, next: SubscriptionState) {
        let mut current = self.current.locked();
        if current.state != next {
            *current = Versioned { version: current.version + 1, state: next };
            self.changed.notify_waiters();
        }
    }
}

#[derive(Default)]
pub(crate) struct Subscriptions {
    channels: Mutex<HashMap<String, Channel>>,
    pub(super) changed: Notify,
}

/// Keeps a channel subscribed until it is dropped.
pub(crate) struct Subscription {
    subscriptions: Arc<Subscriptions>,
    name: String,
    cell: Arc<StateCell>,
    seen_version: u64,
}

impl Subscriptions {
    /// Subscribes to a channel, unless it is subscribed already.
    pub(crate) fn add_subscriber(self: &Arc<Subscriptions>, name: &str) -> Subscription {
        let mut channels = self.channels.locked();
        let channel = channels.entry(name.to_owned()).or_insert_with(|| {
            self.changed.notify_one();
            Channel { subscribers: 0, idle_since: Instant::now(), cell: Arc::default() }
        });
        self.join_channel(name, channel)
    }

    /// Like [`Subscriptions::add_subscriber`], but only if the server has already confirmed the subscription.
    pub(crate) fn join_if_confirmed(self: &Arc<Subscriptions>, name: &str) -> Option<Subscription> {
        let mut channels = self.channels.locked();
        let channel = channels.get_mut(name)?;
        let is_confirmed = matches!(channel.cell.current.locked().state, SubscriptionState::Confirmed(_));
        is_confirmed.then(|| self.join_channel(name, channel))
    }

    fn join_channel(self: &Arc<Subscriptions>, name: &str, channel: &mut Channel) -> Subscription {
        channel.subscribers += 1;
        let cell = channel.cell.clone();
        Subscription { subscriptions: self.clone(), name: name.to_owned(), cell, seen_version: u64::MAX }
    }

    pub(super) fn set_state(&self, name: &str, state: SubscriptionState) {
        if let Some(channel) = self.channels.locked().get(name) {
            channel.cell.set(state);
        }
    }

    /// Waits until a subscription is pending.
    #[cfg(feature = "_stores")]
    pub(crate) async fn subscription_needed(&self) {
        while self.pending_changes().0.is_empty() {
            self.changed.notified().await;
        }
    }

    /// Sets every channel to `state`, including new ones. Returns when the last channel has stopped lingering.
    #[cfg(feature = "_stores")]
    pub(crate) async fn hold_state(&self, state: SubscriptionState) {
        loop {
            let (.., next) = self.pending_changes();
            self.channels.locked().values().for_each(|channel| channel.cell.set(state.clone()));
            if self.channels.locked().is_empty() {
                return;
            }
            let _ = tokio::time::timeout_at(next, self.changed.notified()).await;
        }
    }

    /// Returns the channels to subscribe to, those to unsubscribe from, and when to call again. A channel that becomes idle meanwhile
    /// lingers longer.
    pub(super) fn pending_changes(&self) -> (Vec<String>, Vec<String>, Instant) {
        let now = Instant::now();
        let mut channels = self.channels.locked();
        let interval = if channels.is_empty() { IDLE_INTERVAL } else { LINGER };
        let (mut pending, mut idle, mut next) = (Vec::new(), Vec::new(), now + interval);
        channels.retain(|name, channel| {
            let expiry = channel.idle_since + LINGER;
            let keep = channel.subscribers > 0 || expiry > now;
            if channel.subscribers == 0 && keep {
                next = next.min(expiry);
            }
            match channel.cell.current.locked().state {
                SubscriptionState::Confirmed(_) if !keep => idle.push(name.clone()),
                SubscriptionState::Pending if keep => pending.push(name.clone()),
                _ => {}
            }
            keep
        });
        (pending, idle, next)
    }

    /// Whether any channel has a subscriber.
    pub(crate) fn in_use(&self) -> bool {
        self.channels.locked().values().any(|channel| channel.subscribers > 0)
    }

    /// Wakes all subscribers, because their messages may now come from another node. With `missed_messages`, it also changes the
    /// generation, as if the connection had been replaced.
    pub(crate) fn wake_all(&self, missed_messages: bool) {
        for channel in self.channels.locked().values() {
            let mut current = channel.cell.current.locked();
            current.version += 1;
            if missed_messages && let SubscriptionState::Confirmed(id) = &mut current.state {
                *id = next_generation();
            }
            channel.cell.changed.notify_waiters();
        }
    }

    /// Resets all subscriptions to pending after the connection is lost, and drops the idle ones.
    pub(crate) fn connection_lost(&self) {
        self.channels.locked().retain(|_, channel| {
            channel.cell.set(SubscriptionState::Pending);
            channel.subscribers > 0
        });
    }
}

impl Subscription {
    pub(crate) fn belongs_to(&self, subscriptions: &Arc<Subscriptions>) -> bool {
        Arc::ptr_eq(&self.subscriptions, subscriptions)
    }

    /// Subscribes to another channel on the same server.
    pub(crate) fn on_same_server(&self, name: &str) -> Subscription {
        self.subscriptions.add_subscriber(name)
    }

    /// Returns the state, and marks it as seen for [`Subscription::changed`].
    pub(crate) fn observe(&mut self) -> SubscriptionState {
        let current = self.cell.current.locked();
        self.seen_version = current.version;
        current.state.clone()
    }

    /// Returns the state without marking it as seen.
    pub(crate) fn state(&self) -> SubscriptionState {
        self.cell.current.locked().state.clone()
    }

    /// Waits until the state differs from the last one seen, or all subscribers are woken.
    pub(crate) async fn changed(&self) {
        loop {
            let mut changed = pin!(self.cell.changed.notified());
            changed.as_mut().enable();
            if self.cell.current.locked().version != self.seen_version {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut channels = self.subscriptions.channels.locked();
        if let Some(channel) = channels.get_mut(&self.name) {
            channel.subscribers -= 1;
            channel.idle_since = Instant::now();
        }
    }
}
