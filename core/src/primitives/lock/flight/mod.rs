//! [`Flight`]: one caller's way through `get_or_run`, after its first `read` has missed.
//!
//! Of a client's callers for one name, only the one that has the turn acquires the lock. The others wait in memory until that lock has
//! ended, and then read together. [`turns`] decides all of that. No value passes between callers, because their arguments may differ.

mod queue;
mod turns;

use super::{Lock, endless_wait};
use crate::backend::{keys::Keys, mode::Mode};
use crate::error::{self, Error, ErrorKind, Result, excerpt};
use crate::lease::{client_state::ClientState, handle::Lease, holding::HeldLock};
use crate::options::{Caller, HolderId, LockSettings, Wait};
use crate::runtime::{ProcessLocal, clock::Moment, interrupt::InterruptMark};
use queue::Member;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::{fmt, time::Duration};
use tokio::sync::oneshot;
use turns::Wake;

/// An acquire that gets less time than a round trip would report an outage, so one that starts late gets at least this much.
const MIN_LATE_WAIT: Duration = Duration::from_millis(100);

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// For bindings: one call of `get_or_run`. It keeps others waiting only while [`Flight::next`] is pending or its lock is held.
#[derive(Clone)]
pub struct Flight(Arc<State>);

struct State {
    lock: Lock,
    id: u64,
    /// When the caller began to wait.
    started: OnceLock<Moment>,
    /// How often it was woken to read.
    misses: AtomicU32,
    /// The lock that it has acquired in its turn.
    acquired: OnceLock<Weak<HeldLock>>,
}

/// For bindings: what a caller of `get_or_run` must do next.
#[derive(Debug)]
pub enum Step {
    /// Under this lease, call `read`, and after a miss `make`. If that fails, call [`Flight::fail`] before the release.
    Run(Lease),
    /// Call `read`, and after a miss [`Flight::next`].
    Read,
    /// Call `read`, and after a miss fail with this error: another caller's `make` has failed.
    Failed(Error),
}

/// How a caller's time in its client's queue has ended.
enum Admission {
    Turn(Member),
    /// It acquires as any lock does, because it is the holder, or because its wait is over and only the servers can tell why.
    Bypass,
    Woken(Step),
}

impl Lock {
    /// For bindings: starts a call of `get_or_run` whose `read` has missed. Nothing is sent.
    #[doc(hidden)]
    pub fn flight(&self) -> Flight {
        Flight(Arc::new(State {
            lock: self.clone(),
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            started: OnceLock::new(),
            misses: AtomicU32::new(0),
            acquired: OnceLock::new(),
        }))
    }

    /// Fails unless this is a valid, exclusive lock on one name.
    #[doc(hidden)]
    pub fn check_for_flight(&self) -> Result<()> {
        self.resolve_for_flight().map(drop)
    }

    fn resolve_for_flight(&self) -> Result<(Vec<(String, Keys)>, LockSettings)> {
        if self.mode != Mode::Exclusive || self.names.len() > 1 {
            let reason = "get_or_run needs a plain lock, not a multi-lock, a semaphore or a read-write lock";
            return Err(Error::invalid("lock", format_args!("{:?}", self.name()), reason));
        }
        self.resolve()
    }
}

impl Flight {
    /// Returns a number that no other flight of this process has.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Waits until this caller has the lock, or has reason to read again. `blocks` add to those of [`Lock::inside`].
    ///
    /// Call it once at a time, and not after [`Step::Run`]. The lock's `wait` counts from the first call. The errors and the cancel safety
    /// are those of [`Lock::acquire`].
    pub fn next(&self, blocks: Vec<u64>) -> impl Future<Output = Result<Step>> + Send + use<> {
        let (state, mut lock) = (self.0.clone(), self.0.lock.clone());
        lock.blocks.extend(blocks);
        async move {
            let (locks, mut settings) = lock.resolve_for_flight()?;
            if let Some(lease) = lock.enter_outer_lease(&locks)? {
                return Ok(Step::Run(lease));
            }
            let is_limited = settings.wait == Wait::Forever && lock.blocks.contains(&Lock::IN_TRANSACTION);
            if is_limited {
                settings.wait = Wait::For(settings.ttl);
            }
            let step = Box::pin(state.step(&lock, locks, settings)).await.map_err(|error| error.with_name(lock.name()));
            if is_limited { step.map_err(endless_wait::as_deadlock) } else { step }
        }
    }

    /// Reports that `make` has failed, and returns the IDs of the flights that will get [`Step::Failed`] for it.
    ///
    /// Nobody shares the failure of a caller whose lock has ended, or which had no turn of its own.
    pub fn fail(&self, description: &str) -> Vec<u64> {
        let lock = self.0.acquired.get().and_then(Weak::upgrade);
        let Some(lock) = lock.filter(|lock| lock.client.is_current() && lock.held()) else { return Vec::new() };
        let reason = format_args!("another caller's `make` failed while this one waited: {}", excerpt(description));
        let error = Error::cannot(ErrorKind::Conflict, "get", reason)
            .with_name(&lock.name)
            .with_source(MakeError(description.to_owned()));
        queue::share_failure(&lock.client, lock.key(), self.0.id, &error)
    }
}

impl State {
    async fn step(&self, lock: &Lock, locks: Vec<(String, Keys)>, mut settings: LockSettings) -> Result<Step> {
        let client = lock.handle.state()?;
        let since = lock.handle.interrupt_mark(client);
        let started = *self.started.get_or_init(|| client.clock.now());
        let waited = || client.clock.now().since(started);
        let timeout = if let Wait::For(timeout) = settings.wait { Some(timeout) } else { None };
        let time_left = || timeout.map(|timeout| timeout.saturating_sub(waited()));

        settings.caller.first_new_lease = client.next_lease_id();
        client.refuse_reentry_in_transaction(&settings.caller, &locks)?;
        let (key, misses) = (&locks[0].1.lock, self.misses.load(Ordering::Relaxed));
        let mut is_late = misses > 0;
        let admission = if holds(client, key, &settings.caller) {
            Admission::Bypass
        } else {
            match Member::join(client, key, self.id, turns::Caller { has_timeout: timeout.is_some(), misses }) {
                (member, None) => Admission::Turn(member),
                (member, Some(woken)) => {
                    is_late = true;
                    let wait = wait(client.clone(), member, woken, time_left(), settings.caller.clone(), since.clone());
                    client.process.run(Box::pin(wait)).await?
                }
            }
        };
        let member = match admission {
            Admission::Turn(member) => Some(member),
            Admission::Bypass => None,
            Admission::Woken(step) => {
                self.misses.fetch_add(1, Ordering::Relaxed);
                return Ok(step);
            }
        };

        let late_timeout = timeout.filter(|timeout| is_late && !timeout.is_zero());
        if let Some((timeout, left)) = late_timeout.zip(time_left()) {
            settings.wait = Wait::For(if left.is_zero() { left } else { left.max(MIN_LATE_WAIT.min(timeout)) });
        }
        match lock.acquire_with(locks, settings, Some(since)).await {
            Ok(lease) => {
                // The next holder's `read` does not wait for a claimed transaction, so it would miss what that is about to commit.
                lease.forbid_early_release();
                if let Some(member) = member {
                    self.keep_turn(member, lease.first_lock().clone());
                }
                Ok(Step::Run(lease))
            }
            Err(error) if error.kind() == ErrorKind::Busy && !error.deadlock() && late_timeout.is_some() => {
                Err(timed_out(&error, waited()))
            }
            Err(error) => {
                if let Some(member) = member.filter(|_| error.kind() == ErrorKind::Unavailable) {
                    member.outage(&error);
                }
                Err(error)
            }
        }
    }

    /// Keeps the turn until the lock ends. A loss can end it before its caller returns, and a transaction can keep it for longer.
    fn keep_turn(&self, member: Member, lock: Arc<HeldLock>) {
        member.acquired();
        self.acquired.get_or_init(|| Arc::downgrade(&lock));
        lock.client.process.spawn(async move {
            lock.ended().await;
            drop(member);
        });
    }
}

/// Returns whether one of the caller's blocks holds the lock `key`. In the queue, it would wait for itself unnoticed.
fn holds(client: &ClientState, key: &str, caller: &Caller) -> bool {
    let is_callers = |id| matches!(id, HolderId::Block(_)) && caller.ids.contains(&id);
    !caller.ids.is_empty() && client.leases_with(key, usize::MAX).iter().any(|lock| lock.holders().any(is_callers))
}

/// Waits in the client's queue. A shutdown or an interrupt ends that as it ends any wait for a lock.
async fn wait(
    client: Arc<ClientState>,
    member: Member,
    woken: oneshot::Receiver<Wake<Error>>,
    timeout: Option<Duration>,
    caller: Caller,
    since: InterruptMark,
) -> Result<Admission> {
    let wake = tokio::select! {
        biased;
        Ok(wake) = woken => wake,
        error = client.wait_until_stopped(&caller, &since) => return Err(error),
        () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => return Ok(Admission::Bypass),
    };
    match wake {
        Wake::Turn => Ok(Admission::Turn(member)),
        Wake::Read => Ok(Admission::Woken(Step::Read)),
        Wake::MakeFailed(error) => Ok(Admission::Woken(Step::Failed(error))),
        Wake::Outage(error) => Err(error),
    }
}

/// Restates the Busy error of a late acquire for the caller's whole wait.
fn timed_out(busy: &Error, waited: Duration) -> Error {
    let head = format!("timed out after {} waiting for", error::format_elapsed(waited));
    Error::about(ErrorKind::Busy, head, ": another caller holds it")
        .with_label(busy.label())
        .with_servers(busy.reports().clone())
        .with_attempts(busy.attempts(), waited)
        .counted()
}

/// The text of the error of another caller's `make`.
#[derive(Debug)]
struct MakeError(String);

impl fmt::Display for MakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for MakeError {}
