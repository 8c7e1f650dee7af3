//! Wake-ups: who waits in this process, and the messages that servers send them.
//!
//! Each waiter has a place in the servers' queues under its owner token. All waiters of a client share one channel,
//! `PREFIXwake:UUID`: so a script finds a waiter's channel from its token.

use crate::backend::interface::Observer;
use crate::backend::reply::Notification;
use crate::backend::request::Release;
use crate::runtime::sync::Locked;

use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;

use crate::lease::client_state::ClientState;

use crate::runtime::clock::Moment;
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// What a waiter on one server is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Message {
    /// The lock is ours, with this fence, for the `window` from `at_us` on, by the server's clock.
    Granted { fence: u64, at_us: u64, window: Duration },
    /// We are first; look at the lock then.
    Look { at: Moment },
    /// We were given the lock, but this ticket, which is earlier than others, waits for it.
    Inquire { ticket: i64 },
}

/// The messages to one waiter that it has not read yet, by server.
type Mailbox = mpsc::UnboundedSender<(usize, Message)>;

/// All waiters of one client in one process.
#[derive(Default)]
pub(crate) struct Wakeups {
    /// By owner token.
    waiters: Mutex<HashMap<String, (Keys, Mailbox)>>,
    shared: OnceLock<Weak<ClientState>>,
    /// Whether it was told that messages do not reach us.
    pub warned: AtomicBool,
}

impl Wakeups {
    /// Whom to act for when a grant comes for a wait that has ended.
    pub(crate) fn serve(&self, shared: &Arc<ClientState>) {
        let _ = self.shared.set(Arc::downgrade(shared));
    }

    /// Makes `token` known until the result is dropped.
    pub(crate) fn enter(self: &Arc<Wakeups>, token: &str, keys: &Keys) -> Waiter {
        let (mailbox, messages) = mpsc::unbounded_channel();
        self.lock().insert(token.to_owned(), (keys.clone(), mailbox));
        Waiter { wakeups: self.clone(), token: token.to_owned(), messages }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Keys, Mailbox)>> {
        self.waiters.locked()
    }
}

impl Observer for Wakeups {
    /// Another server answers, or the same one after another start: the keepers of all leases ask it at once.
    fn server_changed(&self) {
        if let Some(shared) = self.shared.get().and_then(Weak::upgrade) {
            shared.doubt.server_changed(shared.clock.now());
        }
    }

    /// Whether the client holds a lease.
    fn holds_leases(&self) -> bool {
        self.shared.get().and_then(Weak::upgrade).is_some_and(|shared| shared.lease(|lease| lease.held()).is_some())
    }

    fn notify(&self, server: usize, token: &str, key: Option<&str>, notification: Notification) {
        let mailbox = self.lock().get(token).cloned();
        let Some(shared) = self.shared.get().and_then(Weak::upgrade) else { return };
        let message = match notification {
            Notification::Granted { fence, at_us, window } => Message::Granted { fence, at_us, window },
            Notification::CheckIn(time) => Message::Look { at: shared.clock.now() + time },
            Notification::Inquire { ticket } => Message::Inquire { ticket },
        };
        if let Some((keys, mailbox)) = mailbox {
            // The same name with and without `exact_keys` are two locks, whose waiters can meet in one queue. It has lost its place there.
            let message = if key == Some(&keys.lock) { message } else { Message::Look { at: shared.clock.now() } };
            // It fails only if the wait ends in this moment, and then gives up its place.
            let _ = mailbox.send((server, message));
        } else if let (Message::Granted { .. }, Some(key)) = (message, key) {
            match shared.lease(|lease| lease.token() == token) {
                // It is complete without this server, and better off with it.
                Some(lease) if lease.key() == key => lease.claim_more(server),
                Some(_) => {}
                // A command that came late has put an ended wait back into the queue: the next one need not wait for it.
                None => {
                    let Some(keys) = Mode::of(token).and_then(|mode| keys::at(key, &shared.settings, mode)) else {
                        return;
                    };
                    let release = Release { keys: &keys, token: token.as_bytes(), delay: Duration::ZERO };
                    shared.links[server].release_in_background(release, shared.settings.claim_window);
                }
            }
        }
    }
}

/// A place in [`Wakeups`]: dropping it leaves.
pub(crate) struct Waiter {
    wakeups: Arc<Wakeups>,
    token: String,
    messages: mpsc::UnboundedReceiver<(usize, Message)>,
}

impl Waiter {
    /// Waits for a message; gives the server that sent it, too.
    pub(crate) async fn message(&mut self) -> (usize, Message) {
        match self.messages.recv().await {
            Some(message) => message,
            None => std::future::pending().await,
        }
    }
}

impl Waiter {
    /// Leaves, and gives the messages that were not read.
    pub(crate) fn unread(&mut self) -> Vec<(usize, Message)> {
        self.wakeups.lock().remove(&self.token);
        std::iter::from_fn(|| self.messages.try_recv().ok()).collect()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.wakeups.lock().remove(&self.token);
    }
}
