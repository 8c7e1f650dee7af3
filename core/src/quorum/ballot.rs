//! One request that is sent to every server, and the replies so far.

use crate::backend::{interface::Backend, reply::Response};
use crate::error::{self, Error, ErrorKind, Outcome, backend::BackendError, report::Cause};
use crate::quorum::votes::{Others, Tally, Verdict, elected, majority, upheld};
use crate::quorum::{context::ClientContext, in_flight::InFlight, per_server::PerServer};
use crate::runtime::clock::Moment;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// A request that runs on all servers concurrently. Dropping the ballot stops waiting for the replies.
pub(crate) struct Ballot<R> {
    pub tally: Tally,
    /// Each server's result, or `None` while it is pending.
    pub results: PerServer<Option<Result<R, BackendError>>>,
    in_flight: InFlight<Result<R, BackendError>>,
    is_yes: fn(&R) -> bool,
    guard: Option<VoteDiscount>,
}

/// What a ballot needs to discount the votes of servers that may have lost their locks in a restart.
struct VoteDiscount {
    backends: Vec<Arc<dyn Backend>>,
    sent_at: Moment,
    /// For each server, whether its yes only shows that it does not object.
    provisional: Vec<bool>,
    /// Whether a yes starts a new lease, instead of keeping one that is still valid.
    starts_lease: bool,
}

impl<R: Send + 'static> Ballot<R> {
    /// Sends a request to every server. `is_yes` decides which replies count as yes.
    pub(crate) fn send(
        context: &ClientContext,
        send: impl Fn(&dyn Backend) -> Response<R>,
        is_yes: fn(&R) -> bool,
    ) -> Self {
        Ballot::send_each(context, |_, backend| send(backend), is_yes)
    }

    /// Like [`Ballot::send`], for a request about who holds a lock, which a restarted server may have forgotten.
    pub(crate) fn send_guarded(
        context: &ClientContext,
        send: impl Fn(&dyn Backend) -> Response<R>,
        is_yes: fn(&R) -> bool,
    ) -> Self {
        Ballot::with_guard(context, Vec::new(), || Ballot::send(context, send, is_yes))
    }

    /// Applies the restart guard to the ballot that `send` creates. `provisional` servers have no vote, but can agree with the others.
    pub(crate) fn with_guard(context: &ClientContext, provisional: Vec<bool>, send: impl FnOnce() -> Self) -> Self {
        let guard = || {
            let (backends, sent_at) = (context.backends.to_vec(), context.clock.now());
            VoteDiscount { backends, sent_at, provisional, starts_lease: false }
        };
        Ballot { guard: (context.backends.len() > 1).then(guard), ..send() }
    }

    /// Counts a guarded ballot by the stricter rule for a new lease.
    pub(crate) fn starting_lease(mut self) -> Self {
        self.guard.iter_mut().for_each(|guard| guard.starts_lease = true);
        self
    }

    /// Like [`Ballot::send`], but `send` also gets the server's index.
    pub(crate) fn send_each(
        context: &ClientContext,
        send: impl Fn(usize, &dyn Backend) -> Response<R>,
        is_yes: fn(&R) -> bool,
    ) -> Self {
        let (n, mut in_flight) = (context.backends.len(), InFlight::new());
        for (server, backend) in context.backends.iter().enumerate() {
            in_flight.push(server, send(server, &**backend));
        }
        Ballot { tally: Tally::new(n), results: (0..n).map(|_| None).collect(), in_flight, is_yes, guard: None }
    }

    /// Returns the successful replies so far.
    pub(crate) fn replies(&self) -> impl Iterator<Item = &R> + Clone {
        self.results.iter().flatten().flatten()
    }

    /// Whether every server has replied or failed.
    pub(crate) fn is_complete(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Waits for the next result and counts it. Returns false if none is pending.
    pub(crate) async fn next(&mut self) -> bool {
        let Some((server, result)) = self.in_flight.next().await else { return false };
        match &result {
            Ok(reply) if (self.is_yes)(reply) && self.guard.is_some() => self.tally.withheld += 1,
            Ok(reply) if (self.is_yes)(reply) => self.tally.yes += 1,
            Ok(_) => self.tally.no += 1,
            Err(_) => self.tally.failed += 1,
        }
        self.results[server] = Some(result);
        if let Some(VoteDiscount { backends, sent_at, starts_lease, .. }) = &self.guard {
            // A no is not an objection here: a holder needs only its majority, and the other servers may have been granted to a waiter.
            let others = if self.tally.withheld == backends.len() { Others::Agree } else { Others::Absent };
            let wins = if *starts_lease { elected } else { upheld };
            if wins(backends.len(), self.yes_voters().map(|i| backends[i].connection().vote(*sent_at)), others) {
                self.tally.yes += std::mem::take(&mut self.tally.withheld);
            }
        }
        true
    }

    /// Returns the servers that have voted yes, however recently they restarted.
    pub(crate) fn yes_voters(&self) -> impl Iterator<Item = usize> + Clone {
        let provisional = |i: usize| self.guard.as_ref().is_some_and(|guard| guard.provisional.get(i) == Some(&true));
        let yes = |i: usize| matches!(&self.results[i], Some(Ok(reply)) if (self.is_yes)(reply));
        (0..self.results.len()).filter(move |i| yes(*i) && !provisional(*i))
    }

    /// Waits until the replies decide the outcome, which may be before all have arrived.
    pub(crate) async fn decide(&mut self) -> Verdict {
        while self.tally.verdict() == Verdict::Undecided && self.next().await {}
        self.tally.verdict()
    }

    /// See [`InFlight::into_remaining`].
    pub(crate) fn into_remaining(self) -> Option<BoxFuture<'static, ()>> {
        self.in_flight.into_remaining()
    }

    /// Lets the pending requests finish in the background.
    pub(crate) fn detach(self, context: &ClientContext) {
        if let Some(remaining) = self.into_remaining() {
            context.process.spawn_straggler(remaining);
        }
    }

    /// Returns the Unavailable error `cannot ACTION "NAME": …`.
    pub(crate) fn unavailable(&self, context: &ClientContext, action: &str, started: Moment) -> Error {
        self.error_of_kind(ErrorKind::Unavailable, action, context, started)
    }

    /// Like [`Ballot::unavailable`], but the kind is Refused if a majority has rejected the request permanently.
    pub(crate) fn error(&self, context: &ClientContext, action: &str, started: Moment) -> Error {
        let refusals = self.results.iter().filter(|result| matches!(result, Some(Err(e)) if e.permanent)).count();
        let kind = if refusals < majority(self.results.len()) { ErrorKind::Unavailable } else { ErrorKind::Refused };
        self.error_of_kind(kind, action, context, started)
    }

    fn error_of_kind(&self, kind: ErrorKind, action: &str, context: &ClientContext, started: Moment) -> Error {
        let servers = context.server_reports(|server| match self.results[server].as_ref()? {
            Ok(_) => Some(Cause::answered()),
            Err(error) => Some(error.into()),
        });
        let maybe_applied = self.results.iter().any(|result| !matches!(result, Some(Err(e)) if !e.maybe_applied));
        Error::from_servers(kind, action, servers)
            .with_attempts(1, context.clock.now().since(started))
            .with_outcome(if maybe_applied { Outcome::Unknown } else { Outcome::NotApplied })
    }
}

/// Refuses to start a job if most servers would evict `key`, which marks it as done, before `lifetime` has passed.
pub(crate) async fn check_retention(context: &ClientContext, key: &str, lifetime: Duration) -> error::Result<()> {
    let started = context.clock.now();
    let mut ballot = Ballot::send(context, |backend| backend.check_retention(key, Some(lifetime)), |_| true);
    if ballot.decide().await != Verdict::Yes {
        return Err(ballot.error(context, "start", started).with_outcome(Outcome::NotApplied));
    }
    Ok(())
}

/// Deletes a key on at least a majority of the servers. `action` names the operation in an error.
pub(crate) async fn delete(context: &ClientContext, key: &str, action: &str) -> error::Result<()> {
    let started = context.clock.now();
    let mut ballot = Ballot::send(context, |backend| backend.delete(key), |_| true);
    if ballot.decide().await != Verdict::Yes {
        return Err(ballot.error(context, action, started));
    }
    ballot.detach(context);
    Ok(())
}
