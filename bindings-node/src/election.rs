//! Elections and their watchers. The loop of `run` is in JavaScript, because its body is.

use crate::environment::blocks;
use crate::inspect::LockInfo;
use crate::lease::{Lease, nest};
use crate::options::{self, millis};
use crate::port::{Attempt, Port};
use napi::bindgen_prelude::ClassInstance;
use napi_derive::napi;
use quorlock::{Error, Result};

/// The caller's options for an election. Durations are in milliseconds.
#[napi(object)]
pub struct ElectionOptions {
    pub ttl: Option<f64>,
    pub wait: Option<f64>,
    pub renew: Option<bool>,
    pub label: Option<String>,
    pub lock_delay: Option<f64>,
}

impl TryFrom<ElectionOptions> for quorlock::ElectionOptions {
    type Error = Error;

    fn try_from(o: ElectionOptions) -> Result<quorlock::ElectionOptions> {
        Ok(quorlock::ElectionOptions {
            lock: options::lock(o.ttl, o.wait, o.renew, None, o.label)?,
            lock_delay: millis("lockDelay", o.lock_delay)?,
        })
    }
}

/// The handle of a core election.
#[napi]
pub struct Election {
    election: quorlock::Election,
    port: Port,
}

impl Election {
    pub fn new(election: quorlock::Election, port: Port) -> Election {
        Election { election, port }
    }

    fn for_caller(&self, within: Option<ClassInstance<Lease>>) -> quorlock::Election {
        nest(self.election.clone().inside(blocks()), within, quorlock::Election::within)
    }
}

#[napi]
impl Election {
    /// Starts a campaign. If it is `abortable`, the returned handle can cancel it.
    #[napi(catch_unwind)]
    pub fn campaign(&self, call: f64, abortable: bool, within: Option<ClassInstance<Lease>>) -> Option<Attempt> {
        let (election, port) = (self.for_caller(within), self.port.clone());
        let campaign = async move { election.campaign().await };
        let attempt = self.port.run(call, campaign, move |lease| Lease::new(lease, port));
        abortable.then_some(attempt)
    }

    /// Starts a campaign that retries through outages.
    #[napi(catch_unwind)]
    pub fn next_term(&self, call: f64, abortable: bool, within: Option<ClassInstance<Lease>>) -> Option<Attempt> {
        let (election, port) = (self.for_caller(within), self.port.clone());
        let campaign = async move { election.next_term().await };
        let attempt = self.port.run(call, campaign, move |lease| Lease::new(lease, port));
        abortable.then_some(attempt)
    }

    /// Starts reading the current leader. Resolves to null if there is none.
    #[napi(catch_unwind)]
    pub fn leader(&self, call: f64) {
        let election = self.election.clone();
        self.port.run(call, async move { election.leader().await }, |leader| leader.map(LockInfo::from));
    }

    /// Creates a watcher, without I/O.
    #[napi(catch_unwind)]
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch { watch: self.election.watch(), port: self.port.clone() }
    }
}

/// The handle of a core watch.
#[napi]
pub struct LeaderWatch {
    watch: quorlock::LeaderWatch,
    port: Port,
}

#[napi]
impl LeaderWatch {
    /// Starts waiting for the next leader. If it is `abortable`, the returned handle can cancel it.
    #[napi(catch_unwind)]
    pub fn next(&self, call: f64, abortable: bool) -> Option<Attempt> {
        let watch = self.watch.clone();
        let attempt = self.port.run(call, async move { watch.next().await }, |leader| leader.map(LockInfo::from));
        abortable.then_some(attempt)
    }
}
