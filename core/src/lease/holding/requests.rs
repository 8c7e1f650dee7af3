//! The requests of a lock while it is held: confirm, extend and export. Their outcomes go to the state machine as events.

use super::machine::{End, Event, Request};
use super::{errors::worst, held_lock::HeldLock};
use crate::backend::reply::{Ownership, Response};
use crate::backend::{
    interface::Backend,
    request::{Grant, Urgency},
};
use crate::error::{Error, ErrorKind, Result, report::Cause};
use crate::lease::export::Export;
use crate::quorum::{ballot::Ballot, votes::Verdict};
use crate::runtime::{clock::Moment, events};
use futures_util::future::{join_all, try_join_all};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::{sync::MutexGuard, time::Instant};

const CONFIRM: &str = "confirm the lease on";
const EXTEND: &str = "extend the lease on";

impl HeldLock {
    /// Sends the watchdog's request.
    pub(super) async fn maintain(self: &Arc<Self>, request: Request) -> Result<()> {
        let _sending = self.sending.lock().await;
        // After a restart or a failover, the only server may have the lock but not its last extension.
        let may_be_short = || matches!(&self.client.backends[..], [only] if only.connection().may_have_lost_writes_at() > self.acquired_at);
        let ballot = match request {
            Request::Renew if self.validity().renew => self.send_extend(None, true).await?,
            Request::Check if !may_be_short() => self.confirm().await?,
            _ => self.revalidate().await?,
        };
        self.restore_in_background(ballot);
        Ok(())
    }

    /// Verifies with the servers that the lock is still ours, and returns their replies.
    pub(in crate::lease) async fn confirm(self: &Arc<Self>) -> Result<Ballot<Ownership>> {
        let sent = self.client.clock.now();
        let ballot = self.ask(CONFIRM, sent, None, |backend, grant| backend.check(grant)).await?;
        self.handle_while_held(Event::Confirmed { sent }).map(|()| ballot)
    }

    /// Implements [`Lease::extend`](crate::Lease::extend). It must run on the runtime.
    pub(crate) async fn extend(self: &Arc<Self>, ttl: Option<Duration>) -> Result<Duration> {
        let _sending = self.sending.lock().await;
        self.restore_in_background(self.send_extend(ttl, false).await?);
        Ok(self.validity().deadline.since(self.client.clock.now()))
    }

    /// Sends one extension, and returns the replies. The caller must hold `sending`.
    async fn send_extend(self: &Arc<Self>, ttl: Option<Duration>, background: bool) -> Result<Ballot<Ownership>> {
        let (sent, ttl) = (self.client.clock.now(), ttl.unwrap_or_else(|| self.ttl()));
        let result = async {
            self.handle_while_held(Event::Extending { ttl })?;
            self.ensure_outlasts_old_primary()?;
            let server_ttl = self.validity().server_ttl(&self.client.settings, ttl, sent);
            let extend =
                |backend: &dyn Backend, grant: Grant| backend.extend(grant, server_ttl, background, self.urgency(ttl));
            let ballot = self.ask(EXTEND, sent, Some(Event::PartlyExtended), extend).await?;
            self.ensure_held()?;
            self.ensure_outlasts_old_primary()?;
            self.handle_while_held(Event::Extended { sent, ttl }).map(|()| ballot)
        }
        .await;
        self.record_result(&result);
        result
    }

    /// Moves the deadline but not the expiry, and returns the replies. The caller must hold `sending`.
    ///
    /// A read-only check would not do: a server that missed an extension has the lock too, but not for long enough.
    async fn revalidate(self: &Arc<Self>) -> Result<Ballot<Ownership>> {
        self.ensure_held()?;
        let (sent, server_ttl) = (self.client.clock.now(), self.server_ttl_until_expiry());
        let result = self
            .ask(CONFIRM, sent, None, |backend, grant| {
                backend.extend(grant, server_ttl, true, self.urgency(self.ttl()))
            })
            .await;
        let result = result.and_then(|ballot| self.handle_while_held(Event::Revalidated { sent }).map(|()| ballot));
        self.record_result(&result);
        result
    }

    /// The urgency of a request that keeps the lease for `ttl`.
    fn urgency(&self, ttl: Duration) -> Urgency {
        Urgency { lease_ttl: Some(ttl), deadline: Some(Instant::now() + self.remaining()), is_renewal: true }
    }

    /// Sends a request to all servers, and fails unless a majority confirms that the lock is ours. If it has several names, each gets a
    /// request, and each confirmation causes the event `on_part`.
    async fn ask(
        self: &Arc<Self>,
        action: &str,
        sent: Moment,
        on_part: Option<Event>,
        send: impl Fn(&dyn Backend, Grant) -> Response<Ownership>,
    ) -> Result<Ballot<Ownership>> {
        let (send, on_part) = (&send, on_part.filter(|_| self.name_count() > 1));
        let ask_about = |index| async move {
            let ballot = self.vote(index, send).await;
            match ballot.tally.verdict() {
                Verdict::Yes => {
                    on_part.inspect(|event| _ = self.handle(*event));
                    Ok(ballot)
                }
                Verdict::No => Err(self.on_name_missing(index, sent)),
                Verdict::NoQuorum | Verdict::Undecided => {
                    Err(self.named_as(self.name_at(index), ballot.unavailable(&self.client, action, sent)))
                }
            }
        };
        match self.name_count() {
            1 => ask_about(0).await,
            // One failure must not cancel the other requests, which may keep their locks or find a loss.
            count => worst(join_all((0..count).map(ask_about)).await),
        }
    }

    fn handle_while_held(self: &Arc<Self>, event: Event) -> Result<()> {
        self.handle(event);
        self.ensure_held()
    }

    /// Fails if the lock expires on an old primary that other clients may still use. An extension on the new one does not keep them out.
    fn ensure_outlasts_old_primary(&self) -> Result<()> {
        let [only] = &self.client.backends[..] else { return Ok(()) };
        let in_use_for = only.connection().old_primary_in_use_for();
        if in_use_for.is_zero() || self.remaining() >= in_use_for {
            return Ok(());
        }
        let cause = "it expires during a failover, while other clients may still acquire locks on the old primary";
        let error = Error::cannot(ErrorKind::Unavailable, EXTEND, cause);
        Err(self.named(error.with_servers(self.client.server_reports(|_| Some(Cause::unusable(cause))))))
    }

    /// Ends the lease because a request sent at `sent` found that the lock is no longer ours. Returns that request's error.
    pub(crate) fn on_missing(self: &Arc<Self>, sent: Moment) -> Error {
        self.on_name_missing(0, sent)
    }

    fn on_name_missing(self: &Arc<Self>, index: usize, sent: Moment) -> Error {
        if self.held() {
            self.record_lost_name(index);
        }
        self.handle(if self.name_count() > 1 { Event::PartlyMissing } else { Event::Missing });
        self.client.recheck.lock_missing(sent);
        self.end_error()
    }

    /// Claims a server that hands us the lock after the lease has started. It counts from the next extension on.
    pub(in crate::lease) fn claim_late_handoff(self: Arc<Self>, server: usize) {
        let response = self.client.backends[server].claim(self.grant(), self.server_ttl(), None, Urgency::default());
        self.client.process.spawn(async move {
            if let Some(Ok(reply)) = self.until_ended(response).await {
                self.on_late_claim_reply(server, reply);
            }
        });
    }

    /// Raises the lock's fence to the common fence of a multi-lock.
    pub(crate) async fn raise_fence(self: &Arc<Self>, fence: u64) -> Result<()> {
        if fence == self.fence() {
            return Ok(());
        }
        // The rest of the acquire may follow this, because no server lowers a fence.
        let _sending = self.sending.lock().await;
        try_join_all((0..self.name_count()).map(|index| self.raise_fence_at(index, fence))).await?;
        self.fence.store(fence, Ordering::Release);
        self.ensure_held()
    }

    async fn raise_fence_at(&self, index: usize, fence: u64) -> Result<()> {
        let started = self.client.clock.now();
        // A majority has confirmed this fence for another lock, so it counts however far it is ahead of the clock.
        let raise = |backend: &dyn Backend| {
            backend.raise_fence(Grant { fence, ..self.grant_at(index) }, true, self.urgency(self.ttl()))
        };
        let mut ballot = Ballot::send_guarded(&self.client, raise, Ownership::is_confirmed);
        if ballot.decide().await != Verdict::Yes {
            let error = ballot.unavailable(&self.client, "set the common fencing token on", started);
            return Err(self.named_as(self.name_at(index), error));
        }
        // The slowest server needs the fence too, or its vote would be lost.
        ballot.detach(&self.client);
        Ok(())
    }

    /// Extends the lock by a full TTL and ends the lease here, so that whoever has the export can take over.
    pub(crate) async fn export(self: &Arc<Self>) -> Result<Export> {
        // The end of the lease cancels the rest of the acquire, so a slow server need not be awaited.
        let _sending = self.sending.lock().await;
        // The lock is not restored on the servers that lack it, because those requests would race with the new owner's.
        drop(self.send_extend(None, false).await?);
        let (now, validity) = (self.client.clock.now(), self.validity());
        if self.handle(Event::Export).ended != Some(End::Exported) {
            return Err(self.end_error());
        }
        events::debug!(name = %self.name, label = self.label(), fence = self.fence(), "exported");
        Ok(Export {
            name: self.name.clone(),
            token: self.token.to_string(),
            mode: self.keys.mode,
            fence: self.fence(),
            ttl: validity.ttl,
            renew: validity.renew,
            max_hold: validity.max_hold_end().map(|end| end.since(now)),
            lock_delay: validity.lock_delay,
            label: self.label.to_string(),
        })
    }

    /// Waits until nothing else is being sent for this lock. The end of the lease cancels such work, and what was already sent stays ahead
    /// on its connection.
    pub(crate) async fn send_exclusively(&self) -> (Option<MutexGuard<'_, Moment>>, MutexGuard<'_, ()>) {
        let writing = match &self.quorum {
            Some(quorum) => Some(quorum.writing.lock().await),
            None => None,
        };
        (writing, self.sending.lock().await)
    }

    /// How long the servers must keep the lock from now for a full TTL.
    pub(super) fn server_ttl(&self) -> Duration {
        let validity = self.validity();
        validity.server_ttl(&self.client.settings, validity.ttl, self.client.clock.now())
    }

    pub(super) fn server_ttl_until_expiry(&self) -> Duration {
        self.validity().server_ttl_until_expiry(&self.client.settings, self.client.clock.now())
    }
}
