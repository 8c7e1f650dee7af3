//! The waiters of one lock beyond those that can have a connection. The server does not know them, so they come and go without a request.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// A lock counts as overloaded for this long after a waiter gave up that was in its queue, or next to join it.
const OVERLOADED_FOR: Duration = Duration::from_secs(1);

pub(super) struct Backlog {
    pub queue_lock: String,
    /// The ticket of the last waiter ahead. All waiters here share it.
    pub ticket: u64,
    /// In order of arrival.
    pub tokens: VecDeque<String>,
    pub gave_up_at: Option<Instant>,
}

impl Backlog {
    /// Returns whether the token was here.
    pub(super) fn remove(&mut self, token: &str) -> bool {
        self.tokens.iter().position(|it| it == token).and_then(|index| self.tokens.remove(index)).is_some()
    }

    /// Whether the next waiters are likely to give up before their turn. Each would have to be interrupted, and block the queue until then.
    /// Without this rule, `bench/overload.py` measures no grants at ten times the capacity.
    pub(super) fn is_overloaded(&self) -> bool {
        self.gave_up_at.is_some_and(|at| at.elapsed() < OVERLOADED_FOR)
    }
}
