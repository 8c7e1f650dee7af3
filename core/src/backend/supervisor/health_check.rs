//! Opens the next connection while a reply on the current one is overdue. Whichever comes first is kept.
//!
//! If one node or one connection is stuck, the new connection wins. If the whole deployment is slow, the reply usually wins. A reconnect
//! would then lose the progress of the requests in flight, and add to the load.

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

/// Starts `dial` whenever `overdue` is notified, and cancels it when the current connection has `recovered`. Returns the outcome of a dial.
///
/// The dial stays in `pending`, so that the caller can continue it if the connection ends first.
pub(crate) async fn replacement<'a, T, F: Future<Output = ()>>(
    overdue: &Notify,
    recovered: impl Fn() -> F,
    dial: impl Fn() -> BoxFuture<'a, T>,
    pending: &mut Option<BoxFuture<'a, T>>,
) -> T {
    loop {
        overdue.notified().await;
        let outcome = tokio::select! {
            biased;
            () = recovered() => None,
            outcome = pending.insert(dial()) => Some(outcome),
        };
        *pending = None;
        if let Some(outcome) = outcome {
            return outcome;
        }
    }
}
