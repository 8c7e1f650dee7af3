//! What a client knows about one primary's replicas, without I/O or a clock: [`ReplicaState::handle`] takes a [`ReplicaEvent`] and the
//! time, and returns [`ReplicaActions`].
//!
//! This is the only place that decides which replicas a write waits for, when one is given up, and when a batch is confirmed or fails.
//! `awaited` keeps the count of the replicas, `given_up` those that do not count, and `pace` how slow they are. `confirmation` has the
//! steps of a batch:
//!
//! | Step | It ends the batch if | Otherwise the next step is |
//! |---|---|---|
//! | `Wait` | all awaited replicas have confirmed | `List` |
//! | `List` | their offsets show the same, or the primary has changed | `Vouch` |
//! | `Vouch` | the confirmation has been overdue for too long | `Pause`, after giving up the replicas that have had their time |
//! | `Pause` | no replica is awaited any more | `Wait` |

mod awaited;
mod batch;
mod confirmation;
mod events;
mod given_up;
mod limits;
mod pace;
mod state;
#[cfg(test)]
mod tests;

pub(super) use awaited::LIST_LIFETIME;
pub(super) use events::{
    BatchFailure, BatchStep, Confirmation, Listing, ReplicaActions, ReplicaEvent, ReplicaNotice, WaitFailure, WaitOrder,
};
pub(super) use limits::{MAX_SILENCE, PROMPT};
pub(super) use state::ReplicaState;
