//! The state of a client's rate limits in one process.

use super::{accounts::Accounts, batch::Batches, periods::Periods, queue::Queues, reservations::Reservations};
use crate::quorum::context::ClientContext;
use std::sync::Mutex;

#[derive(Default)]
pub(super) struct LocalState {
    pub batches: Batches,
    pub accounts: Accounts,
    pub periods: Mutex<Periods>,
    pub queues: Mutex<Queues>,
    pub reservations: Reservations,
}

pub(super) fn local_state(context: &ClientContext) -> &LocalState {
    context.rate_limit_state.get()
}
