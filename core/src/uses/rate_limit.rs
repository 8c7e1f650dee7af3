//! A rate limit that clients in many processes share: so many tokens in a time, with bursts.
//!
//! The generic cell rate algorithm (ITU-T I.371; as a limiter of requests: brandur.org/rate-limiting): one number a key, when all tokens will
//! be there again; one script a decision, by the server's clock. A full bucket is no key at all. Further digits of the number say when it was
//! written and by which limit: so a clock that was set back and a limit that was replaced are noticed, and earlier versions read the number all
//! the same.
//!
//! `acquire` moves the number ahead by what it needs and sleeps until that time: others are refused meanwhile, whatever they need, and so the
//! order holds. What is cancelled is passed on to the next waits of the same client, and the last time is given back.

use crate::client::Client;
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::locking::keys;
use crate::locking::shared::Shared;
use crate::options::{MAX_DURATION, Wait, check_duration};
use crate::process::events;
use crate::process::runtime;
use crate::quorum::ballot::{self, Ballot};
use crate::quorum::persist::Persistence;
use crate::quorum::reserved::{Place, Spot};
use crate::quorum::votes::{Verdict, majority};
use crate::servers::answer::Reply;
use crate::servers::script::{Call, RATE, RATE_SEVERAL};
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How many tokens there are in a time. `limit` and `per` must be given.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rate {
    /// So many tokens come back … With 0 there are none, and every take is refused.
    pub limit: u64,
    /// … in this time, evenly.
    pub per: Duration,
    /// So many can be taken at once after a rest: `limit` if not given. So in the first `per` after a rest up to `burst + limit` are
    /// given: for at most `limit` in any such time see [`RateLimit::strict`].
    pub burst: Option<u64>,
    /// A client takes up to so many from the servers in one call, and decides its next calls by what it has left, without a
    /// command: 1 if not given.
    ///
    /// What it has left counts as used, so never more are used than the limit allows; but each client may use up to
    /// `batch - 1` of them later, beside a burst. They are lost when the client ends.
    pub batch: Option<u64>,
}

/// The largest number of tokens: a limit, a burst, or one take.
const MOST: u64 = 1 << 32;
/// More limits are not asked in one step.
const MOST_TOGETHER: usize = 100;

/// What a limiter says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "an unchecked decision limits nothing"]
pub struct Decision {
    /// Whether the tokens were taken. Otherwise none was.
    pub allowed: bool,
    /// How many could be taken now.
    pub remaining: u64,
    /// If not allowed: when so many will be there, if nobody takes others. Zero if allowed. Of a limit of 0, one period.
    pub retry_after: Duration,
    /// When all will be there again, if nobody takes any.
    pub full_after: Duration,
    /// The limit that was asked; of [several](RateLimit::plus) that which has the fewest left.
    pub limit: u64,
}

/// A rate limit by its name: [`Client::rate_limit`]. Cheap to clone. Everybody who uses the name should give the same
/// [`Rate`]: each decides by its own.
#[derive(Clone)]
pub struct RateLimit {
    client: Client,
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
}

impl Client {
    /// Names a rate limit. Sends nothing yet.
    ///
    /// # Errors
    /// Invalid: a wrong name; a `limit` over 2^32; a `burst` of 0 or over 2^32; a `per` below 1 ms or over a year; a burst that takes
    /// longer than a year to come back; a `batch` of 0 or over the burst.
    pub fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.needs_redis("a rate limit")?;
        let name = name.into();
        let key = keys::side(&name, self.settings(), "rate")?;
        check_tokens("limit", rate.limit)?;
        if let Some(burst) = rate.burst.filter(|burst| !(1..=MOST).contains(burst)) {
            return Err(Error::invalid("burst", burst, "is not from 1 to 2^32"));
        }
        check_duration("per", rate.per)?;
        if rate.per < Duration::from_millis(1) {
            return Err(Error::invalid("per", format_args!("{:?}", rate.per), "must be at least 1 ms"));
        }
        let burst = burst(&rate);
        if rate.per.as_secs_f64() / rate.limit.max(1) as f64 * burst as f64 > MAX_DURATION.as_secs_f64() {
            return Err(Error::invalid("burst", burst, "takes longer than a year to come back"));
        }
        if let Some(batch) = rate.batch
            && !(1..=burst.max(1)).contains(&batch)
        {
            return Err(Error::invalid("batch", batch, format_args!("is not from 1 to the burst of {burst}")));
        }
        let batch = rate.batch.filter(|batch| *batch > 1);
        let part = Part { key, rate: Rate { batch, ..rate }, strict: false, each: 1 };
        Ok(RateLimit { client: self.clone(), name, parts: vec![part] })
    }
}

impl RateLimit {
    /// The same limit, read strictly: in no time of the length `per`, wherever it begins, are more than `limit` tokens given. All of
    /// them can be taken at once; then there are none for `per`. It does not count what is taken from the limit that is not strict.
    ///
    /// # Errors
    /// Invalid: it has a `burst` or a `batch`, or is of several.
    pub fn strict(&self) -> Result<RateLimit> {
        let [Part { rate, .. }] = &self.parts[..] else {
            return Err(Error::invalid("strict", true, "is said of each limit, before they are put together"));
        };
        for (parameter, given) in [("burst", rate.burst), ("batch", rate.batch)] {
            if let Some(given) = given {
                return Err(Error::invalid(parameter, given, "does not go with a strict limit"));
            }
        }
        let key = keys::side(&self.name, self.client.settings(), "rate:queue")?;
        let part = Part { key, rate: *rate, strict: true, each: 1 };
        Ok(RateLimit { parts: vec![part], ..self.clone() })
    }

    /// Both limits as one: their tokens are taken in one step, all or none. For one token of this limit `each` are taken of the
    /// other. A batch is not used, and [`RateLimit::acquire`] reserves nothing: who waits for one limit would keep others from the
    /// rest.
    ///
    /// # Errors
    /// Invalid: the other is of another client, or is in it already; over 100 limits.
    pub fn plus(&self, other: &RateLimit, each: u64) -> Result<RateLimit> {
        let refuse = |why: &str| Err(Error::invalid("other", format_args!("{:?}", other.name), why));
        if !self.client.is(&other.client) {
            return refuse("is a limit of another client");
        }
        if other.parts.iter().any(|part| self.parts.iter().any(|own| own.key == part.key)) {
            return refuse("is in it already");
        }
        if self.parts.len() + other.parts.len() > MOST_TOGETHER {
            return refuse("is one more than 100 limits");
        }
        check_tokens("each", each)?;
        if let Some(part) =
            other.parts.iter().find(|part| part.rate.limit > 0 && each.saturating_mul(part.each) > burst(&part.rate))
        {
            let most = burst(&part.rate) / part.each.max(1);
            return Err(Error::invalid(
                "each",
                each,
                format_args!("is more than {:?} can ever have: {most}", other.name),
            ));
        }
        let added = other.parts.iter().map(|part| Part { each: part.each.saturating_mul(each), ..part.clone() });
        let mut parts: Vec<_> = self.parts.iter().cloned().chain(added).collect();
        parts.iter_mut().for_each(|part| part.rate.batch = None);
        Ok(RateLimit { parts, ..self.clone() })
    }

    /// Takes `n` tokens if so many are there; 0 are always there. One command a server, or none: see [`Rate::batch`]. On a quorum a
    /// majority decides; what a minority has taken is lost, and clients that reach different majorities get more than the limit, under
    /// twice as many.
    ///
    /// # Errors
    /// Unavailable: too few servers answered usefully; tokens may be gone all the same. Refused: they said no for good.
    /// Invalid: `n` is more than can ever be there. Closed.
    ///
    /// # Cancel safety
    /// A dropped future may have taken the tokens.
    pub async fn take(&self, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_local(n) {
            return Ok(decision);
        }
        self.check(n)?;
        self.run(move |me, shared| async move { me.decide(&shared, n).await }).await
    }

    /// Takes `n` tokens if this client has so many left of its last [batch](Rate::batch): without a command or a wait. If it
    /// gives `None`, ask with [`RateLimit::take`].
    pub fn take_local(&self, n: u64) -> Option<Decision> {
        let [Part { key, rate, .. }] = &self.parts[..] else { return None };
        rate.batch.filter(|_| n > 0)?;
        let shared = self.client.shared().ok()?;
        let batch = shared.batches.take(key, n)?;
        let full_after = batch.full.since(shared.clock.now());
        let remaining = batch.left + there(rate, full_after);
        Some(Decision { allowed: true, remaining, retry_after: Duration::ZERO, full_after, limit: rate.limit })
    }

    /// Takes `n` tokens as soon as so many are there, in order of arrival, among all processes: they are reserved at once, and it
    /// sleeps until their time has come. Through outages it tries on.
    ///
    /// # Errors
    /// As [`RateLimit::take`]; Unavailable only when `wait` is over, or, without a limit, after an outage of one TTL (the client's).
    /// Busy: they will not be there before `wait` is over; told at once, and nothing was taken.
    ///
    /// # Cancel safety
    /// What was reserved is given back in the background.
    pub async fn acquire(&self, n: u64, wait: impl Into<Wait>) -> Result<Decision> {
        self.check(n)?;
        let wait = wait.into();
        if let Wait::For(limit) = wait {
            check_duration("wait", limit)?;
        }
        let wait = |me: RateLimit, shared: Arc<Shared>| {
            let since = me.client.since(&shared);
            async move { shared.unless_ended(&since, me.wait(&shared, n, wait)).await }
        };
        self.run(wait).await
    }

    /// Gives back `n` tokens that were taken and not used. Soon: with time they come back by themselves.
    ///
    /// # Errors
    /// As [`RateLimit::take`]; Unavailable also if fewer than a majority of the servers have confirmed it.
    ///
    /// # Cancel safety
    /// A dropped future may have given them back.
    pub async fn give_back(&self, n: u64) -> Result<()> {
        self.check(n)?;
        self.run(move |me, shared| async move {
            me.put_back(&shared, n, |_| 0).await?;
            for part in &me.parts {
                shared.reserved.move_all_up(&part.key, part.time(n));
            }
            Ok(())
        })
        .await
    }

    /// What [`RateLimit::take`] of one token would say, and how many there are. Takes none.
    ///
    /// # Errors
    /// As [`RateLimit::take`].
    pub async fn peek(&self) -> Result<Decision> {
        let look = |me: RateLimit, shared: Arc<Shared>| async move {
            let said = me.ask(&shared, 1, 0, Duration::ZERO).await?.said;
            let left = match &me.parts[..] {
                [Part { key, rate: Rate { batch: Some(_), .. }, .. }] => shared.batches.left(key),
                _ => 0,
            };
            Ok(match left {
                0 => said,
                _ => Decision { allowed: true, remaining: said.remaining + left, retry_after: Duration::ZERO, ..said },
            })
        };
        self.run(look).await
    }

    /// Fills it up, for everybody. What this client has left of a [batch](Rate::batch) is given up; others keep theirs.
    ///
    /// # Errors
    /// As [`RateLimit::take`]; Unavailable also if fewer than a majority of the servers have confirmed it.
    pub async fn reset(&self) -> Result<()> {
        let fill = |me: RateLimit, shared: Arc<Shared>| async move {
            for part in &me.parts {
                shared.batches.clear(&part.key);
                ballot::delete(&shared, &part.key, "reset a rate limit").await?;
            }
            Ok(())
        };
        self.run(fill).await
    }

    /// The name; of several the first.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn check(&self, n: u64) -> Result<()> {
        check_tokens("n", n)?;
        for Part { rate, each, .. } in self.parts.iter().filter(|part| part.rate.limit > 0 && part.each > 0) {
            let most = burst(rate) / each;
            if n > most {
                return Err(Error::invalid("n", n, format_args!("is more than can ever be there: {most}")));
            }
        }
        Ok(())
    }

    /// Runs `work` on the runtime, and names the limit in its error.
    async fn run<T, F>(&self, work: impl FnOnce(RateLimit, Arc<Shared>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.client.run(&self.name, |shared| work(self.clone(), shared)).await
    }

    async fn wait(&self, shared: &Arc<Shared>, n: u64, wait: Wait) -> Result<Decision> {
        let began = shared.clock.now();
        let patience = Persistence::new(shared, wait, shared.settings.ttl());
        let busy = || {
            let message = match wait {
                Wait::For(limit) => format!("{n} tokens are not there within {} ms", limit.as_millis()),
                Wait::Forever => "a limit of 0 gives no tokens".to_owned(),
            };
            Error::new(ErrorKind::Busy, message)
                .with_effort(1, shared.clock.now().since(began))
                .with_outcome(Outcome::NotApplied)
        };
        let mut turn = shared.turns.enter(&self.parts[0].key);
        if self.batch().is_some() {
            // One of this client fetches a batch, and the others have the rest of it.
            patience.until_end(turn.come()).await.ok_or_else(busy)?;
        }
        let (reserved, said) = loop {
            let asked = patience.persist(|| self.reserve(shared, n, patience.time_left())).await?;
            let said = asked.1;
            if said.allowed {
                break asked;
            }
            if said.limit == 0 || said.retry_after > patience.time_left() {
                return Err(busy());
            }
            // Not reserved, see `RateLimit::plus`.
            shared.process.punctual.sleep_until(Instant::now() + said.retry_after).await;
        };
        if let Some(reserved) = reserved {
            reserved.spot.come(shared.process).await;
            reserved.used();
        }
        let full_after = said.full_after.saturating_sub(said.retry_after);
        Ok(Decision { retry_after: Duration::ZERO, full_after, ..said })
    }

    /// Takes `n` tokens that are there, or will be there within `patience`: then `retry_after` says when.
    async fn reserve(&self, shared: &Arc<Shared>, n: u64, patience: Duration) -> Result<(Option<Reserved>, Decision)> {
        if self.batch().is_some() {
            let said = self.decide(shared, n).await?;
            if said.allowed {
                return Ok((None, said));
            }
        }
        let patience = if self.parts.len() > 1 { Duration::ZERO } else { patience };
        // To the end, even if the caller goes away: only then is it known whether there is anything to give back.
        let (limit, shared) = (self.clone(), shared.clone());
        runtime::run_to_end(Box::pin(async move {
            let Asked { said, ends, .. } = limit.ask(&shared, n, n, patience).await?;
            let reserve = || {
                let (at, part) = (Instant::now() + said.retry_after, &limit.parts[0]);
                let place = Place { at, end: if let [end] = ends[..] { end } else { 0 } };
                let spot = shared.reserved.enter(&part.key, part.time(1), part.time(n), place);
                Reserved { limit, shared, n, ends, spot, unused: true }
            };
            let reserved = (said.allowed && n > 0).then(reserve);
            Ok((reserved, said))
        }))
        .await
    }

    async fn decide(&self, shared: &Arc<Shared>, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_local(n) {
            return Ok(decision);
        }
        if let Some(batch) = self.batch().filter(|_| n > 0)
            && let Some(left) = shared.batches.next(&self.parts[0].key, n, shared.clock.now())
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
    async fn fetch(&self, shared: &Shared, n: u64, left: u64, batch: u64) -> Result<Decision> {
        let (began, need) = (shared.clock.now(), n - left);
        let asked = self.ask(shared, need, need.max(batch), Duration::ZERO).await;
        let (left, full) = match &asked {
            Ok(Asked { taken, said, .. }) if said.allowed => {
                (taken.saturating_sub(need), Some(began + said.full_after))
            }
            Ok(Asked { said, .. }) => (left, Some(began + said.full_after)),
            Err(_) => (left, None),
        };
        shared.batches.put(&self.parts[0].key, left, full);
        asked.map(|Asked { said, .. }| Decision { remaining: said.remaining + left, ..said })
    }

    /// Takes as many tokens from the servers as there are, from `n` to `most`, or none if they are fewer; only looks, with
    /// a `most` of 0. With `patience` they may be there only later, when `retry_after` says.
    async fn ask(&self, shared: &Shared, n: u64, most: u64, patience: Duration) -> Result<Asked> {
        if let Some(none) = self.parts.iter().find(|part| part.rate.limit == 0 && part.each > 0) {
            let said = Decision {
                allowed: n == 0,
                remaining: 0,
                retry_after: if n == 0 { Duration::ZERO } else { none.rate.per },
                full_after: Duration::ZERO,
                limit: 0,
            };
            return Ok(Asked { taken: 0, said, ends: vec![] });
        }
        let began = shared.clock.now();
        let call = self.call(n as i64, most, patience.as_micros() as i64);
        let mut ballot = Ballot::open(shared, call, |reply| reply.code() == 1);
        let need = majority(shared.links.len());
        let allowed = match ballot.decide().await {
            Verdict::Yes => true,
            Verdict::No => false,
            // Some failed, and the others differ: no majority has the tokens.
            Verdict::Short | Verdict::Open if ballot.tally.yes + ballot.tally.no >= need => false,
            Verdict::Short | Verdict::Open => return Err(ballot.failed(shared, "decide about a rate", began)),
        };
        let end = |answer: &Option<Result<Reply, _>>| answer.as_ref()?.as_ref().ok()?.number(6);
        let ends = ballot.answers.iter().map(|answer| end(answer).unwrap_or_default()).collect();
        let answers = ballot.answers.iter().flatten().flatten();
        let which =
            answers.clone().find_map(|reply| self.parts.get(usize::try_from(reply.number(5)?).ok()?.checked_sub(1)?));
        let answers: Vec<_> = answers.map(|reply| [1, 2, 3, 4].map(|place| reply.number(place))).collect();
        let Part { rate, each, .. } = which.unwrap_or(&self.parts[0]);
        let (taken, said) = together(allowed, &answers, need, rate.limit / (*each).max(1));
        // Whatever a server says, nobody waits longer than it wants to.
        let said = if allowed { Decision { retry_after: said.retry_after.min(patience), ..said } } else { said };
        // The rest are to count it, too.
        ballot.go_on(shared);
        Ok(Asked { taken, said, ends })
    }

    /// Gives back `n` tokens on all servers. `place` tells each one which: 0 if they were taken before.
    async fn put_back(&self, shared: &Shared, n: u64, place: impl Fn(usize) -> i64) -> Result<()> {
        let began = shared.clock.now();
        if n == 0 || self.parts.iter().any(|part| part.rate.limit == 0) {
            return Ok(());
        }
        let mut ballot = Ballot::each(shared, |i| self.call(-(n as i64), 0, place(i)), |reply| reply.code() == 1);
        match ballot.decide().await {
            Verdict::Yes => {
                ballot.go_on(shared);
                Ok(())
            }
            _ => Err(ballot.failed(shared, "give tokens back", began)),
        }
    }

    fn call(&self, n: i64, most: u64, patience_us: i64) -> Call {
        let keys: Vec<_> = self.parts.iter().map(|part| part.key.as_str()).collect();
        let mut args = vec![n.to_string(), most.to_string(), patience_us.to_string()];
        for part in &self.parts {
            let Part { rate, strict, each, .. } = part;
            let per = rate.per.as_micros() as u64;
            let burst = if *strict { 0 } else { burst(rate) };
            args.extend([rate.limit, per, burst].map(|number| number.to_string()));
            args.push(mark([rate.limit, per, burst]));
            args.push(each.to_string());
        }
        let script = match &self.parts[..] {
            [Part { strict: false, .. }] => &RATE,
            _ => &RATE_SEVERAL,
        };
        Call::once(script, &keys, args.into_iter().map(String::into_bytes).collect())
    }
}

/// What the servers have said.
struct Asked {
    taken: u64,
    said: Decision,
    /// Where the tokens stand in the line of each server; 0 if it is not known.
    ends: Vec<i64>,
}

/// Tokens that were taken, perhaps ahead of their time. Dropping it gives them back.
struct Reserved {
    limit: RateLimit,
    shared: Arc<Shared>,
    n: u64,
    ends: Vec<i64>,
    spot: Arc<Spot>,
    unused: bool,
}

impl Reserved {
    /// There is nothing to give back.
    fn used(mut self) {
        self.unused = false;
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.shared.reserved.leave(&self.limit.parts[0].key, &self.spot);
        if self.unused {
            let (limit, shared, n) = (self.limit.clone(), self.shared.clone(), self.n);
            let Part { key, strict, .. } = &limit.parts[0];
            let mut ends = std::mem::take(&mut self.ends);
            if *strict {
                // It knows when they come back.
                let due = self.spot.place().at.saturating_duration_since(Instant::now());
                ends.fill(due.as_micros() as i64);
            } else if ends.len() == 1 {
                ends[0] = shared.reserved.move_up(key, &self.spot);
            }
            self.shared.process.spawn(async move {
                let _counted = shared.acquiring();
                // Where it is not known where they stood they are not the last.
                let place = |i: usize| ends[i].max(1);
                if let Err(error) = limit.put_back(&shared, n, place).await {
                    events::debug!(name = limit.name(), %error, "tokens are lost that were reserved");
                }
            });
        }
    }
}

impl Part {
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

/// Eight digits that tell one limit from another, the same in every version: FNV-1a of its numbers.
fn mark(numbers: [u64; 3]) -> String {
    let bytes = numbers.into_iter().flat_map(u64::to_le_bytes);
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    format!("{:08}", hash % 100_000_000)
}

/// What the servers that have answered say together: tokens taken; tokens left, us until so many are there, us until all
/// are.
fn together(allowed: bool, answers: &[[Option<i64>; 4]], need: usize, limit: u64) -> (u64, Decision) {
    // What a majority of them has reached: fewer may have answered, if one is enough to say no.
    let reached = |place: usize, order: fn(&u64, &u64) -> Ordering| {
        let mut figures: Vec<_> = answers.iter().map(|a| a[place].unwrap_or_default().unsigned_abs()).collect();
        figures.sort_unstable_by(order);
        figures.get(need - 1).or(figures.last()).copied().unwrap_or_default()
    };
    let tokens = |place| reached(place, |a, b| b.cmp(a));
    let us = |place| Duration::from_micros(reached(place, u64::cmp));
    (tokens(0), Decision { allowed, remaining: tokens(1), retry_after: us(2), full_after: us(3), limit })
}

fn check_tokens(parameter: &str, tokens: u64) -> Result<()> {
    if tokens > MOST {
        return Err(Error::invalid(parameter, tokens, "is over 2^32"));
    }
    Ok(())
}

impl fmt::Debug for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rates: Vec<_> = self.parts.iter().map(|part| &part.rate).collect();
        f.debug_struct("RateLimit").field("name", &self.name).field("rates", &rates).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_says_how_much_is_taken_and_left() {
        let us = Duration::from_micros;
        let three = [[3, 5, 0, 10], [1, 0, 7, 30], [4, 3, 0, 20]].map(|answer| answer.map(Some));
        let (taken, said) = together(true, &three, 2, 9);
        assert_eq!((taken, said.remaining, said.retry_after, said.full_after), (3, 3, us(0), us(20)));
        let denied = [[0, 0, 9, 30], [1, 2, 0, 10], [0, 1, 4, 20]].map(|answer| answer.map(Some));
        let (taken, said) = together(false, &denied, 2, 9);
        assert_eq!((taken, said.remaining, said.retry_after, said.full_after), (0, 1, us(4), us(20)));
        let (_, said) = together(false, &denied[2..], 2, 9);
        assert_eq!(
            (said.remaining, said.retry_after, said.full_after),
            (1, us(4), us(20)),
            "of two servers one denies"
        );
    }
}
