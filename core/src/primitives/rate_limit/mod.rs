//! A rate limit that clients in many processes share: so many tokens in a time, with bursts.
//!
//! Each decision is one script, by the server's clock. `bucket.lua` is the generic cell rate algorithm (ITU-T I.371), and `window.lua` is
//! the log of a strict limit. Both count the tokens of clients that give different limits for one name. A full limit has no keys.

mod accounts;
mod batch;
mod local_state;
mod request;
mod reservations;
mod wait;

use crate::backend::keys;
use crate::error::{Error, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::options::{MAX_DURATION, Wait, check_duration};
use crate::primitives::rate_limit::accounts::Account;
use crate::primitives::rate_limit::local_state::LocalState;
use crate::quorum::ballot;
use crate::runtime;
use request::Asked;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The rate of a token bucket: `limit` tokens every `per`. These two fields are required.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rate {
    /// The number of tokens refilled per period. With 0, every request is denied.
    pub limit: u64,
    /// The period. Tokens are refilled evenly over it.
    pub per: Duration,
    /// The bucket's capacity: how many tokens can be taken together after an idle time. Default: `limit`.
    ///
    /// The first period after an idle time can therefore grant up to `burst + limit` tokens. For at most `limit` in any
    /// period, use [`RateLimit::strict`].
    pub burst: Option<u64>,
    /// The maximum number of tokens that a client fetches in one call. It serves later calls from the remainder,
    /// without a network call. Default: 1.
    ///
    /// Fetched tokens count as used, so the total never exceeds the limit. However, each client may use up to `batch -
    /// 1` of them later, on top of a burst. They are lost when the client ends.
    pub batch: Option<u64>,
}

/// The largest number of tokens: a limit, a burst, or one take.
const MOST: u64 = 1 << 32;
/// More limits are not asked in one step.
const MOST_TOGETHER: usize = 100;

/// The result of a rate limit check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "an unchecked decision limits nothing"]
pub struct Decision {
    /// Whether the tokens were taken. If false, none were.
    pub allowed: bool,
    /// The number of tokens available now.
    pub remaining: u64,
    /// The time until the requested tokens are available, if nobody else takes any. Zero if allowed, and one period for
    /// a limit of 0.
    pub retry_after: Duration,
    /// The time until the bucket is full again, if nobody takes any tokens.
    pub full_after: Duration,
    /// The configured limit. For [combined limits](RateLimit::plus), that of the one with the fewest tokens left.
    pub limit: u64,
}

/// A distributed rate limiter. Created by [`Client::rate_limit`](crate::Client::rate_limit); cheap to clone.
///
/// Clients may use different [`Rate`]s for one name, as happens during a deploy. Each applies its own rate to the
/// tokens taken by all, so together they get at most the highest rate and the largest burst. Reservations made under
/// another rate keep their times.
#[derive(Clone)]
pub struct RateLimit {
    client: ClientHandle,
    name: String,
    /// One, or several that are asked together.
    parts: Vec<Part>,
}

/// One limit.
#[derive(Debug, Clone)]
struct Part {
    key: String,
    rate: Rate,
    strict: bool,
    /// How many of its tokens one of a take is.
    each: u64,
    /// What this handle and its clones have taken, if the limit is strict.
    taken: Arc<Account>,
}

impl ClientHandle {
    pub(crate) fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.needs_redis("a rate limit")?;
        let name = name.into();
        let key = keys::side(&name, self.settings(), "rate")?;
        check_tokens("limit", rate.limit)?;
        if let Some(burst) = rate.burst.filter(|burst| !(1..=MOST).contains(burst)) {
            return Err(Error::invalid("burst", burst, "must be from 1 to 2^32"));
        }
        check_duration("per", rate.per)?;
        if rate.per < Duration::from_millis(1) {
            return Err(Error::invalid("per", format_args!("{:?}", rate.per), "must be at least 1 ms"));
        }
        let burst = burst(&rate);
        if rate.per.as_secs_f64() / rate.limit.max(1) as f64 * burst as f64 > MAX_DURATION.as_secs_f64() {
            return Err(Error::invalid("burst", burst, "would take more than a year to refill"));
        }
        if let Some(batch) = rate.batch
            && !(1..=burst.max(1)).contains(&batch)
        {
            return Err(Error::invalid("batch", batch, format_args!("must be from 1 to the burst of {burst}")));
        }
        let batch = rate.batch.filter(|batch| *batch > 1);
        let part = Part { key, rate: Rate { batch, ..rate }, strict: false, each: 1, taken: Arc::default() };
        Ok(RateLimit { client: self.clone(), name, parts: vec![part] })
    }
}

impl RateLimit {
    /// Returns a sliding-window version of this limit, which grants at most `limit` tokens in any interval of length
    /// `per`.
    ///
    /// All of them can be taken together, and then none are available for `per`. Tokens taken from the non-strict limit
    /// of the same name are not counted.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the limit has a `burst` or a `batch`, or is a combined limit.
    pub fn strict(&self) -> Result<RateLimit> {
        let [Part { rate, .. }] = &self.parts[..] else {
            return Err(Error::invalid("strict", true, "must be set on each limit before the limits are combined"));
        };
        for (parameter, given) in [("burst", rate.burst), ("batch", rate.batch)] {
            if let Some(given) = given {
                return Err(Error::invalid(parameter, given, "cannot be used with a strict limit"));
            }
        }
        let key = keys::side(&self.name, self.client.settings(), "rate:queue")?;
        let part = Part { key, rate: *rate, strict: true, each: 1, taken: Arc::default() };
        Ok(RateLimit { parts: vec![part], ..self.clone() })
    }

    /// Combines two limits, whose tokens are then taken atomically: all or none. Each token of this limit costs `each`
    /// tokens of `other`.
    ///
    /// A combined limit does not use batches. Its [`RateLimit::acquire`] makes no reservation, because a caller waiting
    /// for one limit would block others from the remaining ones.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `other` belongs to another client or is already included, `each`
    ///   exceeds its capacity, or there would be over 100 limits.
    pub fn plus(&self, other: &RateLimit, each: u64) -> Result<RateLimit> {
        let refuse = |why: &str| Err(Error::invalid("other", format_args!("{:?}", other.name), why));
        if !self.client.is(&other.client) {
            return refuse("belongs to another client");
        }
        if other.parts.iter().any(|part| self.parts.iter().any(|own| own.key == part.key)) {
            return refuse("is already part of this combined limit");
        }
        if self.parts.len() + other.parts.len() > MOST_TOGETHER {
            return refuse("at most 100 limits can be combined");
        }
        check_tokens("each", each)?;
        if let Some(part) =
            other.parts.iter().find(|part| part.rate.limit > 0 && each.saturating_mul(part.each) > burst(&part.rate))
        {
            let most = burst(&part.rate) / part.each.max(1);
            return Err(Error::invalid(
                "each",
                each,
                format_args!("exceeds the capacity of {:?}, which is {most}", other.name),
            ));
        }
        let added = other.parts.iter().map(|part| Part { each: part.each.saturating_mul(each), ..part.clone() });
        let mut parts: Vec<_> = self.parts.iter().cloned().chain(added).collect();
        parts.iter_mut().for_each(|part| part.rate.batch = None);
        Ok(RateLimit { parts, ..self.clone() })
    }

    /// Takes `n` tokens if they are available, without waiting. A request for 0 tokens is always allowed.
    ///
    /// This sends one command per server, or none if a [batch](Rate::batch) covers it. On a quorum, the majority
    /// decides, and tokens taken on a minority are lost. Clients that reach different majorities can together get more
    /// than the limit, but less than twice as much.
    ///
    /// # Errors
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. The tokens may have
    ///   been taken.
    /// - [`Refused`](crate::ErrorKind::Refused): the servers rejected the request permanently.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `n` exceeds the limit's capacity.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the tokens may have been taken.
    pub async fn take(&self, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_local(n) {
            return Ok(decision);
        }
        self.check(n)?;
        self.run(move |me, shared| async move { me.decide(&shared, n).await }).await
    }

    /// Takes `n` tokens from this client's current [batch](Rate::batch), without a network call or a wait.
    ///
    /// Returns `None` if the batch has too few left; call [`RateLimit::take`] then.
    pub fn take_local(&self, n: u64) -> Option<Decision> {
        let [Part { key, rate, .. }] = &self.parts[..] else { return None };
        rate.batch.filter(|_| n > 0)?;
        let shared = self.client.shared().ok()?;
        let batch = shared.rate_limit_state.get::<LocalState>().batches.take(key, n)?;
        let full_after = batch.full.since(shared.clock.now());
        let remaining = (batch.left + there(rate, full_after)).min(burst(rate));
        Some(Decision { allowed: true, remaining, retry_after: Duration::ZERO, full_after, limit: rate.limit })
    }

    /// Waits until `n` tokens are available, and takes them. Callers in all processes are served in FIFO order.
    ///
    /// The tokens are reserved immediately, and the call sleeps until they are due. It retries through outages.
    ///
    /// # Errors
    /// As for [`RateLimit::take`], except:
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) is returned only when `wait` expires or, without a timeout,
    ///   after an outage as long as the client's TTL.
    /// - [`Busy`](crate::ErrorKind::Busy): the tokens would not be available before `wait` expires. This is returned
    ///   immediately, and nothing is taken.
    ///
    /// # Cancel safety
    /// Dropping the future returns the reservation in the background. After several waits in the middle of the queue
    /// were cancelled, new calls take their places, ahead of earlier calls. No wait ends later than its reserved time.
    pub async fn acquire(&self, n: u64, wait: impl Into<Wait>) -> Result<Decision> {
        self.check(n)?;
        let wait = wait.into();
        if let Wait::For(limit) = wait {
            check_duration("wait", limit)?;
        }
        let wait = |me: RateLimit, shared: Arc<ClientState>| {
            let since = me.client.since(&shared);
            async move { shared.unless_ended(&since, me.wait(&shared, n, wait)).await }
        };
        self.run(wait).await
    }

    /// Returns `n` tokens that were taken but not used. Call it promptly, because tokens also refill over time.
    ///
    /// With a strict limit, waiters keep their reserved times, and only tokens that this handle took are returned. The
    /// call does nothing if the handle has kept any token for over a period, because those may be the ones being
    /// returned. So create a handle for each request that may return tokens. A handle that has taken none stands for
    /// the whole client.
    ///
    /// # Errors
    /// As for [`RateLimit::take`]. Unavailable is also returned if no majority of the servers confirmed it.
    ///
    /// # Cancel safety
    /// If the future is dropped, the tokens may have been returned.
    pub async fn give_back(&self, n: u64) -> Result<()> {
        self.check(n)?;
        self.run(move |me, shared| async move {
            if me.parts.iter().any(|part| part.rate.limit == 0) {
                return Ok(());
            }
            let (strict, parts): (Vec<_>, _) = me.parts.iter().cloned().partition(|part| part.strict);
            let buckets = RateLimit { parts, ..me };
            buckets.put_back(&shared, n, |_| Some(0)).await?;
            for part in &buckets.parts {
                shared.rate_limit_state.get::<LocalState>().reserved.move_all_up(&part.key, part.time(n));
            }
            // A strict limit's waiters wait for particular tokens, which need not be these, so they do not move up.
            for part in strict {
                let tokens = n * part.each;
                let alone = RateLimit { parts: vec![Part { each: 1, ..part }], ..buckets.clone() };
                alone.give_back_strictly(&shared, tokens).await?;
            }
            Ok(())
        })
        .await
    }

    /// Returns the decision that [`RateLimit::take`] would make for one token, and the number available. It never
    /// writes.
    ///
    /// # Errors
    /// As for [`RateLimit::take`].
    pub async fn peek(&self) -> Result<Decision> {
        let look = |me: RateLimit, shared: Arc<ClientState>| async move {
            let said = me.ask(&shared, 1, 0, Duration::ZERO).await?.said;
            let left = match &me.parts[..] {
                [Part { key, rate: Rate { batch: Some(_), .. }, .. }] => {
                    shared.rate_limit_state.get::<LocalState>().batches.left(key)
                }
                _ => 0,
            };
            Ok(match left {
                0 => said,
                _ => Decision { allowed: true, retry_after: Duration::ZERO, ..me.with_batch(said, left) },
            })
        };
        self.run(look).await
    }

    /// Refills the limit for all clients. This client discards the rest of its [batch](Rate::batch); other clients keep
    /// theirs.
    ///
    /// # Errors
    /// As for [`RateLimit::take`]. Unavailable is also returned if no majority of the servers confirmed it.
    pub async fn reset(&self) -> Result<()> {
        let fill = |me: RateLimit, shared: Arc<ClientState>| async move {
            for part in &me.parts {
                shared.rate_limit_state.get::<LocalState>().batches.clear(&part.key);
                for key in [&part.key, &part.notes_key()] {
                    ballot::delete(&shared, key, "reset").await?;
                }
            }
            Ok(())
        };
        self.run(fill).await
    }

    /// Returns the limit's name, or the first name of a combined limit.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns up to `n` tokens of a single strict limit, if they are certain to be in its window.
    async fn give_back_strictly(&self, shared: &ClientState, n: u64) -> Result<()> {
        let Part { key, rate, taken, .. } = &self.parts[0];
        let of_client = shared.rate_limit_state.get::<LocalState>().taken.remove(key, rate.per, n);
        match taken.remove(n).or(of_client) {
            // The servers check the age too, because the call may be delayed.
            Some((n, oldest)) if shared.clock.now().since(oldest.moment) < rate.per => {
                self.put_back(shared, n, |server| oldest.times[server].get().map(|time| -time)).await
            }
            _ => Ok(()),
        }
    }

    fn check(&self, n: u64) -> Result<()> {
        check_tokens("n", n)?;
        for Part { rate, each, .. } in self.parts.iter().filter(|part| part.rate.limit > 0 && part.each > 0) {
            let most = burst(rate) / each;
            if n > most {
                return Err(Error::invalid("n", n, format_args!("exceeds the limit's capacity of {most}")));
            }
        }
        Ok(())
    }

    /// Runs `work` on the runtime, and names the limit in its error.
    async fn run<T, F>(&self, work: impl FnOnce(RateLimit, Arc<ClientState>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.client.run(&self.name, |shared| work(self.clone(), shared)).await
    }

    async fn decide(&self, shared: &Arc<ClientState>, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_local(n) {
            return Ok(decision);
        }
        if let Some(batch) = self.batch().filter(|_| n > 0)
            && let Some(left) =
                shared.rate_limit_state.get::<LocalState>().batches.next(&self.parts[0].key, n, shared.clock.now())
        {
            // To the end, even if the caller goes away: the others are to have the rest.
            let (me, shared) = (self.clone(), shared.clone());
            return runtime::run_to_end(Box::pin(async move { me.fetch(&shared, n, left, batch).await })).await;
        }
        let said = self.ask(shared, n, n, Duration::ZERO).await?.said;
        // They may be left of what another call has fetched meanwhile.
        let local = if said.allowed { None } else { self.take_local(n) };
        Ok(local.unwrap_or(said))
    }

    fn batch(&self) -> Option<u64> {
        self.parts[0].rate.batch
    }

    /// Takes a batch, and `n` of it and of what was `left` before.
    async fn fetch(&self, shared: &ClientState, n: u64, left: u64, batch: u64) -> Result<Decision> {
        let (began, need) = (shared.clock.now(), n - left);
        let asked = self.ask(shared, need, need.max(batch), Duration::ZERO).await;
        let (left, full) = match &asked {
            Ok(Asked { taken, said, .. }) if said.allowed => {
                (taken.saturating_sub(need), Some(began + said.full_after))
            }
            Ok(Asked { said, .. }) => (left, Some(began + said.full_after)),
            Err(_) => (left, None),
        };
        shared.rate_limit_state.get::<LocalState>().batches.put(&self.parts[0].key, left, full);
        asked.map(|Asked { said, .. }| self.with_batch(said, left))
    }

    /// Adds the tokens that are `left` of this client's batch to the servers' decision.
    fn with_batch(&self, said: Decision, left: u64) -> Decision {
        Decision { remaining: said.remaining.saturating_add(left).min(burst(&self.parts[0].rate)), ..said }
    }
}

impl Part {
    /// The second key, which earlier versions do not read. No name may end so that this would be its key.
    fn notes_key(&self) -> String {
        [&self.key, ":label"].concat()
    }

    /// How long `n` of its tokens take to come back, in quarters of a microsecond.
    fn time(&self, n: u64) -> i64 {
        let one = self.rate.per.as_micros() as f64 * 4.0 / self.rate.limit.max(1) as f64;
        (one * n as f64 * self.each as f64).round() as i64
    }
}

fn burst(rate: &Rate) -> u64 {
    rate.burst.unwrap_or(rate.limit)
}

/// How many tokens the servers have that will have all of them after this time.
fn there(rate: &Rate, full_after: Duration) -> u64 {
    let used = (full_after.as_micros() * u128::from(rate.limit)).div_ceil(rate.per.as_micros());
    burst(rate).saturating_sub(used as u64)
}

fn check_tokens(parameter: &str, tokens: u64) -> Result<()> {
    if tokens > MOST {
        return Err(Error::invalid(parameter, tokens, "must be at most 2^32"));
    }
    Ok(())
}

impl fmt::Debug for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rates: Vec<_> = self.parts.iter().map(|part| &part.rate).collect();
        f.debug_struct("RateLimit").field("name", &self.name).field("rates", &rates).finish_non_exhaustive()
    }
}
