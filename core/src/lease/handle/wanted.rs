//! How the holder learns that its lock is wanted: by asking, or by waiting.

use super::lease::Lease;
use crate::error::Result;
use crate::lease::wanted::signal::{Finding, Signal};
use crate::lease::wanted::watch::signal_of;
use crate::runtime;
use futures_util::future::{OptionFuture, join_all, select_all};
use std::{sync::Arc, time::Duration};

impl Lease {
    /// Waits until somebody waits for this lease's lock. Never completes if the lease is released or lost first.
    ///
    /// Use it to stop work that a newer caller should replace. The lease stays held, so you can save partial results before you release
    /// it. Waiters count whenever they arrived, also those of this client, an election's standbys and a job's waiters. A non-blocking
    /// attempt does not. Once a lease is wanted it stays wanted, even if the waiter gives up.
    ///
    /// Nothing is sent until the first call. From then on, Redis announces each waiter, and the client also checks every 2 s. On the other
    /// backends it checks twice a second. Waiters that poll stay unseen, as may those of other libraries. On MySQL, so may those of other
    /// users, and of a client that waits for more than 8 locks.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): this client cannot subscribe to notifications, so its own waiters would poll.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease belongs to another process.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn answer() {}
    /// # async fn demo(lease: quorlock::Lease) -> quorlock::Result<()> {
    /// tokio::select! {
    ///     biased;
    ///     reason = lease.lost() => println!("stopped: {reason}"),
    ///     wanted = lease.wanted() => wanted?,
    ///     () = answer() => {}
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn wanted(&self) -> Result<()> {
        if self.watch_wanted().await? { Ok(()) } else { std::future::pending().await }
    }

    /// Like [`Lease::wanted`], but returns false when the lease ends, or after `timeout` if there is one.
    ///
    /// The first call always waits for one check of the servers. After that, a timeout of zero returns immediately and sends nothing.
    ///
    /// # Errors
    /// Those of [`Lease::wanted`].
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_wanted(&self, timeout: Option<Duration>) -> Result<bool> {
        let Some(timeout) = timeout else { return self.watch_wanted().await };
        let (signals, ended) = (self.signals()?, self.until_end());
        runtime::run(Box::pin(async move {
            let checked = join_all(signals.iter().map(|it| it.wait_for(|it| !matches!(it, Finding::Pending))));
            let timer = async {
                if !timeout.is_zero() {
                    tokio::time::sleep(timeout).await;
                }
            };
            tokio::select! {
                biased;
                () = wait_for_answer(&signals) => {}
                () = ended => {}
                _ = async { tokio::join!(checked, timer) } => {}
            }
            answer(&signals)
        }))
        .await
    }

    /// Like [`Lease::wait_wanted`] without a timeout. The future does not borrow the lease or keep it alive.
    #[doc(hidden)]
    pub fn watch_wanted(&self) -> impl Future<Output = Result<bool>> + Send + use<> {
        let (signals, ended) = (self.signals(), self.until_end());
        async move {
            let signals = signals?;
            tokio::select! {
                biased;
                () = wait_for_answer(&signals) => {}
                () = ended => {}
            }
            answer(&signals)
        }
    }

    /// Starts watching for waiters, and returns what is known so far. The errors are those of [`Lease::wanted`].
    #[doc(hidden)]
    pub fn is_wanted(&self) -> Result<bool> {
        answer(&self.signals()?)
    }

    fn signals(&self) -> Result<Vec<Arc<Signal>>> {
        self.check_process()?;
        Ok(self.locks().map(signal_of).collect())
    }

    /// Waits until the lease ends. Unlike [`Lease::end`], it does not count as waiting for the loss.
    fn until_end(&self) -> impl Future<Output = ()> + Send + use<> {
        let (locks, level) = (Vec::from_iter(self.locks().cloned()), self.level().cloned());
        async move {
            tokio::select! {
                biased;
                _ = select_all(locks.iter().map(|lock| Box::pin(lock.ended()))) => {}
                Some(()) = OptionFuture::from(level.as_ref().map(|level| level.wait_released())) => {}
            }
        }
    }
}

async fn wait_for_answer(signals: &[Arc<Signal>]) {
    select_all(signals.iter().map(|signal| Box::pin(signal.wait_for(Finding::is_final)))).await;
}

fn answer(signals: &[Arc<Signal>]) -> Result<bool> {
    let mut answer = Ok(false);
    for signal in signals {
        match signal.finding() {
            Finding::Wanted => return Ok(true),
            Finding::Unobservable(error) => answer = Err(error),
            Finding::Pending | Finding::NoWaiter => {}
        }
    }
    answer
}
