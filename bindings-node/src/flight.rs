//! A call of `getOrRun` whose `read` has missed. Its loop is in JavaScript, because `read` and `make` are.

use crate::client_numbers::numbered;
use crate::environment::blocks;
use crate::error::{Failure, or_failure};
use crate::lease::{Lease, nest};
use crate::options;
use crate::port::{Attempt, Port};
use napi::bindgen_prelude::{ClassInstance, Either};
use napi_derive::napi;
use quorlock::bridge::{self, Step};

/// Tells the caller to read again.
#[napi(object)]
pub struct ReadAgain {
    /// What to throw after a miss, if another caller's `make` has failed.
    pub failure: Option<Failure>,
}

/// The handle of a core flight.
#[napi]
pub struct Flight {
    flight: bridge::Flight,
    port: Port,
}

/// Creates a flight, without I/O.
#[napi(catch_unwind)]
#[allow(clippy::too_many_arguments, reason = "an object would cost a crossing for each property")]
pub fn flight(
    client: u32,
    name: String,
    ttl: Option<f64>,
    wait: Option<f64>,
    renew: Option<bool>,
    max_hold: Option<f64>,
    label: Option<String>,
    within: Option<ClassInstance<Lease>>,
) -> Either<Flight, Failure> {
    let (client, port) = numbered(client);
    let lock = options::lock(ttl, wait, renew, max_hold, label).and_then(|options| client.lock_with(name, options));
    or_failure(lock.map(|lock| Flight { flight: nest(lock, within, quorlock::Lock::within).flight(), port }))
}

#[napi]
impl Flight {
    #[napi(getter, catch_unwind)]
    pub fn id(&self) -> f64 {
        self.flight.id() as f64
    }

    /// Starts waiting for the next step. Resolves to the lease, or to [`ReadAgain`]. If it is `abortable`, the returned handle can cancel it.
    #[napi(catch_unwind)]
    pub fn next(&self, call: f64, abortable: bool) -> Option<Attempt> {
        let port = self.port.clone();
        let attempt = self.port.run(call, self.flight.next(blocks()), move |step| match step {
            Step::Run(lease) => Either::A(Lease::new(lease, port)),
            Step::Read => Either::B(ReadAgain { failure: None }),
            Step::Failed(error) => Either::B(ReadAgain { failure: Some(error.into()) }),
        });
        abortable.then_some(attempt)
    }

    /// Reports that `make` has failed. Returns the IDs of the flights that share the failure.
    #[napi(catch_unwind)]
    pub fn fail(&self, description: String) -> Vec<f64> {
        self.flight.fail(&description).into_iter().map(|id| id as f64).collect()
    }
}
