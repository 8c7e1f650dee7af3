//! The transitions outside a batch, and the questions that a call asks.

use super::awaited::AwaitedReplicas;
use super::batch::Batch;
use super::events::{Listing, ReplicaActions, ReplicaEvent, ReplicaNotice, WaitOrder};
use crate::backend::request::Urgency;
use std::time::Duration;
use tokio::time::Instant;

/// A lease with a shorter TTL could end before the sentinels or the cluster have vouched for the primary.
const SHORT_TTL: Duration = Duration::from_secs(6);
/// For how long the renewals of such a lease go on without a missing replica.
const SHORT_TTL_TOLERANCE: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaState {
    pub(super) replicas: AwaitedReplicas,
    pub(super) witnesses: Witnesses,
    pub(super) lineage: Lineage,
    pub(super) batch: Option<Batch>,
    /// Under Sentinel, how often replicas had connected at the latest list, and how many still were.
    links: Option<(u64, usize)>,
    is_listing: bool,
    /// The server does not list its replicas to this client.
    lacks_list: bool,
    expects_wait: bool,
}

/// Who can tell a missing replica from a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Witnesses {
    Nobody,
    Sentinels,
    Cluster,
}

/// The primary's replication IDs, when it was last seen as a primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Lineage {
    pub id: String,
    /// It changes with each promotion.
    pub former_id: Option<String>,
}

impl ReplicaState {
    /// Calls wait until the first [`ReplicaEvent::Identified`] or [`ReplicaEvent::Listed`].
    pub(crate) fn new(confirm_replicas: Option<u32>, has_sentinels: bool) -> ReplicaState {
        ReplicaState {
            replicas: AwaitedReplicas::new(confirm_replicas),
            witnesses: if has_sentinels { Witnesses::Sentinels } else { Witnesses::Nobody },
            lineage: Lineage::default(),
            batch: None,
            links: None,
            is_listing: true,
            lacks_list: false,
            expects_wait: false,
        }
    }

    pub(crate) fn handle(&mut self, event: ReplicaEvent<'_>, now: Instant) -> ReplicaActions {
        let mut actions = ReplicaActions::default();
        match event {
            ReplicaEvent::Identified(listing) => {
                if listing.info.is_cluster && self.witnesses == Witnesses::Nobody {
                    self.witnesses = Witnesses::Cluster;
                }
                self.record(listing);
                self.is_listing = false;
                actions.connect = self.expects_wait && self.has_replicas(listing.known);
            }
            ReplicaEvent::Listed(listing) => {
                listing.into_iter().for_each(|listing| self.record(listing));
                self.is_listing = false;
                actions.trial = self.replicas.start_trial(now);
            }
            ReplicaEvent::Writing { known } => actions.list = self.start_listing(known, now),
            // The list stays current while the sentinels know a replica that is not awaited, so that it is awaited when it returns.
            ReplicaEvent::Idle { known } => {
                let lacks_one = known > self.replicas.awaited() && !self.replicas.is_fixed();
                actions.list = lacks_one && self.start_listing(known, now);
            }
            ReplicaEvent::WaitExpected { known } => {
                actions.connect = !std::mem::replace(&mut self.expects_wait, true) && self.has_replicas(known);
            }
            ReplicaEvent::CallTimedOut => self.replicas.mark_overdue(now),
            ReplicaEvent::TrialEnded(confirmed) => {
                let awaits_more = self.replicas.end_trial(confirmed, self.has_witnesses(), now);
                actions.notices.extend(awaits_more.then_some(ReplicaNotice::AwaitsAnother));
            }
            ReplicaEvent::PromotionChecked(unpromotable) => self.replicas.set_unpromotable(unpromotable),
            ReplicaEvent::BatchAborted => self.batch = None,
            ReplicaEvent::BatchStarted
            | ReplicaEvent::Waited(_)
            | ReplicaEvent::Examined(_)
            | ReplicaEvent::Vouched(_)
            | ReplicaEvent::Paused => actions.step = Some(self.advance_batch(event, now, &mut actions.notices)),
        }
        if actions.step.is_some() || matches!(event, ReplicaEvent::Listed(_)) {
            actions.check_promotion = self.has_witnesses() && self.replicas.start_promotion_check(now);
        }
        actions
    }

    pub(super) fn has_witnesses(&self) -> bool {
        self.witnesses != Witnesses::Nobody
    }

    fn has_replicas(&self, known: usize) -> bool {
        self.replicas.reporting() > 0 || known > 0
    }

    fn start_listing(&mut self, known: usize, now: Instant) -> bool {
        let is_due = !self.is_listing && !self.lacks_list && self.replicas.needs_list(known, now);
        self.is_listing |= is_due;
        is_due
    }

    pub(super) fn record(&mut self, Listing { info, asked, syncs, known, shows_failover }: Listing<'_>) {
        self.lacks_list = info.role.is_empty();
        if info.role != "master" {
            return;
        }
        self.lineage = Lineage { id: info.replication_id.clone(), former_id: info.former_replication_id.clone() };
        let links = syncs.map(|syncs| (syncs, info.replicas.connected));
        let have_links_changed = std::mem::replace(&mut self.links, links).is_some_and(|old| Some(old) != links);
        // Sentinels never forget a replica, so their number counts in full only during a failover.
        let known = match known {
            _ if shows_failover => known,
            // A replica may have returned and been promoted between two lists.
            _ if have_links_changed || !self.replicas.has_list() => known.min(self.replicas.reporting() + 1),
            _ => 0,
        };
        self.replicas.record_list(info.replicas.clone(), known, asked);
    }

    /// Whether calls must wait for a list before they can ask the other questions.
    pub(crate) fn is_listing(&self) -> bool {
        self.is_listing
    }

    /// Whether an update must wait for a batch before it is sent. Sentinels may know of a replica that the primary has already lost.
    pub(crate) fn may_refuse(&self) -> bool {
        let awaits_first_list = self.is_listing && !self.replicas.has_list();
        self.replicas.is_overdue() || (awaits_first_list && self.witnesses == Witnesses::Sentinels)
    }

    /// Whether a write needs more than the primary's reply.
    pub(crate) fn needs_batch(&self) -> bool {
        self.replicas.needs_batch()
    }

    /// Whether a call that cannot wait until a missing replica is given up may go on without it.
    pub(crate) fn may_go_on(&self, urgency: Urgency, now: Instant) -> bool {
        let is_short_renewal = urgency.is_renewal && urgency.lease_ttl.is_some_and(|ttl| ttl < SHORT_TTL);
        let is_tolerated = self.replicas.overdue_since().is_none_or(|since| now < since + SHORT_TTL_TOLERANCE);
        self.batch.as_ref().is_some_and(|batch| batch.is_vouched_for)
            || self.replicas.lacks_only_newcomers(self.confirmed())
            || !self.has_witnesses()
            || (is_short_renewal && is_tolerated)
    }

    /// Whether a call may go on when its `server_timeout` ends. With witnesses it may not, because that timeout is often shorter than
    /// the time to a replica that they can promote.
    pub(crate) fn may_go_on_alone(&self) -> bool {
        !self.has_witnesses() && !self.replicas.is_fixed() && self.replicas.is_overdue()
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.replicas.is_overdue()
    }

    /// Names the replicas that are not known to have the running batch.
    pub(crate) fn describe_missing(&self) -> String {
        self.replicas.describe_missing(self.batch.as_ref().and_then(|batch| batch.offset).unwrap_or(u64::MAX))
    }

    /// Whether the next list must show if a snapshot has begun.
    pub(crate) fn is_syncing(&self) -> bool {
        self.replicas.list().is_syncing()
    }

    /// The WAIT that tries this many replicas.
    pub(crate) fn trial_order(&self, replicas: usize) -> WaitOrder {
        self.replicas.prompt_order(replicas)
    }

    /// How many replicas have confirmed the running batch.
    pub(crate) fn confirmed(&self) -> usize {
        self.batch.as_ref().map_or(0, |batch| batch.confirmed)
    }

    /// How many replicas a trial need not try, because they have been prompt.
    pub(crate) fn established(&self) -> usize {
        self.replicas.established()
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.witnesses == Witnesses::Cluster
    }
}

#[cfg(test)]
impl ReplicaState {
    /// Makes states equal that differ only in when their background work starts.
    pub(super) fn forget_timers(&mut self, start: Instant) {
        self.replicas.forget_timers(start);
        self.batch.iter_mut().for_each(|batch| batch.round_started = start);
    }
}
