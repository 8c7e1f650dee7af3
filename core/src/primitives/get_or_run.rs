//! [`Lock::get_or_run`]: single-flight across processes, with the value in the caller's own store.

use super::lock::Lock;
use super::lock::flight::Step;
use crate::error::Result;
use crate::lease::handle::Lease;
use crate::runtime::body::check_output;
use std::fmt::Display;

impl Lock {
    /// Returns what `read` finds. Otherwise one caller of all processes runs `make`, which stores what `read` looks for, and returns it.
    ///
    /// This is single-flight, or request coalescing, for a token refresh, a cache fill or an idempotency key. A hit does not contact the
    /// servers. After a miss, one caller of each client acquires the lock, reads again, and only then runs `make`. When its lease ends,
    /// that client's other callers read together, and one that still misses goes next. No caller gets a value from another's closure.
    ///
    /// `read` may be called several times, and must see the latest commit: no replica, and no transaction that began before this call.
    /// `make` must commit before it returns. It runs as the body of [`Lock::run`] does, and again after a crash that precedes its commit.
    ///
    /// Write `.await??`: the outer error is the lock's, and the inner one is that of this caller's `read` or `make`.
    ///
    /// # Errors
    /// Those of [`Lock::run`], and:
    /// - [`Conflict`](crate::ErrorKind::Conflict): this caller has waited for the `make` of another caller of this client, which failed,
    ///   and `read` still finds nothing. The error's source has the text of that failure.
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name or an option is invalid, or this is a multi-lock, a semaphore or a read-write
    ///   lock. `read` was not called.
    ///
    /// # Cancel safety
    /// Dropping the future affects no other caller: if it was running `make`, the next one does. Spawn the call as a task if `make` must
    /// not stop halfway.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn demo(client: quorlock::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn load_page() -> std::io::Result<Option<String>> { Ok(None) }
    /// # async fn render_and_save_page() -> std::io::Result<String> { Ok(String::new()) }
    /// let lock = client.lock("pages/home").wait(std::time::Duration::from_secs(10));
    /// let page = lock.get_or_run(load_page, async |_lease| render_and_save_page().await).await??;
    /// # Ok(()) }
    /// ```
    pub fn get_or_run<T, E, R, F, M>(
        &self,
        mut read: R,
        make: M,
    ) -> impl Future<Output = Result<Result<T, E>>> + use<T, E, R, F, M>
    where
        E: Display,
        // With `AsyncFnMut`, the compiler could not prove that the call is `Send` if `read` borrows anything.
        R: FnMut() -> F,
        F: Future<Output = Result<Option<T>, E>>,
        M: AsyncFnOnce(&Lease) -> Result<T, E>,
    {
        let lock = self.clone();
        async move {
            check_output::<T>()?;
            lock.check_for_flight()?;
            if let Some(found) = read().await.transpose() {
                return Ok(found);
            }
            let flight = lock.flight();
            let lease = loop {
                let failure = match flight.next(Vec::new()).await? {
                    Step::Run(lease) => break lease,
                    Step::Read => None,
                    Step::Failed(error) => Some(error),
                };
                if let Some(found) = read().await.transpose() {
                    return Ok(found);
                }
                failure.map_or(Ok(()), Err)?;
            };
            let body = async {
                if let Some(found) = read().await.transpose() {
                    return found;
                }
                make(&lease).await.inspect_err(|error| _ = flight.fail(&error.to_string()))
            };
            lease.run_and_release(body).await
        }
    }
}
