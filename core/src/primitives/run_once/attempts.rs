//! Counts the attempts of a job that has `max_attempts`.
//!
//! The count has to last until the next attempt, however long this one runs: the run, then `retry_after`, then `keep`.

use super::RunOnce;
use crate::backend::redis::script::{ATTEMPT, Call};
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
        let (key, keep, retry_after) = (self.keys.attempts.clone(), self.keep, self.lock.linger());
        let quorum = shared.links.len() > 1;
        let known = if quorum { self.keys.attempts_before(shared, hold.fence()).await? } else { 0 };
        let call = move |hold: &HeldLock, refresh: bool| {
            let ttl = side_key::lifetime(hold) + retry_after + keep;
            let numbers = [hold.fence().into(), most.into(), keep.as_millis(), ttl.as_millis(), refresh.into()];
            let args = [hold.token().to_owned()].into_iter().chain(numbers.map(|number| number.to_string()));
            Call::new(&ATTEMPT, [hold.key(), &key], args).with((u8::from(quorum), known))
        };
        let mut ballot = Ballot::open(shared, call(hold, false), |reply| reply.code() == 1);
        if ballot.decide().await == Verdict::Yes {
            ballot.go_on(shared);
            side_key::while_held(hold, move |hold| call(hold, true));
            return Ok(());
        }
        if ballot.answers.iter().flatten().flatten().any(|reply| reply.code() == -1) {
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
