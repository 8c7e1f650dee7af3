//! The channels of one server that somebody in this process listens to: subscribed on every connection anew, on the
//! same connection as the commands, so that messages and replies keep their order.

use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// For how long a channel that nobody listens to any more stays subscribed: whoever waits again soon need not wait for
/// the subscription first.
const LINGER: Duration = Duration::from_secs(5);

/// How long to rest without channels.
const LONG: Duration = Duration::from_secs(24 * 3600);

/// Numbers connections, in all of this process: where the messages about a lock come from another server, or another connection, its waiters
/// must notice.
pub(crate) fn generation() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// What the server said to a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SubscriptionState {
    /// Asked, or to be asked on the next connection.
    Pending,
    /// Confirmed on this connection.
    On(u64),
    /// It said no, on this connection: rights, no RESP3, or no pushes.
    Refused(String),
}

struct Channel {
    listeners: usize,
    idle_since: Instant,
    state: Arc<State>,
}

/// Not a `watch` channel, which wakes its receivers in no order: waiters should ask in the order of their arrival.
struct State {
    /// Counted with its changes.
    now: Mutex<(u64, SubscriptionState)>,
    changed: Notify,
}

impl State {
    fn lock(&self) -> MutexGuard<'_, (u64, SubscriptionState)> {
        self.now.locked()
    }

    fn set(&self, next: SubscriptionState) {
        let mut now = self.lock();
        if now.1 != next {
            *now = (now.0 + 1, next);
            self.changed.notify_waiters();
        }
    }
}

/// See the module.
#[derive(Default)]
pub(crate) struct Subscriptions {
    channels: Mutex<HashMap<String, Channel>>,
    pub(super) changed: Notify,
}

/// Keeps a channel subscribed as long as it lives.
pub(crate) struct Subscription {
    channels: Arc<Subscriptions>,
    name: String,
    state: Arc<State>,
    seen: u64,
}

impl Subscriptions {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Channel>> {
        self.channels.locked()
    }

    /// Subscribes to a channel, unless it is subscribed already.
    pub(crate) fn listen(self: &Arc<Subscriptions>, name: &str) -> Subscription {
        let mut channels = self.lock();
        let channel = channels.entry(name.to_owned()).or_insert_with(|| {
            self.changed.notify_one();
            let state = State { now: Mutex::new((0, SubscriptionState::Pending)), changed: Notify::new() };
            Channel { listeners: 0, idle_since: Instant::now(), state: Arc::new(state) }
        });
        self.join_channel(name, channel)
    }

    /// As [`Subscriptions::listen`], if it is subscribed already.
    pub(crate) fn join(self: &Arc<Subscriptions>, name: &str) -> Option<Subscription> {
        let mut channels = self.lock();
        let channel =
            channels.get_mut(name).filter(|channel| matches!(channel.state.lock().1, SubscriptionState::On(_)))?;
        Some(self.join_channel(name, channel))
    }

    fn join_channel(self: &Arc<Subscriptions>, name: &str, channel: &mut Channel) -> Subscription {
        channel.listeners += 1;
        Subscription { channels: self.clone(), name: name.to_owned(), state: channel.state.clone(), seen: u64::MAX }
    }

    pub(super) fn set(&self, name: &str, state: SubscriptionState) {
        if let Some(channel) = self.lock().get(name) {
            channel.state.set(state);
        }
    }

    /// For a store: waits until somebody listens who has no answer yet.
    #[cfg(feature = "_stores")]
    pub(crate) async fn wanted(&self) {
        while self.plan().0.is_empty() {
            self.changed.notified().await;
        }
    }

    /// For a store: gives this answer to all, until nobody has listened for a while.
    #[cfg(feature = "_stores")]
    pub(crate) async fn answer(&self, state: SubscriptionState) {
        loop {
            let (.., next) = self.plan();
            self.lock().values().for_each(|channel| channel.state.set(state.clone()));
            if self.lock().is_empty() {
                return;
            }
            let _ = tokio::time::timeout_at(next, self.changed.notified()).await;
        }
    }

    /// What to subscribe to, what to leave, and when to look again: a channel that is left in the meantime lingers longer.
    pub(super) fn plan(&self) -> (Vec<String>, Vec<String>, Instant) {
        let now = Instant::now();
        let mut channels = self.lock();
        let rest = if channels.is_empty() { LONG } else { LINGER };
        let (mut wanted, mut idle, mut next) = (Vec::new(), Vec::new(), now + rest);
        channels.retain(|name, channel| {
            let end = channel.idle_since + LINGER;
            let keep = channel.listeners > 0 || end > now;
            if channel.listeners == 0 && keep {
                next = next.min(end);
            }
            match channel.state.lock().1 {
                SubscriptionState::On(_) if !keep => idle.push(name.clone()),
                SubscriptionState::Pending if keep => wanted.push(name.clone()),
                _ => {}
            }
            keep
        });
        (wanted, idle, next)
    }

    /// Whether somebody listens.
    pub(crate) fn in_use(&self) -> bool {
        self.lock().values().any(|channel| channel.listeners > 0)
    }

    /// Wakes all who listen: some of the messages may come from elsewhere by now. Or, `anew`, some may have been missed: then it is as if the
    /// connection were another.
    pub(crate) fn stir(&self, anew: bool) {
        for channel in self.lock().values() {
            let mut now = channel.state.lock();
            now.0 += 1;
            if anew && let SubscriptionState::On(on) = &mut now.1 {
                *on = generation();
            }
            channel.state.changed.notify_waiters();
        }
    }

    /// The connection is gone, and all subscriptions with it.
    pub(crate) fn forget_connection(&self) {
        self.lock().retain(|_, channel| {
            channel.state.set(SubscriptionState::Pending);
            channel.listeners > 0
        });
    }
}

impl Subscription {
    /// Whether it is one of these.
    pub(crate) fn is_on(&self, channels: &Arc<Subscriptions>) -> bool {
        Arc::ptr_eq(&self.channels, channels)
    }

    /// The channel's name.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// How it is now; [`Subscription::changed`] tells of what comes after this look.
    pub(crate) fn now(&mut self) -> SubscriptionState {
        let now = self.state.lock();
        self.seen = now.0;
        now.1.clone()
    }

    /// How it is now.
    pub(crate) fn peek(&self) -> SubscriptionState {
        self.state.lock().1.clone()
    }

    /// Waits until it changes.
    pub(crate) async fn changed(&self) {
        loop {
            let mut changed = pin!(self.state.changed.notified());
            changed.as_mut().enable();
            if self.state.lock().0 != self.seen {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get_mut(&self.name) {
            channel.listeners -= 1;
            channel.idle_since = Instant::now();
        }
    }
}
