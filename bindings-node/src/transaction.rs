//! The steps of a transaction. The retry loop is in JavaScript, because the body is.

use crate::error::Failure;
use crate::port::Port;
use crate::value::{Bytes, Reply, byte_strings, slices};
use napi::bindgen_prelude::Null;
use napi_derive::napi;
use quorlock::Value;
use std::sync::Arc;

/// The handle of a core transaction.
#[napi]
pub struct Transaction {
    transaction: Arc<quorlock::atomic::Transaction>,
    port: Port,
}

impl Transaction {
    pub fn new(transaction: quorlock::atomic::Transaction, port: Port) -> Transaction {
        Transaction { transaction: Arc::new(transaction), port }
    }
}

#[napi]
impl Transaction {
    /// How many attempts have begun.
    #[napi(getter, catch_unwind)]
    pub fn attempts(&self) -> u32 {
        self.transaction.attempts()
    }

    /// Starts the next attempt.
    #[napi(catch_unwind)]
    pub fn attempt(&self, call: f64) {
        let transaction = self.transaction.clone();
        self.port.run(call, async move { transaction.attempt().await }, |()| Null);
    }

    /// Starts reading a string. Resolves to its bytes, or null.
    #[napi(catch_unwind)]
    pub fn get(&self, call: f64, key: String) {
        let transaction = self.transaction.clone();
        let get = async move { transaction.get(&key).await };
        self.port.run(call, get, |bytes| bytes.map(|bytes| Reply::from(Value::Bytes(bytes))));
    }

    /// Starts a read-only command. Resolves to its reply.
    #[napi(catch_unwind)]
    pub fn read(&self, call: f64, command: Vec<Bytes<'_>>) {
        let (transaction, command) = (self.transaction.clone(), byte_strings(command));
        let read = async move { transaction.read(&slices(&command)).await };
        self.port.run(call, read, Reply::from);
    }

    /// Queues a command for the commit. Returns the failure if the command is not allowed.
    #[napi(catch_unwind)]
    pub fn queue(&self, command: Vec<Bytes<'_>>) -> Option<Failure> {
        self.transaction.queue(&slices(&byte_strings(command))).err().map(Into::into)
    }

    /// Starts the commit. Resolves to whether the queued commands ran.
    #[napi(catch_unwind)]
    pub fn commit(&self, call: f64) {
        let transaction = self.transaction.clone();
        self.port.run(call, async move { transaction.commit().await }, |done| done);
    }

    /// Starts checking whether a body that threw must run again.
    #[napi(catch_unwind)]
    pub fn must_retry(&self, call: f64) {
        let transaction = self.transaction.clone();
        self.port.run(call, async move { Ok(transaction.must_retry().await) }, |retry| retry);
    }

    /// Starts discarding it without writing.
    #[napi(catch_unwind)]
    pub fn discard(&self, call: f64) {
        let transaction = self.transaction.clone();
        let discard = async move {
            transaction.discard().await;
            Ok(())
        };
        self.port.run(call, discard, |()| Null);
    }
}
