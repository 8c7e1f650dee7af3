//! The atomic replacement of a large value. JavaScript feeds it from an iterable, which may be asynchronous.

use crate::port::Port;
use crate::value::{Bytes, byte_strings};
use napi::bindgen_prelude::Null;
use napi_derive::napi;
use std::sync::Arc;

/// How many items to add in one call.
#[napi]
pub const BATCH: u32 = quorlock::atomic::Replacement::BATCH as u32;

/// The handle of a core replacement.
#[napi]
pub struct Replacement {
    replacement: Arc<quorlock::atomic::Replacement>,
    port: Port,
}

impl Replacement {
    pub fn new(replacement: quorlock::atomic::Replacement, port: Port) -> Replacement {
        Replacement { replacement: Arc::new(replacement), port }
    }
}

#[napi]
impl Replacement {
    /// Starts adding parts. Resolves to the size so far.
    #[napi(catch_unwind)]
    pub fn add(&self, call: f64, parts: Vec<Bytes<'_>>) {
        let (replacement, parts) = (self.replacement.clone(), byte_strings(parts));
        self.port.run(call, async move { replacement.add(parts).await }, |size| size as f64);
    }

    /// Starts replacing the key. Resolves to the value's size.
    #[napi(catch_unwind)]
    pub fn commit(&self, call: f64) {
        let replacement = self.replacement.clone();
        self.port.run(call, async move { replacement.commit().await }, |size| size as f64);
    }

    /// Starts discarding it without writing.
    #[napi(catch_unwind)]
    pub fn discard(&self, call: f64) {
        let replacement = self.replacement.clone();
        let discard = async move {
            replacement.discard().await;
            Ok(())
        };
        self.port.run(call, discard, |()| Null);
    }
}
