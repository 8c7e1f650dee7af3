//! Counts the attempts of a job that has `max_attempts`.
//!
//! The count has to last until the next attempt, however long this one runs: the run, then `retry_after`, then `keep`.

use crate::backend::interface::Backend;
use crate::backend::reply::AttemptReply;
use crate::backend::request::{CountAttempt, JobKeys};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::holding::HeldLock;
use crate::primitives::side_key;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::Verdict;
use std::sync::Arc;
use std::time::Duration;

/// Counts an attempt under this lease, or fails with Refused if `max_attempts` attempts have failed.
pub(super) async fn count(
    lock: &Arc<HeldLock>,
    job: &JobKeys,
    max_attempts: u32,
    keep: Duration,
    retry_after: Duration,
) -> Result<()> {
    let (client, started, job) = (&lock.client, lock.client.clock.now(), job.clone());
    let quorum = client.backends.len() > 1;
    let known = if quorum { job.attempts_before(client, lock.fence()).await? } else { 0 };
    let send = move |lock: &HeldLock, backend: &dyn Backend, refresh: bool| {
        let ttl = side_key::lifetime(lock) + retry_after + keep;
        let request = CountAttempt { grant: lock.grant(), job: &job, max_attempts, keep, ttl, refresh, known };
        backend.count_attempt(&request)
    };
    let mut ballot =
        Ballot::send(client, |backend| send(lock, backend, false), |reply| *reply == AttemptReply::Counted);
    if ballot.decide().await == Verdict::Yes {
        ballot.detach(client);
        side_key::refresh_while_held(lock, move |lock, backend| send(lock, backend, true));
        return Ok(());
    }
    if ballot.replies().any(|reply| *reply == AttemptReply::Exhausted) {
        let times = if max_attempts == 1 { "time" } else { "times" };
        let message = format!(
            "the job was started {max_attempts} {times} without completing (max_attempts): call forget to let it run again"
        );
        return Err(Error::new(ErrorKind::Refused, message));
    }
    lock.ensure_held()?;
    Err(ballot.error(client, "record an attempt of", started))
}
