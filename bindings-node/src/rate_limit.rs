//! Rate limits. Each method that does I/O starts a call that is settled through the port.

use crate::client_numbers::numbered;
use crate::error::{Failure, or_failure};
use crate::options::wait;
use crate::port::{Attempt, Port};
use crate::results::{Form, Outcome, Results};
use napi::Env;
use napi::bindgen_prelude::{ClassInstance, Either, Null};
use napi_derive::napi;
use quorlock::{Rate, Result, Unit, Wait, duration};
use std::time::Duration;

/// The caller's rate: `limit` tokens every `per` milliseconds.
#[napi(object)]
pub struct RateOptions {
    pub limit: f64,
    pub per: f64,
    pub burst: Option<f64>,
    pub batch: Option<f64>,
    pub strict: Option<bool>,
}

/// A limiter's decision. Durations are in milliseconds.
#[napi(object)]
pub struct Decision {
    pub allowed: bool,
    pub remaining: f64,
    pub retry_after: f64,
    pub full_after: f64,
    pub limit: f64,
}

impl From<quorlock::Decision> for Decision {
    fn from(decision: quorlock::Decision) -> Decision {
        // Round up, because a caller that retries too early is refused.
        let ms = |time: Duration| time.as_nanos().div_ceil(1_000_000) as f64;
        Decision {
            allowed: decision.allowed,
            remaining: decision.remaining as f64,
            retry_after: ms(decision.retry_after),
            full_after: ms(decision.full_after),
            limit: decision.limit as f64,
        }
    }
}

impl Outcome for Decision {
    fn append_to(self, results: &mut Results, env: &Env) -> napi::Result<()> {
        let Decision { allowed, remaining, retry_after, full_after, limit } = self;
        results.append(env, Form::Decision, [allowed.into(), remaining, retry_after, full_after, limit])
    }
}

fn limiter(client: &quorlock::Client, name: String, rate: RateOptions) -> Result<quorlock::RateLimit> {
    let RateOptions { limit, per, burst, batch, strict } = rate;
    let rate = Rate {
        limit: limit as u64,
        per: duration("per", per, Unit::Milliseconds)?,
        burst: burst.map(|burst| burst as u64),
        batch: batch.map(|batch| batch as u64),
    };
    let limiter = client.rate_limit(name, rate)?;
    if strict == Some(true) { limiter.strict() } else { Ok(limiter) }
}

/// Returns the failure if [`take`] would refuse this limit.
#[napi(catch_unwind)]
pub fn check_rate_limit(client: u32, name: String, limit: f64, per: f64, burst: Option<f64>) -> Option<Failure> {
    let rate = RateOptions { limit, per, burst, batch: None, strict: None };
    limiter(&numbered(client).0, name, rate).err().map(Into::into)
}

/// Like [`RateLimit::take`], for a limit that is passed by value. Programs create a user's limit for each request.
#[napi(catch_unwind)]
pub fn take(client: u32, call: f64, n: f64, name: String, limit: f64, per: f64, burst: Option<f64>) {
    let (client, port) = numbered(client);
    let limiter = limiter(&client, name, RateOptions { limit, per, burst, batch: None, strict: None });
    port.run_as(call, async move { limiter?.take(n as u64).await }, Decision::from);
}

/// The handle of a core limiter.
#[napi]
pub struct RateLimit {
    limiter: quorlock::RateLimit,
    port: Port,
}

impl RateLimit {
    pub fn new(client: &quorlock::Client, port: Port, name: String, rate: RateOptions) -> Result<RateLimit> {
        Ok(RateLimit { limiter: limiter(client, name, rate)?, port })
    }
}

#[napi]
impl RateLimit {
    /// Combines this limit with another, without I/O.
    #[napi(catch_unwind)]
    pub fn plus(&self, other: ClassInstance<'_, RateLimit>, each: f64) -> Either<RateLimit, Failure> {
        let both = self.limiter.plus(&other.limiter, each as u64);
        or_failure(both.map(|limiter| RateLimit { limiter, port: self.port.clone() }))
    }

    /// Takes tokens that are left over from the last batch.
    #[napi(catch_unwind)]
    pub fn take_local(&self, n: f64) -> Option<Decision> {
        self.limiter.take_local(n as u64).map(Into::into)
    }

    /// Starts taking tokens without waiting.
    #[napi(catch_unwind)]
    pub fn take(&self, call: f64, n: f64) {
        let limiter = self.limiter.clone();
        self.port.run_as(call, async move { limiter.take(n as u64).await }, Decision::from);
    }

    /// Starts waiting for tokens. If it is `abortable`, the returned handle can cancel it.
    #[napi(catch_unwind)]
    pub fn acquire(&self, call: f64, abortable: bool, n: f64, timeout: Option<f64>) -> Option<Attempt> {
        let (limiter, wait) = (self.limiter.clone(), wait(timeout));
        let acquire = async move { limiter.acquire(n as u64, wait?.unwrap_or(Wait::Forever)).await };
        let attempt = self.port.run_as(call, acquire, Decision::from);
        abortable.then_some(attempt)
    }

    /// Starts returning unused tokens.
    #[napi(catch_unwind)]
    pub fn give_back(&self, call: f64, n: f64) {
        let limiter = self.limiter.clone();
        self.port.run(call, async move { limiter.give_back(n as u64).await }, |()| Null);
    }

    /// Starts reading the state without taking a token.
    #[napi(catch_unwind)]
    pub fn peek(&self, call: f64) {
        let limiter = self.limiter.clone();
        self.port.run_as(call, async move { limiter.peek().await }, Decision::from);
    }

    /// Starts refilling the limit completely.
    #[napi(catch_unwind)]
    pub fn reset(&self, call: f64) {
        let limiter = self.limiter.clone();
        self.port.run(call, async move { limiter.reset().await }, |()| Null);
    }
}
