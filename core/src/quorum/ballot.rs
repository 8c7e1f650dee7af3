//! One question to every server, and the answers so far.

use crate::backend::interface::Backend;
use crate::backend::reply::Response;
use crate::error::backend::BackendError;
use crate::error::{self, Error, ErrorKind, Outcome, ServerReport, summary};
use crate::quorum::context::ClientContext;
use crate::quorum::in_flight::InFlight;
use crate::quorum::votes::{Others, Tally, Verdict, elected, majority};
use crate::runtime::clock::Moment;
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// A request that runs on all servers at once. Dropping it stops waiting for the answers.
pub(crate) struct Ballot<R> {
    pub tally: Tally,
    pub answers: Vec<Option<Result<R, BackendError>>>,
    asked: InFlight<Result<R, BackendError>>,
    count: fn(&R) -> bool,
    guarded: Option<Guarded>,
}

/// What a ballot needs that asks who holds a lock: a young server may not know.
struct Guarded {
    links: Vec<Arc<dyn Backend>>,
    asked: Moment,
    /// The servers whose yes shows only that they do not object.
    provisional: Vec<bool>,
}

impl<R: Send + 'static> Ballot<R> {
    /// Sends a request to every server. `count` decides which replies mean yes.
    pub(crate) fn open(
        base: &ClientContext,
        send: impl Fn(&dyn Backend) -> Response<R>,
        count: fn(&R) -> bool,
    ) -> Ballot<R> {
        Ballot::each(base, |_, backend| send(backend), count)
    }

    /// Like [`Ballot::open`], for a request about who holds a lock, which a restarted server may have forgotten.
    pub(crate) fn guarded(
        base: &ClientContext,
        send: impl Fn(&dyn Backend) -> Response<R>,
        count: fn(&R) -> bool,
    ) -> Ballot<R> {
        Ballot::guard(base, Vec::new(), || Ballot::open(base, send, count))
    }

    /// Applies the restart guard to the ballot that `open` makes. The `provisional` servers have no vote, but can agree with the others.
    pub(crate) fn guard(base: &ClientContext, provisional: Vec<bool>, open: impl FnOnce() -> Ballot<R>) -> Ballot<R> {
        let guarded = (base.links.len() > 1).then(|| Guarded {
            links: base.links.to_vec(),
            asked: base.clock.now(),
            provisional,
        });
        Ballot { guarded, ..open() }
    }

    /// Like [`Ballot::open`], but `send` also gets the server's index.
    pub(crate) fn each(
        base: &ClientContext,
        send: impl Fn(usize, &dyn Backend) -> Response<R>,
        count: fn(&R) -> bool,
    ) -> Ballot<R> {
        let (n, mut asked) = (base.links.len(), InFlight::new());
        for (i, backend) in base.links.iter().enumerate() {
            asked.push(i, send(i, &**backend));
        }
        Ballot { tally: Tally::new(n), answers: (0..n).map(|_| None).collect(), asked, count, guarded: None }
    }

    /// The replies so far.
    pub(crate) fn replies(&self) -> impl Iterator<Item = &R> + Clone {
        self.answers.iter().flatten().flatten()
    }

    /// Whether every server has answered or failed.
    pub(crate) fn complete(&self) -> bool {
        self.asked.is_empty()
    }

    /// Takes the next answer; false when there is none to come.
    pub(crate) async fn next(&mut self) -> bool {
        let Some((i, answer)) = self.asked.next().await else { return false };
        match &answer {
            Ok(reply) if (self.count)(reply) && self.guarded.is_some() => self.tally.apart += 1,
            Ok(reply) if (self.count)(reply) => self.tally.yes += 1,
            Ok(_) => self.tally.no += 1,
            Err(_) => self.tally.failed += 1,
        }
        self.answers[i] = Some(answer);
        if let Some(Guarded { links, asked, .. }) = &self.guarded {
            // A holder needs no other server's consent: a waiter may have been granted the rest.
            let others = if self.tally.apart == links.len() { Others::Agree } else { Others::Absent };
            if elected(links.len(), self.in_favour().map(|i| links[i].vote(*asked)), others) {
                self.tally.yes += std::mem::take(&mut self.tally.apart);
            }
        }
        true
    }

    /// The servers that have voted yes, whatever their age.
    pub(crate) fn in_favour(&self) -> impl Iterator<Item = usize> + Clone {
        let provisional = |i: usize| self.guarded.as_ref().is_some_and(|it| it.provisional.get(i) == Some(&true));
        let yes = |i: usize| matches!(&self.answers[i], Some(Ok(reply)) if (self.count)(reply));
        (0..self.answers.len()).filter(move |i| yes(*i) && !provisional(*i))
    }

    /// Waits until the answers decide it.
    pub(crate) async fn decide(&mut self) -> Verdict {
        while self.tally.verdict() == Verdict::Undecided && self.next().await {}
        self.tally.verdict()
    }

    /// See [`InFlight::rest`].
    pub(crate) fn rest(self) -> Option<BoxFuture<'static, ()>> {
        self.asked.rest()
    }

    /// Lets those that have not answered yet go on in the background.
    pub(crate) fn go_on(self, base: &ClientContext) {
        if let Some(rest) = self.rest() {
            base.process.spawn(rest);
        }
    }

    /// The Unavailable error `cannot WHAT "NAME": …`.
    pub(crate) fn short(&self, base: &ClientContext, what: &str, began: Moment) -> Error {
        self.error(ErrorKind::Unavailable, what, base, began)
    }

    /// As [`Ballot::short`], or Refused if a majority has rejected the request permanently.
    pub(crate) fn failed(&self, base: &ClientContext, what: &str, began: Moment) -> Error {
        let refusals = self.answers.iter().flatten().flat_map(|answer| answer.as_ref().err()).filter(|f| f.permanent);
        if refusals.count() < majority(self.answers.len()) {
            return self.short(base, what, began);
        }
        self.error(ErrorKind::Refused, what, base, began)
    }

    fn error(&self, kind: ErrorKind, what: &str, base: &ClientContext, began: Moment) -> Error {
        let report = |(answer, link): (&Option<Result<R, BackendError>>, &Arc<dyn Backend>)| ServerReport {
            address: link.address().to_owned(),
            cause: match answer {
                None => "not answered yet".to_owned(),
                Some(Ok(_)) => "answered".to_owned(),
                Some(Err(failure)) => failure.cause.clone(),
            },
        };
        let unknown = self.answers.iter().any(|answer| !matches!(answer, Some(Err(f)) if !f.maybe_applied));
        let servers: Vec<_> = self.answers.iter().zip(&base.links).map(report).collect();
        Error::cannot(kind, what, summary::of_servers(kind, &servers))
            .with_servers(servers)
            .with_effort(1, base.clock.now().since(began))
            .with_outcome(if unknown { Outcome::Unknown } else { Outcome::NotApplied })
    }
}

/// Deletes a key on a majority of the servers at least. `what` says what that is for.
pub(crate) async fn delete(base: &ClientContext, key: &str, what: &str) -> error::Result<()> {
    let began = base.clock.now();
    let mut ballot = Ballot::open(base, |backend| backend.delete(key), |_| true);
    match ballot.decide().await {
        Verdict::Yes => {
            ballot.go_on(base);
            Ok(())
        }
        _ => Err(ballot.failed(base, what, began)),
    }
}
