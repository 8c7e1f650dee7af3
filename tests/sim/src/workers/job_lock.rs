//! A program that runs exclusive, shared and permit jobs, as `quorlock run` does.

use super::Worker;
use crate::history::Mode;
use crate::plan::{JOB_PERMITS, pick, seeded_rng};
use crate::world::with;
use futures_util::TryFutureExt;
use quorlock::LockOptions;
use quorlock::bridge::{JobMode, acquire_job};

impl Worker {
    pub(super) async fn run_job(&mut self, options: LockOptions) -> Option<()> {
        let mut modes = vec![(Mode::Read, JobMode::Shared)];
        if self.plan.voters() == 1 {
            modes.push((Mode::Permits(1), JobMode::Permits(JOB_PERMITS)));
        }
        if seeded_rng(self.plan.seed, "exclusive jobs", 0).u8(..4) > 0 {
            modes.push((Mode::Exclusive, JobMode::Exclusive));
        }
        let (client, (mode, job_mode)) = (self.client.clone(), pick(&mut self.rng, &modes));
        (self.renews, self.max_hold) = (true, None);
        let options = LockOptions { wait: options.wait, label: Some("job".to_owned()), ..LockOptions::default() };
        let acquire = acquire_job(&client, "a", job_mode, options, |_| with(|world| world.count("job retries")));
        let held = self.record_grant(mode, acquire.map_ok(|grant| grant.map(|it| (it.fence, it.lease)))).await?;
        self.hold(held).await
    }
}
