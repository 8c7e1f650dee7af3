//! Implements [`Backend`] for any [`DatabaseSession`]. A request becomes one or a few of the session's operations.

use super::executor::{Body, Executor, Job, Operation, Priority};
use super::grace_period::{self, GracePeriod};
use super::session::{also_admitted, whole_ms};
use super::{Attempt, Contender, Database, DatabaseSession, DbFuture, DbResult, Snapshot, demand};
use crate::backend::capability::Kind;
use crate::backend::checks::{self, Examination, Finding};
use crate::backend::interface::{Backend, Connection, Demand, Inspection, Locks, Values};
use crate::backend::keys::Keys;
use crate::backend::reply::{
    AcquireReply, AttemptReply, Holders, LockState, MAX_FENCE, NewFence, Owner, Ownership, Pong, RecordReply, Response,
    Scanned, Waiters,
};
use crate::backend::request::{
    Acquire, Adopt, CountAttempt, ForceRelease, Grant, IfBusy, LockDelay, Release, StoreRecord, StoreResult, Urgency,
};
use crate::backend::setup::Setup;
use crate::backend::subscriptions::Subscription;
use crate::backend::timeout::within;
use crate::backend::token::NO_CLIENT;
use crate::backend::traffic::Traffic;
use crate::error::backend::BackendError;
use crate::net::{endpoint::Endpoint, risks::Check};
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sync::Locked;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{FutureExt, TryFutureExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How many locks one operation reads. They share its timeout.
const LOCKS_PER_READ: usize = 64;
/// How long PostgreSQL and ZooKeeper keep the entry of a waiter that has gone, whatever its TTL.
const QUEUE_ENTRY_LIFETIME: Duration = Duration::from_secs(30);

pub(crate) struct Adapter<S: DatabaseSession>(Arc<Executor<S>>);

impl<S: DatabaseSession> Adapter<S> {
    pub(crate) const KIND: Kind = Kind { capabilities: S::CAPABILITIES, create: Self::create };

    fn create(endpoints: Vec<Endpoint>, setup: &Setup) -> Vec<Arc<dyn Backend>> {
        let create = |endpoint| Arc::new(Adapter::<S>(Executor::new(Database::new(endpoint, setup.clone())))) as _;
        endpoints.into_iter().map(create).collect()
    }

    fn run<T: Send + 'static, F: DbFuture<T> + 'static>(&self, op: Operation, body: impl Body<S, F>) -> Response<T> {
        self.0.started().run(Job::new(op, body), None)
    }

    fn with_snapshot<T: 'static>(&self, keys: &Keys, read: impl FnOnce(Snapshot) -> T + Send + 'static) -> Response<T> {
        let operation = Operation::on_key(&keys.lock);
        Box::pin(self.run(operation, |session, op| async move { session.inspect(&op.key).await }).map_ok(read))
    }
}

impl<S: DatabaseSession> Drop for Adapter<S> {
    fn drop(&mut self) {
        self.close();
    }
}

fn by_holder(grant: Grant<'_>) -> Operation {
    Operation { is_urgent: true, ..Operation::on_token(&grant.keys.lock, grant.token) }
}

impl<S: DatabaseSession> Backend for Adapter<S> {
    fn connection(&self) -> &dyn Connection {
        self
    }
}

impl<S: DatabaseSession> Locks for Adapter<S> {
    fn acquire(&self, request: &Acquire<'_>) -> Response<AcquireReply> {
        let (ttl, label) = (whole_ms(request.ttl), request.label.to_owned());
        S::expect_acquire(&self.0.database, ttl);
        let ticket = if let IfBusy::Queue(ticket) | IfBusy::Join(ticket) = request.if_busy {
            Some(ticket.max(0) as u64)
        } else {
            None
        };
        let priority =
            request.new_lease_ttl.map_or(Priority::Normal, |ttl| Priority::of_new_lease(ttl, request.wait_deadline));
        let operation = Operation::on_token(&request.keys.lock, request.token);
        let operation =
            Operation { priority, is_urgent: request.is_claim, accepts_late_result: request.background, ..operation };
        let leaves = matches!(request.if_busy, IfBusy::Leave);
        let joins = matches!(request.if_busy, IfBusy::Join(_));
        // A woken reader or permit may enter together with the waiters ahead of it.
        let may_follow = ticket.is_some() && !(request.is_claim && request.keys.mode.max_holders() > 1);
        let observer = self.0.database.setup.observer.clone();
        let (grace, began, executor) = (GracePeriod::of(request), SystemClock.now(), self.0.clone());
        let response = self.run(operation, move |session, op| async move {
            // Nothing is taken for a caller that cannot get it, because others would find the lock busy.
            grace.end(&**session)?;
            // In a burst, the line has changed by the time that the operation runs.
            let follows = may_follow && observer.follows(0, &op.token);
            let is_new = joins && !op.resent;
            let attempt =
                Attempt { contender: op.contender(), ttl, label: label.as_bytes(), ticket, follows, is_new, leaves };
            let reply = session.acquire(attempt).await?;
            let end = match reply {
                AcquireReply::Granted { fence, .. } if fence > MAX_FENCE => Err(fence_exhausted(&op.key)),
                AcquireReply::Granted { .. } => grace.end(&**session),
                AcquireReply::Busy(_) => Ok(None),
            };
            if end.is_err() {
                session.release(op.contender(), Duration::ZERO).await?;
            }
            Ok((reply, end?.map(|end| (end, op))))
        });
        Box::pin(async move {
            match response.await? {
                (AcquireReply::Granted { fence, .. }, Some((end, op))) => {
                    let started = Box::pin(start_late(executor, op, ttl, end)).await?;
                    Ok(AcquireReply::Granted { fence, held_back: started.since(began) })
                }
                (reply, _) => Ok(reply),
            }
        })
    }

    fn leaves_atomically(&self) -> bool {
        S::LEAVES_ATOMICALLY
    }

    fn is_pipelined(&self) -> bool {
        S::IS_PIPELINED
    }

    fn claim(
        &self,
        grant: Grant<'_>,
        ttl: Duration,
        _as_acquire: Option<Duration>,
        urgency: Urgency,
    ) -> Response<Ownership> {
        self.extend(grant, ttl, false, urgency)
    }

    fn extend(&self, grant: Grant<'_>, ttl: Duration, _background: bool, _: Urgency) -> Response<Ownership> {
        self.run(Operation { priority: Priority::Renewal(ttl), ..by_holder(grant) }, move |session, op| async move {
            session.extend(op.contender(), whole_ms(ttl), 0).await.map(Ownership::of)
        })
    }

    fn check(&self, grant: Grant<'_>) -> Response<Ownership> {
        self.run(by_holder(grant), |session, op| async move {
            Ok(Ownership::of(session.inspect(&op.key).await?.holders.iter().any(|entry| entry.token == op.token)))
        })
    }

    fn raise_fence(&self, grant @ Grant { fence, .. }: Grant<'_>, _confirmed: bool, _: Urgency) -> Response<Ownership> {
        self.run(by_holder(grant), move |session, op| async move {
            session.extend(op.contender(), Duration::ZERO, fence).await.map(Ownership::of)
        })
    }

    fn release(&self, request: Release<'_>, retry_for: Option<Duration>) -> Response<bool> {
        self.0.started().run(Job::release(request, true), retry_for)
    }

    fn release_in_background(&self, request: Release<'_>, retry_for: Duration) {
        self.0.started().spawn(Job::release(request, true), retry_for);
    }

    fn roll_back(&self, request: Release<'_>, retry_for: Duration) {
        self.0.started().spawn(Job::release(request, false), retry_for.max(QUEUE_ENTRY_LIFETIME));
    }

    fn remember_release(&self, request: Release<'_>, ttl: Duration) {
        if !S::HAS_DURABLE_RELEASES && request.delay.is_zero() {
            self.0.recent_releases.locked().record(request, ttl, SystemClock.now());
        }
    }

    fn adopt(&self, &Adopt { grant, new_token, ttl }: &Adopt<'_>) -> Response<bool> {
        let old = by_holder(grant);
        let operation = Operation {
            priority: Priority::of_new_lease(ttl, None),
            ..Operation::on_token(&grant.keys.lock, new_token)
        };
        self.run(
            operation,
            move |session, op| async move { session.adopt(old.contender(), &op.token, whole_ms(ttl)).await },
        )
    }

    fn next_fence(&self, keys: &Keys, _proposal_us: u64) -> Response<NewFence> {
        self.run(Operation::on_key(&keys.lock), |session, op| async move {
            match session.next_fence(&op.key).await? {
                fence @ ..=MAX_FENCE => Ok(NewFence { fence, max_accepted: u64::MAX }),
                _ => Err(fence_exhausted(&op.key)),
            }
        })
    }

    fn force_release(&self, request: &ForceRelease<'_>) -> Response<bool> {
        let &ForceRelease { keys, fence, delay_key, placeholder } = request;
        let (delay_key, placeholder) = (delay_key.map(str::to_owned), Operation::on_token(&keys.lock, placeholder));
        self.run(Operation::on_key(&keys.lock), move |session, op| async move {
            if let Some(delay_key) = delay_key {
                start_delay(&**session, placeholder.contender(), &delay_key, fence).await?;
            }
            session.evict(&op.key, fence).await.map(|()| true)
        })
    }
}

impl<S: DatabaseSession> Inspection for Adapter<S> {
    fn inspect(&self, keys: &Keys) -> Response<LockState> {
        self.with_snapshot(keys, lock_state)
    }

    fn inspect_all(&self, locks: &[Keys]) -> Vec<Response<LockState>> {
        let read = |locks: &[Keys]| {
            let keys: Vec<_> = locks.iter().map(|keys| keys.lock.clone()).collect();
            let states: Response<Arc<[LockState]>> = self
                .run(Operation::on_key(&keys[0]), move |session, _| async move {
                    Ok(session.inspect_all(&keys).await?.into_iter().map(lock_state).collect())
                });
            let states = states.shared();
            (0..locks.len()).map(move |index| states.clone().map_ok(move |states| states[index].clone()).boxed())
        };
        locks.chunks(LOCKS_PER_READ).flat_map(read).collect()
    }

    fn holders(&self, keys: &Keys) -> Response<Holders> {
        self.with_snapshot(keys, |lock| Holders {
            permits_taken: lock.holders.iter().map(|holder| demand(&holder.token).weight).sum(),
            holders: lock.holders.iter().map(|holder| (client(&holder.token), label(&holder.label))).collect(),
        })
    }

    fn waiters(&self, keys: &Keys, limit: usize) -> Response<Waiters> {
        self.with_snapshot(keys, move |Snapshot { waiters, .. }| Waiters {
            count: waiters.len() as u64,
            clients: waiters.iter().take(limit).map(|token| client(token)).collect(),
        })
    }

    fn scan(&self, prefix: String) -> Response<Scanned> {
        let job = Job::<S>::new(Operation::on_key(&prefix), |session, op| async move { session.scan(&op.key).await });
        Box::pin(self.0.started().run_uncounted(job).map_ok(|keys| Scanned { keys, commands: 1 }))
    }

    fn scan_values(&self, prefix: String, suffix: String) -> Response<Scanned> {
        let job = Job::<S>::new(Operation::on_key(&prefix), move |session, op| async move {
            session.scan_values(&op.key, &suffix).await
        });
        Box::pin(self.0.started().run_uncounted(job).map_ok(|keys| Scanned { keys, commands: 1 }))
    }
}

impl<S: DatabaseSession> Demand for Adapter<S> {
    fn has_waiter(&self, keys: &Keys, holder_token: &str) -> Response<bool> {
        let holder_token = holder_token.to_owned();
        self.run(Operation::on_key(&keys.lock), |session, op| async move {
            if session.has_own_waiter(&op.key) {
                return Ok(true);
            }
            let Snapshot { holders, mut waiters, .. } = session.inspect(&op.key).await?;
            waiters.retain(|token| *token != holder_token);
            // A contender that has room is only passing through the queue.
            let taken = holders.iter().map(|holder| demand(&holder.token).weight).sum();
            Ok(also_admitted(taken, waiters.iter().map(String::as_str)).count() < waiters.len())
        })
    }
}

impl<S: DatabaseSession> Values for Adapter<S> {
    fn read(&self, key: &str) -> Response<Option<Vec<u8>>> {
        self.run(Operation::on_key(key), |session, op| async move { session.read(&op.key).await })
    }

    fn record_lock_delay(&self, &LockDelay { grant, key, ttl, delay }: &LockDelay<'_>) -> Response<bool> {
        let (key, value) = (key.to_owned(), format!("{} {}", grant.token, delay.as_millis()));
        self.run(by_holder(grant), move |session, op| async move {
            session.write(&key, value.as_bytes(), whole_ms(ttl), Some(op.contender())).await
        })
    }

    /// Only the lock's holder counts, so the read and the write need not be atomic.
    fn count_attempt(&self, request: &CountAttempt<'_>) -> Response<AttemptReply> {
        let &CountAttempt { grant, job, max_attempts, keep, ttl, refresh, .. } = request;
        let (key, fence, keep, ttl) = (job.attempts.clone(), grant.fence.to_string(), whole_ms(keep), whole_ms(ttl));
        self.run(by_holder(grant), move |session, op| async move {
            let stored = String::from_utf8(session.read(&key).await?.unwrap_or_default()).unwrap_or_default();
            let (count, counted_by) = stored.split_once(' ').unwrap_or_default();
            let (count, is_new) = (count.parse::<u64>().unwrap_or_default(), counted_by != fence);
            if is_new && refresh {
                return Ok(AttemptReply::NotHeld);
            }
            if is_new && count >= max_attempts.into() {
                // The remaining TTL is unknown. So the first refusal sets the fence to 0, and the TTL to `keep` if that is much shorter.
                if counted_by != "0" && keep < ttl / 2 {
                    session.write(&key, format!("{count} 0").as_bytes(), keep, Some(op.contender())).await?;
                }
                return Ok(AttemptReply::Exhausted);
            }
            let value = format!("{} {fence}", count + u64::from(is_new));
            let held = session.write(&key, value.as_bytes(), ttl, Some(op.contender())).await?;
            Ok(if held { AttemptReply::Counted } else { AttemptReply::NotHeld })
        })
    }

    fn store_result(&self, &StoreResult { grant, job, value, ttl }: &StoreResult<'_>) -> Response<bool> {
        let (job, value) = (job.clone(), value.to_vec());
        self.run(by_holder(grant), move |session, op| async move {
            Ok(session.write(&job.result, &value, whole_ms(ttl), Some(op.contender())).await?
                && session.write(&job.attempts, b"", Duration::ZERO, None).await?)
        })
    }

    fn read_record(&self, key: &str) -> Response<RecordReply> {
        self.run(Operation::on_key(key), |session, op| async move {
            let (value, time_us) = session.read_with_time(&op.key).await?;
            Ok(RecordReply { value: value.map(|value| String::from_utf8_lossy(&value).into_owned()), time_us })
        })
    }

    fn store_record(&self, &StoreRecord { keys, token, key, value, ttl }: &StoreRecord<'_>) -> Response<bool> {
        let (key, value) = (key.to_owned(), value.to_owned());
        self.run(
            Operation { is_urgent: true, ..Operation::on_token(&keys.lock, token) },
            move |session, op| async move { session.write(&key, value.as_bytes(), ttl, Some(op.contender())).await },
        )
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.run(Operation::on_key(key), |session, op| async move {
            session.write(&op.key, b"", Duration::ZERO, None).await.map(drop)
        })
    }
}

impl<S: DatabaseSession> Connection for Adapter<S> {
    fn subscribe(&self, _key: &str) -> Subscription {
        self.0.started().connector.subscriptions.add_subscriber(&self.0.database.setup.channel)
    }

    fn join_subscription(&self, _key: &str) -> Option<Subscription> {
        self.0.connector.subscriptions.join_if_confirmed(&self.0.database.setup.channel)
    }

    fn traffic(&self) -> &Traffic {
        self.0.traffic()
    }

    fn timeout(&self) -> Duration {
        self.0.database.call_timeout()
    }

    fn ping(&self, timeout: Duration) -> Response<Pong> {
        Box::pin(within(timeout, self.0.started().ping()))
    }

    fn examine(&self, test_lock: &Keys) -> BoxFuture<'static, Examination> {
        let (database, address) = (self.0.database.clone(), self.address().to_owned());
        let settings =
            self.run(Operation::on_key(&test_lock.lock), |session, _| async move { session.examine().await });
        let time = self.read_record(database.setup.registration.key()).map_ok(|reply| reply.time_us);
        let fifo = OptionFuture::from(S::TESTS_NOTIFICATIONS.then(|| checks::fifo(self.subscribe(""))));
        Box::pin(async move {
            let nodes = async { S::examine_nodes(&database, database.nodes.all(&database.url).await).await };
            let (settings, clock, fifo, mut findings) =
                tokio::join!(checks::step(settings), checks::read_clock(time), fifo, nodes);
            // A URL with one server is that server's only name.
            if findings.iter().filter(|it| it.check == Check::Reachable).count() == 1 {
                findings.iter_mut().for_each(|it| it.server.clone_from(&address));
            }
            let unknown =
                |error: BackendError| S::CHECKS.iter().map(|check| (*check, Err(error.cause.clone()))).collect();
            let mut verdicts: Vec<_> = settings.unwrap_or_else(unknown);
            let commit_wait =
                verdicts.extract_if(.., |(check, _)| *check == Check::TestLock).find_map(|(_, it)| it.ok());
            verdicts.push((Check::Clock, clock));
            verdicts.extend(fifo.map(|verdict| (Check::Fifo, verdict)));
            findings.extend(Finding::all(address, verdicts));
            Examination { findings, commit_wait, ..Examination::default() }
        })
    }

    fn lacks_schema(&self) -> bool {
        self.0.connector.supervisor.current().is_some_and(|session| session.lacks_schema())
    }

    fn may_have_lost_writes_at(&self) -> Moment {
        if S::HAS_EQUAL_NODES { Moment(0) } else { self.0.database.changed_at() }
    }

    fn awaits_late_reply(&self) -> bool {
        self.0.late_calls.count() > 0
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let executor = self.0.clone();
        executor.database.setup.registration.stop();
        Box::pin(async move {
            if executor.database.setup.registration.is_needed && executor.connector.supervisor.current().is_some() {
                let _ = executor.write_registration(Duration::ZERO).await;
            }
        })
    }

    fn close(&self) {
        self.0.clone().close();
    }
}

/// Waits for the `end` of the grace period, and renews the grant of `operation`. Returns when its TTL starts.
async fn start_late<S: DatabaseSession>(
    executor: Arc<Executor<S>>,
    operation: Operation,
    ttl: Duration,
    end: Instant,
) -> DbResult<Moment> {
    sleep_until(end).await;
    let operation = Operation { priority: Priority::Renewal(ttl), accepts_late_result: false, ..operation };
    let (job, started) = (
        Job::<S>::new(operation, move |session, op| async move { session.extend(op.contender(), ttl, 0).await }),
        SystemClock.now(),
    );
    match executor.run_uncounted(job).await {
        Ok(true) => Ok(started),
        Ok(false) => {
            Err(grace_period::failure("the grant was lost during the grace period after a promotion or restart"))
        }
        Err(error) => Err(BackendError { maybe_applied: true, ..error }),
    }
}

/// Replaces a holder that has recorded a lock delay at `key` with `placeholder`, which gets the break's fence so that it is not evicted.
async fn start_delay(
    session: &impl DatabaseSession,
    placeholder: Contender<'_>,
    key: &str,
    fence: u64,
) -> DbResult<()> {
    let recorded = String::from_utf8(session.read(key).await?.unwrap_or_default()).unwrap_or_default();
    let Some((delayed_token, delay)) = recorded.split_once(' ') else { return Ok(()) };
    let holders = session.inspect(placeholder.key).await?.holders;
    let Some(holder) = holders.iter().find(|holder| holder.fence < fence) else { return Ok(()) };
    let old = Contender { token: &holder.token, ..placeholder };
    let delay = holder.remaining.min(Duration::from_millis(delay.parse().unwrap_or_default()));
    if holder.token.starts_with(NO_CLIENT) {
        session.extend(old, Duration::ZERO, fence).await?;
    } else if holder.token == delayed_token && session.adopt(old, placeholder.token, delay).await? {
        session.extend(placeholder, Duration::ZERO, fence).await?;
        session.release(placeholder, delay).await?;
    }
    Ok(())
}

fn lock_state(mut lock: Snapshot) -> LockState {
    let holder = lock.holders.pop();
    let fence = holder.as_ref().map_or(lock.last_fence, |holder| Some(holder.fence).filter(|fence| *fence > 0));
    // Without a quorum, any fingerprint will do.
    let owner = holder.map(|holder| Owner {
        fingerprint: client(&holder.token),
        client: Some(client(&holder.token)),
        remaining: whole_ms(holder.remaining).min(crate::options::MAX_DURATION),
        label: label(&holder.label),
    });
    LockState { owner, fence, waiters: lock.waiters.len() as u64 }
}

fn fence_exhausted(key: &str) -> BackendError {
    let cause = format!("fence exhausted: key {key:?} has reached 2^53 - 1");
    BackendError { code: "FENCEEXHAUSTED".to_owned(), ..BackendError::refused(cause) }
}

/// The client part of a token.
fn client(token: &str) -> String {
    token.chars().take(NO_CLIENT.len()).collect()
}

fn label(label: &[u8]) -> Option<String> {
    (!label.is_empty()).then(|| String::from_utf8_lossy(label).into_owned())
}
