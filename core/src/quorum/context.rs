//! What a client has in one process for whatever it asks its servers: the servers, and what time, chance and the process give.

use crate::backend::interface::Backend;
use crate::error::{Error, ErrorKind, Result};
use crate::options::ClientSettings;
use crate::runtime::clock::Clock;
use crate::runtime::interrupt::{Interrupts, Since};
use crate::runtime::rng::Rng;
use crate::runtime::{self, Lasting, Process};
use crate::stats::Counters;
use std::any::Any;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

/// See the module.
pub(crate) struct ClientContext {
    pub settings: Arc<ClientSettings>,
    pub links: Vec<Arc<dyn Backend>>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub counters: Counters,
    /// Names this client instance: in tokens, in its wake-up channel and in its registration.
    pub uuid: uuid::Uuid,
    pub process: &'static Process,
    pub interrupts: Arc<Interrupts>,
    pub stage: watch::Sender<Stage>,
    pub rate_limit_state: Slot,
    pub atomic_state: Slot,
}

/// How far closing has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Open,
    /// Nobody gets a lock but who holds one already: that work goes on to its end.
    Draining,
    Closed,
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
