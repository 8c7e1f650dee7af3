//! The mailboxes through which the servers' notifications reach the waiters in this process.
//!
//! Each waiter is in the servers' queues under its owner token. All waiters of a client share one channel, `PREFIXwake:UUID`. The token
//! starts with that UUID, so a server can derive the channel from it.

use super::line::Place;
use crate::runtime::{clock::Moment, sync::Locked};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, atomic::AtomicBool};
use tokio::sync::mpsc;

/// A [`Notification`](crate::backend::reply::Notification), with its delay converted to a local time on arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::lease) enum Message {
    /// The lock was handed to us for the claim window.
    Granted { fence: u64 },
    /// We should check the lock by this time, usually because we are first in the queue.
    CheckBy(Moment),
    /// We were granted the lock, but a waiter with this ticket has come to the head of the queue.
    Inquire { ticket: i64 },
}

/// One waiter, as the backends' events find it.
pub(in crate::lease) struct Recipient {
    pub place: Place,
    pub is_standby: bool,
    /// Takes a message with the server that it came from.
    pub sender: mpsc::UnboundedSender<(usize, Message)>,
}

/// All waiters of one client in one process.
#[derive(Default)]
pub(in crate::lease) struct Wakeups {
    /// By owner token.
    pub waiters: Mutex<HashMap<String, Recipient>>,
    pub warned_of_polling: AtomicBool,
}

impl Wakeups {
    pub(in crate::lease) fn register(self: &Arc<Wakeups>, token: &str, place: Place, is_standby: bool) -> Mailbox {
        let (sender, messages) = mpsc::unbounded_channel();
        self.waiters.locked().insert(token.to_owned(), Recipient { place, is_standby, sender });
        Mailbox { wakeups: self.clone(), token: token.to_owned(), messages }
    }
}

/// Receives the messages for one owner token, until it is dropped.
pub(in crate::lease) struct Mailbox {
    wakeups: Arc<Wakeups>,
    token: String,
    messages: mpsc::UnboundedReceiver<(usize, Message)>,
}

impl Mailbox {
    /// Waits for a message, and returns it with its server.
    pub(in crate::lease) async fn recv(&mut self) -> (usize, Message) {
        let Some(message) = self.messages.recv().await else { return std::future::pending().await };
        message
    }

    /// Stops receiving, and returns the unread messages.
    pub(in crate::lease) fn close(&mut self) -> Vec<(usize, Message)> {
        self.wakeups.waiters.locked().remove(&self.token);
        std::iter::from_fn(|| self.messages.try_recv().ok()).collect()
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        self.wakeups.waiters.locked().remove(&self.token);
    }
}
