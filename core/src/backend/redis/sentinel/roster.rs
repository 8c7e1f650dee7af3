//! The sentinels that a client knows: those in its URL, and those that they announce. The list outlives connections.

use super::session::{Peer, Report};
use super::tally::{self, Named, Opinion};
use crate::backend::redis::connection::dial::Route;
use crate::error::backend::BackendError;
use crate::net::url::{Address, Location};
use crate::net::{dns, tcp};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A sentinel that has been silent for this long, while the others name a primary, is taken to be decommissioned.
const RETIRE_AFTER: Duration = Duration::from_secs(30);
/// No more sentinels are learned once this many are known.
const MAX_SENTINELS: usize = 32;

/// The known sentinels, and the latest answer of each.
#[derive(Default)]
pub(crate) struct Roster {
    members: Vec<Member>,
    /// The primary that they last agreed on.
    chosen: Option<Named>,
}

struct Member {
    route: Arc<Route>,
    in_url: bool,
    /// For a sentinel in the URL, the ID that it last reported. For a learned one, the ID that was announced.
    id: Option<String>,
    /// Whether its silence counts against the others. It does not if the sentinel is retired, or was learned and has never answered:
    /// an announced address may be unreachable from here.
    awaited: bool,
    last_heard: Instant,
    /// `None` until it answers or times out.
    answer: Option<Result<Option<Named>, BackendError>>,
    peers: Vec<Peer>,
}

impl Member {
    fn new(route: Arc<Route>, announced_id: Option<String>) -> Member {
        let in_url = announced_id.is_none();
        Member {
            route,
            in_url,
            id: announced_id,
            awaited: in_url,
            last_heard: Instant::now(),
            answer: None,
            peers: Vec::new(),
        }
    }

    fn place(&self) -> &Location {
        &self.route.address.place
    }

    fn named(&self) -> Option<&Named> {
        self.answer.as_ref()?.as_ref().ok()?.as_ref()
    }

    fn opinion(&self) -> Opinion<'_> {
        match &self.answer {
            Some(Ok(Some(named))) => Opinion::Names(named),
            Some(Ok(None)) => Opinion::Abstains,
            _ if !self.awaited => Opinion::Abstains,
            None => Opinion::Pending,
            Some(Err(failure)) if failure.permanent || tcp::is_refused(failure) || dns::is_unknown(failure) => {
                Opinion::Abstains
            }
            Some(Err(_)) => Opinion::Silent,
        }
    }
}

impl Roster {
    /// Forgets all answers, so that the next decision rests on new ones. `in_url` leads to the sentinels in the URL.
    pub(crate) fn restart(&mut self, in_url: &[Arc<Route>]) {
        if self.members.is_empty() {
            self.members = in_url.iter().map(|route| Member::new(route.clone(), None)).collect();
        }
        self.members.iter_mut().for_each(|member| member.answer = None);
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &Arc<Route>> {
        self.members.iter().map(|member| &member.route)
    }

    /// Whether this sentinel is probably gone, so that it need not be asked often.
    pub(crate) fn is_dormant(&self, route: &Arc<Route>) -> bool {
        let is_dormant = |member: &Member| !member.in_url && !member.awaited && member.named().is_none();
        self.members.iter().any(|member| Arc::ptr_eq(&member.route, route) && is_dormant(member))
    }

    /// Records a sentinel's answer.
    pub(crate) fn record(&mut self, route: &Arc<Route>, answer: Result<Report, BackendError>) {
        let Some(member) = self.members.iter_mut().find(|member| Arc::ptr_eq(&member.route, route)) else { return };
        member.answer = Some(answer.and_then(|Report { primary, id, peers }| {
            // An announced address may lead to another deployment, whose primary has the same name.
            if !member.in_url && id != member.id {
                return Err(BackendError::refused("it is not the sentinel that the others announce at this address"));
            }
            (member.id, member.awaited, member.last_heard) = (id, true, Instant::now());
            if let Some(peers) = peers {
                member.peers = peers;
            }
            Ok(primary)
        }));
    }

    /// Returns the primary, if the latest answers settle it.
    pub(crate) fn decide(&mut self) -> Option<Location> {
        let mut members: Vec<_> = self.members.iter().filter(|member| member.in_url || member.awaited).collect();
        // A sentinel that is known by two addresses has one vote: that of the address which answers.
        members.sort_by_key(|member| member.named().is_none());
        let is_repeated =
            |i: usize| members[i].id.is_some() && members[..i].iter().any(|other| other.id == members[i].id);
        let opinions: Vec<_> = (0..members.len()).filter(|i| !is_repeated(*i)).map(|i| members[i].opinion()).collect();
        let winner = tally::decide(&opinions, self.chosen.as_ref())?.clone();

        for member in &mut self.members {
            member.awaited &= member.last_heard.elapsed() < RETIRE_AFTER || !matches!(member.answer, Some(Err(_)));
        }
        // Until then, the IDs of the sentinels in the URL are not known, and their announced addresses would look new.
        if self.members.iter().all(|member| !member.in_url || member.answer.is_some()) {
            self.learn(&winner.place);
        }
        Some(self.chosen.insert(winner).place.clone())
    }

    /// Updates the learned sentinels from the peers of those that name this primary.
    fn learn(&mut self, primary: &Location) {
        let agrees = |member: &Member| member.named().is_some_and(|named| named.place == *primary);
        let mut peers: Vec<Peer> =
            self.members.iter().filter(|member| agrees(member)).flat_map(|member| member.peers.clone()).collect();
        let reached_by_url: Vec<_> = self
            .members
            .iter()
            .filter(|member| member.in_url && agrees(member))
            .map(|member| member.id.clone())
            .collect();
        peers.retain(|peer| !reached_by_url.iter().flatten().any(|id| *id == peer.id));

        self.members.retain(|member| {
            let is_announced =
                peers.iter().any(|peer| peer.place == *member.place() && member.id.as_ref() == Some(&peer.id));
            let is_useful = agrees(member) || member.answer.is_none();
            member.in_url || is_announced || (is_useful && !reached_by_url.contains(&member.id))
        });
        for Peer { place, id } in peers {
            if self.members.len() < MAX_SENTINELS && self.members.iter().all(|member| *member.place() != place) {
                let first = &self.members[0].route;
                let route = first.to(Address { place, ..first.address.clone() });
                self.members.push(Member::new(Arc::new(route), Some(id)));
            }
        }
    }

    /// Explains why there is no decision. Returns `None` while an answer is still expected.
    pub(crate) fn failure(&self, name: &str) -> Option<BackendError> {
        let answers: Vec<_> = self.members.iter().map(|member| member.answer.as_ref()).collect::<Option<_>>()?;
        let is_null = |answer: &&Result<_, _>| matches!(answer, Ok(None));
        let is_refusal = |answer: &&Result<_, BackendError>| answer.as_ref().is_err_and(|failure| failure.permanent);
        // If they knew the primary before, the name is right, and they are being set up again.
        if self.chosen.is_none()
            && answers.iter().any(is_null)
            && answers.iter().all(|answer| is_null(answer) || is_refusal(answer))
        {
            return Some(BackendError::refused(format!("the sentinels know no primary called {name:?}")));
        }
        let each = self.members.iter().zip(&answers).map(|(member, answer)| match answer {
            Ok(Some(named)) => format!("{} reports {}", member.place(), named.place),
            Ok(None) => format!("{} does not know {name:?}", member.place()),
            Err(failure) => format!("{}: {}", member.place(), failure.cause),
        });
        let cause = format!("the sentinels report no primary: {}", each.collect::<Vec<_>>().join("; "));
        Some(BackendError { permanent: answers.iter().all(is_refusal), ..BackendError::not_sent(cause) })
    }
}
