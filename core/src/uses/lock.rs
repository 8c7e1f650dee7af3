//! How to take a lock: a name and options.

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::locking::acquire;
use crate::locking::keys::{self, Keys};
use crate::locking::lease::Lease;
use crate::locking::mode::Mode;
use crate::options::{Caller, LockOptions, LockSettings, Wait};
use crate::process::interrupt::Since;
use crate::process::runtime;
use crate::process::tasks;
use crate::quorum::base::closed;
use crate::uses::multi;
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// How to take a lock: a name and options. Reusable, shareable between threads and tasks, not re-entrant: a name that
/// this process already holds waits like anybody else's.
///
/// [`Client::lock`] gives one; so do a [semaphore](crate::Semaphore) for its permits, a [readers-writer lock](crate::RwLock)
/// for reading and writing, and [`Client::lock_all`] for several names at once.
///
/// The methods that set an option take any value; a wrong one is told by [`Lock::acquire`], before anything is sent.
#[derive(Clone, Debug)]
#[must_use = "a lock holds nothing until it is acquired"]
pub struct Lock {
    client: Client,
    /// One, or several that are taken together.
    names: Arc<[String]>,
    options: LockOptions,
    mode: Mode,
    /// See [`LockSettings::linger`].
    linger: Duration,
    /// See [`Lock::inside`].
    blocks: Vec<u64>,
}

impl Client {
    /// Names a lock. A wrong name or option shows when it is acquired.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(self.clone(), [name.into()], LockOptions::default())
    }

    /// Names a lock with its options in one struct (the form of the bindings), and checks both.
    ///
    /// # Errors
    /// Invalid, naming the option and its value.
    pub fn lock_with(&self, name: impl Into<String>, options: LockOptions) -> Result<Lock> {
        Lock::new(self.clone(), [name.into()], options).checked()
    }
}

impl Lock {
    pub(crate) fn new(client: Client, names: impl Into<Arc<[String]>>, options: LockOptions) -> Lock {
        Lock { client, names: names.into(), options, mode: Mode::Alone, linger: Duration::ZERO, blocks: vec![] }
    }

    pub(crate) fn in_mode(self, mode: Mode) -> Lock {
        Lock { mode, ..self }
    }

    pub(crate) fn lingering(self, linger: Duration) -> Lock {
        Lock { linger, ..self }
    }

    /// For bindings: the blocks of code that the caller is in, as [`Lease::in_block`] names them. If it holds the lock by one of them it
    /// would wait for itself, which is told at once. While the client drains, whoever is in such a block is served still:
    /// [`SOME_BLOCK`](crate::bridge::SOME_BLOCK) stands for one that is not known.
    pub fn inside(self, blocks: Vec<u64>) -> Lock {
        Lock { blocks, ..self }
    }

    /// The same with other options, which are checked.
    pub(crate) fn with(&self, options: LockOptions) -> Result<Lock> {
        Lock { options, ..self.clone() }.checked()
    }

    fn checked(self) -> Result<Lock> {
        let settings = self.client.settings();
        self.names().try_for_each(|name| keys::check(name, settings))?;
        settings.lock_settings(&self.options)?;
        Ok(self)
    }

    /// See [`LockOptions::ttl`].
    pub fn ttl(mut self, ttl: Duration) -> Lock {
        self.options.ttl = Some(ttl);
        self
    }

    /// See [`LockOptions::wait`].
    pub fn wait(mut self, wait: impl Into<Wait>) -> Lock {
        self.options.wait = Some(wait.into());
        self
    }

    /// See [`LockOptions::renew`].
    pub fn renew(mut self, renew: bool) -> Lock {
        self.options.renew = Some(renew);
        self
    }

    /// See [`LockOptions::max_hold`].
    pub fn max_hold(mut self, max_hold: Duration) -> Lock {
        self.options.max_hold = Some(max_hold);
        self
    }

    /// See [`LockOptions::label`].
    pub fn label(mut self, label: impl Into<String>) -> Lock {
        self.options.label = Some(label.into());
        self
    }

    /// The name; of several the first.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// All names, in the order in which they were given.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn linger(&self) -> Duration {
        self.linger
    }

    /// Each name with its keys, and the options.
    pub(crate) fn check(&self) -> Result<(Vec<(String, Keys)>, LockSettings)> {
        let settings = self.client.settings();
        let with_keys = |name: &String| Ok((name.clone(), keys::in_mode(name, settings, self.mode)?));
        let locks = self.names.iter().map(with_keys).collect::<Result<_>>()?;
        let caller = Caller { blocks: self.blocks.clone(), request: self.client.request_number() };
        Ok((locks, LockSettings { linger: self.linger, caller, ..settings.lock_settings(&self.options)? }))
    }

    /// Takes the lock, waiting as long as [`LockOptions::wait`] says.
    ///
    /// # Errors
    /// Busy: others held it until the wait was over. Unavailable: too few servers answered usefully until then or,
    /// without a limit, for longer than one TTL. Refused: they said no for good. Invalid: a wrong name or option;
    /// nothing was sent. Closed: the client is, or was closed meanwhile. Cancelled: by [`Client::interrupt`].
    ///
    /// # Cancel safety
    /// Dropping the future ends the attempt at once and undoes it in the background: no lock stays behind.
    pub fn acquire(&self) -> impl Future<Output = Result<Lease>> + Send + use<> {
        // It owns what it needs, for `join!` and `spawn`.
        let lock = self.clone();
        async move {
            let (locks, settings) = lock.check()?;
            lock.take(locks, settings, None).await
        }
    }

    /// As [`Lock::acquire`], in a call that has begun before.
    pub(crate) async fn acquire_since(&self, since: Since) -> Result<Lease> {
        let (locks, settings) = self.check()?;
        self.take(locks, settings, Some(since)).await
    }

    /// Tries once, whatever the wait is; `None` if others hold it. Errors and cancel safety as for [`Lock::acquire`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<Lease>>> + Send + use<> {
        let lock = self.clone();
        async move {
            let (locks, settings) = lock.check()?;
            match lock.take(locks, LockSettings { wait: Wait::For(Duration::ZERO), ..settings }, None).await {
                Ok(lease) => Ok(Some(lease)),
                Err(e) if e.kind() == ErrorKind::Busy => Ok(None),
                Err(e) => Err(e),
            }
        }
    }

    pub(super) async fn take(
        &self,
        mut locks: Vec<(String, Keys)>,
        settings: LockSettings,
        since: Option<Since>,
    ) -> Result<Lease> {
        let named = |e: Error| e.with_name(self.name());
        let shared = self.client.shared().map_err(named)?.clone();
        if shared.refuses(&settings.caller) {
            runtime::unless_dying().await;
            return Err(named(closed()));
        }
        let since = since.unwrap_or_else(|| self.client.since(&shared));
        // A span calls the subscriber, which must not run on the executor.
        let span = match tasks::inside() {
            true => tracing::Span::none(),
            false => tracing::info_span!(target: "quorlock", "quorlock.acquire", quorlock.name = self.name()),
        };
        runtime::run(Box::pin(async move {
            match locks.pop() {
                Some((name, keys)) if locks.is_empty() => acquire::acquire(&shared, name, keys, settings, &since).await,
                last => {
                    locks.extend(last);
                    Box::pin(multi::acquire(&shared, locks, &settings, &since)).await
                }
            }
        }))
        .instrument(span)
        .await
    }
}
