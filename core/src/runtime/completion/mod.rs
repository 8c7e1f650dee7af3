//! Non-blocking calls for bindings whose language has no futures, and the queue that reports their completion.
//!
//! A [`PendingCall`] keeps its result until its owner takes it. A [`CompletionQueue`] holds only the tags of completed calls, so taking a
//! tag and cancelling its call can race without harm. A call's mutex is always locked before its queue's.

mod call;
mod queue;

pub use call::{PendingCall, wait_for};
pub use queue::CompletionQueue;
