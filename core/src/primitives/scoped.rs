//! [`Lock::run`]: runs a closure under a lock, stops it when the lease is lost, and always releases.

use super::lock::Lock;
use crate::error::{ErrorKind, Result};
use crate::lease::handle::Lease;
use crate::runtime::body::check_output;

impl Lock {
    /// Acquires the lock, runs `body`, releases the lock, and returns the body's output.
    ///
    /// If the lease is lost, the body's future is dropped at the `await` where it is waiting. Tasks, threads and child processes that it
    /// has started keep running, so keep the protected work in the body itself. Put any cleanup in a `Drop`, or after
    /// this call. The lock is also released if `body` panics.
    ///
    /// `Ok` means that the lease lasted until `body` completed, or until `body` itself released, exported or downgraded it. A release
    /// that the servers do not confirm is not an error; the lock then becomes free when its TTL expires, at the latest.
    ///
    /// If `body` returns a `Result`, write `.await??`: the outer error is the lock's, and the inner one is yours.
    ///
    /// # Errors
    /// Those of [`Lock::acquire`], in which case `body` was not called, and:
    /// - [`Invalid`](crate::ErrorKind::Invalid): the output is or contains a future or a closure, which would run after the release.
    ///   `body` was not called.
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost, so the work is incomplete or was not protected to its end. Any output of
    ///   `body` is discarded. [`Error::lost_reason`](crate::Error::lost_reason) returns the reason.
    ///
    /// # Cancel safety
    /// Dropping the future drops the body's future first, and then releases the lock in the background.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn demo(client: quorlock::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn pay(order: u64, fence: u64) -> std::io::Result<u64> { Ok(0) }
    /// let receipt = client.lock("orders/42").run(async |lease| pay(42, lease.fence()).await).await??;
    ///
    /// // A read-write lock and a semaphore return a `Lock` too.
    /// client.rw_lock("prices")?.read().run(async |_| println!("reading")).await?;
    /// client.semaphore("memory", 64)?.permits(24).run(async |_| println!("training")).await?;
    /// # Ok(()) }
    /// ```
    pub fn run<T, F: AsyncFnOnce(&Lease) -> T>(&self, body: F) -> impl Future<Output = Result<T>> + use<T, F> {
        let acquire = self.acquire();
        async move {
            check_output::<T>()?;
            let lease = acquire.await?;
            lease.run_and_release(async { body(&lease).await }).await
        }
    }
}

impl Lease {
    /// Runs `body` until it completes or the lease is lost, and releases the lease.
    pub(super) async fn run_and_release<T>(&self, body: impl Future<Output = T>) -> Result<T> {
        let _body = self.begin_body()?;
        let output = self.until_lost(body).await;
        let released = self.release().await;
        output.and_then(|output| ended_in_time(released).map(|()| output))
    }
}

/// Checks that work has completed while its lease was held, judging by the result of the release that followed.
pub(crate) fn ended_in_time<T>(released: Result<T>) -> Result<()> {
    match released {
        // The lease lasted until the work completed, and the lock expires by itself.
        Err(error) if error.kind() == ErrorKind::Unavailable => Ok(()),
        released => released.map(drop),
    }
}
