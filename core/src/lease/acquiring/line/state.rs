//! Decides which of a line's callers checks the lock, and when. It has no I/O and no clock.
//!
//! On each server, the line lists the callers that have a queue entry there, in the server's order. The first one always has a timer, and
//! passes it on when it leaves. A new timer for each successor would never fire while handoffs are fast, and the queue would expire.

use crate::backend::reply::{Busy, Upkeep};
use crate::error::backend::BackendError;
use crate::quorum::per_server::PerServer;
use crate::runtime::clock::Moment;
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::Notify, time::Instant};

/// Numbers a line's callers from 0, in order of arrival.
pub(super) type Arrival = u64;

#[derive(Default)]
pub(super) struct LineState {
    callers: BTreeMap<Arrival, Caller>,
    servers: Vec<ServerView>,
    last_round: LastRound,
    /// The caller that is expected to get the lock next, and the one that a release has woken for that.
    successor: Option<Arrival>,
    turn: Option<Arrival>,
}

struct Caller {
    waker: Arc<Notify>,
    /// Its key in each server's `entries`, if it has one.
    positions: PerServer<Option<Position>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    ticket: i64,
    arrival: Arrival,
}

#[derive(Default)]
struct ServerView {
    entries: BTreeMap<Position, Check>,
    /// An error stands from a failed request of the first caller until anybody gets a reply.
    last_result: Option<Result<(), BackendError>>,
}

/// When a caller with a queue entry checks the lock.
#[derive(Clone, Copy)]
enum Check {
    At(Instant),
    /// Once it is first: when its predecessor would have checked, but no later than this.
    Inherited(Option<Instant>),
}

/// Whether enough servers replied to the last round of any caller.
#[derive(Clone, Copy, Default)]
enum LastRound {
    #[default]
    None,
    Reachable,
    OutageSince(Moment),
}

/// What the line knows about one caller on one server.
pub(in crate::lease::acquiring) struct Standing {
    /// Whether the caller retries for the whole line while the server fails.
    pub is_first: bool,
    /// False if the caller's queue entry may be gone.
    pub has_entry: bool,
    pub check_at: Option<Instant>,
    pub last_result: Option<Result<(), BackendError>>,
}

impl ServerView {
    fn first(&self) -> Option<Position> {
        self.entries.keys().next().copied()
    }

    fn is_failing(&self) -> bool {
        matches!(self.last_result, Some(Err(_)))
    }
}

impl LineState {
    /// Returns what wakes the caller.
    pub(super) fn add(&mut self, arrival: Arrival, servers: usize) -> Arc<Notify> {
        let waker = Arc::new(Notify::new());
        self.servers.resize_with(servers, ServerView::default);
        self.callers
            .insert(arrival, Caller { waker: waker.clone(), positions: std::iter::repeat_n(None, servers).collect() });
        waker
    }

    pub(super) fn remove(&mut self, arrival: Arrival) {
        (0..self.servers.len()).for_each(|server| self.forget_entry(arrival, server));
        let was_earliest = self.is_earliest(arrival);
        self.callers.remove(&arrival);
        if was_earliest {
            self.wake_earliest();
        }
    }

    pub(super) fn is_earliest(&self, arrival: Arrival) -> bool {
        self.callers.first_key_value().is_some_and(|(earliest, _)| *earliest == arrival)
    }

    pub(super) fn follows(&self, arrival: Arrival, server: usize) -> bool {
        self.servers.get(server).and_then(ServerView::first).is_some_and(|first| first.arrival != arrival)
    }

    pub(super) fn entries(&self, server: usize) -> usize {
        self.servers.get(server).map_or(0, |view| view.entries.len())
    }

    pub(super) fn standing(&self, arrival: Arrival, server: usize) -> Standing {
        let view = &self.servers[server];
        let check = self.callers[&arrival].positions[server].and_then(|position| view.entries.get(&position));
        Standing {
            is_first: self.is_first(arrival, server),
            has_entry: check.is_some(),
            check_at: if let Some(Check::At(at)) = check { Some(*at) } else { None },
            last_result: view.last_result.clone(),
        }
    }

    pub(super) fn record_entry(
        &mut self,
        arrival: Arrival,
        server: usize,
        reply: &Busy,
        check_at: Instant,
        now: Instant,
    ) {
        let position = Position { ticket: reply.ticket, arrival };
        match self.callers[&arrival].positions[server] {
            // Whatever has removed this entry has probably removed the others too.
            Some(_) if !reply.was_queued => self.rejoin_all(server),
            Some(old) if old != position => self.forget_entry(arrival, server),
            _ => {}
        }
        let view = &mut self.servers[server];
        let is_first = view.first().is_none_or(|first| first >= position);
        let check = match reply.upkeep {
            Upkeep::Unwatched if is_first => Check::At(now),
            Upkeep::Unwatched => Check::Inherited(Some(now)),
            // The server may order equal tickets differently, and expects checks from the head of its queue.
            Upkeep::Shared if !is_first && reply.rank != Some(0) => Check::Inherited(None),
            Upkeep::Shared | Upkeep::Own => Check::At(check_at),
        };
        view.entries.insert(position, check);
        self.callers.entry(arrival).and_modify(|caller| caller.positions[server] = Some(position));
    }

    pub(super) fn forget_entry(&mut self, arrival: Arrival, server: usize) {
        let position = self.callers.get_mut(&arrival).and_then(|caller| caller.positions[server].take());
        let (Some(position), view) = (position, &mut self.servers[server]) else { return };
        let Some(Check::At(at)) = view.entries.remove(&position) else { return };
        match view.first() {
            Some(next) if next > position => self.check_by(server, next, at),
            Some(_) => {}
            None => self.wake_earliest(),
        }
    }

    pub(super) fn give_up_entry(&mut self, arrival: Arrival, server: usize) {
        self.forget_entry(arrival, server);
        if self.successor == Some(arrival) {
            self.successor = self.servers[server].first().map(|next| next.arrival);
        }
    }

    pub(super) fn set_successor(&mut self, arrival: Arrival) {
        self.successor = Some(arrival);
    }

    pub(super) fn wake_successor(&mut self) {
        self.turn = self.successor.take();
        self.turn.and_then(|arrival| self.callers.get(&arrival)).inspect(|caller| caller.waker.notify_one());
    }

    pub(super) fn take_turn(&mut self, arrival: Arrival) -> bool {
        self.turn.take_if(|turn| *turn == arrival).is_some()
    }

    pub(super) fn record_result(
        &mut self,
        arrival: Arrival,
        server: usize,
        error: Option<&BackendError>,
        now: Instant,
    ) {
        let was_failing = self.servers[server].is_failing();
        self.servers[server].last_result = match error {
            None => Some(Ok(())),
            // Each caller gets its own answer, because a refusal may not apply to all.
            Some(error) if error.permanent => {
                if self.callers[&arrival].positions[server].is_some() {
                    self.rejoin_all(server);
                }
                None
            }
            Some(error) if self.is_first(arrival, server) => Some(Err(error.clone())),
            Some(_) if was_failing => return,
            Some(_) => return self.check_now(server, now),
        };
        if was_failing != self.servers[server].is_failing() {
            self.callers.values().for_each(|caller| caller.waker.notify_one());
        }
    }

    pub(super) fn check_now(&mut self, server: usize, now: Instant) {
        if let Some(first) = self.servers[server].first() {
            self.check_by(server, first, now);
        }
    }

    pub(super) fn record_round(&mut self, started: Moment, is_outage: bool) -> Option<Moment> {
        let since = if let LastRound::OutageSince(since) = self.last_round { since } else { started };
        self.last_round = if is_outage { LastRound::OutageSince(since) } else { LastRound::Reachable };
        is_outage.then_some(since)
    }

    pub(super) fn found_busy(&self) -> bool {
        matches!(self.last_round, LastRound::Reachable)
    }

    fn is_first(&self, arrival: Arrival, server: usize) -> bool {
        self.servers[server].first().map_or_else(|| self.is_earliest(arrival), |first| first.arrival == arrival)
    }

    /// Gives a caller a timer that fires by `latest`.
    fn check_by(&mut self, server: usize, position: Position, latest: Instant) {
        self.servers[server].entries.entry(position).and_modify(|check| {
            *check = Check::At(match *check {
                Check::At(at) | Check::Inherited(Some(at)) => at.min(latest),
                Check::Inherited(None) => latest,
            });
        });
        self.callers[&position.arrival].waker.notify_one();
    }

    /// Makes all callers ask for their entries again, in order.
    fn rejoin_all(&mut self, server: usize) {
        for position in std::mem::take(&mut self.servers[server].entries).into_keys() {
            self.callers.entry(position.arrival).and_modify(|caller| {
                caller.positions[server] = None;
                caller.waker.notify_one();
            });
        }
        self.wake_earliest();
    }

    /// Wakes the earliest caller, unless it has an entry on every server. It may have to poll or retry for the line now.
    fn wake_earliest(&self) {
        let earliest = self.callers.values().next().filter(|caller| caller.positions.contains(&None));
        earliest.inspect(|caller| caller.waker.notify_one());
    }
}
