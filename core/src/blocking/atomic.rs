//! Blocking atomic updates.

use super::wait;
use crate::atomic::{Balances, Kind, TransactionOptions};
use crate::runtime::body::check_output;
use crate::{Error, Result, Value};
use std::time::Duration;

/// Atomic updates of Redis values. See [`crate::Atomic`].
#[derive(Clone, Debug)]
pub struct Atomic(pub(super) crate::Atomic);
super::async_conversions!(Atomic);

/// An optimistic transaction on watched keys. See [`crate::atomic::Transaction`].
#[derive(Debug)]
pub struct Transaction(crate::atomic::Transaction);

/// A value that is uploaded in parts and then replaces a key atomically. See [`crate::atomic::Replacement`].
#[derive(Debug)]
pub struct Replacement(crate::atomic::Replacement);

impl Atomic {
    /// Sets `key` to `new` if its value is `expected`, and returns whether it did. `None` means that the key is absent.
    /// See [`crate::Atomic::compare_and_set`].
    pub fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
        ttl: Option<Duration>,
    ) -> Result<bool> {
        wait(self.0.compare_and_set(key, expected, new, ttl))
    }

    /// Subtracts `n` and returns the new value, or `None` if it would be below `floor`. See [`crate::Atomic::decrement_if_at_least`].
    pub fn decrement_if_at_least(&self, key: &str, n: i64, floor: i64) -> Result<Option<i64>> {
        wait(self.0.decrement_if_at_least(key, n, floor))
    }

    /// Adds `n` and returns the new value, or `None` if it would be above `ceiling`. See [`crate::Atomic::increment_if_at_most`].
    pub fn increment_if_at_most(&self, key: &str, n: i64, ceiling: i64) -> Result<Option<i64>> {
        wait(self.0.increment_if_at_most(key, n, ceiling))
    }

    /// Subtracts like [`Atomic::decrement_if_at_least`], and creates a missing key with `start` and `ttl`.
    /// See [`crate::Atomic::decrement_from`].
    pub fn decrement_from(
        &self,
        key: &str,
        n: i64,
        floor: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        wait(self.0.decrement_from(key, n, floor, start, ttl))
    }

    /// Adds like [`Atomic::increment_if_at_most`], and creates a missing key with `start` and `ttl`. See [`crate::Atomic::increment_from`].
    pub fn increment_from(
        &self,
        key: &str,
        n: i64,
        ceiling: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        wait(self.0.increment_from(key, n, ceiling, start, ttl))
    }

    /// Moves `amount` between two counters and returns both balances, or `None` if `from` has too little. See [`crate::Atomic::transfer`].
    pub fn transfer(&self, from: &str, to: &str, amount: i64) -> Result<Option<Balances>> {
        wait(self.0.transfer(from, to, amount))
    }

    /// Runs `body` in an optimistic transaction, and runs it again if one of `keys` changes before the commit.
    /// See [`crate::Atomic::transaction`].
    pub fn transaction<T, E: From<Error>>(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
        mut body: impl FnMut(&Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        check_output::<T>()?;
        let transaction = self.begin(keys, options)?;
        loop {
            transaction.attempt()?;
            match body(&transaction) {
                Ok(output) if transaction.commit()? => return Ok(output),
                Ok(_) => {}
                Err(_) if wait(async { Ok(transaction.0.must_retry().await) })? => {}
                Err(error) => {
                    transaction.discard()?;
                    return Err(error);
                }
            }
        }
    }

    /// Creates a transaction whose attempts and commit you control. See [`crate::Atomic::begin`].
    pub fn begin(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
    ) -> Result<Transaction> {
        self.0.begin(keys, options).map(Transaction)
    }

    /// Starts replacing a large value, which readers see either entirely old or entirely new. See [`crate::Atomic::replace`].
    pub fn replace(&self, key: &str, kind: Kind, ttl: Option<Duration>) -> Result<Replacement> {
        self.0.replace(key, kind, ttl).map(Replacement)
    }

    /// Runs a Lua script atomically and at most once, and returns its result. See [`crate::Atomic::eval`].
    pub fn eval(&self, keys: &[&str], script: &str, args: &[&[u8]]) -> Result<Value> {
        wait(self.0.eval(keys, script, args))
    }

    /// Reads `key` and writes the fencing token of an exclusive lease, or fails with Stale. See [`crate::Atomic::fenced_get`].
    pub fn fenced_get(&self, key: &str, fence: u64) -> Result<Option<Vec<u8>>> {
        wait(self.0.fenced_get(key, fence))
    }

    /// Sets `key`, or fails with Stale if a larger fencing token has been seen. See [`crate::Atomic::fenced_set`].
    pub fn fenced_set(&self, key: &str, value: &[u8], fence: u64, ttl: Option<Duration>) -> Result<()> {
        wait(self.0.fenced_set(key, value, fence, ttl))
    }

    /// Runs a Lua script, or fails with Stale if a larger fencing token has been seen. See [`crate::Atomic::fenced_update`].
    pub fn fenced_update(&self, keys: &[&str], fence: u64, script: &str, args: &[&[u8]]) -> Result<Value> {
        wait(self.0.fenced_update(keys, fence, script, args))
    }
}

impl Transaction {
    /// Starts the next attempt, and watches the keys. See [`crate::atomic::Transaction::attempt`].
    pub fn attempt(&self) -> Result<()> {
        wait(self.0.attempt())
    }

    /// Returns the value of a key, or `None` if it is absent. See [`crate::atomic::Transaction::get`].
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        wait(self.0.get(key))
    }

    /// Runs a read-only command and returns its reply. See [`crate::atomic::Transaction::read`].
    pub fn read(&self, command: &[&[u8]]) -> Result<Value> {
        wait(self.0.read(command))
    }

    /// Queues a command for the commit. See [`crate::atomic::Transaction::queue`].
    pub fn queue(&self, command: &[&[u8]]) -> Result<()> {
        self.0.queue(command)
    }

    /// Runs the queued commands. Returns false if a watched key has changed, and nothing was written.
    /// See [`crate::atomic::Transaction::commit`].
    pub fn commit(&self) -> Result<bool> {
        wait(self.0.commit())
    }

    /// Ends the attempt without writing. See [`crate::atomic::Transaction::discard`].
    ///
    /// # Errors
    /// Invalid if it is called inside a callback.
    pub fn discard(&self) -> Result<()> {
        wait(async {
            self.0.discard().await;
            Ok(())
        })
    }

    /// Returns the number of attempts so far. See [`crate::atomic::Transaction::attempts`].
    pub fn attempts(&self) -> u32 {
        self.0.attempts()
    }
}

impl Replacement {
    /// Adds parts to the new value. See [`crate::atomic::Replacement::add`].
    pub fn add(&self, parts: Vec<Vec<u8>>) -> Result<u64> {
        wait(self.0.add(parts))
    }

    /// Replaces the key with the new value, and returns its size. See [`crate::atomic::Replacement::commit`].
    pub fn commit(&self) -> Result<u64> {
        wait(self.0.commit())
    }

    /// Deletes the uploaded parts and leaves the key unchanged. See [`crate::atomic::Replacement::discard`].
    ///
    /// # Errors
    /// Invalid if it is called inside a callback.
    pub fn discard(&self) -> Result<()> {
        wait(async {
            self.0.discard().await;
            Ok(())
        })
    }
}
