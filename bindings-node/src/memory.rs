//! Fault injection for a `memory://` server. Each method returns its failure, if there is one.

use crate::error::{Failure, or_failure};
use crate::options::count;
use napi::bindgen_prelude::Either;
use napi_derive::napi;
use quorlock::{Unit, duration};

/// The handle of a `memory://` server.
#[napi]
pub struct MemoryServer(quorlock::MemoryServer);

/// Returns the handle of the server with this name.
#[napi(catch_unwind)]
pub fn memory_server(name: String) -> Either<MemoryServer, Failure> {
    or_failure(quorlock::MemoryServer::new(&name).map(MemoryServer))
}

#[napi]
impl MemoryServer {
    /// Returns the URL for a client.
    #[napi(catch_unwind)]
    pub fn url(&self) -> String {
        self.0.url()
    }

    /// Expires a lock.
    #[napi(catch_unwind)]
    pub fn expire(&self, name: String) -> Option<Failure> {
        self.0.expire(&name).err().map(Into::into)
    }

    /// Stops the server from replying.
    #[napi(catch_unwind)]
    pub fn freeze(&self) -> Option<Failure> {
        self.0.freeze().err().map(Into::into)
    }

    /// Resumes a frozen server.
    #[napi(catch_unwind)]
    pub fn thaw(&self) -> Option<Failure> {
        self.0.thaw().err().map(Into::into)
    }

    /// Drops the replies to the next `calls` requests.
    #[napi(catch_unwind)]
    pub fn drop_answers(&self, calls: f64) -> Option<Failure> {
        count("count", calls).and_then(|calls| self.0.drop_answers(calls)).err().map(Into::into)
    }

    /// Sets its clock forward.
    #[napi(catch_unwind)]
    pub fn clock_forward(&self, by: f64) -> Option<Failure> {
        duration("by", by, Unit::Milliseconds).and_then(|by| self.0.clock_forward(by)).err().map(Into::into)
    }

    /// Sets its clock back.
    #[napi(catch_unwind)]
    pub fn clock_back(&self, by: f64) -> Option<Failure> {
        duration("by", by, Unit::Milliseconds).and_then(|by| self.0.clock_back(by)).err().map(Into::into)
    }

    /// Resets the server to its initial state.
    #[napi(catch_unwind)]
    pub fn reset(&self) -> Option<Failure> {
        self.0.reset().err().map(Into::into)
    }
}
