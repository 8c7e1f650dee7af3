//! The steps of a transaction. The retry loop is in JavaScript, because the body is.

use crate::error::Failure;
use crate::port::Port;
use crate::value::{Bytes, Reply, byte_strings, slices};
use napi::bindgen_prelude::Null;
use napi_derive::napi;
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
    /// Starts the next attempt. Resolves to its number.
    #[napi(catch_unwind)]
    pub fn attempt(&self, call: f64) {
        let transaction = self.transaction.clone();
        self.port
            .run(call, async move { transaction.attempt().await.map(|()| transaction.attempts()) }, |number| number);
    }

    /// Starts a read-only command for the body of `attempt`. Resolves to its reply.
    #[napi(catch_unwind)]
    pub fn read(&self, call: f64, attempt: u32, command: Vec<Bytes<'_>>) {
        let read = self.transaction.for_attempt(attempt).start_read(&slices(&byte_strings(command)));
        self.port.run(call, async move { read?.await }, Reply::from);
    }

    /// Queues a command for the commit. Returns the failure if the command is not allowed, or the body of `attempt` has ended.
    #[napi(catch_unwind)]
    pub fn queue(&self, attempt: u32, command: Vec<Bytes<'_>>) -> Option<Failure> {
        self.transaction.for_attempt(attempt).queue(&slices(&byte_strings(command))).err().map(Into::into)
    }

    /// Starts the commit. Resolves to whether the queued commands ran.
    #[napi(catch_unwind)]
    pub fn commit(&self, call: f64) {
        let transaction = self.transaction.clone();
        transaction.end_body();
        self.port.run(call, async move { transaction.commit().await }, |done| done);
    }

    /// Starts checking whether a body that threw must run again.
    #[napi(catch_unwind)]
    pub fn must_retry(&self, call: f64) {
        let transaction = self.transaction.clone();
        transaction.end_body();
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
