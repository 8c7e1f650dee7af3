//! Ends a job's run: stores its outcome under the lock, and only then releases the lock.
//!
//! The write is retried until a majority confirms it or the lease expires. The local lease ends before that, so that nothing else can
//! release the lock early.

use crate::backend::interface::Backend;
use crate::backend::reply::Response;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::holding::machine::{Event, LastRequest};
use crate::options::Wait;
use crate::primitives::scoped;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::Retry;
use crate::quorum::votes::Verdict;
use crate::runtime;
use futures_util::FutureExt;
use std::{sync::Arc, time::Duration};

/// Runs `record` with the lease's remaining time, and then releases the lease.
///
/// Dropping the future stops neither.
pub(super) async fn record_and_release<F>(lease: &Lease, record: impl FnOnce(Duration) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    runtime::unless_dying().await;
    // This precedes the check, so that a `close` either ends the lease first, or stays connected for the write.
    let client = &lease.first_lock().client;
    let storing = client.process.is_current().then(|| client.completions.enter());
    let mut is_intact = lease.ensure_held();
    if is_intact.is_ok() && lease.locks().count() > 1 {
        // The write lock of `quorlock run` goes first, so that the next job finds it free.
        is_intact = scoped::ended_in_time(Box::pin(lease.release_others()).await);
    }
    if let Err(error) = is_intact {
        drop(storing);
        // The run is over, and a lost lease may still have its lock.
        lease.release_quietly().await;
        return Err(error);
    }
    let held = lease.first_lock().clone();
    // Boxing keeps copies of this large future off the caller's stack, which may be a coroutine's.
    let record = Box::pin(record(held.remaining()));
    let named = |error: Error| error.with_name(&lease.first_lock().name);
    let record = record.inspect(move |_| drop(storing));
    if !lease.exit_if_last() {
        // Work within this lease is still running, and releases the lock when it ends.
        let recorded = runtime::run_to_completion(Box::pin(record)).await;
        lease.release_quietly().await;
        return recorded.map_err(named);
    }
    // End the local lease, so that only this call can release the lock.
    if !held.must_release_after(Event::Release) {
        return held.ensure_held();
    }
    let complete = async move {
        held.stop_requests();
        // The lease may have been lost since the first check.
        let recorded = if held.released() { record.await } else { held.ensure_held() };
        recorded.inspect_err(|_| held.release_in_background())?;
        scoped::ended_in_time(held.release().await)
    };
    runtime::run_to_completion(Box::pin(complete)).await.map_err(named)
}

/// Sends a write that needs the lock until a majority confirms it, for at most `remaining`. `what` names the value in an error.
///
/// This decides whether the lease has lasted for the whole run, whatever the release finds afterwards.
pub(super) async fn store(
    held: &Arc<HeldLock>,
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
            Verdict::No => Err(Error::new(ErrorKind::Lost, format!("the lease was lost before {what} was stored"))),
            Verdict::NoQuorum | Verdict::Undecided => {
                Err(ballot.unavailable(client, &format!("store {what} of"), started))
            }
        }
    };
    let result = Retry::new(client, Wait::For(remaining), remaining).run(attempt).await;
    held.record_result(&result);
    let (found, result) = match result {
        Ok(ballot) => (LastRequest::Done, Ok(ballot)),
        Err(error) if error.kind() == ErrorKind::Lost => (LastRequest::Missing, Err(error)),
        Err(error) => {
            let reason = "the lease expired before the job's completion was recorded, so it may run again";
            (
                LastRequest::TimedOut,
                Err(Error::new(ErrorKind::Lost, format!("{reason} ({})", error.message())).with_source(error)),
            )
        }
    };
    held.handle(Event::LastRequest(found));
    result.map_err(|error| held.as_loss(error))
}
