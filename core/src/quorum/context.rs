//! What every operation needs of its client: the backends, the clock, the RNG, the counters and the shutdown stage.

use crate::backend::interface::Backend;
use crate::backend::reply::FENCE_TOLERANCE_US;
use crate::error::report::{Cause, Reports};
use crate::error::{Error, ErrorKind, Result, ServerReport};
use crate::runtime::interrupt::{InterruptMark, Interrupts};
use crate::runtime::{self, Process, ProcessLocal, clock::Clock, clock::Moment, events, rng::Rng, sync::Locked};
use crate::{options::ClientSettings, stats::Counters};
use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// How long a call of a drop-in retries before it warns, and the time between two such warnings of a client.
const SILENT_RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The part of a client's per-process state that knows nothing about leases.
pub(crate) struct ClientContext {
    pub settings: Arc<ClientSettings>,
    /// One for each URL. A `server` in this layer and above is an index into this list.
    pub backends: Vec<Arc<dyn Backend>>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub counters: Counters,
    /// Identifies this client instance in owner tokens, in its notification channel and in its registration.
    pub uuid: uuid::Uuid,
    pub process: &'static Process,
    pub interrupts: Arc<Interrupts>,
    /// The index of the [`Stage`].
    pub stage: AtomicUsize,
    pub rate_limit_state: Slot,
    pub atomic_state: Slot,
    pub job_state: Slot,
    pub schedule_state: Slot,
    pub wanted_state: Slot,
    pub flight_state: Slot,
    /// See [`ClientContext::warn_of_retries`].
    pub warned_of_retries_at: Mutex<Option<Moment>>,
    /// Whether the client has logged that `release_after_claim` had no effect.
    pub warned_of_kept_lock: AtomicBool,
}

/// How far the client's shutdown has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Open,
    /// Only callers that already hold a lock can acquire another, so that their work can finish.
    Draining,
    /// No lease is held any more, but a holder that is still working may yet send its release.
    Closed,
    Disconnected,
}

/// Holds the per-process state of a higher layer, whose type this layer cannot name.
#[derive(Default)]
pub(crate) struct Slot(OnceLock<Box<dyn Any + Send + Sync>>);

impl Slot {
    /// Returns the state, and creates it on first use.
    pub(crate) fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        self.0.get_or_init(|| Box::<T>::default()).downcast_ref().expect("a slot has one type")
    }
}

impl ProcessLocal for ClientContext {
    fn is_current(&self) -> bool {
        self.process.is_current()
    }
}

impl ClientContext {
    /// Fails after a fork, or after the program has closed all descriptors. `subject` starts the message: "the lease was acquired".
    pub(crate) fn check_process(&self, subject: &str) -> Result<()> {
        if self.is_current() {
            return Ok(());
        }
        if self.process.descriptors_closed() {
            return Err(runtime::descriptors_closed_error());
        }
        let message = format!("{subject} in process {}, and cannot be used after a fork", self.process.identity.pid());
        Err(Error::new(ErrorKind::Closed, message))
    }

    pub(crate) fn stage(&self) -> Stage {
        [Stage::Open, Stage::Draining, Stage::Closed, Stage::Disconnected][self.stage.load(Ordering::SeqCst)]
    }

    /// Advances the shutdown to `stage`. It never goes back.
    pub(crate) fn advance_to(&self, stage: Stage) {
        if self.stage.fetch_max(stage as usize, Ordering::SeqCst) < stage as usize {
            self.interrupts.notify();
        }
    }

    pub(crate) async fn wait_closed(&self) {
        self.interrupts.wait_for(|| self.is_closed().then_some(())).await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.stage() >= Stage::Closed
    }

    /// Returns the error for an acquire that the shutdown refuses.
    pub(crate) fn refusal(&self) -> Error {
        if self.stage() != Stage::Draining {
            return closed_error();
        }
        let message =
            "the client is closed and draining: to acquire for work that holds a lock, pass that lease as `within`";
        Error::new(ErrorKind::Closed, message)
    }

    /// Runs `work`, and cancels it if the client is closed or the caller is interrupted.
    pub(crate) async fn cancellable<T>(
        &self,
        since: &InterruptMark,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let stop = || self.is_closed().then(closed_error).or_else(|| self.interrupts.since(since));
        tokio::select! {
            biased;
            error = self.interrupts.wait_for(stop) => Err(error),
            result = work => result,
        }
    }

    /// Runs `work`, which sends requests that belong to an acquire, such as a job's first read. If the servers fail or refuse one of them,
    /// that counts as a failed acquire.
    pub(crate) async fn count_failure<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let started = self.clock.now();
        match work.await {
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Refused) => {
                let elapsed = self.clock.now().since(started);
                if !error.is_counted() {
                    self.counters.attempts.add(error.attempts().into());
                    self.counters.start_acquire(|| elapsed).finish(Some(error.kind()));
                }
                Err(error.with_elapsed(elapsed).counted())
            }
            result => result,
        }
    }

    /// Returns the smallest fence that a request sent at `sent` may agree on, once a majority has replied.
    ///
    /// Servers issue no fence ahead of the time in a request. That time is too early if the request was delayed, or if a client with a
    /// slow clock sent it before it had read the servers' clocks. The fence could then be below one that the servers have forgotten.
    pub(crate) fn min_fence(&self, sent: Moment) -> u64 {
        let Some(now_us) = self.backends[0].connection().quorum_time_us() else { return 0 };
        now_us.saturating_sub(self.clock.now().since(sent).as_micros() as u64 + FENCE_TOLERANCE_US)
    }

    /// Warns if a call of a drop-in has already retried for long. Its limit is only an estimate of another client's, and may be a year.
    pub(crate) fn warn_of_retries(&self, name: &str, retried_for: Duration, servers: &[ServerReport]) {
        let (now, mut warned_at) = (self.clock.now(), self.warned_of_retries_at.locked());
        if retried_for >= SILENT_RETRY_TIME && warned_at.is_none_or(|at| now.since(at) >= RETRY_WARNING_INTERVAL) {
            *warned_at = Some(now);
            let cause = Vec::from_iter(servers.iter().map(ServerReport::to_string)).join("; ");
            events::warn!(
                name,
                cause,
                "a drop-in call is still retrying after 10 s: Redis is unavailable or rejects writes"
            );
        }
    }

    /// Builds an error's report on each server. `cause` returns `None` for a server that has not replied.
    pub(crate) fn server_reports(&self, cause: impl Fn(usize) -> Option<Cause>) -> Reports {
        let report = |server: usize| {
            let cause = cause(server).map_or_else(Cause::pending, |cause| self.settings.explain(cause));
            (self.backends[server].address(), cause)
        };
        (0..self.backends.len()).map(report).collect()
    }
}

pub(crate) fn closed_error() -> Error {
    Error::new(ErrorKind::Closed, "the client is closed")
}
