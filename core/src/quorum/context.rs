//! What a client has in one process for whatever it asks its servers: the servers, and what time, chance and the process give.

use crate::atomic::transaction::key_queues::KeyQueues;
use crate::backend::redis::link::Link;
use crate::error::{Error, ErrorKind, Result};
use crate::options::ClientSettings;
use crate::primitives::rate_limit::accounts::Accounts;
use crate::primitives::rate_limit::batch::Batches;
use crate::primitives::rate_limit::reservations::Reservations;
use crate::runtime::clock::Clock;
use crate::runtime::interrupt::{Interrupts, Since};
use crate::runtime::rng::Rng;
use crate::runtime::{self, Lasting, Process};
use crate::stats::Counters;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::sync::watch;

/// See the module.
pub(crate) struct ClientContext {
    pub settings: Arc<ClientSettings>,
    pub links: Vec<Arc<dyn Link>>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub counters: Counters,
    /// Names this client instance: in tokens, in its wake-up channel and in its registration.
    pub uuid: uuid::Uuid,
    pub process: &'static Process,
    pub interrupts: Arc<Interrupts>,
    pub stage: watch::Sender<Stage>,
    /// Which commands of some servers this one does not have.
    pub lacking: Lacking,
    /// What is left of the tokens of rate limits.
    pub batches: Batches,
    /// The tokens of strict limits that this client may still return.
    pub taken: Accounts,
    /// Who waits for tokens of theirs that are reserved.
    pub reserved: Reservations,
    /// The transactions that use each key, or wait for it.
    pub key_queues: KeyQueues,
}

/// How far closing has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Open,
    /// Nobody gets a lock but who holds one already: that work goes on to its end.
    Draining,
    Closed,
}

/// Of the commands that only some servers have, how many this one is known to lack.
#[derive(Default)]
pub(crate) struct Lacking {
    /// To set a value that is the expected one.
    pub set: AtomicUsize,
    /// To delete it.
    pub delete: AtomicUsize,
}

impl Lasting for ClientContext {
    fn lasts(&self) -> bool {
        self.process.lasts()
    }
}

impl ClientContext {
    /// Fails for what was begun (`what`) in another process, or before the program closed all descriptors.
    pub(crate) fn check_process(&self, what: &str) -> Result<()> {
        if self.lasts() {
            return Ok(());
        }
        if self.process.was_closed() {
            return Err(runtime::cut_off());
        }
        Err(Error::new(
            ErrorKind::Closed,
            format!("{what} in process {}, and cannot be used after a fork", self.process.pid),
        ))
    }

    pub(crate) fn reach(&self, stage: Stage) {
        self.stage.send_if_modified(|now| std::mem::replace(now, stage.max(*now)) < stage);
    }

    /// Ends when the client serves nobody any more.
    pub(crate) async fn closing(&self) {
        let _ = self.stage.subscribe().wait_for(|stage| *stage == Stage::Closed).await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.stage.borrow() == Stage::Closed
    }

    /// Runs `work`, unless the client is closed before, or its caller interrupted.
    pub(crate) async fn unless_ended<T>(&self, since: &Since, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.closing() => Err(closed()),
            interrupted = self.interrupts.after(since) => Err(interrupted),
            done = work => done,
        }
    }
}

pub(crate) fn closed() -> Error {
    Error::new(ErrorKind::Closed, "the client is closed")
}
