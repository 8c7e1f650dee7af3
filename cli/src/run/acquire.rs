//! Acquires and releases the leases of a job.
//!
//! An exclusive job holds the plain lock of its name, which is what the libraries take. `--shared` and `--permits` jobs hold the
//! read-write lock of that name for reading. The core keeps those two apart, so the plain lock doubles as a turnstile: a reader holds it
//! briefly while it joins, and an exclusive job that has it waits until earlier readers have left. All jobs thus share one FIFO queue.

use crate::arguments::RunArguments;
use crate::exit::warn;
use crate::show;
use quorlock::bridge::{reliable_ttl, renewal_failure};
use quorlock::{Begun, Client, Error, ErrorKind, Lease, LockOptions, Result, RunOnce, RunOnceOptions, Wait};
use std::path::Path;
use std::time::{Duration, Instant};

/// The label of the plain lock while a reader passes through it.
const TURNSTILE_LABEL: &str = "(joining as a shared holder)";
/// How long a reader waits beyond `--wait` for other readers to pass the turnstile, in steps of [`TURNSTILE_STEP`].
const TURNSTILE_TIMEOUT: Duration = Duration::from_secs(10);
const TURNSTILE_STEP: Duration = Duration::from_millis(200);
/// With less than this left of `--wait`, an error is final.
const SHORTEST_RETRY: Duration = Duration::from_millis(100);

pub(super) enum Acquired {
    Granted(Grant),
    /// The job has succeeded within its `--once` period.
    AlreadyDone,
}

/// The leases that a job needs. They are in the order in which they were acquired.
pub(super) struct Grant(Vec<Lease>);

impl Grant {
    /// The token of the last lease. A permit is acquired earlier, so its token may be lower than that of an exclusive job that ran since.
    pub(super) fn fence(&self) -> u64 {
        self.0[self.0.len() - 1].fence()
    }

    /// For how long each renewal makes the leases valid. On a quorum that can be less than `--ttl`.
    pub(super) fn ttl(&self) -> Duration {
        self.0.iter().map(reliable_ttl).min().unwrap_or_default()
    }

    /// Returns why the lease that is closest to its deadline was not renewed.
    pub(super) fn describe_failure(&self) -> String {
        let cause = self.0.iter().min_by_key(|lease| lease.remaining()).and_then(renewal_failure);
        format!("the lease cannot be renewed{}", cause.map(|cause| format!(": {cause}")).unwrap_or_default())
    }

    pub(super) fn remaining(&self) -> Duration {
        self.0.iter().map(Lease::remaining).min().unwrap_or_default()
    }

    pub(super) fn ensure_held(&self) -> Result<()> {
        self.0.iter().try_for_each(Lease::ensure_held)
    }

    /// Leaves the leases to their TTL.
    pub(super) fn abandon(&self) {
        self.0.iter().for_each(Lease::abandon);
    }

    /// Releases the leases, and records a success for `--once`.
    pub(super) async fn release(
        &self,
        client: &Client,
        arguments: &RunArguments,
        succeeded: bool,
        run_time: Duration,
    ) -> Result<()> {
        if let Some(period) = arguments.once.filter(|_| succeeded) {
            // The period counts from the start, so that the next run of a schedule is due however long this one took.
            let keep = Duration::from_millis(period.saturating_sub(run_time).as_millis() as u64);
            return client.run_once(&arguments.name, keep, RunOnceOptions::default())?.finish(&self.0[0], None).await;
        }
        for lease in &self.0 {
            release(lease).await?;
        }
        Ok(())
    }
}

/// An unconfirmed release is not an error: it continues in the background, and the TTL frees the lock at the latest.
async fn release(lease: &Lease) -> Result<()> {
    match lease.release().await {
        Err(error) if error.kind() != ErrorKind::Unavailable => Err(error),
        _ => Ok(()),
    }
}

/// Acquires the job's leases, waiting up to `--wait`. Dropping the future releases whatever it has acquired.
pub(super) async fn acquire(client: &Client, arguments: &RunArguments) -> Result<Acquired> {
    let request = Request { client, arguments, started: Instant::now() };
    let mut warned = false;
    loop {
        let error = match request.attempt().await {
            Ok(acquired) => return Ok(acquired),
            Err(error) => error,
        };
        match error.kind() {
            // The core reports an outage after one TTL of retries, even without a timeout.
            ErrorKind::Unavailable | ErrorKind::Lost if request.has_time_to_retry() => {
                if !std::mem::replace(&mut warned, true) {
                    warn(format_args!("{error}; retrying"));
                }
            }
            ErrorKind::Busy if !arguments.skip => return Err(request.name_holders().await.unwrap_or(error)),
            _ => return Err(error),
        }
    }
}

struct Request<'a> {
    client: &'a Client,
    arguments: &'a RunArguments,
    started: Instant,
}

impl Request<'_> {
    /// What is left of `--wait`.
    fn wait(&self) -> Wait {
        match self.arguments.wait {
            Wait::For(timeout) => Wait::For(timeout.saturating_sub(self.started.elapsed())),
            Wait::Forever => Wait::Forever,
        }
    }

    fn has_time_to_retry(&self) -> bool {
        !matches!(self.wait(), Wait::For(left) if left < SHORTEST_RETRY)
    }

    fn options(&self) -> LockOptions {
        // The command's arguments may be secrets, so the label is only its name.
        let program = Path::new(&self.arguments.command[0]).file_name().unwrap_or_default().to_string_lossy();
        let label = self.arguments.label.clone().unwrap_or_else(|| program.chars().take(64).collect());
        let (ttl, wait) = (Some(self.arguments.ttl), Some(self.wait()));
        LockOptions { ttl, wait, label: Some(label), ..LockOptions::default() }
    }

    fn run_once(&self) -> Result<RunOnce> {
        let options = RunOnceOptions { lock: self.options(), ..RunOnceOptions::default() };
        self.client.run_once(&self.arguments.name, self.arguments.once.unwrap_or_default(), options)
    }

    async fn attempt(&self) -> Result<Acquired> {
        let mut leases = Vec::new();
        if let Some(permits) = self.arguments.permits {
            let semaphore = self.client.semaphore(&self.arguments.name, permits)?;
            leases.push(semaphore.permit_with(self.options())?.acquire().await?);
            leases.push(self.join_readers().await?);
        } else if self.arguments.shared {
            leases.push(self.join_readers().await?);
        } else {
            let Begun::Ours(lease) = self.run_once()?.begin().await? else { return Ok(Acquired::AlreadyDone) };
            leases.push(lease);
            self.wait_for_readers().await?;
        }
        for lease in &leases {
            // A handoff first grants only the short claim window, which would look like a lease that is about to expire.
            if lease.remaining() < reliable_ttl(lease) / 2 {
                lease.extend(None).await?;
            }
        }
        Ok(Acquired::Granted(Grant(leases)))
    }

    async fn join_readers(&self) -> Result<Lease> {
        let rw_lock = self.client.rw_lock(&self.arguments.name)?;
        let turnstile = self.enter_turnstile().await?;
        let lease = rw_lock.read_with(self.options())?.acquire().await?;
        // If the turnstile was lost, an exclusive job may have started before we joined. The release reports that.
        release(&turnstile).await?;
        Ok(lease)
    }

    /// Acquires the plain lock. Other readers that pass through it do not count as a conflict.
    async fn enter_turnstile(&self) -> Result<Lease> {
        let name = &self.arguments.name;
        let lock = self.client.lock_with(name, self.options())?.label(TURNSTILE_LABEL);
        let mut entered = lock.acquire().await;
        let first_try = Instant::now();
        while entered.as_ref().is_err_and(|error| error.kind() == ErrorKind::Busy)
            && first_try.elapsed() < TURNSTILE_TIMEOUT
            && self.client.inspect(name).await?.holder.is_none_or(|by| by.label.as_deref() == Some(TURNSTILE_LABEL))
        {
            entered = lock.clone().wait(TURNSTILE_STEP).acquire().await;
        }
        entered
    }

    /// Returns once there are no readers. The caller holds the plain lock, so no new ones can join.
    async fn wait_for_readers(&self) -> Result<()> {
        let name = &self.arguments.name;
        // A backend without read-write locks has no readers.
        let Ok(rw_lock) = self.client.rw_lock(name) else { return Ok(()) };
        let none_visible = async || Ok::<_, Error>(self.client.status(name).await?.rw.is_empty());
        // Reading the status is enough on one server. On a quorum the read could reach a restarted server, which only an acquire guards
        // against.
        if self.client.addresses().len() == 1 && none_visible().await? {
            return Ok(());
        }
        match rw_lock.write_with(self.options())?.acquire().await {
            Ok(lease) => release(&lease).await,
            // An ACL for plain locks does not allow a write lock.
            Err(error) if error.kind() == ErrorKind::Refused && none_visible().await? => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// A Busy error that says who holds the lock.
    async fn name_holders(&self) -> Option<Error> {
        let status = self.client.status(&self.arguments.name).await.ok()?;
        // The release of our own lease may still be under way, so prefer a holder with another PID.
        let holders: Vec<_> = status.lock.holder.iter().chain(&status.permits).chain(&status.rw).collect();
        let holder = holders.iter().find(|holder| holder.pid != Some(std::process::id())).or(holders.last())?;
        Some(Error::new(ErrorKind::Busy, format!("{:?} is held by {}", self.arguments.name, show::holder(holder))))
    }
}
