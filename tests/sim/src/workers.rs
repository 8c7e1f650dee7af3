//! The programs: each acquires something, works, and releases it, through the public API, until the plan's end.

mod atomics;
mod closing;
mod job_lock;
mod jobs;
mod rates;
mod scheduled;

use crate::clock::{MS, SECOND, Us, duration, now, sleep};
use crate::faults::Kind;
use crate::history::{Call, End, Event, Guarantee, Mode};
use crate::options::ClientConfig;
use crate::partitions;
use crate::plan::{PERMITS, Plan, Workload, pick, seeded_rng};
use crate::reports::{Report, report};
use crate::world::{record_event, with};
use fastrand::Rng;
use futures_util::{FutureExt, TryFutureExt};
use quorlock::{Client, ClientOptions, ElectionOptions, Lease, LockOptions, LostReason, Result, Wait};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

struct Worker {
    plan: Plan,
    process: usize,
    /// Its index among the workers of its process.
    number: usize,
    client: Client,
    rng: Rng,
    /// Whether its current lease is renewed.
    renews: bool,
    max_hold: Option<Us>,
    /// The `wait` of its current call, unless that is unlimited.
    wait: Option<Us>,
    config: ClientConfig,
}

/// A lease, and the call that returned it.
type Held = (Call, Arc<Lease>);

/// Returns the tasks of one process, which share a client.
pub fn of(plan: Plan, process: usize) -> impl Iterator<Item = impl Future<Output = ()> + Send> {
    let config = ClientConfig::of(&plan, process);
    let options = ClientOptions {
        ttl: Some(duration(config.ttl)),
        keep_fence: config.keep_fence.map(duration),
        max_ttl: Some(duration(plan.max_ttl)),
        claim_window: Some(duration(plan.claim_window)),
        exact_keys: Some(plan.has_exact_keys(process)),
        restart_guard: plan.restart_guard,
        confirm_replicas: (plan.confirm_replicas || plan.ignores_replicas).then_some(plan.confirm_replicas.into()),
        ..ClientOptions::default()
    };
    let urls = if plan.partitions { vec![partitions::url(&plan, process)] } else { plan.urls() };
    let client = Client::with_options(urls, options).expect("a client");
    let worker = |worker| {
        let rng = seeded_rng(plan.seed, "worker", process * plan.workers + worker);
        Worker {
            plan,
            process,
            number: worker,
            client: client.clone(),
            rng,
            renews: true,
            max_hold: None,
            wait: None,
            config,
        }
    };
    let mut tasks: Vec<_> = (0..plan.workers).map(|number| worker(number).run().boxed()).collect();
    tasks.extend(plan.closes.then(|| closing::close_later(plan, process, client.clone()).boxed()));
    tasks.into_iter().map(move |task| {
        let client = client.clone();
        async move {
            task.await;
            with(|world| world.machines[process].workers -= 1);
            // The client stays alive, so that it can finish its background releases.
            std::mem::forget(client);
        }
    })
}

impl Worker {
    async fn run(mut self) {
        let max_pause = pick(&mut self.rng, &[self.plan.ttl / 20, self.plan.ttl / 3, self.plan.ttl]);
        // A first call with a short `wait` would not wait for more sentinels.
        if self.plan.closes || self.plan.partitions {
            self.wait_until_ready().await;
        }
        let mut is_last = false;
        while now() < self.plan.end && !is_last {
            // One call starts after `close`.
            is_last = self.client.closed();
            self.run_admin_calls().await;
            let done = self.run_iteration().await;
            if self.plan.workload != Workload::Scheduled {
                sleep(if done.is_some() && self.rng.bool() { 0 } else { self.rng.i64(MS..max_pause) }).await;
            }
        }
    }

    async fn run_iteration(&mut self) -> Option<()> {
        let (client, options, delay) = (self.client.clone(), self.options(), Some(duration(self.plan.delay)));
        let (mode, lock) = match self.plan.workload {
            Workload::RateLimit => return self.use_rate_limit().await,
            Workload::Atomic => return self.update_atomically().await,
            Workload::RunOnce => return self.run_once(options).await,
            Workload::JobLock => return self.run_job(options).await,
            Workload::Scheduled => return self.fire_next_tick(options).await,
            Workload::Election => {
                let election = client.election("a", ElectionOptions { lock: options, lock_delay: delay });
                let held = self
                    .record_acquire(Mode::Exclusive, election.expect("an election").campaign().map_ok(Some))
                    .await?;
                return self.hold(held).await;
            }
            Workload::Adoption if with(|world| world.export.1 > 0) => {
                let export = with(|world| {
                    world.export.1 -= 1;
                    world.export.0.clone()
                });
                self.renews = false;
                let held =
                    self.record_acquire(Mode::Transfer { reads: false }, client.adopt(&export).map_ok(Some)).await?;
                return self.hold(held).await;
            }
            Workload::Lock | Workload::Adoption => (Mode::Exclusive, client.lock_with("a", options)),
            Workload::MultiLock => {
                let names = pick(&mut self.rng, &["a", "b", "ab", "ba"]);
                (Mode::Exclusive, client.lock_all(names.chars(), options))
            }
            Workload::RwLock if self.rng.bool() => {
                (Mode::Read, client.rw_lock("a").and_then(|it| it.read_with(options)))
            }
            Workload::RwLock => (Mode::Exclusive, client.rw_lock("a").and_then(|it| it.write_with(options))),
            Workload::Semaphore => {
                let n = pick(&mut self.rng, &[1, 1, 2, self.config.permits]);
                (
                    Mode::Permits(n),
                    client.semaphore("a", self.config.permits).and_then(|it| it.taking(n)?.permit_with(options)),
                )
            }
        };
        let mut held = self.record_acquire(mode, lock.expect("a lock").acquire().map_ok(Some)).await?;
        if self.plan.workload == Workload::RwLock && mode == Mode::Exclusive && self.rng.u8(..5) == 0 {
            self.end(&held, End::Transferred);
            held = self.record_acquire(Mode::Transfer { reads: true }, held.1.downgrade().map_ok(Some)).await?;
        }
        self.hold(held).await
    }

    fn options(&mut self) -> LockOptions {
        let Worker { rng, plan, .. } = self;
        let limit = pick(rng, &[0, plan.tolerance(), plan.ttl / 4, 2 * plan.ttl]);
        let forever = rng.bool() && !plan.malformed_replies;
        self.renews = rng.u8(..8) > 0;
        // An adopted or downgraded lease starts its `max_hold` again.
        let bounded = rng.u8(..6) == 0 && !matches!(plan.workload, Workload::Adoption | Workload::RwLock);
        self.max_hold = bounded.then(|| pick(rng, &[plan.ttl / 4, plan.ttl]));
        self.wait = (!forever).then(|| rng.i64(0..=limit) / MS * MS);
        LockOptions {
            max_hold: self.max_hold.map(duration),
            wait: Some(self.wait.map_or(Wait::Forever, |wait| duration(wait).into())),
            renew: Some(self.renews),
            label: (rng.u8(..5) == 0).then(|| "label".to_owned()),
            ttl: None,
        }
    }

    /// Runs `work`, but sometimes drops it after a random number of wake-ups, before or after that poll.
    async fn maybe_cancel<T>(&mut self, work: impl Future<Output = Result<T>>) -> Option<Result<T>> {
        let (mut work, mut halves) = (pin!(work), if self.rng.u8(..8) == 0 { self.rng.u32(2..16) } else { u32::MAX });
        let mut keep_polling = move || {
            halves -= 1;
            halves > 0
        };
        let done = poll_fn(|cx| match keep_polling().then(|| work.as_mut().poll(cx)) {
            Some(Poll::Ready(done)) => Poll::Ready(Some(done)),
            Some(Poll::Pending) if keep_polling() => Poll::Pending,
            _ => Poll::Ready(None),
        })
        .await;
        if done.is_none() {
            with(|world| world.count("fault DroppedFuture"));
        }
        done
    }

    /// Like [`Worker::maybe_cancel`], and reports how long a call with a `wait` took.
    async fn record_wait<T>(&mut self, wait: Option<Us>, call: impl Future<Output = Result<T>>) -> Option<Result<T>> {
        let (process, began) = (self.process, now());
        let outcome = self.maybe_cancel(call).await;
        if let Some(wait) = wait.filter(|_| !self.plan.malformed_replies) {
            let error = outcome.as_ref().and_then(|result| result.as_ref().err()).map(|error| error.kind());
            report(Report::Waited { process, began, wait, error });
        }
        outcome
    }

    async fn record_acquire(
        &mut self,
        mode: Mode,
        acquire: impl Future<Output = Result<Option<Lease>>>,
    ) -> Option<Held> {
        self.record_grant(mode, acquire.map_ok(|lease| lease.map(|lease| (lease.fence(), lease)))).await
    }

    /// Records a call that returns a fence and a lease.
    async fn record_grant(
        &mut self,
        mode: Mode,
        acquire: impl Future<Output = Result<Option<(u64, Lease)>>>,
    ) -> Option<Held> {
        let process = self.process;
        let call = with(|world| {
            world.calls += 1;
            world.machines[process].calls.insert(world.calls, Default::default());
            world.record_event(Event::Requested { call: world.calls, process, mode });
            world.calls
        });
        self.max_hold.into_iter().for_each(|max_hold| report(Report::MaxHold { call, max_hold }));
        let outcome = self.record_wait(self.wait.filter(|_| !mode.is_transfer()), acquire).await;
        with(|world| {
            let Some(Ok(Some((fence, lease)))) = outcome else {
                world.machines[process].calls.remove(&call);
                let error = outcome.and_then(Result::err).map(|error| (error.kind(), error.to_string()));
                world.record_event(Event::NotGranted { call, error });
                return None;
            };
            let lease = Arc::new(lease);
            world.record_event(Event::Granted { call, fence });
            world.machines[process].calls.insert(call, (Arc::downgrade(&lease), [0; 2]));
            world.read_deadlines(process);
            Some((call, lease))
        })
    }

    /// Simulates work under a lease. Returns `None` if the lease has ended.
    async fn work(&mut self, held: &Held) -> Option<()> {
        let (lease, ttl) = (&held.1, self.plan.ttl);
        report(Report::LeaseOptions { call: held.0, max_hold: self.max_hold, renews: self.renews });
        if let Some(fault) = with(|world| world.trigger(self.process, &[Kind::Abandon])) {
            with(|world| world.record_fault(fault));
            self.end(held, End::Abandoned);
            self.excuse_orphaned_lock(ttl);
            lease.abandon();
            return None;
        }
        let longest =
            pick(&mut self.rng, &[0, 0, 3 * MS, 10 * MS, 10 * MS, ttl / 20, ttl / 20, ttl / 5, ttl / 5, ttl * 3 / 2]);
        let job = async {
            let takes = self.rng.i64(0..=longest);
            sleep(takes).await;
            if takes > ttl / 8 && self.rng.bool() {
                match self.rng.u8(..3) {
                    0 => drop(self.maybe_cancel(lease.confirm()).await),
                    part => drop(self.maybe_cancel(lease.extend(Some(duration(ttl / Us::from(part))))).await),
                }
                sleep(takes / 2).await;
            }
        };
        tokio::select! {
            () = job => {}
            _ = lease.lost() => {}
        }
        if !lease.held() {
            if lease.lost_reason() == Some(LostReason::Closed) {
                self.outlast_drain(held).await;
                return None;
            }
            let unexpected = self.renews && lease.lost_reason() != Some(LostReason::MaxHold);
            if unexpected && lease.lost_reason() == Some(LostReason::Expired) {
                let names_no_replicas = lease.ensure_held().is_err_and(|it| it.to_string().contains("NOREPLICAS"));
                report(Report::Expired { call: held.0, names_no_replicas });
            }
            self.end(held, if unexpected { End::Lost } else { End::Expired });
            self.excuse_orphaned_lock(ttl / 2);
            return None;
        }
        Some(())
    }

    async fn hold(&mut self, held: Held) -> Option<()> {
        self.work(&held).await?;
        if self.plan.workload == Workload::Adoption && self.rng.u8(..6) == 0 {
            let export = self.maybe_cancel(held.1.export()).await;
            self.end(&held, End::Transferred);
            self.excuse_orphaned_lock(self.plan.ttl);
            let export = export?.ok()?;
            with(|world| world.export = (export, 2));
        } else {
            self.end(&held, End::Released);
            if self.rng.u8(..5) > 0 {
                let began = now();
                self.maybe_cancel(held.1.release()).await;
                report(Report::Released { began });
            }
        }
        Some(())
    }

    fn end(&self, &(call, _): &Held, how: End) {
        with(|world| {
            world.read_deadlines(self.process);
            world.machines[self.process].calls.remove(&call);
            world.record_event(Event::Ended { call, how });
        });
    }

    /// Excuses a lock that has no holder but is not free, for `time` and the delay.
    fn excuse_orphaned_lock(&self, time: Us) {
        with(|world| world.excuse(Guarantee::Availability, time + self.plan.delay + self.plan.ttl / 20 + 2 * SECOND));
    }

    /// Runs an administrator's calls, such as `break_lock`.
    async fn run_admin_calls(&mut self) {
        let (client, began) = (self.client.clone(), now());
        if let Some(fault) = with(|world| world.trigger(self.process, &[Kind::Break])) {
            with(|world| {
                world.record_fault(fault);
                // The commands of the break may be delayed like any others.
                let late = 4 * self.plan.ttl;
                world.disrupt(late);
                [Guarantee::Exclusion, Guarantee::Durability].into_iter().for_each(|of| world.excuse(of, late));
            });
            if let Ok(fence) = client.break_lock("a").await {
                record_event(Event::Broken {
                    began,
                    fence,
                    name: if self.plan.has_exact_keys(self.process) { 'A' } else { 'a' },
                });
            }
        }
        if self.plan.malformed_replies {
            let atomic = client.atomic();
            match self.rng.u8(..12) {
                0 => drop(self.maybe_cancel(client.inspect("a")).await),
                1 => drop(self.maybe_cancel(client.ping(duration(SECOND))).await),
                2 => drop(self.maybe_cancel(client.break_lock("a")).await),
                3 => drop(self.maybe_cancel(async { client.semaphore("a", PERMITS)?.holders().await }).await),
                4 => drop(self.maybe_cancel(atomic.fenced_set("lock:{n}1", b"9", 1, None)).await),
                5 => drop(self.maybe_cancel(atomic.increment_if_at_most("lock:{n}1", 1, 20)).await),
                _ => {}
            }
        }
    }
}
