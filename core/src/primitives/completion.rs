//! Ends a job's run: stores its outcome under the lock, and only then releases the lock.
//!
//! The write is retried until a majority confirms it or the lease expires. The local lease ends before that, so that nothing else can
//! release the lock early.

use crate::backend::interface::Backend;
use crate::backend::reply::Response;
use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::options::Wait;
use crate::primitives::scoped;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::Retry;
use crate::quorum::votes::Verdict;
use crate::runtime;
use std::time::Duration;

/// Runs `record` with the lease's remaining time, and then releases the lease. The inner result is that of the release.
///
/// Dropping the future stops neither.
pub(super) async fn record_and_release<F>(lease: &Lease, record: impl FnOnce(Duration) -> F) -> Result<Result<()>>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    runtime::unless_dying().await;
    lease.ensure_held()?;
    let held = lease.first_lock().clone();
    let (record, named) = (record(held.remaining()), |error: Error| error.with_name(&lease.first_lock().name));
    if !lease.exit_if_last() {
        // Work within this lease is still running, and releases the lock when it ends.
        let recorded = runtime::run_to_completion(Box::pin(record)).await;
        lease.release_quietly().await;
        return recorded.map(Ok).map_err(named);
    }
    // End the local lease, so that only this call can release the lock.
    if !held.begin_release() {
        return held.ensure_held().map(Ok);
    }
    let complete = async move {
        held.on_end.notify_waiters();
        record.await.inspect_err(|_| held.release_in_background())?;
        Ok(scoped::ended_in_time(held.release().await))
    };
    runtime::run_to_completion(Box::pin(complete)).await.map_err(named)
}

/// Sends a write that needs the lock until a majority confirms it, for at most `remaining`. `what` names the value in an error.
pub(super) async fn store(
    held: &HeldLock,
    remaining: Duration,
    what: &str,
    write: impl Fn(&dyn Backend) -> Response<bool>,
) -> Result<Ballot<bool>> {
    let client = &held.client;
    let attempt = || async {
        let started = client.clock.now();
        let mut ballot = Ballot::send(client, &write, |stored| *stored);
        if ballot.decide().await == Verdict::No {
            held.restore_before_release().await?;
            ballot = Ballot::send(client, &write, |stored| *stored);
        }
        match ballot.decide().await {
            Verdict::Yes => Ok(ballot),
            Verdict::No => Err(Error::taken(format!("the lease was lost before {what} was stored"))),
            Verdict::NoQuorum | Verdict::Undecided => {
                Err(ballot.unavailable(client, &format!("store {what} of"), started))
            }
        }
    };
    Retry::new(client, Wait::For(remaining), remaining).run(attempt).await.map_err(|error| match error.kind() {
        ErrorKind::Unavailable => {
            let reason = "the lease expired before the job's completion was recorded, so it may run again";
            let lost = Error::new(ErrorKind::Lost, format!("{reason} ({})", error.message()));
            lost.with_lost_reason(LostReason::Expired).with_source(error)
        }
        _ => error,
    })
}
