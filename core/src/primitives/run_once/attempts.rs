//! Counts the attempts of a job that has `max_attempts`.
//!
//! The count has to last until the next attempt, however long this one runs: the run, then `retry_after`, then `keep`.

use super::RunOnce;
use crate::backend::interface::Backend;
use crate::backend::reply::AttemptReply;
use crate::backend::request::CountAttempt;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::held_lock::HeldLock;
use crate::primitives::side_key;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::Verdict;
use std::sync::Arc;

impl RunOnce {
    /// Counts an attempt under this lease, or fails as Refused if `most` attempts have failed.
    pub(super) async fn count_attempt(&self, hold: &Arc<HeldLock>, most: u32) -> Result<()> {
        let (shared, began) = (&hold.shared, hold.shared.clock.now());
        let (job, keep, retry_after) = (self.keys.clone(), self.keep, self.lock.linger());
        let quorum = shared.links.len() > 1;
        let known = if quorum { self.keys.attempts_before(shared, hold.fence()).await? } else { 0 };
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
}
