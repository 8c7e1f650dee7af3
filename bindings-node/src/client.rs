//! The client. Each method that does I/O starts a call that is settled through the port.

use crate::atomic::Atomic;
use crate::client_numbers;
use crate::credentials;
use crate::election::{Election, ElectionOptions};
use crate::environment;
use crate::error::{Failure, or_failure};
use crate::lease::Lease;
use crate::options::{self, ClientOptions, millis};
use crate::plain::PlainLock;
use crate::port::Port;
use crate::rate_limit::{RateLimit, RateOptions};
use crate::run_once::{RunOnce, RunOnceOptions};
use crate::scheduled::{JobRecord, ScheduledJob, ScheduledJobOptions};
use napi::Env;
use napi::bindgen_prelude::{Buffer, ClassInstance, Either, Null};
use napi_derive::napi;
use quorlock::{Unit, bridge, duration};
use std::rc::Rc;

/// One server's result in a ping.
#[napi(object)]
pub struct ServerState {
    /// `host:port` or the socket's path; never the password.
    pub address: String,
    /// Whether it answered.
    pub up: bool,
    /// The round-trip time in milliseconds, if the server is up.
    pub round_trip: Option<f64>,
    /// Why the ping failed.
    pub cause: Option<String>,
    /// `primary`, `replica` or `loading`, if the server reports its role.
    pub role: Option<String>,
    /// The milliseconds left in the server's restart guard.
    pub guarded: Option<f64>,
    /// What can give a lock two holders on this server.
    pub warnings: Option<Vec<String>>,
}

impl From<(quorlock::ServerStatus, Vec<&str>)> for ServerState {
    fn from((status, warnings): (quorlock::ServerStatus, Vec<&str>)) -> ServerState {
        ServerState {
            address: status.address,
            up: status.answer.is_ok(),
            round_trip: status.answer.as_ref().ok().map(|round_trip| round_trip.as_secs_f64() * 1000.0),
            cause: status.answer.err().map(|cause| bridge::camel_case_options(&cause)),
            role: status.role.map(str::to_owned),
            guarded: status.guarded.map(|time| time.as_secs_f64() * 1000.0),
            warnings: (!warnings.is_empty()).then(|| warnings.into_iter().map(str::to_owned).collect()),
        }
    }
}

/// The handle of a core client.
#[napi]
pub struct Client {
    pub(crate) client: Rc<quorlock::Client>,
    pub(crate) port: Port,
    number: u32,
}

/// Creates a client, without I/O.
#[napi(catch_unwind)]
pub fn connect(
    env: Env,
    port: ClassInstance<Port>,
    urls: Vec<String>,
    options: ClientOptions,
    answer: Option<credentials::Answer<'_>>,
) -> napi::Result<Either<Client, Failure>> {
    let credentials = answer.map(|answer| credentials::provider(&env, answer)).transpose()?;
    let client = quorlock::ClientOptions::try_from(options)
        .and_then(|options| quorlock::Client::with_options(urls, quorlock::ClientOptions { credentials, ..options }));
    Ok(or_failure(client.map(|client| {
        let (client, port) = (environment::register(client), Port::clone(&port));
        let number = client_numbers::assign(client.clone(), port.clone());
        Client { client, port, number }
    })))
}

#[napi]
impl Client {
    /// The number by which free functions know this client.
    #[napi(getter, catch_unwind)]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Starts pinging every server.
    #[napi(catch_unwind)]
    pub fn ping(&self, call: f64, timeout: Option<f64>) {
        let (client, timeout) = ((*self.client).clone(), millis("timeout", timeout));
        self.port.run(
            call,
            async move { bridge::ping(&client, timeout?.unwrap_or(bridge::PING_TIMEOUT)).await },
            |servers| servers.into_iter().map(ServerState::from).collect::<Vec<_>>(),
        );
    }

    /// Starts breaking a lock.
    #[napi(catch_unwind)]
    pub fn break_lock(&self, call: f64, name: String) {
        let client = (*self.client).clone();
        self.port.run(call, async move { client.break_lock(&name).await }, |fence| fence as f64);
    }

    /// Starts adopting an exported lease.
    #[napi(catch_unwind)]
    pub fn adopt(&self, call: f64, export: String) {
        let (client, port) = ((*self.client).clone(), self.port.clone());
        let adopt = async move { client.adopt(&export).await };
        self.port.run(call, adopt, move |lease| Lease::new(lease, port));
    }

    /// Returns the handle for atomic updates.
    #[napi(catch_unwind)]
    pub fn atomic(&self) -> Atomic {
        Atomic::new(self.client.atomic(), self.port.clone())
    }

    /// Creates a rate limit, without I/O.
    #[napi(catch_unwind)]
    pub fn rate_limit(&self, name: String, rate: RateOptions) -> Either<RateLimit, Failure> {
        or_failure(RateLimit::new(&self.client, self.port.clone(), name, rate))
    }

    /// Creates an election, without I/O.
    #[napi(catch_unwind)]
    pub fn election(&self, name: String, options: ElectionOptions) -> Either<Election, Failure> {
        let election = options.try_into().and_then(|options| self.client.election(name, options));
        or_failure(election.map(|election| Election::new(election, self.port.clone())))
    }

    /// Creates a run-once job, without I/O.
    #[napi(catch_unwind)]
    pub fn run_once(&self, name: String, keep: f64, options: RunOnceOptions) -> Either<RunOnce, Failure> {
        or_failure(RunOnce::new(&self.client, self.port.clone(), name, keep, options))
    }

    /// Creates a scheduled job, without I/O.
    #[napi(catch_unwind)]
    pub fn scheduled(&self, name: String, options: ScheduledJobOptions) -> Either<ScheduledJob, Failure> {
        or_failure(ScheduledJob::new(&self.client, self.port.clone(), name, options))
    }

    /// Starts reading a scheduled job's record.
    #[napi(catch_unwind)]
    pub fn job_record(&self, call: f64, name: String) {
        let client = (*self.client).clone();
        self.port.run(call, async move { client.job_record(&name).await }, JobRecord::from);
    }

    /// Starts reading the records of scheduled jobs. Resolves to Prometheus text.
    #[napi(catch_unwind)]
    pub fn job_metrics(&self, call: f64, names: Vec<String>) {
        let client = (*self.client).clone();
        self.port.run(call, async move { client.job_metrics(names).await }, |text| text);
    }

    /// Creates a lock that is held by a token.
    #[napi(catch_unwind)]
    pub fn plain_lock(
        &self,
        names: Vec<Buffer>,
        wait: f64,
        retry_delay: f64,
        outage: f64,
    ) -> Either<PlainLock, Failure> {
        let lock = duration("retryDelay", retry_delay, Unit::Milliseconds).and_then(|poll_interval| {
            let lock = bridge::PlainLock::new(&self.client, names, options::wait(Some(wait))?, poll_interval)?;
            Ok(lock.tolerating(duration("outage", outage, Unit::Milliseconds)?))
        });
        or_failure(lock.map(|lock| PlainLock { lock, port: self.port.clone() }))
    }

    /// See `quorlock::bridge::wait_for_drain`.
    #[napi(catch_unwind)]
    pub fn wait_for_drain(&self, call: f64) {
        let client = (*self.client).clone();
        self.port.run(call, async move { quorlock::bridge::wait_for_drain(&client, &[]).await }, |()| Null);
    }

    /// Starts closing the client.
    #[napi(catch_unwind)]
    pub fn close(&self, call: f64, drain: Option<f64>) {
        let (client, drain) = ((*self.client).clone(), millis("drain", drain));
        self.port.run(call, async move { client.close(drain?.unwrap_or_default()).await }, |()| Null);
    }
}

impl Drop for Client {
    /// A pending call keeps its client alive. So this runs either when the client is unused, or when the whole environment ends, as when a
    /// waiting worker thread is terminated. It cancels the waits that nobody is left to receive.
    fn drop(&mut self) {
        client_numbers::free(self.number);
        self.client.interrupt();
        crate::stats::retire(&self.client);
    }
}
