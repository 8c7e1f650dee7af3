//! Closes all clients within a time budget, for both an exit and a signal.

use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::process::{Process, ShutdownCause};
use futures_util::future::join_all;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The maximum time that a process exit waits for its releases.
pub const EXIT_BUDGET: Duration = Duration::from_millis(300);

/// The budget within [`RECENT_LOSS`] of a lost lease. The program is then probably exiting to stop threads that work without their lock.
const BUDGET_AFTER_LOSS: Duration = Duration::from_millis(50);
const RECENT_LOSS: Duration = Duration::from_secs(1);

/// How much longer than its budget a shutdown may take if the executor is stuck.
pub(super) const GRACE: Duration = Duration::from_millis(200);

/// Shuts down every client and waits for background releases. No new client can be used afterwards.
pub(super) async fn close_clients(process: &'static Process, cause: ShutdownCause) {
    join_all(process.take_clients().into_iter().map(|client| client.on_shutdown(cause))).await;
    process.background.wait().await;
}

/// Returns how long `process` may wait for its releases if it shuts down now.
pub(super) fn budget(process: &Process) -> Duration {
    match process.last_loss.load(Ordering::Relaxed) {
        lost if lost != 0 && SystemClock.now().since(Moment(lost)) < RECENT_LOSS => BUDGET_AFTER_LOSS,
        _ => EXIT_BUDGET,
    }
}
