//! Rate limits.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::handles;
use crate::value::{Value, list};
use quorlock::{Client, Decision, Rate, RateLimit, Result, Wait};

pub fn create(args: &mut Args) -> Result<Value> {
    let (client, name) = (args.object::<Client>()?, args.get::<String>("name")?);
    let (limit, per) = (args.get("limit")?, args.get("per")?);
    let limiter = client.rate_limit(name, Rate { limit, per, burst: args.get("burst")?, batch: args.get("batch")? })?;
    Ok(handles::insert(if args.get("strict")? { limiter.strict()? } else { limiter }))
}

pub fn plus(args: &mut Args) -> Result<Value> {
    let (limiter, other) = (args.object::<RateLimit>()?, args.object::<RateLimit>()?);
    Ok(handles::insert(limiter.plus(&other, args.get("each")?)?))
}

pub fn take_local(args: &mut Args) -> Result<Value> {
    Ok(args.object::<RateLimit>()?.take_local(args.get("n")?).into())
}

pub fn take(args: &mut Args) -> Result<Work> {
    let (limiter, n) = (args.object::<RateLimit>()?, args.get("n")?);
    work(async move { limiter.take(n).await })
}

pub fn acquire(args: &mut Args) -> Result<Work> {
    let (limiter, n, wait) = (args.object::<RateLimit>()?, args.get("n")?, args.get::<Wait>("waitTime")?);
    work(async move { limiter.acquire(n, wait).await })
}

pub fn give_back(args: &mut Args) -> Result<Work> {
    let (limiter, n) = (args.object::<RateLimit>()?, args.get("n")?);
    work(async move { limiter.give_back(n).await })
}

pub fn peek(args: &mut Args) -> Result<Work> {
    let limiter = args.object::<RateLimit>()?;
    work(async move { limiter.peek().await })
}

pub fn reset(args: &mut Args) -> Result<Work> {
    let limiter = args.object::<RateLimit>()?;
    work(async move { limiter.reset().await })
}

impl From<Decision> for Value {
    fn from(decision: Decision) -> Value {
        list![decision.allowed, decision.remaining, decision.retry_after, decision.full_after, decision.limit]
    }
}
