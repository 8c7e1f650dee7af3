//! Delivers the core's requests for credentials to the client's event loop (`../lib/credentials.js`).

use crate::wake::Wake;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::{Env, Error};
use napi_derive::napi;
use quorlock::{Credentials, CredentialsProvider};
use std::sync::mpsc;

/// The JavaScript function that answers a request.
pub type Answer<'a> = Function<'a, FnArgs<(CredentialsRequest,)>, ()>;

/// A request for credentials from the core.
#[napi]
pub struct CredentialsRequest(Option<quorlock::CredentialsRequest>);

#[napi]
impl CredentialsRequest {
    /// Answers it. An empty `username` selects the client's.
    #[napi(catch_unwind)]
    pub fn resolve(&mut self, username: String, password: String) {
        if let Some(request) = self.0.take() {
            request.resolve(Credentials::new(username, password));
        }
    }

    /// Fails it. `reason` appears in errors and logs.
    #[napi(catch_unwind)]
    pub fn reject(&mut self, reason: String) {
        if let Some(request) = self.0.take() {
            request.reject(reason);
        }
    }
}

/// Returns a provider that calls `answer` on this environment's thread. It keeps no process alive.
pub fn provider(env: &Env, answer: Answer<'_>) -> napi::Result<CredentialsProvider> {
    let (requests, unanswered) = mpsc::channel();
    let wake = Wake::new(env, answer, move |_| {
        let request = unanswered.try_recv().map_err(|_| Error::from_reason("a wake-up without a request"))?;
        Ok((CredentialsRequest(Some(request)),).into())
    })?;
    Ok(CredentialsProvider::with_request(move |request| {
        if requests.send(request).is_ok() {
            wake.call();
        }
    }))
}
