//! Carries the results of calls from the executor to a binding's own thread or event loop.
//!
//! Every binding receives them through [`Completions`]. C has no futures, so it needs two more types. A [`PendingCall`] keeps its result
//! until its owner takes it. A [`CompletionQueue`] queues only the tags of completed calls, so taking a tag and cancelling its call can race
//! without harm. A call's mutex is always locked before its queue's.

mod call;
mod queue;
mod tags;

pub use call::{PendingCall, wait_for};
pub use queue::Completions;
pub use tags::CompletionQueue;
