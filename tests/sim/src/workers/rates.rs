//! A program that takes tokens of a rate limit.

use super::Worker;
use crate::clock::{MS, Us, duration, now, sleep};
use crate::options::{BATCH, ClientConfig, RateUse, SECOND_EACH, SECOND_LIMIT, SharedConfig};
use crate::reports::{Report, report};
use quorlock::{Rate, RateLimit, Wait};

impl Worker {
    pub(super) async fn use_rate_limit(&mut self) -> Option<()> {
        let (shared, began) = (SharedConfig::of(&self.plan), now());
        let limit = self.rate_limit(shared);
        if let RateUse::Flood(load) = shared.rate_use {
            return self.flood(&limit, load).await;
        }
        if self.rng.u8(..5) == 0 {
            let seen = self.maybe_cancel(limit.peek()).await?.ok()?;
            let retry_after = seen.retry_after.as_micros() as Us;
            report(Report::Peeked { process: self.process, began, remaining: seen.remaining, retry_after });
            return Some(());
        }
        if shared.rate_use == RateUse::Overload {
            return self.wait_with_timeouts(&limit).await;
        }
        let (n, wait) = (self.rng.i64(1..=3), self.rng.i64(0..3 * self.plan.ttl));
        let decision = match self.rng.bool() {
            true => self.maybe_cancel(limit.take(n as u64)).await,
            false => self.record_wait(Some(wait), limit.acquire(n as u64, duration(wait))).await,
        };
        decision?.ok()?.allowed.then_some(())?;
        let unused = if shared.rate_use == RateUse::GiveBack { self.rng.i64(0..=n) } else { 0 };
        report(Report::Allowed { began, tokens: n - unused });
        if unused > 0 {
            report(Report::GivingBack { tokens: unused });
            self.maybe_cancel(limit.give_back(unused as u64)).await;
        }
        Some(())
    }

    fn rate_limit(&self, shared: SharedConfig) -> RateLimit {
        let (ClientConfig { limit, per, burst, .. }, count) = (self.config, |tokens: i64| tokens as u64);
        let batch = (shared.rate_use == RateUse::Batch).then_some(count(BATCH));
        let burst = (!shared.strict).then_some(count(burst));
        let first = self.client.rate_limit("a", Rate { limit: count(limit), per: duration(per), burst, batch });
        let first = first.and_then(|it| if shared.strict { it.strict() } else { Ok(it) }).expect("a limit");
        if shared.rate_use != RateUse::Combined {
            return first;
        }
        let rate = Rate { limit: count(SECOND_LIMIT), per: duration(self.plan.ttl), ..Rate::default() };
        let second = self.client.rate_limit("{a}second", rate).expect("a limit");
        first.plus(&second, count(SECOND_EACH)).expect("two limits")
    }

    /// Calls `take` until the plan ends. All workers together offer `load` times the limit, as far as their round trips allow.
    async fn flood(&mut self, limit: &RateLimit, load: i64) -> Option<()> {
        let workers = (self.plan.processes * self.plan.workers) as i64;
        let mean_pause = self.config.per * workers / (self.config.limit * load);
        while now() < self.plan.end {
            let began = now();
            match limit.take(1).await {
                Ok(decision) if decision.allowed => report(Report::Allowed { began, tokens: 1 }),
                _ => report(Report::Denied { began }),
            }
            sleep((began + self.rng.i64(0..2 * mean_pause) - now()).max(MS)).await;
        }
        None
    }

    /// Requests that each wait under a timeout of their own.
    async fn wait_with_timeouts(&mut self, limit: &RateLimit) -> Option<()> {
        for _ in 0..6 {
            let (began, timeout) = (now(), duration(self.rng.i64(MS..self.config.per / 5)));
            if let Ok(granted) = tokio::time::timeout(timeout, limit.acquire(1, Wait::Forever)).await {
                granted.ok()?.allowed.then_some(())?;
                report(Report::Allowed { began, tokens: 1 });
            }
        }
        None
    }
}
