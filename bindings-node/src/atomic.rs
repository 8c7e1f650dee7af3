//! Atomic updates. Each method starts a call that is settled through the port.

use crate::client_numbers::numbered;
use crate::error::{Failure, or_failure};
use crate::options::{count, millis};
use crate::port::Port;
use crate::replacement::Replacement;
use crate::transaction::Transaction;
use crate::value::{Bytes, Reply, byte_strings, bytes, integer, slices};
use napi::bindgen_prelude::{BigInt, Either, Null};
use napi_derive::napi;
use quorlock::atomic::{Kind, TransactionOptions};

/// The values of both counters after a transfer.
#[napi(object)]
pub struct Balances {
    pub from: BigInt,
    pub to: BigInt,
}

/// The handle of the core's atomic updates.
#[napi]
pub struct Atomic {
    atomic: quorlock::Atomic,
    port: Port,
}

impl Atomic {
    pub fn new(atomic: quorlock::Atomic, port: Port) -> Atomic {
        Atomic { atomic, port }
    }
}

/// Starts running a script. Resolves to its result.
#[napi(catch_unwind)]
pub fn eval_script(client: u32, call: f64, keys: Vec<String>, script: String, args: Option<Vec<Bytes<'_>>>) {
    let (client, port) = numbered(client);
    let (atomic, args) = (client.atomic(), byte_strings(args.unwrap_or_default()));
    let eval = async move {
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        atomic.eval(&keys, &script, &slices(&args)).await
    };
    port.run(call, eval, Reply::from);
}

#[napi]
impl Atomic {
    /// Starts a compare-and-set. Resolves to whether the value matched.
    #[napi(catch_unwind)]
    pub fn compare_and_set(
        &self,
        call: f64,
        key: String,
        expected: Option<Bytes<'_>>,
        value: Option<Bytes<'_>>,
        ttl: Option<f64>,
    ) {
        let (atomic, ttl) = (self.atomic.clone(), millis("ttl", ttl));
        let (expected, value) = (expected.map(bytes), value.map(bytes));
        let set = async move { atomic.compare_and_set(&key, expected.as_deref(), value.as_deref(), ttl?).await };
        self.port.run(call, set, |done| done);
    }

    /// Starts decrementing a counter, which is created with `start` if it is missing. Resolves to the new value, or null.
    #[napi(catch_unwind)]
    pub fn decrement_if_at_least(
        &self,
        call: f64,
        key: String,
        n: BigInt,
        floor: BigInt,
        start: Option<BigInt>,
        ttl: Option<f64>,
    ) {
        let (atomic, n, floor) = (self.atomic.clone(), integer(&n), integer(&floor));
        let (start, ttl) = (start.as_ref().map(integer), millis("ttl", ttl));
        let decrement = async move {
            match start {
                Some(start) => atomic.decrement_from(&key, n, floor, start, ttl?).await,
                None => atomic.decrement_if_at_least(&key, n, floor).await,
            }
        };
        self.port.run(call, decrement, |left| left.map(BigInt::from));
    }

    /// Starts incrementing a counter, which is created with `start` if it is missing. Resolves to the new value, or null.
    #[napi(catch_unwind)]
    pub fn increment_if_at_most(
        &self,
        call: f64,
        key: String,
        n: BigInt,
        ceiling: BigInt,
        start: Option<BigInt>,
        ttl: Option<f64>,
    ) {
        let (atomic, n, ceiling) = (self.atomic.clone(), integer(&n), integer(&ceiling));
        let (start, ttl) = (start.as_ref().map(integer), millis("ttl", ttl));
        let increment = async move {
            match start {
                Some(start) => atomic.increment_from(&key, n, ceiling, start, ttl?).await,
                None => atomic.increment_if_at_most(&key, n, ceiling).await,
            }
        };
        self.port.run(call, increment, |value| value.map(BigInt::from));
    }

    /// Starts a transfer between two counters. Resolves to both balances, or null.
    #[napi(catch_unwind)]
    pub fn transfer(&self, call: f64, from: String, to: String, amount: BigInt) {
        let (atomic, amount) = (self.atomic.clone(), integer(&amount));
        let transfer = async move { atomic.transfer(&from, &to, amount).await };
        self.port.run(call, transfer, |balances| balances.map(|b| Balances { from: b.from.into(), to: b.to.into() }));
    }

    /// Creates a transaction, without I/O.
    #[napi(catch_unwind)]
    pub fn begin(
        &self,
        keys: Vec<String>,
        max_attempts: Option<f64>,
        wait: Option<f64>,
    ) -> Either<Transaction, Failure> {
        let max_attempts = max_attempts.map(|max| count("maxAttempts", max)).transpose();
        let options =
            max_attempts.and_then(|max_attempts| Ok(TransactionOptions { max_attempts, wait: millis("wait", wait)? }));
        let begun = options.and_then(|options| self.atomic.begin(keys, options));
        or_failure(begun.map(|transaction| Transaction::new(transaction, self.port.clone())))
    }

    /// Creates a replacement, without I/O.
    #[napi(catch_unwind)]
    pub fn replace(&self, key: String, kind: String, ttl: Option<f64>) -> Either<Replacement, Failure> {
        let begun = millis("ttl", ttl).and_then(|ttl| self.atomic.replace(&key, Kind::from_name(&kind)?, ttl));
        or_failure(begun.map(|replacement| Replacement::new(replacement, self.port.clone())))
    }

    /// Starts reading a string and recording the fence. Resolves to its bytes, or null.
    #[napi(catch_unwind)]
    pub fn fenced_get(&self, call: f64, key: String, fence: f64) {
        let atomic = self.atomic.clone();
        let get = async move { atomic.fenced_get(&key, fence as u64).await };
        self.port.run(call, get, |bytes| bytes.map(|bytes| Reply::from(quorlock::Value::Bytes(bytes))));
    }

    /// Starts setting a value unless a larger fence was seen.
    #[napi(catch_unwind)]
    pub fn fenced_set(&self, call: f64, key: String, value: Bytes<'_>, fence: f64, ttl: Option<f64>) {
        let (atomic, value, ttl) = (self.atomic.clone(), bytes(value), millis("ttl", ttl));
        let set = async move { atomic.fenced_set(&key, &value, fence as u64, ttl?).await };
        self.port.run(call, set, |()| Null);
    }

    /// Starts running a script, unless a larger fence was seen. Resolves to the script's result.
    #[napi(catch_unwind)]
    pub fn fenced_update(&self, call: f64, keys: Vec<String>, fence: f64, script: String, args: Vec<Bytes<'_>>) {
        let (atomic, args) = (self.atomic.clone(), byte_strings(args));
        let update = async move {
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            atomic.fenced_update(&keys, fence as u64, &script, &slices(&args)).await
        };
        self.port.run(call, update, Reply::from);
    }
}
