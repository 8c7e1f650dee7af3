//! The restart guard of one server: notices its restarts, reports them to its gate, and notifies the holders.

use super::members::Members;
use crate::backend::checks::Verdict;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::gate::{Fact, Gate, GateDecision, GateRequest, SharedGate};
use crate::backend::redis::{checks, info::Info};
use crate::backend::{request::Repair, vote::Vote};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk, Risks};
use crate::net::{tcp, url::Location};
use crate::options::ClientSettings;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// What one client knows about one server's restarts and failovers.
pub(crate) struct RestartGuard {
    /// The server's index among the client's servers.
    pub index: usize,
    pub(super) members: Arc<Members>,
    pub(super) prefix: String,
    pub(super) risks: Arc<Risks>,
    pub gate: SharedGate,
    restarted_at: AtomicU64,
    flushed_at: AtomicU64,
    /// When the server reported a flush that may be of another database, or 0 once it is known to be.
    flush_suspected_at: AtomicU64,
    is_cluster: AtomicBool,
    on_change: Arc<dyn Fn() + Send + Sync>,
    holders_notified: AtomicBool,
}

impl RestartGuard {
    /// `on_change` is called when holders should restore their locks.
    pub(crate) fn new(
        settings: &ClientSettings,
        index: usize,
        members: Arc<Members>,
        risks: Arc<Risks>,
        on_change: Arc<dyn Fn() + Send + Sync>,
    ) -> RestartGuard {
        RestartGuard {
            index,
            members,
            prefix: settings.prefix.clone(),
            restarted_at: AtomicU64::new(0),
            flushed_at: AtomicU64::new(0),
            flush_suspected_at: AtomicU64::new(0),
            is_cluster: AtomicBool::new(false),
            on_change,
            holders_notified: AtomicBool::new(true),
            risks,
            gate: SharedGate::new(Gate::new(settings.restart_guard != Some(false))),
        }
    }

    /// Marks the server as one that has just replaced another, and may lack the most recent locks.
    pub(crate) fn on_failover(&self) {
        self.record_restart(Fact::Restarted);
    }

    /// Lets holders restore the locks that they find missing.
    pub(crate) fn on_eviction(&self) {
        self.restarted_at.store(SystemClock.now().0, Ordering::Release);
    }

    /// The same until the flush is confirmed or dismissed, because a holder may find its lock missing before that.
    pub(crate) fn suspect_flush(&self) {
        self.flush_suspected_at.store(SystemClock.now().0, Ordering::Release);
    }

    pub(crate) fn confirm_flush(&self) {
        self.flushed_at.store(SystemClock.now().0, Ordering::Release);
    }

    pub(crate) fn dismiss_flush(&self) {
        self.flush_suspected_at.store(0, Ordering::Release);
    }

    pub(super) fn record_restart(&self, fact: Fact) {
        self.restarted_at.store(SystemClock.now().0, Ordering::Release);
        self.holders_notified.store(false, Ordering::Release);
        self.gate.report(fact);
    }

    /// A server that is loading has restarted, and a replica may be promoted without the latest locks. Both get a grace period.
    pub(crate) fn on_error(&self, error: &BackendError) {
        if error.is_from_replica() {
            self.members.on_replica_detected(self.index);
        }
        if (error.is_from_replica() || error.code == "LOADING") && !self.gate.read(Gate::awaits_write) {
            self.record_restart(Fact::WriteRejected(error.clone()));
        }
    }

    /// A key that never exists. Deleting it shows whether the server accepts writes.
    pub(crate) fn probe_key(&self) -> String {
        format!("{}boot:probe", self.prefix)
    }

    /// Records that the server has temporarily rejected a write.
    pub(crate) fn on_write_rejected(&self, error: BackendError) {
        self.gate.report(Fact::WriteRejected(error));
    }

    /// Whether the server must be identified again, now that it accepts writes. `late` means that it rejected the first probe.
    pub(crate) fn must_identify_again(&self, late: bool) -> bool {
        self.members.guarded
            && (late || self.gate.read(|gate| gate.write_error().is_some_and(BackendError::is_temporary)))
    }

    /// Begins the grace period. If `late`, holders are notified again, because they may have tried to restore their locks too early.
    pub(crate) fn on_writable(&self, late: bool) {
        self.gate.report(Fact::Writable);
        if late {
            self.restarted_at.store(SystemClock.now().0, Ordering::Release);
            self.holders_notified.store(false, Ordering::Release);
        }
        self.notify_holders();
    }

    pub(crate) fn record_cluster_mode(&self, info: &Info) {
        self.is_cluster.store(info.is_cluster, Ordering::Relaxed);
    }

    /// Whether the server has reported that it is a cluster node.
    pub(crate) fn is_cluster(&self) -> bool {
        self.is_cluster.load(Ordering::Relaxed)
    }

    /// Whether the server must be identified before a new connection is used. Otherwise only the gate waits for that.
    pub(crate) fn must_identify_first(&self) -> bool {
        self.members.guarded
            || self.members.is_quorum()
            || self.restarted_at().0 != 0
            || self.members.was_identified(self.index)
    }

    /// Warns about a permanent error that weakens the guard.
    pub(super) fn warn_degraded(&self, error: &BackendError, risk: Risk, server: &str) {
        if error.permanent {
            self.risks.warn(server, risk, &error.cause);
        }
    }

    pub(crate) fn on_disconnected(&self) {
        self.members.on_disconnected(self.index);
    }

    /// Records why a connection could not be opened.
    pub(crate) fn on_dial_failed(&self, error: &BackendError) {
        self.members.set_stopped(self.index, tcp::is_refused(error));
        self.on_disconnected();
    }

    /// Notifies holders once per restart. Call it when the new connection is ready for use.
    pub(crate) fn notify_holders(&self) {
        if !self.holders_notified.swap(true, Ordering::AcqRel) {
            (self.on_change)();
        }
    }

    /// When a restart, a replacement or a flush was last noticed; 0 for never.
    pub(crate) fn restarted_at(&self) -> Moment {
        Moment(self.restarted_at.load(Ordering::Acquire)).max(self.flushed_at())
    }

    pub(crate) fn flushed_at(&self) -> Moment {
        Moment(self.flushed_at.load(Ordering::Acquire).max(self.flush_suspected_at.load(Ordering::Acquire)))
    }

    /// Asks the gate. The sentinels and the member list keep their own times, which are looked up first.
    pub(crate) fn ask(&self, request: &GateRequest, route: &Route) -> GateDecision {
        let now = Instant::now();
        if self.members.strict && !self.members.is_quorum() {
            self.gate.report_quietly(Fact::Guarded { ends: now + self.young_for().unwrap_or_default() }, now);
        }
        if matches!(route.address.location, Location::Sentinel { .. }) {
            self.gate.report_quietly(Fact::Announced { ends: now + route.sentinels.grace_period_left() }, now);
        }
        self.gate.read(|gate| gate.decide(request, now))
    }

    /// See [`Members::time_us`].
    pub(crate) fn quorum_time_us(&self) -> Option<u64> {
        self.members.time_us()
    }

    /// See [`Members::may_receive`].
    pub(crate) fn may_receive(&self, copy: &Repair) -> bool {
        self.members.may_receive(self.index, copy)
    }

    /// See [`Members::vote`].
    pub(crate) fn vote(&self, sent: Moment) -> Vote {
        self.members.vote(self.index, sent)
    }

    /// Whether the server's age limits its votes.
    pub(crate) fn is_on(&self) -> bool {
        self.members.guarded
    }

    /// Judges the server's roster, and whether the guard keeps the server from granting locks.
    pub(in crate::backend::redis) fn examine(&self) -> impl Iterator<Item = (Check, Verdict)> {
        let differs = self.members.uses_rosters().then(|| self.members.roster_differs(self.index));
        let left = self.young_for().filter(|_| self.members.strict);
        let members = differs.map(|differs| (Check::Members, checks::members(differs)));
        members.into_iter().chain(left.map(|left| (Check::TestLock, checks::guarded(left))))
    }

    /// How much longer the server is young.
    pub(crate) fn young_for(&self) -> Option<Duration> {
        self.members.young_for(self.index)
    }
}
