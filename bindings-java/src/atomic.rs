//! Atomic updates. The loops of a transaction and a replacement are in Java, because their body and their items are.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::handles;
use crate::value::{Value, list};
use quorlock::atomic::{Kind, Replacement, Transaction, TransactionOptions};
use quorlock::{Atomic, Client, Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;

type Bytes = Box<[u8]>;

impl From<quorlock::Value> for Value {
    fn from(reply: quorlock::Value) -> Value {
        match reply {
            quorlock::Value::Nil => Value::Null,
            quorlock::Value::Integer(number) => Value::Long(number),
            quorlock::Value::Bytes(bytes) => Value::Bytes(bytes),
            quorlock::Value::Array(items) => items.into(),
        }
    }
}

fn atomic(args: &mut Args) -> Result<Atomic> {
    Ok(args.object::<Client>()?.atomic())
}

fn slices<T: std::ops::Deref>(words: &[T]) -> Vec<&T::Target> {
    words.iter().map(T::deref).collect()
}

pub fn compare_and_set(args: &mut Args) -> Result<Work> {
    let (atomic, key) = (atomic(args)?, args.get::<String>("key")?);
    let (expected, value): (Option<Bytes>, Option<Bytes>) = (args.get("expected")?, args.get("value")?);
    let ttl = args.get("ttl")?;
    work(async move { atomic.compare_and_set(&key, expected.as_deref(), value.as_deref(), ttl).await })
}

/// Reads the value and the TTL with which a missing counter is created.
fn start(args: &mut Args) -> Result<Option<(i64, Option<Duration>)>> {
    let (start, ttl) = (args.get::<Option<i64>>("start")?, args.get("ttl")?);
    Ok(start.map(|start| (start, ttl)))
}

pub fn decrement(args: &mut Args) -> Result<Work> {
    let (atomic, key, n) = (atomic(args)?, args.get::<String>("key")?, args.get("n")?);
    let (floor, start) = (args.get("floor")?, start(args)?);
    work(async move {
        match start {
            Some((start, ttl)) => atomic.decrement_from(&key, n, floor, start, ttl).await,
            None => atomic.decrement_if_at_least(&key, n, floor).await,
        }
    })
}

pub fn increment(args: &mut Args) -> Result<Work> {
    let (atomic, key, n) = (atomic(args)?, args.get::<String>("key")?, args.get("n")?);
    let (ceiling, start) = (args.get("ceiling")?, start(args)?);
    work(async move {
        match start {
            Some((start, ttl)) => atomic.increment_from(&key, n, ceiling, start, ttl).await,
            None => atomic.increment_if_at_most(&key, n, ceiling).await,
        }
    })
}

pub fn transfer(args: &mut Args) -> Result<Work> {
    let (atomic, from, to) = (atomic(args)?, args.get::<String>("from")?, args.get::<String>("to")?);
    let amount = args.get("amount")?;
    work(
        async move { Ok(atomic.transfer(&from, &to, amount).await?.map(|balances| list![balances.from, balances.to])) },
    )
}

pub fn eval(args: &mut Args) -> Result<Work> {
    let (atomic, keys) = (atomic(args)?, args.get::<Vec<String>>("keys")?);
    let (script, words) = (args.get::<String>("script")?, args.get::<Vec<Bytes>>("args")?);
    work(async move { atomic.eval(&slices(&keys), &script, &slices(&words)).await })
}

pub fn fenced_get(args: &mut Args) -> Result<Work> {
    let (atomic, key, fence) = (atomic(args)?, args.get::<String>("key")?, args.get("fence")?);
    work(async move { Ok(atomic.fenced_get(&key, fence).await?.map(Value::Bytes)) })
}

pub fn fenced_set(args: &mut Args) -> Result<Work> {
    let (atomic, key, value) = (atomic(args)?, args.get::<String>("key")?, args.get::<Bytes>("value")?);
    let (fence, ttl) = (args.get("fence")?, args.get("ttl")?);
    work(async move { atomic.fenced_set(&key, &value, fence, ttl).await })
}

pub fn fenced_update(args: &mut Args) -> Result<Work> {
    let (atomic, keys, fence) = (atomic(args)?, args.get::<Vec<String>>("keys")?, args.get("fence")?);
    let (script, words) = (args.get::<String>("script")?, args.get::<Vec<Bytes>>("args")?);
    work(async move { atomic.fenced_update(&slices(&keys), fence, &script, &slices(&words)).await })
}

pub fn create_transaction(args: &mut Args) -> Result<Value> {
    let (atomic, keys) = (atomic(args)?, args.get::<Vec<String>>("keys")?);
    let options = TransactionOptions { max_attempts: args.get("maxAttempts")?, wait: args.get("waitTime")? };
    Ok(handles::insert(atomic.begin(keys, options)?))
}

/// Java frees the handle when the transaction ends, but the body may have kept its argument.
fn transaction(args: &mut Args) -> Result<Arc<Transaction>> {
    handles::get(args.get("transaction")?).ok_or_else(|| Error::new(ErrorKind::Invalid, "the transaction has ended"))
}

/// Reads a transaction and the number of an attempt, and returns the handle of that attempt's body.
fn body(args: &mut Args) -> Result<Transaction> {
    Ok(transaction(args)?.for_attempt(args.get("attempt")?))
}

/// Starts the next attempt, and returns its number.
pub fn attempt(args: &mut Args) -> Result<Work> {
    let transaction = transaction(args)?;
    work(async move { transaction.attempt().await.map(|()| transaction.attempts()) })
}

pub fn read(args: &mut Args) -> Result<Work> {
    work(body(args)?.start_read(&slices(&args.get::<Vec<Bytes>>("command")?))?)
}

pub fn queue(args: &mut Args) -> Result<()> {
    body(args)?.queue(&slices(&args.get::<Vec<Bytes>>("command")?))
}

pub fn commit(args: &mut Args) -> Result<Work> {
    let transaction = transaction(args)?;
    transaction.end_body();
    work(async move { transaction.commit().await })
}

/// Ends an attempt whose body has failed. Returns false if it must run again, because it may have read an inconsistent state.
pub fn abort(args: &mut Args) -> Result<Work> {
    let (transaction, interrupted) = (transaction(args)?, args.get::<bool>("interrupted")?);
    transaction.end_body();
    work(async move {
        if !interrupted && transaction.must_retry().await {
            return Ok(false);
        }
        transaction.discard().await;
        Ok(true)
    })
}

/// Returns the replacement's handle, and how many items to add in one call.
pub fn create_replacement(args: &mut Args) -> Result<Value> {
    let (atomic, key) = (atomic(args)?, args.get::<String>("key")?);
    let (kind, ttl) = (Kind::from_name(&args.get::<String>("kind")?)?, args.get("ttl")?);
    Ok(list![handles::insert(atomic.replace(&key, kind, ttl)?), Replacement::BATCH as u64])
}

pub fn add(args: &mut Args) -> Result<Work> {
    let (replacement, parts) = (args.object::<Replacement>()?, args.get::<Vec<Bytes>>("items")?);
    work(async move { replacement.add(parts.into_iter().map(Vec::from).collect()).await })
}

pub fn commit_replacement(args: &mut Args) -> Result<Work> {
    let replacement = args.object::<Replacement>()?;
    work(async move { replacement.commit().await })
}

pub fn discard_replacement(args: &mut Args) -> Result<Work> {
    let replacement = args.object::<Replacement>()?;
    work(async move {
        replacement.discard().await;
        Ok(())
    })
}
