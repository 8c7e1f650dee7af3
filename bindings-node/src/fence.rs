//! The handle of a gate that checks fencing tokens in this process.

use crate::error::{Failure, or_failure};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

/// The handle of a core gate.
#[napi]
pub struct FenceGate(quorlock::FenceGate);

/// Creates a gate.
#[napi(catch_unwind)]
pub fn fence_gate(capacity: f64) -> Either<FenceGate, Failure> {
    or_failure(quorlock::FenceGate::new(capacity as usize).map(FenceGate))
}

#[napi]
impl FenceGate {
    /// Returns the failure if the token is rejected.
    #[napi(catch_unwind)]
    pub fn admit(&self, resource: String, fence: f64) -> Option<Failure> {
        self.0.admit(&resource, fence as u64).err().map(Into::into)
    }
}
