//! Run-once jobs. The job's body runs in JavaScript.

use crate::client_numbers::numbered;
use crate::environment::blocks;
use crate::lease::{Lease, nest};
use crate::options::{self, count, millis};
use crate::port::{Attempt, Port};
use napi::bindgen_prelude::{Buffer, ClassInstance, Either, Null};
use napi_derive::napi;
use quorlock::{Begun, Error, Given, Result, Unit, bridge, duration};

/// The caller's options for a job. Durations are in milliseconds.
#[napi(object)]
pub struct RunOnceOptions {
    pub ttl: Option<f64>,
    pub wait: Option<f64>,
    pub max_hold: Option<f64>,
    pub max_attempts: Option<f64>,
    pub label: Option<String>,
    pub retry_after: Option<f64>,
    pub at_least_for: Option<f64>,
}

impl TryFrom<RunOnceOptions> for quorlock::RunOnceOptions {
    type Error = Error;

    fn try_from(o: RunOnceOptions) -> Result<quorlock::RunOnceOptions> {
        Ok(quorlock::RunOnceOptions {
            lock: options::lock(o.ttl, o.wait, None, o.max_hold, o.label)?,
            retry_after: millis("retryAfter", o.retry_after)?,
            at_least_for: millis("atLeastFor", o.at_least_for)?,
        })
    }
}

/// A job's result. At most one of its forms is set, and none if the job returned nothing.
#[napi(object)]
#[derive(Default)]
pub struct Done {
    pub bytes: Option<Buffer>,
    pub text: Option<String>,
    pub json: Option<String>,
    /// From the caller that ran the job, the cause to log, which may be empty. For a later caller, what to tell it.
    pub not_stored: Option<String>,
}

impl From<Given> for Done {
    fn from(given: Given) -> Done {
        match given {
            Given::Nothing => Done::default(),
            Given::Bytes(bytes) => Done { bytes: Some(bytes.into()), ..Done::default() },
            Given::Text(text) => Done { text: Some(text), ..Done::default() },
            Given::Json(text) => Done { json: Some(text), ..Done::default() },
            Given::NotStored(_) => Done { not_stored: Some(bridge::RESULT_NOT_STORED.to_owned()), ..Done::default() },
        }
    }
}

impl From<Done> for Given {
    fn from(done: Done) -> Given {
        match done {
            Done { not_stored: Some(cause), .. } => Given::NotStored(Some(cause).filter(|cause| !cause.is_empty())),
            Done { text: Some(text), .. } => Given::Text(text),
            Done { json: Some(text), .. } => Given::Json(text),
            Done { bytes, .. } => bytes.map(Vec::from).into(),
        }
    }
}

/// The handle of a core job.
#[napi]
pub struct RunOnce {
    job: quorlock::RunOnce,
    port: Port,
}

impl RunOnce {
    pub fn new(client: &quorlock::Client, port: Port, name: String, keep: f64, o: RunOnceOptions) -> Result<RunOnce> {
        Ok(RunOnce { job: job(client, name, keep, o)?, port })
    }
}

fn job(client: &quorlock::Client, name: String, keep: f64, options: RunOnceOptions) -> Result<quorlock::RunOnce> {
    let max_attempts = options.max_attempts.map(|max| count("maxAttempts", max)).transpose()?;
    let job = client.run_once(name, duration("keep", keep, Unit::Milliseconds)?, options.try_into()?)?;
    if let Some(max) = max_attempts { job.max_attempts(max) } else { Ok(job) }
}

/// Starts a job. Resolves to its lease, or to its stored result. If it is `abortable`, the returned handle can cancel it.
///
/// The job is passed by value, because most calls find its result and need no [`RunOnce`].
#[napi(catch_unwind)]
#[allow(clippy::too_many_arguments, reason = "an object would cost a crossing for each property")]
pub fn begin_job(
    client: u32,
    call: f64,
    abortable: bool,
    name: String,
    keep: f64,
    ttl: Option<f64>,
    wait: Option<f64>,
    max_hold: Option<f64>,
    max_attempts: Option<f64>,
    label: Option<String>,
    retry_after: Option<f64>,
    at_least_for: Option<f64>,
    within: Option<ClassInstance<Lease>>,
) -> Option<Attempt> {
    let (client, port) = numbered(client);
    let options = RunOnceOptions { ttl, wait, max_hold, max_attempts, label, retry_after, at_least_for };
    let job =
        job(&client, name, keep, options).map(|job| nest(job.inside(blocks()), within, quorlock::RunOnce::within));
    let own_port = port.clone();
    let attempt = port.run(call, async move { job?.begin_given().await }, move |begun| match begun {
        Begun::Ours(lease) => Either::A(Lease::new(lease, own_port)),
        Begun::Done(given) => Either::B(Done::from(given)),
    });
    abortable.then_some(attempt)
}

#[napi]
impl RunOnce {
    /// Starts storing the result and releasing the lease.
    #[napi(catch_unwind)]
    pub fn finish(&self, call: f64, lease: ClassInstance<Lease>, done: Done) {
        let (job, held, given) = (self.job.clone(), lease.core(), done.into());
        self.port.run(call, async move { job.finish_given(&held.lease, given).await }, |()| Null);
    }

    /// Starts reading the stored result. Resolves to null if the job has not run.
    #[napi(catch_unwind)]
    pub fn result(&self, call: f64) {
        let job = self.job.clone();
        self.port.run(call, async move { job.given().await }, |given| given.map(Done::from));
    }

    /// Starts deleting the stored result and the attempt count.
    #[napi(catch_unwind)]
    pub fn forget(&self, call: f64) {
        let job = self.job.clone();
        self.port.run(call, async move { job.forget().await }, |()| Null);
    }
}
