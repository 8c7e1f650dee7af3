//! The native client. Python's `Client` and `AsyncClient` wrap it.

use crate::atomic::Atomic;
use crate::call::Call;
use crate::convert;
use crate::credentials::Provider;
use crate::election::Election;
use crate::errors;
use crate::inspect;
use crate::lease::Lease;
use crate::lock::{Lock, RwLock, Semaphore};
use crate::plain::PlainLock;
use crate::rate_limit::RateLimit;
use crate::run_once::RunOnce;
use crate::scheduled::{self, ScheduledJob};
use crate::stats;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::{ClientOptions, ElectionOptions, Rate, RunOnceOptions};
use std::sync::Arc;

/// The handle of a core client.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Client(pub quorlock::Client, Option<Arc<Provider>>);

#[pymethods]
impl Client {
    #[new]
    #[pyo3(signature = (urls, *, ttl, wait, label, server_timeout, drift, prefix, exact_keys, claim_window, max_ttl, keep_fence, restart_guard, confirm_replicas, ca_file, client_cert, client_key, tls_verify, username, password, password_file, credentials))]
    #[expect(clippy::too_many_arguments, reason = "Python's keyword arguments")]
    fn new(
        py: Python<'_>,
        urls: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
        wait: Bound<'_, PyAny>,
        label: Bound<'_, PyAny>,
        server_timeout: Bound<'_, PyAny>,
        drift: Bound<'_, PyAny>,
        prefix: Bound<'_, PyAny>,
        exact_keys: Bound<'_, PyAny>,
        claim_window: Bound<'_, PyAny>,
        max_ttl: Bound<'_, PyAny>,
        keep_fence: Bound<'_, PyAny>,
        restart_guard: Bound<'_, PyAny>,
        confirm_replicas: Bound<'_, PyAny>,
        ca_file: Bound<'_, PyAny>,
        client_cert: Bound<'_, PyAny>,
        client_key: Bound<'_, PyAny>,
        tls_verify: Bound<'_, PyAny>,
        username: Bound<'_, PyAny>,
        password: Bound<'_, PyAny>,
        password_file: Bound<'_, PyAny>,
        credentials: Bound<'_, PyAny>,
    ) -> PyResult<Client> {
        let provider = Provider::new(credentials);
        let options = ClientOptions {
            ttl: convert::optional_duration("ttl", &ttl)?,
            wait: convert::wait(&wait)?,
            label: convert::label(&label)?,
            server_timeout: convert::optional_duration("server_timeout", &server_timeout)?,
            drift: convert::optional_fraction("drift", &drift)?,
            prefix: convert::prefix(&prefix)?,
            exact_keys: convert::optional_bool("exact_keys", &exact_keys)?,
            claim_window: convert::optional_duration("claim_window", &claim_window)?,
            max_ttl: convert::optional_duration("max_ttl", &max_ttl)?,
            keep_fence: convert::optional_duration("keep_fence", &keep_fence)?,
            restart_guard: convert::optional_bool("restart_guard", &restart_guard)?,
            confirm_replicas: convert::optional_count("confirm_replicas", &confirm_replicas)?,
            ca_file: convert::pem_or_none("ca_file", &ca_file)?,
            client_cert: convert::pem_or_none("client_cert", &client_cert)?,
            client_key: convert::pem_or_none("client_key", &client_key)?,
            tls_verify: convert::optional_bool("tls_verify", &tls_verify)?,
            username: convert::secret_or_none("username", &username)?,
            password: convert::secret_or_none("password", &password)?,
            password_file: convert::path_or_none("password_file", &password_file)?,
            credentials: provider.clone().map(Provider::for_core),
            language: Some("python"),
        };
        let client = quorlock::Client::with_options(convert::urls(&urls)?, options);
        client.map(|client| Client(client, provider)).map_err(|error| errors::to_python(py, error))
    }

    fn lock(&self, py: Python<'_>, name: Bound<'_, PyAny>, options: convert::Options<'_>) -> PyResult<Lock> {
        let (name, options) = (convert::text("name", &name)?, convert::lock_options(options)?);
        self.0.lock_with(name, options).map(Lock::new).map_err(|error| errors::to_python(py, error))
    }

    fn lock_all(&self, py: Python<'_>, names: Bound<'_, PyAny>, options: convert::Options<'_>) -> PyResult<Lock> {
        let (names, options) = (convert::names(&names)?, convert::lock_options(options)?);
        self.0.lock_all(names, options).map(Lock::new).map_err(|error| errors::to_python(py, error))
    }

    fn semaphore(&self, py: Python<'_>, name: Bound<'_, PyAny>, permits: Bound<'_, PyAny>) -> PyResult<Semaphore> {
        let name = convert::text("name", &name)?;
        let permits = convert::integer("permits", &permits, "from 1 to 2^32 - 1")?;
        self.0.semaphore(name, permits).map(Semaphore::new).map_err(|error| errors::to_python(py, error))
    }

    fn rw_lock(&self, py: Python<'_>, name: Bound<'_, PyAny>) -> PyResult<RwLock> {
        let name = convert::text("name", &name)?;
        self.0.rw_lock(name).map(RwLock::new).map_err(|error| errors::to_python(py, error))
    }

    fn election(
        &self,
        py: Python<'_>,
        name: Bound<'_, PyAny>,
        options: convert::Options<'_>,
        lock_delay: Bound<'_, PyAny>,
    ) -> PyResult<Election> {
        let name = convert::text("name", &name)?;
        let options = ElectionOptions {
            lock: convert::lock_options(options)?,
            lock_delay: convert::duration_or_none("lock_delay", &lock_delay)?,
        };
        self.0.election(name, options).map(Election::new).map_err(|error| errors::to_python(py, error))
    }

    fn run_once(
        &self,
        py: Python<'_>,
        name: Bound<'_, PyAny>,
        keep: Bound<'_, PyAny>,
        options: convert::Options<'_>,
        retry_after: Bound<'_, PyAny>,
        at_least_for: Bound<'_, PyAny>,
    ) -> PyResult<RunOnce> {
        let (name, keep) = (convert::text("name", &name)?, convert::duration("keep", &keep)?);
        let options = RunOnceOptions {
            lock: convert::lock_options(options)?,
            retry_after: convert::duration_or_none("retry_after", &retry_after)?,
            at_least_for: convert::duration_or_none("at_least_for", &at_least_for)?,
        };
        self.0.run_once(name, keep, options).map(RunOnce::new).map_err(|error| errors::to_python(py, error))
    }

    fn scheduled(
        &self,
        name: Bound<'_, PyAny>,
        schedule: scheduled::Schedule<'_>,
        policy: scheduled::Policy<'_>,
        options: convert::Options<'_>,
    ) -> PyResult<ScheduledJob> {
        ScheduledJob::new(&self.0, &name, schedule, policy, options)
    }

    fn job_record(&self, name: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, name) = (self.0.clone(), convert::text("name", &name)?);
        let read = async move { client.job_record(&name).await };
        Ok(Call::new(read, |py, record| scheduled::record_row(record).into_py_any(py)))
    }

    fn job_metrics(&self, names: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, names) = (self.0.clone(), convert::names(&names)?);
        Ok(Call::new(async move { client.job_metrics(names).await }, |py, page| page.into_py_any(py)))
    }

    fn ping(&self, timeout: Bound<'_, PyAny>) -> PyResult<Call> {
        let timeout = convert::finite_timeout(&timeout)?.unwrap_or(quorlock::bridge::PING_TIMEOUT);
        let client = self.0.clone();
        Ok(Call::new(async move { quorlock::bridge::ping(&client, timeout).await }, |py, servers| {
            let rows = servers.into_iter().map(|(server, warnings)| {
                let guarded = server.guarded.map(|time| time.as_secs_f64());
                let (latency, error) = match server.answer {
                    Ok(latency) => (Some(latency.as_secs_f64()), None),
                    Err(cause) => (None, Some(cause)),
                };
                (server.address, latency, error, server.role, guarded, warnings)
            });
            rows.collect::<Vec<_>>().into_py_any(py)
        }))
    }

    fn inspect(&self, name: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, name) = (self.0.clone(), convert::text("name", &name)?);
        Ok(Call::new(async move { client.inspect(&name).await }, |py, lock| inspect::lock_info(lock).into_py_any(py)))
    }

    fn status(&self, name: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, name) = (self.0.clone(), convert::text("name", &name)?);
        Ok(Call::new(async move { client.status(&name).await }, |py, status| inspect::status(status).into_py_any(py)))
    }

    fn names(&self, prefix: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, prefix) = (self.0.clone(), convert::text_up_to("prefix", &prefix, quorlock::MAX_NAME_BYTES)?);
        Ok(Call::new(async move { client.names(&prefix).await }, |py, found| found.names.into_py_any(py)))
    }

    fn break_lock(&self, name: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, name) = (self.0.clone(), convert::text("name", &name)?);
        Ok(Call::new(async move { client.break_lock(&name).await }, |py, fence| fence.into_py_any(py)).unstoppable())
    }

    fn adopt(&self, export: Bound<'_, PyAny>) -> PyResult<Call> {
        let (client, export) =
            (self.0.clone(), convert::secret("export", &export, "the str that Lease.export returned")?);
        Ok(Call::new(async move { client.adopt(&export).await }, |py, lease| Lease::new(lease).into_py_any(py)))
    }

    fn stats(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        stats::to_python(py, &self.0.stats())
    }

    fn rate_limit_stats(&self) -> stats::RateLimits {
        stats::rate_limits(&self.0.rate_limit_stats())
    }

    fn prometheus(&self, py: Python<'_>, labels: Vec<(String, String)>) -> PyResult<String> {
        let labels: Vec<_> = labels.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        self.0.prometheus(&labels).map_err(|error| errors::to_python(py, error))
    }

    fn plain_lock(&self, name: &[u8], wait: Bound<'_, PyAny>, sleep: Bound<'_, PyAny>) -> PyResult<PlainLock> {
        let poll_interval = convert::duration("sleep", &sleep)?;
        let lock = quorlock::bridge::PlainLock::new(&self.0, vec![name], convert::wait(&wait)?, poll_interval);
        lock.map(PlainLock).map_err(|error| errors::to_python(wait.py(), error))
    }

    fn atomic(&self) -> Atomic {
        Atomic::new(self.0.atomic())
    }

    fn rate_limit(
        &self,
        py: Python<'_>,
        name: Bound<'_, PyAny>,
        limit: Bound<'_, PyAny>,
        per: Bound<'_, PyAny>,
        burst: Bound<'_, PyAny>,
        batch: Bound<'_, PyAny>,
    ) -> PyResult<RateLimit> {
        let name = convert::text("name", &name)?;
        let optional_tokens =
            |name, value: &Bound<'_, _>| (!value.is_none()).then(|| convert::tokens(name, value)).transpose();
        let rate = Rate {
            limit: convert::tokens("limit", &limit)?,
            per: convert::duration("per", &per)?,
            burst: optional_tokens("burst", &burst)?,
            batch: optional_tokens("batch", &batch)?,
        };
        self.0.rate_limit(name, rate).map(RateLimit::new).map_err(|error| errors::to_python(py, error))
    }

    fn close(&self, drain: Bound<'_, PyAny>) -> PyResult<Call> {
        let drain = convert::duration("drain", &drain)?;
        let (client, provider) = (self.0.clone(), self.1.clone());
        let closed = move |py: Python<'_>, ()| {
            provider.inspect(|provider| provider.close());
            Ok(py.None())
        };
        Ok(Call::new(async move { client.close(drain).await }, closed).unstoppable())
    }

    /// See `quorlock::bridge::begin_drain`.
    fn begin_drain(&self, drain: Bound<'_, PyAny>, own: Vec<Bound<'_, Lease>>, is_interrupted: bool) -> PyResult<bool> {
        let own: Vec<_> = own.iter().map(|lease| lease.get().core()).collect();
        let own: Vec<_> = own.iter().map(AsRef::as_ref).collect();
        Ok(quorlock::bridge::begin_drain(&self.0, convert::duration("drain", &drain)?, &own, is_interrupted))
    }

    fn wait_for_drain(&self, enclosing: Vec<Bound<'_, Lease>>) -> Call {
        let (client, leases): (_, Vec<_>) = (self.0.clone(), enclosing.iter().map(|it| it.get().core()).collect());
        let wait = async move {
            let leases: Vec<&quorlock::Lease> = leases.iter().map(AsRef::as_ref).collect();
            quorlock::bridge::wait_for_drain(&client, &leases).await
        };
        Call::new(wait, |py, ()| Ok(py.None()))
    }

    fn drain_waits_for(&self, lease: &Lease) -> bool {
        quorlock::bridge::drain_waits_for(&self.0, &lease.core())
    }

    fn wait_for_other_holders(&self) -> Call {
        let client = self.0.clone();
        let wait = async move {
            quorlock::bridge::wait_for_other_holders(&client).await;
            Ok(())
        };
        Call::new(wait, |py, ()| Ok(py.None()))
    }

    #[getter]
    fn addresses(&self) -> Vec<String> {
        self.0.addresses()
    }

    #[getter]
    fn closed(&self) -> bool {
        self.0.closed()
    }

    #[getter]
    fn disconnected(&self) -> bool {
        quorlock::bridge::is_disconnected(&self.0)
    }
}
