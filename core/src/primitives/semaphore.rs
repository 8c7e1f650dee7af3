//! The semaphore: a lock with up to N concurrent holders.

use crate::backend::capability::Capability;
use crate::backend::keys;
use crate::backend::mode::Mode;
use crate::backend::registration::Holder;
use crate::backend::reply::Holders;
use crate::error::{Error, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::options::LockOptions;
use crate::primitives::admin::inspect::describe_clients;
use crate::primitives::lock::Lock;
use crate::quorum::ballot::Ballot;
use std::sync::Arc;

/// A fair distributed semaphore, which limits the number of concurrent holders. Created by [`Client::semaphore`](crate::Client::semaphore);
/// cheap to clone.
///
/// Each permit is a [`Lease`]: it is renewed automatically, and expires with its TTL if its holder
/// crashes. Waiters are served in FIFO order.
///
/// # Examples
/// ```no_run
/// # async fn demo(client: quorlock::Client) -> quorlock::Result<()> {
/// let gpus = client.semaphore("gpus", 8)?;
/// gpus.permit().run(async |_| println!("on one GPU")).await?;
///
/// let lease = gpus.acquire_many(3).await?;
/// lease.release().await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Semaphore {
    lock: Lock,
    permits: u32,
}

impl Semaphore {
    pub(crate) fn new(handle: &ClientHandle, name: String, permits: u32) -> Result<Semaphore> {
        handle.require(Capability::SharedLocks, "a semaphore")?;
        if permits == 0 {
            return Err(Error::invalid("permits", permits, "must be at least 1"));
        }
        if handle.server_count() > 1 {
            let reason = "needs a client of one server: on a quorum of three, a semaphore with two permits could admit three holders";
            return Err(Error::invalid("semaphore", format_args!("{name:?}"), reason));
        }
        let mode = Mode::Permits { count: 1, total: permits };
        let lock = Lock::new(handle.clone(), [name], LockOptions::default()).in_mode(mode).validated()?;
        Ok(Semaphore { lock, permits })
    }

    /// Acquires a permit with the client's default options. It is short for `permit().acquire()`.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub fn acquire(&self) -> impl Future<Output = Result<Lease>> + Send + use<> {
        self.permit().acquire()
    }

    /// Acquires `n` permits atomically, as one lease. It is short for [`permits(n)`](Semaphore::permits)`.acquire()`.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub fn acquire_many(&self, n: u32) -> impl Future<Output = Result<Lease>> + Send + use<> {
        self.permits(n).acquire()
    }

    /// Returns a [`Lock`] for one permit, on which you can set options, and call [`run`](Lock::run) or [`try_acquire`](Lock::try_acquire).
    pub fn permit(&self) -> Lock {
        self.lock.clone()
    }

    /// Returns a [`Lock`] for `n` permits, which it takes atomically and in FIFO order.
    ///
    /// Taking permits one at a time can deadlock: two callers that each need 3 of 4 could get 2 each. An acquire fails with Invalid if
    /// `n` is 0, exceeds the number of permits, or is over 1000.
    pub fn permits(&self, n: u32) -> Lock {
        self.lock.clone().in_mode(Mode::Permits { count: n, total: self.permits })
    }

    /// Returns a handle whose [`permit`](Semaphore::permit) takes `n` permits, after validating `n`.
    #[doc(hidden)]
    pub fn taking(&self, n: u32) -> Result<Semaphore> {
        Ok(Semaphore { lock: self.permits(n).validated()?, permits: self.permits })
    }

    /// Like [`Semaphore::permit`], but takes the options as a struct and validates them immediately.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): an option is invalid.
    pub fn permit_with(&self, options: LockOptions) -> Result<Lock> {
        self.lock.with_options(options)
    }

    /// Returns the number of free permits. Existing waiters get them before a new caller does.
    ///
    /// # Errors
    /// Unavailable, Refused or Closed, as for [`Client::inspect`](crate::Client::inspect).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn available(&self) -> Result<u32> {
        let taken = self.read_holders(|_, reply| async move { reply.permits_taken }).await?;
        Ok(self.permits.saturating_sub(u32::try_from(taken).unwrap_or(u32::MAX)))
    }

    /// Returns the current holders with their permits' labels. A holder appears once, however many permits it has.
    ///
    /// # Errors
    /// Unavailable, Refused or Closed, as for [`Client::inspect`](crate::Client::inspect).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn holders(&self) -> Result<Vec<Holder>> {
        self.read_holders(|client, reply| async move { describe_clients(&client, reply.holders).await }).await
    }

    /// Reads the holders from the server, and passes them to `convert`.
    async fn read_holders<T: Send + 'static, F: Future<Output = T> + Send>(
        &self,
        convert: impl FnOnce(Arc<ClientState>, Holders) -> F + Send + 'static,
    ) -> Result<T> {
        let (handle, name) = (&self.lock.handle, self.lock.name());
        let keys = keys::for_mode(name, handle.settings(), Mode::Permits { count: 1, total: self.permits })?;
        let query = |client: Arc<ClientState>| async move {
            let started = client.clock.now();
            let mut ballot = Ballot::send(&client, |backend| backend.holders(&keys), |_| true);
            ballot.next().await;
            let Some(Ok(reply)) = ballot.results[0].take_if(|answer| answer.is_ok()) else {
                return Err(ballot.error(&client, "list the holders of", started));
            };
            Ok(convert(client, reply).await)
        };
        handle.run(name, query).await
    }

    /// Returns the semaphore's name.
    pub fn name(&self) -> &str {
        self.lock.name()
    }
}
