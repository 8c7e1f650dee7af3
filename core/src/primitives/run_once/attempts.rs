//! Counts the attempts of a job that has `max_attempts`.
//!
//! The count has to last until the next attempt, however long this one runs: the run, then `retry_after`, then `keep`.

use crate::backend::interface::Backend;
use crate::backend::reply::AttemptReply;
use crate::backend::request::{CountAttempt, JobKeys};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::held_lock::HeldLock;
use crate::primitives::side_key;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::Verdict;
use std::sync::Arc;
use std::time::Duration;

/// Counts an attempt under this lease, or fails as Refused if `most` attempts have failed.
pub(super) async fn count(
    hold: &Arc<HeldLock>,
    job: &JobKeys,
    most: u32,
    keep: Duration,
    retry_after: Duration,
) -> Result<()> {
    let (shared, began, job) = (&hold.shared, hold.shared.clock.now(), job.clone());
    let quorum = shared.links.len() > 1;
    let known = if quorum { job.attempts_before(shared, hold.fence()).await? } else { 0 };
    let call = move |hold: &HeldLock, backend: &dyn Backend, refresh: bool| {
        let ttl = side_key::lifetime(hold) + retry_after + keep;
        backend.count_attempt(&CountAttempt {
            grant: hold.grant(),
            job: &job,
            max_attempts: most,
            keep,
            ttl,
            refresh,
            known,
        })
    };
    let mut ballot =
        Ballot::open(shared, |backend| call(hold, backend, false), |reply| *reply == AttemptReply::Counted);
    if ballot.decide().await == Verdict::Yes {
        ballot.go_on(shared);
        side_key::while_held(hold, move |hold, backend| call(hold, backend, true));
        return Ok(());
    }
    if ballot.replies().any(|reply| *reply == AttemptReply::Exhausted) {
        let times = if most == 1 { "time" } else { "times" };
        let why = format!(
            "the job was started {most} {times} without completing (max_attempts): call forget to let it run again"
        );
        return Err(Error::new(ErrorKind::Refused, why));
    }
    hold.ensure_held()?;
    Err(ballot.failed(shared, "record an attempt of", began))
}
