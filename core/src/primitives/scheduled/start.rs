//! Decides whether a call runs its tick: reads the record, waits for the lock, reads the record again, and stores the attempt.

use super::record::RunOutcome;
use super::run::{JobRun, Scheduled, Skip, SkipReason};
use super::schedule::{format_time, to_time};
use super::state::{Run, State};
use super::storage::{ReadFrom, Snapshot, Storage, next_version};
use super::suspicion::{Firing, check_overlap};
use crate::backend::registration::host_name;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::options::Wait;
use crate::primitives::lock::Lock;
use crate::quorum::retry::{Retry, try_then_wait};
use crate::runtime::events;
use crate::runtime::interrupt::InterruptMark;
use futures_util::future::BoxFuture;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How far a tick may be ahead of the server's clock. Its success makes all other machines skip their ticks for that long.
const MAX_AHEAD_MS: u64 = 60_000;
/// How often a waiter checks which tick the lock's holder runs, until it is its own.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long after its TTL a lock may still exist. etcd removes expired leases periodically, and ZooKeeper waits for the session to expire.
const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(3);
/// How often a call that waits for `retry_after` checks whether a later tick has started.
const DELAY_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// What a call does while another tick of its [job](crate::ScheduledJob) is running.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Overlap {
    /// Skips its own tick.
    #[default]
    Skip,
    /// Waits for that run to end, up to the job's `wait` timeout.
    Wait,
}

impl FromStr for Overlap {
    type Err = Error;

    /// Parses `skip` or `wait`.
    fn from_str(text: &str) -> Result<Overlap> {
        match &*text.trim().to_ascii_lowercase() {
            "skip" => Ok(Overlap::Skip),
            "wait" => Ok(Overlap::Wait),
            _ => Err(Error::invalid("overlap", format_args!("{text:?}"), "must be \"skip\" or \"wait\"")),
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Policy {
    pub overlap: Overlap,
    pub max_attempts: Option<u32>,
    pub retry_after: Duration,
    /// Whether a tick that has succeeded runs again.
    pub repeats: bool,
    /// Whether a call waits for up to one TTL before it skips for an overlap. The other run may have crashed, or be shutting down.
    pub outwaits_dying_run: bool,
}

impl Policy {
    /// The policy of a run by hand, which only a held lock can keep from starting.
    pub(super) fn repeat() -> Policy {
        Policy { overlap: Overlap::Wait, repeats: true, ..Policy::default() }
    }

    /// Returns until when a call that starts now does not skip for an overlap.
    pub(super) fn end_of_grace(&self, ttl: Duration, retry: &Retry, firing: Option<&Firing>, tick: u64) -> Instant {
        if !self.outwaits_dying_run {
            return Instant::now();
        }
        // With a longer wait, the calls of several ticks would pile up.
        let limit = firing.map_or(ttl, |firing| Duration::from_millis(firing.schedule.time_to_next(tick) / 2));
        Instant::now() + ttl.min(limit).min(retry.time_left())
    }
}

/// Why a tick cannot start now.
enum Obstacle {
    Skip(SkipReason),
    /// What is left of `retry_after`.
    Delay(Duration),
}

/// One call of a job.
pub(super) struct Start<'a> {
    pub client: &'a Arc<ClientState>,
    pub lock: Lock,
    pub storage: Storage,
    pub policy: Policy,
    pub tick: u64,
    /// `None` for a job without a schedule.
    pub firing: Option<Firing>,
    /// See [`Policy::end_of_grace`].
    pub grace_ends: Instant,
    pub retry: Retry<'a>,
    pub since: InterruptMark,
}

impl Start<'_> {
    pub(super) async fn run(
        &self,
        prepare: impl Fn(Wait) -> BoxFuture<'static, Result<Vec<Lease>>>,
    ) -> Result<Scheduled<(JobRun, Lease)>> {
        loop {
            let (obstacle, snapshot) = match self.try_start(&prepare).await {
                Ok(Ok(started)) => return Ok(Scheduled::Run(started)),
                Ok(Err(blocked)) => blocked,
                Err(error) if error.kind() == ErrorKind::Busy && !error.deadlock() => self.explain_busy().await?,
                Err(error) if self.may_queue_again(&error) => continue,
                Err(error) => return Err(error),
            };
            match obstacle {
                Obstacle::Delay(delay) if delay < self.retry.time_left() => {
                    self.retry.sleep_until(Instant::now() + delay.min(DELAY_POLL_INTERVAL)).await?;
                }
                Obstacle::Delay(_) => return Ok(self.skip(SkipReason::RetryAfter, &snapshot)),
                Obstacle::Skip(reason) => return Ok(self.skip(reason, &snapshot)),
            }
        }
    }

    /// Whether the lease was lost before the run began. A lost lease that was passed as `within` stays lost.
    fn may_queue_again(&self, error: &Error) -> bool {
        error.kind() == ErrorKind::Lost && !self.retry.time_left().is_zero() && self.lock.refuse_reentry().is_ok()
    }

    async fn try_start(
        &self,
        prepare: &impl Fn(Wait) -> BoxFuture<'static, Result<Vec<Lease>>>,
    ) -> Result<Result<(JobRun, Lease), (Obstacle, Snapshot)>> {
        let mut snapshot = self.read(ReadFrom::Majority).await?;
        if !snapshot.state.is_done(self.tick) && self.overlaps(&snapshot) {
            snapshot = self.retry.run(|| self.storage.detect_loss(self.client, snapshot.clone())).await?;
        }
        if let Some(obstacle) = self.obstacle_to_waiting(&snapshot) {
            return Ok(Err((obstacle, snapshot)));
        }
        // Even holding the lock briefly would make the callers that do not wait skip their ticks.
        self.check_not_ahead(&snapshot)?;
        let lease = tokio::select! {
            biased;
            lease = self.acquire() => lease?,
            blocked = self.watch_holder(), if self.policy.overlap == Overlap::Skip => return Ok(Err(blocked)),
        };
        lease.forbid_early_release();
        match self.start_under(&lease, prepare).await {
            Ok(Ok((run, others))) if others.is_empty() => Ok(Ok((run, lease))),
            Ok(Ok((run, others))) => Ok(Ok((run, Lease::combine(lease, others)))),
            Ok(Err(blocked)) => {
                lease.release_quietly().await;
                Ok(Err(blocked))
            }
            // Waiting for the release would add another timeout.
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Closed) => Err(error),
            Err(error) => {
                lease.release_quietly().await;
                Err(error)
            }
        }
    }

    async fn acquire(&self) -> Result<Lease> {
        let acquire = |wait| async move { self.lock.clone().wait(wait).acquire_since(self.since.clone()).await };
        match self.retry.remaining_wait() {
            Wait::Forever => acquire(Wait::Forever).await,
            // The first read may have used up most of the wait, and the tick must not be missed for that.
            Wait::For(_) => try_then_wait(self.client, || self.retry.remaining_wait(), acquire).await,
        }
    }

    async fn start_under(
        &self,
        lease: &Lease,
        prepare: &impl Fn(Wait) -> BoxFuture<'static, Result<Vec<Lease>>>,
    ) -> Result<Result<(JobRun, Vec<Lease>), (Obstacle, Snapshot)>> {
        let mut snapshot = self.read(ReadFrom::All).await?;
        let read_at = self.client.clock.now();
        let was_lost = snapshot.state.running().is_some();
        if was_lost {
            snapshot.state.end(RunOutcome::Lost, snapshot.now);
        }
        // The previous holder may have run this tick.
        let obstacle = self.obstacle(&snapshot);
        if was_lost || obstacle.is_none() {
            snapshot.state.version = self.retry.run(|| next_version(lease, snapshot.state.version)).await?;
        }
        if let Some(obstacle) = obstacle {
            if was_lost {
                // The delay after a crash counts from now, for all callers.
                self.retry.run(|| self.storage.write(lease, &snapshot.state)).await?;
            }
            return Ok(Err((obstacle, snapshot)));
        }
        // A majority may have included a server whose clock is ahead too.
        self.check_not_ahead(&snapshot)?;
        if let Some(firing) = self.scheduler_firing() {
            self.storage
                .check_retention(self.client, Duration::from_millis(firing.schedule.time_to_next(self.tick)))
                .await?;
        }
        let others = prepare(self.retry.remaining_wait()).await?;

        let (tick, fence, mut state, now) = (self.tick, lease.fence(), snapshot.state, self.client.clock.now());
        let started = snapshot.now + now.since(read_at).as_millis() as u64;
        let (attempt, last_tick) = (state.next_attempt(tick), self.last_tick(&state));
        self.scheduler_firing().inspect(|firing| firing.check_start(self.lock.name(), &state));
        // A run by hand may have another environment, so it keeps the stored schedule.
        let kept = state.attempt.as_ref().filter(|_| self.policy.repeats).and_then(|run| run.schedule.clone());
        let schedule = kept.or_else(|| Some(self.firing.as_ref()?.schedule.to_stored()));
        let (client, host, outcome) = (self.client.uuid.simple().to_string(), host_name(), RunOutcome::Running);
        let (duration, exit_status, error_type) = (None, None, None);
        state.start(Run {
            tick,
            attempt,
            fence,
            started,
            duration,
            outcome,
            exit_status,
            error_type,
            client,
            host,
            schedule,
        });
        self.retry.run(|| self.storage.write(lease, &state)).await?;
        let (name, storage) = (self.lock.name().to_owned(), self.storage.clone());
        Ok(Ok((JobRun { name, storage, state, tick, last_tick, attempt, fence, started: (started, now) }, others)))
    }

    /// Returns the last successful tick before this one. If the record does not go back that far, the schedule's previous tick stands in
    /// for it, because `None` tells the run to process all history.
    fn last_tick(&self, state: &State) -> Option<u64> {
        state.success_before(self.tick).unwrap_or_else(|| self.firing.as_ref()?.schedule.latest(self.tick - 1))
    }

    /// A run by hand may come at any time, and from another environment.
    fn scheduler_firing(&self) -> Option<&Firing> {
        self.firing.as_ref().filter(|_| !self.policy.repeats)
    }

    async fn read(&self, read_from: ReadFrom) -> Result<Snapshot> {
        self.retry.run(|| self.storage.read(self.client, read_from)).await
    }

    /// Whether another tick is running, and this call does not wait for that.
    fn overlaps(&self, snapshot: &Snapshot) -> bool {
        self.policy.overlap == Overlap::Skip && snapshot.state.running().is_some_and(|run| run.tick != self.tick)
    }

    /// Like [`Start::obstacle`], but an overlap counts only after the grace period.
    fn obstacle_to_waiting(&self, snapshot: &Snapshot) -> Option<Obstacle> {
        let in_grace = Instant::now() < self.grace_ends;
        self.obstacle(snapshot)
            .filter(|obstacle| !(in_grace && matches!(obstacle, Obstacle::Skip(SkipReason::Overlap))))
    }

    fn obstacle(&self, snapshot: &Snapshot) -> Option<Obstacle> {
        let Snapshot { state, now } = snapshot;
        let attempts = state.attempts(self.tick);
        // While the last attempt is running, it may yet succeed.
        let is_exhausted =
            |max| attempts.count >= max && attempts.failed_at.is_some() || state.may_have_dropped(self.tick);
        if state.is_done(self.tick) && !self.policy.repeats {
            Some(Obstacle::Skip(SkipReason::Done))
        } else if self.policy.max_attempts.is_some_and(is_exhausted) {
            Some(Obstacle::Skip(SkipReason::MaxAttempts))
        } else if self.overlaps(snapshot) {
            Some(Obstacle::Skip(SkipReason::Overlap))
        } else {
            let delay =
                self.policy.retry_after.saturating_sub(Duration::from_millis(now.saturating_sub(attempts.failed_at?)));
            // If calls waited beyond the start of a later tick, they would pile up, and their retries would displace new ticks.
            let is_superseded = state.open.keys().any(|open| *open > self.tick);
            (!delay.is_zero()).then_some(if is_superseded {
                Obstacle::Skip(SkipReason::RetryAfter)
            } else {
                Obstacle::Delay(delay)
            })
        }
    }

    /// Completes if this call should stop waiting for the lock, because its holder does something other than this tick.
    async fn watch_holder(&self) -> (Obstacle, Snapshot) {
        let runs_this_tick = |snapshot: &Snapshot| snapshot.state.running().is_some_and(|run| run.tick == self.tick);
        // A holder that has stored no run may have crashed just before it could. Only a live one outlasts its TTL.
        let ttl = self.lock.resolve().map_or(Duration::ZERO, |(_, settings)| settings.ttl);
        let timeout = ttl + self.client.settings.claim_window + POLL_INTERVAL;
        let (mut last_seen, mut changed_at) = (None, Instant::now());
        loop {
            let (now, next_poll) = (Instant::now(), Instant::now() + POLL_INTERVAL);
            sleep_until(if now < self.grace_ends { next_poll.min(self.grace_ends) } else { next_poll }).await;
            let Ok(snapshot) = self.storage.observe(self.client, ReadFrom::Majority).await else { continue };
            if runs_this_tick(&snapshot) {
                return std::future::pending().await;
            }
            match self.obstacle_to_waiting(&snapshot) {
                Some(Obstacle::Skip(SkipReason::Overlap)) if self.awaits_expiry(ttl).await => {}
                Some(obstacle @ Obstacle::Skip(_)) => return (obstacle, snapshot),
                _ => {}
            }
            // Without a holder, it is an outage that keeps the lock from being granted, and the acquire reports that.
            let holder = self.storage.holder(self.client).await.ok().flatten();
            let seen = holder.map(|holder| (holder, snapshot.state.version));
            if std::mem::replace(&mut last_seen, seen) != last_seen || last_seen.is_none() {
                changed_at = Instant::now();
            } else if changed_at.elapsed() > timeout {
                return (Obstacle::Skip(SkipReason::Overlap), snapshot);
            }
        }
    }

    /// Whether the grace period has only just ended, and the holder has stopped renewing its lock.
    async fn awaits_expiry(&self, ttl: Duration) -> bool {
        self.policy.outwaits_dying_run
            && Instant::now() < self.grace_ends + MAX_EXPIRY_DELAY
            && self.storage.time_to_expiry(self.client).await.is_ok_and(|left| left < ttl / 2)
    }

    /// Finds out why the lock was held until the wait expired.
    async fn explain_busy(&self) -> Result<(Obstacle, Snapshot)> {
        let snapshot = self.storage.observe(self.client, ReadFrom::Majority).await?;
        let obstacle = self.obstacle(&snapshot).filter(|obstacle| matches!(obstacle, Obstacle::Skip(_)));
        Ok((obstacle.unwrap_or(Obstacle::Skip(SkipReason::Busy)), snapshot))
    }

    fn skip<T>(&self, reason: SkipReason, snapshot: &Snapshot) -> Scheduled<T> {
        let skip = Skip { tick: to_time(self.tick), reason, record: snapshot.to_record() };
        let name = self.lock.name();
        let success = snapshot.state.success.as_ref().map_or(0, |run| run.tick);
        if success > snapshot.now.saturating_add(MAX_AHEAD_MS) {
            events::warn!(
                name,
                tick = format_time(success),
                "the job's last success is in the future, so all ticks until then are skipped: check the clocks, and call forget"
            );
        }
        if let Some(firing) = self.scheduler_firing() {
            firing.check_skip(name, self.tick, reason, &snapshot.state, &self.client.counters.suspicious_skips);
        }
        // The command reports each skip itself.
        if matches!(reason, SkipReason::Overlap | SkipReason::Busy) && !self.policy.outwaits_dying_run {
            check_overlap(self.client, name, self.tick, &snapshot.state);
        }
        events::info!(name, reason = reason.name(), cause = %skip, "skipping a tick of a scheduled job");
        Scheduled::Skipped(Box::new(skip))
    }

    fn check_not_ahead(&self, snapshot: &Snapshot) -> Result<()> {
        let ahead = self.tick.saturating_sub(snapshot.now);
        if ahead <= MAX_AHEAD_MS {
            return Ok(());
        }
        let (tick, now, ahead) = (format_time(self.tick), format_time(snapshot.now), ahead / 1000);
        let reason = format_args!(
            "tick {tick} is {ahead} s ahead of the server's clock ({now}); check the clocks of both machines"
        );
        Err(Error::cannot(ErrorKind::Refused, "run", reason))
    }
}
