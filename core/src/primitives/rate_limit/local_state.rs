//! What a client keeps for its rate limits in one process.

use super::accounts::Accounts;
use super::batch::Batches;
use super::reservations::Reservations;

#[derive(Default)]
pub(super) struct LocalState {
    pub batches: Batches,
    pub taken: Accounts,
    pub reserved: Reservations,
}
