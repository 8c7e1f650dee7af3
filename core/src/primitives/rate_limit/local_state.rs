//! The state of a client's rate limits in one process.

use super::{accounts::Accounts, batch::Batches, reservations::Reservations};
use crate::quorum::context::ClientContext;

#[derive(Default)]
pub(super) struct LocalState {
    pub batches: Batches,
    pub accounts: Accounts,
    pub reservations: Reservations,
}

pub(super) fn local_state(context: &ClientContext) -> &LocalState {
    context.rate_limit_state.get()
}
