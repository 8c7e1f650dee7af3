//! One question to every server, and the answers so far.

use crate::backend::redis::link::Link;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::error::backend::BackendError;
use crate::error::{self, Error, ErrorKind, Outcome, ServerReport, summary};
use crate::quorum::context::ClientContext;
use crate::quorum::in_flight::InFlight;
use crate::quorum::votes::{Others, Tally, Verdict, elected, majority};
use crate::runtime::clock::Moment;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A script that runs on all servers at once. Dropping it stops waiting for the answers.
pub(crate) struct Ballot {
    pub tally: Tally,
    pub answers: Vec<Option<Result<Reply, BackendError>>>,
    asked: InFlight<(usize, Result<Reply, BackendError>)>,
    count: fn(&Reply) -> bool,
    guarded: Option<Guarded>,
}

/// What a ballot needs that asks who holds a lock: a young server may not know.
struct Guarded {
    links: Vec<Arc<dyn Link>>,
    asked: Moment,
    /// The servers whose yes shows only that they do not object.
    provisional: Vec<bool>,
}

impl Ballot {
    /// Asks every server; `count` says which answers mean yes.
    pub(crate) fn open(base: &ClientContext, call: Call, count: fn(&Reply) -> bool) -> Ballot {
        let call = Arc::new(call);
        Ballot::ask(base, |_| call.clone(), count, |_| None)
    }

    /// As [`Ballot::open`], about who holds a lock: of that a server may know too little that has come back lately.
    pub(crate) fn guarded(base: &ClientContext, call: Call, count: fn(&Reply) -> bool) -> Ballot {
        Ballot::guard(base, Vec::new(), || Ballot::open(base, call, count))
    }

    /// Applies the restart guard to the ballot that `open` makes. The `provisional` servers have no vote, but can agree with the others.
    pub(crate) fn guard(base: &ClientContext, provisional: Vec<bool>, open: impl FnOnce() -> Ballot) -> Ballot {
        let guarded = (base.links.len() > 1).then(|| Guarded {
            links: base.links.to_vec(),
            asked: base.clock.now(),
            provisional,
        });
        Ballot { guarded, ..open() }
    }

    /// As [`Ballot::open`], with a call of its own for each server.
    pub(crate) fn each(base: &ClientContext, call: impl Fn(usize) -> Call, count: fn(&Reply) -> bool) -> Ballot {
        Ballot::ask(base, |i| Arc::new(call(i)), count, |_| None)
    }

    /// As [`Ballot::open`], and sees to it that the call reaches those of the `holders` that fail now, for about `keep`.
    pub(crate) fn insist(
        base: &ClientContext,
        call: Call,
        count: fn(&Reply) -> bool,
        holders: &[AtomicBool],
        keep: Duration,
    ) -> Ballot {
        let call = Arc::new(call);
        Ballot::ask(base, |_| call.clone(), count, |i| holders[i].load(Ordering::Acquire).then_some(keep))
    }

    fn ask(
        base: &ClientContext,
        call: impl Fn(usize) -> Arc<Call>,
        count: fn(&Reply) -> bool,
        keep: impl Fn(usize) -> Option<Duration>,
    ) -> Ballot {
        let n = base.links.len();
        let mut ballot =
            Ballot { tally: Tally::new(n), answers: vec![None; n], asked: InFlight::new(), count, guarded: None };
        for (i, link) in base.links.iter().enumerate() {
            let call = call(i);
            let answer = link.run(call.clone());
            let (link, keep) = (link.clone(), keep(i));
            ballot.asked.push(async move {
                let answer = answer.await;
                if let (Err(_), Some(keep)) = (&answer, keep) {
                    link.settle(call, keep);
                }
                (i, answer)
            });
        }
        ballot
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
        let report = |(answer, link): (&Option<Result<Reply, BackendError>>, &Arc<dyn Link>)| ServerReport {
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
    let mut ballot = Ballot::open(base, Call::command("DEL", &[key], vec![]), |_| true);
    match ballot.decide().await {
        Verdict::Yes => {
            ballot.go_on(base);
            Ok(())
        }
        _ => Err(ballot.failed(base, what, began)),
    }
}
