//! Waits without a timeout whose holder may be waiting for the caller, outside of any lock's queue.

use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;
use crate::error::{self, Error, ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::options::{ClientSettings, EnclosingJob};
use crate::primitives::admin::inspect::inspect;
use crate::runtime::events;

/// Returns the job of `quorlock run` that has started this process, if its name is among `locks`.
pub(super) fn enclosing_job<'a>(settings: &'a ClientSettings, locks: &[(String, Keys)]) -> Option<&'a EnclosingJob> {
    let job = settings.enclosing_job.as_ref()?;
    // An exclusive job holds the plain lock and the write lock of its name, but no permit.
    locks.iter().any(|(name, keys)| *name == job.name && !matches!(keys.mode, Mode::Permits { .. })).then_some(job)
}

/// Fails if `job` still holds its lock, because it releases that only after this process has exited.
pub(super) async fn refuse_lock_of(job: &EnclosingJob, client: &ClientState) -> Result<()> {
    let keys = keys::for_lock(&job.name, &client.settings)?;
    // The acquire reports or outwaits an outage itself.
    let Ok((lock, _)) = inspect(client, &keys).await else { return Ok(()) };
    if !lock.held || lock.fence != Some(job.fence) {
        return Ok(());
    }
    let reason = "the `quorlock run` job that started this process holds it until this process exits; \
        use another name or no lock here, or set `wait` if the job does not wait for this process";
    events::warn!(name = %job.name, "cannot acquire a lock: {reason}");
    Err(Error::cannot(ErrorKind::Busy, "acquire", reason).with_name(&job.name).with_deadlock())
}

/// Turns the timeout of a wait that was limited by [`IN_TRANSACTION`](crate::Lock::IN_TRANSACTION) into a deadlock, which no caller may take for a skip.
pub(super) fn as_deadlock(error: Error) -> Error {
    if error.kind() != ErrorKind::Busy || error.deadlock() {
        return error;
    }
    let head = format!("timed out after {} waiting for", error::format_elapsed(error.elapsed()));
    let reason = ": the caller's database transaction has written, and the holder may be waiting for it; \
        retry the transaction, or set `wait` to wait for longer than one TTL";
    let deadlock = Error::about(ErrorKind::Busy, head, reason)
        .with_name(error.name().unwrap_or_default())
        .with_label(error.label())
        .with_servers(error.reports().clone())
        .with_attempts(error.attempts(), error.elapsed())
        .with_deadlock();
    if error.is_counted() { deadlock.counted() } else { deadlock }
}
