//! What a server may have forgotten that has come back: locks that are still held.
//!
//! One that has started anew, or whose place another has taken, gets its locks back from their holders, who notice it when their connection
//! breaks. So that they come first, it is asked for no free lock for 2 s, or for half of the lock's TTL.
//!
//! **A quorum** promises that two leases never overlap, because each has a majority, and two majorities share a server. One that has
//! forgotten the first lease breaks that. So until every lease has ended that it may have forgotten it is young, and a majority is either of
//! young servers or of others. A minority that restarts can so never give a lock away, and a new deployment, where all are young, works at
//! once. Where most are young, another that can be reached must not say that the lock is held. With the option `restart_guard` young servers do not count at all.

use crate::options::ClientSettings;
use crate::process::clock::{Clock, Moment, SystemClock};
use crate::process::events;
use crate::servers::address::Address;
use crate::servers::answer::{Failure, NODES};
use crate::servers::dial::Route;
use crate::servers::info::{self, Info, Run};
use redis::aio::MultiplexedConnection;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// For how long holders come first.
const HOLDERS_FIRST: Duration = Duration::from_secs(2);
/// By how much clocks of servers may differ, and what a start takes, beyond the longest TTL.
const MARGIN: Duration = Duration::from_millis(1300);

/// With whom a server's answer makes a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Vote {
    /// With others that have forgotten nothing.
    #[default]
    Whole,
    /// With others that have come back lately.
    Young,
    /// With nobody.
    None,
}

/// Which start of which server it was that answered last, by the places of a client's servers.
pub(crate) type Runs = Arc<Mutex<HashMap<usize, String>>>;

/// What one client knows of one server's past.
pub(crate) struct Guard {
    /// Its place among the client's servers.
    place: usize,
    runs: Runs,
    single: bool,
    /// Whether its grants are confirmed on other connections, which must lead to the same server.
    confirmed: bool,
    /// Whether `restart_guard` is on, off, or left to us.
    wanted: Option<bool>,
    /// How long a server is young.
    youth: Duration,
    prefix: String,
    /// When another one was noticed; 0 for never.
    changed: AtomicU64,
    /// It is a node of a cluster.
    cluster: AtomicBool,
    on_change: Arc<dyn Fn() + Send + Sync>,
    told: AtomicBool,
    warned: AtomicBool,
}

/// What a server may lack that answers on one connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Standing {
    changed: Option<Moment>,
    young_until: Option<Moment>,
    pub run: Option<Run>,
}

impl Guard {
    /// `on_change` is called when another server answers, or the same one after another start.
    pub(crate) fn new(
        settings: &ClientSettings,
        place: usize,
        single: bool,
        runs: Runs,
        on_change: Arc<dyn Fn() + Send + Sync>,
    ) -> Guard {
        Guard {
            place,
            runs,
            single,
            confirmed: settings.confirm_replicas > 0,
            wanted: settings.restart_guard,
            youth: settings.max_ttl.mul_f64(1.0 + settings.drift) + MARGIN,
            prefix: settings.prefix.clone(),
            changed: AtomicU64::new(0),
            cluster: AtomicBool::new(false),
            on_change,
            told: AtomicBool::new(true),
            warned: AtomicBool::new(false),
        }
    }

    /// The same for a server that has just taken the place of another, perhaps without the last of its locks.
    pub(crate) fn of_successor(self) -> Guard {
        self.note_change(SystemClock.now());
        self
    }

    fn note_change(&self, now: Moment) {
        self.changed.store(now.0, Ordering::Release);
        self.told.store(false, Ordering::Release);
    }

    pub(crate) fn note_kind(&self, info: &Info) {
        self.cluster.store(info.cluster, Ordering::Relaxed);
    }

    /// Whether the server has said that it is a node of a cluster.
    pub(crate) fn is_cluster(&self) -> bool {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Whether the age of a server matters.
    fn minds_youth(&self) -> bool {
        self.wanted.unwrap_or(!self.single)
    }

    /// Whether a connection may be used only when the server has said who it is. Otherwise the first call need not wait for that.
    pub(crate) fn asks_first(&self) -> bool {
        self.minds_youth()
            || self.confirmed
            || !self.single
            || self.changed().0 != 0
            || self.runs().contains_key(&self.place)
    }

    fn runs(&self) -> MutexGuard<'_, HashMap<usize, String>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks who answers on a new connection, whose driver has to be polled meanwhile. `route` led there.
    pub(crate) async fn meet(
        &self,
        connection: &MultiplexedConnection,
        route: &Route,
        server: &str,
    ) -> Result<Standing, Failure> {
        let told = async {
            let info = info::ask(connection).await?;
            if !self.minds_youth() {
                return Ok((info.up, info));
            }
            let whole_for = match info.whole_for(connection, &self.prefix).await {
                // Of a node of a cluster another one may keep the note.
                Err(Failure { redirect: Some(to), .. }) => {
                    let place = route.address.place.named(&to.host, to.port);
                    let (keeper, driver) = route.to(Address { place, ..route.address.clone() }).dial_apart().await?;
                    // It ends when the connection is dropped.
                    route.process.spawn(driver);
                    info.whole_for(&keeper, &self.prefix).await?
                }
                known => known?,
            };
            Ok((whole_for, info))
        };
        match told.await {
            Ok((whole_for, info)) if !info.run.is_empty() => self.met(&info, whole_for, server),
            Ok(_) => self.unknown("it does not say when it was started", server),
            // The connection broke.
            Err(failure) if failure.code.is_empty() => Err(failure),
            Err(Failure { cause, .. }) => self.unknown(&cause, server),
        }
    }

    fn met(&self, info: &Info, whole_for: Duration, server: &str) -> Result<Standing, Failure> {
        if let Some(policy) = &info.evicts
            && !self.warned.swap(true, Ordering::Relaxed)
        {
            events::warn!(
                server,
                maxmemory_policy = policy,
                "the server drops keys when it is full, locks too: set maxmemory_policy to noeviction"
            );
        }
        if info.cluster && !self.single {
            return Err(Failure::refused(NODES));
        }
        self.note_kind(info);
        let now = SystemClock.now();
        let before = {
            let mut runs = self.runs();
            if runs.iter().any(|(place, run)| *place != self.place && *run == info.run) {
                return Err(Failure::refused(
                    "another URL of this client leads to the same server: a quorum needs independent ones, and the sentinels of one \
                     primary belong in one URL",
                ));
            }
            runs.insert(self.place, info.run.clone())
        };
        if before.is_some_and(|before| before != info.run) {
            events::info!(server, "the server has started anew, or another has taken its place");
            self.note_change(now);
        }
        let left = self.youth.saturating_sub(whole_for);
        Ok(Standing {
            changed: Some(self.changed()).filter(|changed| now.since(*changed) < HOLDERS_FIRST),
            young_until: (self.minds_youth() && !left.is_zero()).then(|| now + left),
            run: Some(Run::of(info)),
        })
    }

    fn unknown(&self, cause: &str, server: &str) -> Result<Standing, Failure> {
        if self.wanted == Some(true) {
            return Err(Failure::refused(format!("restart_guard needs INFO (the right +info), but {cause}")));
        }
        static TOLD: AtomicBool = AtomicBool::new(false);
        if self.minds_youth() && !TOLD.swap(true, Ordering::Relaxed) {
            events::warn!(
                server,
                cause,
                "the server does not say when it was started: if it restarts without its locks, two may hold one"
            );
        }
        Ok(Standing::default())
    }

    /// Tells of a change, once, when the new connection can be used.
    pub(crate) fn tell(&self) {
        if !self.told.swap(true, Ordering::AcqRel) {
            (self.on_change)();
        }
    }

    /// When another server, or another start of it, was noticed.
    pub(crate) fn changed(&self) -> Moment {
        Moment(self.changed.load(Ordering::Acquire))
    }

    /// What the answer to a call will be worth; or why it is not to be sent. `takes`: the TTL of the free lock that it would take.
    pub(crate) fn vote(&self, standing: &Standing, takes: Option<Duration>) -> Result<Vote, Failure> {
        let Standing { changed, young_until, .. } = *standing;
        if changed.is_none() && young_until.is_none() {
            return Ok(Vote::Whole);
        }
        let now = SystemClock.now();
        let holders_first = |ttl| changed.is_some_and(|changed| now.since(changed) < HOLDERS_FIRST.min(ttl / 2));
        match young_until.filter(|until| now < *until) {
            Some(until) if self.single && takes.is_some() => Err(Failure::not_sent(format!(
                "it came back, perhaps without its locks: gives new ones in {} s (restart_guard)",
                until.since(now).as_secs_f64().ceil()
            ))),
            _ if takes.is_some_and(holders_first) => Err(Failure::not_sent(
                "it has just come back, or taken another's place: those who held its locks come first",
            )),
            None => Ok(Vote::Whole),
            Some(_) if self.single => Ok(Vote::Whole),
            Some(_) if self.wanted == Some(true) => Ok(Vote::None),
            Some(_) => Ok(Vote::Young),
        }
    }

    /// For how long it will not count as others do.
    pub(crate) fn left(&self, standing: &Standing) -> Option<Duration> {
        let left = standing.young_until?.since(SystemClock.now());
        (!left.is_zero()).then_some(left)
    }
}
