//! A program that runs a job once.

use super::Worker;
use crate::clock::{duration, now};
use crate::history::{End, Mode};
use crate::options::SharedConfig;
use crate::reports::{Report, report};
use crate::world::with;
use quorlock::{Begun, ErrorKind, LockOptions, RunOnceOptions};

impl Worker {
    pub(super) async fn run_once(&mut self, lock: LockOptions) -> Option<()> {
        let SharedConfig { keep, at_least_for, max_attempts, forgets, .. } = SharedConfig::of(&self.plan);
        let (retry_after, at_least) = (Some(duration(self.plan.delay)), Some(duration(at_least_for)));
        let options = RunOnceOptions { lock, retry_after, at_least_for: at_least };
        let mut job = self.client.run_once("a", duration(keep), options).expect("a job");
        if let Some(most) = max_attempts {
            job = job.max_attempts(most).expect("a job");
        }
        let began = now();
        if forgets && self.rng.u8(..30) == 0 {
            report(Report::Forgetting);
            return self.maybe_cancel(job.forget()).await?.ok().map(|()| report(Report::Forgot { began }));
        }
        let ours = async {
            match job.begin().await {
                Ok(Begun::Ours(lease)) => return Ok(Some(lease)),
                Ok(Begun::Done(result)) => {
                    let fence = String::from_utf8_lossy(&result.unwrap_or_default()).parse().unwrap_or_default();
                    report(Report::Found { began, fence });
                }
                Err(error) if max_attempts.is_some() && error.kind() == ErrorKind::Refused => {
                    with(|world| world.count("jobs refused"));
                }
                Err(error) => return Err(error),
            }
            Ok(None)
        };
        let held = self.record_acquire(Mode::Exclusive, ours).await?;
        self.work(&held).await?;
        self.end(&held, End::Released);
        let (began, fence) = (now(), held.1.fence());
        if self.rng.u8(..if max_attempts.is_some() { 2 } else { 6 }) == 0 {
            // The job fails.
            self.excuse_orphaned_lock(0);
            return Some(());
        }
        if at_least_for > keep {
            self.excuse_orphaned_lock(at_least_for);
        }
        report(Report::Finishing { fence });
        if let Some(Ok(())) = self.maybe_cancel(job.finish(&held.1, Some(fence.to_string().as_bytes()))).await {
            report(Report::Finished { call: held.0, began, fence });
        }
        Some(())
    }
}
