//! The state of a held lock, without I/O or a clock: [`LeaseState::handle`] takes an [`Event`] and the time, and returns [`Actions`].
//!
//! This is the only place that decides when a lease ends, for which reason, who frees its lock, and with what delay. ARCHITECTURE.md has
//! a diagram.

mod events;
mod schedule;
mod state;
#[cfg(test)]
mod tests;
mod validity;

pub(crate) use events::{Actions, Custody, End, Event, Free, LastRequest};
pub(super) use schedule::{Lacking, Request};
pub(in crate::lease) use state::{LeaseState, ReleaseDelay};
pub(crate) use validity::Validity;
