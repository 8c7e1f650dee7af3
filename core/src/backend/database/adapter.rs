//! Implements [`Backend`] for any [`Store`]. A request becomes one or a few of the store's operations.

use crate::backend::database::connector::Up;
use crate::backend::database::executor::{Executor, Priority, Target};
use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Place, Seen, Store, Taken, share};
use crate::backend::interface::Backend;
use crate::backend::keys::Keys;
use crate::backend::reply::{
    AcquireReply, AttemptReply, Busy, Expiry, Holders, LockState, NewFence, Owner, Ownership, Pong, Response, Scanned,
    Waiters,
};
use crate::backend::request::{
    Acquire, Adopt, CountAttempt, ForceRelease, Grant, IfBusy, JobKeys, LockDelay, Release, StoreResult,
};
use crate::backend::setup::Setup;
use crate::backend::subscriptions::Subscription;
use crate::backend::token::NO_CLIENT;
use crate::net::endpoint::Endpoint;
use crate::net::url::StoreUrl;
use crate::stats::ServerStats;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Adapter<S: Store>(Executor<S>);

impl<S: Store> Adapter<S> {
    pub(crate) fn create(url: StoreUrl, endpoint: Endpoint, setup: &Setup) -> Arc<dyn Backend> {
        Arc::new(Adapter(Executor::<S>::new(Database::new(url, endpoint, setup.clone()))))
    }

    fn look<T: Send + 'static>(&self, keys: &Keys, read: impl FnOnce(Seen) -> T + Send + 'static) -> Response<T> {
        let look = |up: Arc<Up<S>>, it: Target| async move { up.store.look(&it.key).await };
        let seen = self.0.run(Target::key(&keys.lock), Priority::Normal, look);
        Box::pin(async move { seen.await.map(read) })
    }

    fn read(&self, key: &str) -> Response<Option<Vec<u8>>> {
        self.0.run(Target::key(key), Priority::Normal, |up, it| async move { up.store.read(&it.key).await })
    }
}

fn holder(grant: Grant<'_>) -> Target {
    Target::owner(&grant.keys.lock, grant.token)
}

async fn extend<S: Store>(up: Arc<Up<S>>, it: Target, ttl: Duration, fence: u64) -> Answer<Ownership> {
    up.store.extend(it.place(), ttl, fence).await.map(Ownership::of)
}

async fn release<S: Store>(up: Arc<Up<S>>, it: Target, delay: Duration) -> Answer<bool> {
    // A resent release that finds nothing has met the work of its first copy.
    Ok(up.store.release(it.place(), delay).await? || it.resent)
}

/// Databases store times in whole milliseconds.
fn whole_ms(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

impl<S: Store> Backend for Adapter<S> {
    fn acquire(&self, request: &Acquire<'_>) -> Response<AcquireReply> {
        let (ttl, label) = (whole_ms(request.ttl), request.label.to_owned());
        let ticket = if let IfBusy::Queue(ticket) = request.if_busy { Some(ticket.max(0) as u64) } else { None };
        self.0.run(
            Target::owner(&request.keys.lock, request.token),
            Priority::AfterReleases,
            move |up, it| async move {
                Ok(match up.store.take(it.place(), ttl, label.as_bytes(), ticket).await? {
                    Taken::In { fence } => AcquireReply::Granted { fence },
                    Taken::Behind { ahead, ticket: assigned, ask_in } => AcquireReply::Busy(Busy {
                        expiry: Expiry::In(whole_ms(ask_in)),
                        rank: ticket.map(|_| u32::try_from(ahead).unwrap_or(u32::MAX)),
                        ticket: assigned as i64,
                        server_time_us: Some(assigned as i64),
                        holder: None,
                    }),
                })
            },
        )
    }

    fn claim(&self, grant: Grant<'_>, ttl: Duration, _as_acquire: Option<Duration>) -> Response<Ownership> {
        self.extend(grant, ttl, false)
    }

    fn claim_in_background(&self, grant: Grant<'_>, ttl: Duration, retry_for: Duration) {
        self.0.spawn(holder(grant), Priority::Renewal(ttl), retry_for, move |up, it| extend(up, it, whole_ms(ttl), 0));
    }

    fn extend(&self, grant: Grant<'_>, ttl: Duration, _background: bool) -> Response<Ownership> {
        self.0.run(holder(grant), Priority::Renewal(ttl), move |up, it| extend(up, it, whole_ms(ttl), 0))
    }

    fn check(&self, grant: Grant<'_>) -> Response<Ownership> {
        let token = grant.token.to_owned();
        self.look(grant.keys, move |seen| Ownership::of(seen.inside.iter().any(|holder| holder.token == token)))
    }

    fn raise_fence(&self, grant @ Grant { fence, .. }: Grant<'_>, _confirmed: bool) -> Response<Ownership> {
        self.0.run(holder(grant), Priority::Normal, move |up, it| extend(up, it, Duration::ZERO, fence))
    }

    fn release(&self, Release { keys, token, delay }: Release<'_>, retry_for: Option<Duration>) -> Response<bool> {
        let target = Target::owner(&keys.lock, str::from_utf8(token).unwrap_or_default());
        self.0.run_or_retry(target, Priority::Normal, retry_for, move |up, it| release(up, it, whole_ms(delay)))
    }

    fn release_in_background(&self, Release { keys, token, delay }: Release<'_>, retry_for: Duration) {
        let target = Target::owner(&keys.lock, str::from_utf8(token).unwrap_or_default());
        self.0.spawn(target, Priority::Normal, retry_for, move |up, it| release(up, it, whole_ms(delay)));
    }

    fn adopt(&self, &Adopt { grant, new_token, ttl }: &Adopt<'_>) -> Response<bool> {
        let old = holder(grant);
        self.0.run(Target::owner(&grant.keys.lock, new_token), Priority::Normal, move |up, it| async move {
            up.store.adopt(old.place(), &it.token, whole_ms(ttl)).await
        })
    }

    fn next_fence(&self, keys: &Keys, _proposal_us: u64) -> Response<NewFence> {
        self.0.run(Target::key(&keys.lock), Priority::Normal, |up, it| async move {
            Ok(NewFence { fence: up.store.outdate(&it.key).await?, max_accepted: u64::MAX })
        })
    }

    fn force_release(
        &self,
        &ForceRelease { keys, fence, delay_key, placeholder }: &ForceRelease<'_>,
    ) -> Response<bool> {
        let (delay_key, placeholder) = (delay_key.map(str::to_owned), Target::owner(&keys.lock, placeholder));
        self.0.run(Target::key(&keys.lock), Priority::Normal, move |up, it| async move {
            if let Some(delay_key) = delay_key {
                start_lock_delay(&up.store, placeholder.place(), &delay_key, fence).await?;
            }
            up.store.evict(&it.key, fence).await.map(|()| true)
        })
    }

    fn record_lock_delay(&self, &LockDelay { grant, key, ttl, delay }: &LockDelay<'_>) -> Response<bool> {
        let (key, value) = (key.to_owned(), format!("{} {}", grant.token, delay.as_millis()));
        self.0.run(holder(grant), Priority::Normal, move |up, it| async move {
            up.store.keep(&key, value.as_bytes(), whole_ms(ttl), Some(it.place())).await
        })
    }

    fn inspect(&self, keys: &Keys) -> Response<LockState> {
        self.look(keys, |mut seen| {
            let holder = seen.inside.pop();
            let fence = holder.as_ref().map_or(seen.fence, |holder| Some(holder.fence));
            // Without a quorum, any fingerprint will do.
            let owner = holder.map(|holder| Owner {
                fingerprint: client(&holder.token),
                client: Some(client(&holder.token)),
                remaining: whole_ms(holder.left).min(crate::options::MAX_DURATION),
                label: label(&holder.label),
            });
            LockState { owner, fence, waiters: seen.waiting.len() as u64 }
        })
    }

    fn holders(&self, keys: &Keys) -> Response<Holders> {
        self.look(keys, |seen| Holders {
            permits_taken: seen.inside.iter().map(|holder| share(&holder.token).0).sum(),
            holders: seen.inside.iter().map(|holder| (client(&holder.token), label(&holder.label))).collect(),
        })
    }

    fn waiters(&self, keys: &Keys, limit: usize) -> Response<Waiters> {
        self.look(keys, move |Seen { waiting, .. }| Waiters {
            count: waiting.len() as u64,
            clients: waiting.iter().take(limit).map(|token| client(token)).collect(),
        })
    }

    fn scan(&self, prefix: String) -> Response<Scanned> {
        self.0.run(Target::key(&prefix), Priority::Normal, |up, it| async move {
            Ok(Scanned { keys: up.store.keys(&it.key).await?, commands: 1 })
        })
    }

    fn read_registration(&self, key: &str) -> Response<Option<String>> {
        let value = self.read(key);
        Box::pin(async move { Ok(value.await?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())) })
    }

    /// Only the lock's holder counts, so the read and the write need not be atomic.
    fn count_attempt(&self, request: &CountAttempt<'_>) -> Response<AttemptReply> {
        let &CountAttempt { grant, job, max_attempts, keep, ttl, refresh, .. } = request;
        let (key, fence, keep, ttl) = (job.attempts.clone(), grant.fence.to_string(), whole_ms(keep), whole_ms(ttl));
        self.0.run(holder(grant), Priority::Normal, move |up, it| async move {
            let stored = String::from_utf8(up.store.read(&key).await?.unwrap_or_default()).unwrap_or_default();
            let (count, counted_by) = stored.split_once(' ').unwrap_or_default();
            let (count, is_new) = (count.parse::<u64>().unwrap_or_default(), counted_by != fence);
            if is_new && refresh {
                return Ok(AttemptReply::NotHeld);
            }
            if is_new && count >= max_attempts.into() {
                // The remaining TTL is unknown here. So the first refusal, which sets the fence to 0, starts `keep` if that is much shorter.
                if counted_by != "0" && keep < ttl / 2 {
                    up.store.keep(&key, format!("{count} 0").as_bytes(), keep, Some(it.place())).await?;
                }
                return Ok(AttemptReply::Exhausted);
            }
            let value = format!("{} {fence}", count + u64::from(is_new));
            let held = up.store.keep(&key, value.as_bytes(), ttl, Some(it.place())).await?;
            Ok(if held { AttemptReply::Counted } else { AttemptReply::NotHeld })
        })
    }

    fn store_result(&self, &StoreResult { grant, job, value, ttl }: &StoreResult<'_>) -> Response<bool> {
        let (job, value) = (job.clone(), value.to_vec());
        self.0.run(holder(grant), Priority::Normal, move |up, it| async move {
            Ok(up.store.keep(&job.result, &value, whole_ms(ttl), Some(it.place())).await?
                && up.store.keep(&job.attempts, b"", Duration::ZERO, None).await?)
        })
    }

    fn read_result(&self, keys: &JobKeys) -> Response<Option<Vec<u8>>> {
        self.read(&keys.result)
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.0.run(Target::key(key), Priority::Normal, |up, it| async move {
            up.store.keep(&it.key, b"", Duration::ZERO, None).await.map(drop)
        })
    }

    fn subscribe(&self, _key: &str) -> Subscription {
        self.0.subscribe()
    }

    fn join_subscription(&self, _key: &str) -> Option<Subscription> {
        self.0.join_subscription()
    }

    fn address(&self) -> &str {
        self.0.address()
    }

    fn timeout(&self) -> Duration {
        self.0.timeout()
    }

    fn ping(&self, timeout: Duration) -> Response<Pong> {
        self.0.ping(timeout)
    }

    fn stats(&self) -> ServerStats {
        self.0.stats()
    }

    fn flushed(&self) -> BoxFuture<'static, ()> {
        self.0.flushed()
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        self.0.unregister()
    }

    fn close(&self) {
        self.0.close();
    }
}

/// Replaces a holder that has recorded a lock delay with `placeholder`. That gets the fence of the break, so that it is not evicted.
async fn start_lock_delay(store: &impl Store, placeholder: Place<'_>, delay_key: &str, fence: u64) -> Answer<()> {
    let recorded = String::from_utf8(store.read(delay_key).await?.unwrap_or_default()).unwrap_or_default();
    let Some((delayed, delay)) = recorded.split_once(' ') else { return Ok(()) };
    let inside = store.look(placeholder.key).await?.inside;
    let Some(holder) = inside.iter().find(|holder| holder.fence < fence) else { return Ok(()) };
    let old = Place { token: &holder.token, ..placeholder };
    let delay = holder.left.min(Duration::from_millis(delay.parse().unwrap_or_default()));
    if holder.token.starts_with(NO_CLIENT) {
        store.extend(old, Duration::ZERO, fence).await?;
    } else if holder.token == delayed && store.adopt(old, placeholder.token, delay).await? {
        store.extend(placeholder, Duration::ZERO, fence).await?;
        store.release(placeholder, delay).await?;
    }
    Ok(())
}

/// The client part of a token.
fn client(token: &str) -> String {
    token.chars().take(NO_CLIENT.len()).collect()
}

fn label(label: &[u8]) -> Option<String> {
    (!label.is_empty()).then(|| String::from_utf8_lossy(label).into_owned())
}
