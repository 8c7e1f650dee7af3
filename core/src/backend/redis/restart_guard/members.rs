//! What a client knows about the history of all its servers, and how much each server's vote counts.
//!
//! A short uptime alone does not distinguish a restart from the first start of a new deployment, which must work immediately. A long
//! uptime does not rule out that a standby has just taken over the address. So three more kinds of evidence are used: this client has seen
//! another run ID at the address; another server's [`Roster`] has no room for this run ID; or another server is much older.
//!
//! Servers that started one after the other may also be in a rolling restart. They count as a new deployment only if no server can have
//! an older lock: each of the others has been reached, or has been found not to run.

use super::age::Age;
use super::quorum_clock::QuorumClock;
use super::roster::{Entry, Replacement, Roster};
use crate::backend::{request::Repair, vote::Vote};
use crate::error::backend::{BackendError, Reason};
use crate::options::{ClientSettings, Role};
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::{events, sync::Locked};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// Added to the longest TTL, to allow for clock differences between servers and for startup time.
const MARGIN: Duration = Duration::from_millis(1300);
/// Servers whose uptimes differ by less than this started together. Uptime is reported in whole seconds.
const SAME_START: Duration = Duration::from_millis(2500);

const SAME_SERVER: &str = "another URL of this client leads to the same server: a quorum needs independent servers, and the sentinels of one \
    primary belong in one URL";
const CHANGED_URL: &str = "the server was behind another URL of this client until now";

/// What a server reports about itself.
pub(super) struct Identity {
    pub run: String,
    /// The database number in its URL.
    pub database: i64,
    pub uptime: Age,
    /// The time since its start or its promotion, whichever is later.
    pub primary_age: Age,
    pub roster: Option<Roster>,
}

#[derive(Default)]
struct Member {
    /// The run ID on the newest connection, which may not be in use yet.
    latest_run: String,
    /// Lives as long as that connection does.
    reservation: Weak<()>,
    identity: Option<Identity>,
    /// The run ID before that of `identity`.
    retired_run: String,
    replaced: Option<Replacement>,
    /// Other clients reach a different server at this address, so this client should reconnect.
    superseded: bool,
    connected: bool,
    /// Whether the first attempt to connect has ended.
    contacted: bool,
    /// Whether a connection has ever succeeded.
    reached: bool,
    /// Whether nothing was listening at the address at the last attempt. A server that is silent or rejects the login is still running.
    seen_stopped: bool,
}

/// The state that the restart guards of one client share.
pub(crate) struct Members {
    pub(super) count: usize,
    /// Whether a server's age matters. By default it does only in a quorum.
    pub(super) guarded: bool,
    /// Whether `restart_guard` is explicitly on.
    pub(super) strict: bool,
    pub(super) role: Role,
    /// Whether an operator's command has URLs that contradict a roster. It then stores none.
    has_wrong_url: AtomicBool,
    /// How long a server is young.
    pub(super) young_period: Duration,
    /// Signalled when a server is identified or found to be superseded.
    pub(super) changes: watch::Sender<()>,
    /// Signalled when an attempt to connect has ended.
    attempts: watch::Sender<()>,
    all: Mutex<Vec<Member>>,
    /// `None` if too many servers do not let the client read their clocks.
    clock: Mutex<Option<QuorumClock>>,
}

impl Members {
    pub(crate) fn new(settings: &ClientSettings, count: usize) -> Members {
        Members {
            count,
            guarded: settings.restart_guard.unwrap_or(count > 1),
            strict: settings.restart_guard == Some(true),
            role: settings.role,
            has_wrong_url: AtomicBool::new(false),
            young_period: settings.max_ttl.mul_f64(1.0 + settings.drift) + MARGIN,
            changes: watch::Sender::new(()),
            attempts: watch::Sender::new(()),
            all: Mutex::new((0..count).map(|_| Member::default()).collect()),
            clock: Mutex::new(Some(QuorumClock::default())),
        }
    }

    pub(super) fn is_quorum(&self) -> bool {
        self.count > 1
    }

    pub(super) fn uses_rosters(&self) -> bool {
        self.is_quorum() && self.guarded
    }

    pub(super) fn was_identified(&self, index: usize) -> bool {
        !self.all.locked()[index].latest_run.is_empty()
    }

    /// Reserves a server for one address, until the result is dropped with its connection.
    ///
    /// If another address had it before, this fails once. That fails the calls that wait for this connection, and which the server may
    /// have answered on the other one.
    pub(super) fn reserve(&self, index: usize, run: &str) -> Result<Arc<()>, BackendError> {
        let mut all = self.all.locked();
        match all.iter().position(|member| member.latest_run == run) {
            Some(other) if other != index && all[other].reservation.strong_count() > 0 => {
                Err(BackendError::refused(SAME_SERVER).because(Reason::SameServer))
            }
            Some(other) if other != index => {
                all[other].latest_run.clear();
                Err(BackendError::not_sent(CHANGED_URL).because(Reason::ChangedUrl))
            }
            own => {
                let reservation = own.and_then(|_| all[index].reservation.upgrade()).unwrap_or_default();
                (all[index].latest_run, all[index].reservation) = (run.to_owned(), Arc::downgrade(&reservation));
                Ok(reservation)
            }
        }
    }

    /// Records the server behind a new connection, if it has identified itself. Returns whether its run ID has changed.
    pub(super) fn on_connected(&self, index: usize, identity: Option<Identity>) -> bool {
        let mut all = self.all.locked();
        let member = &mut all[index];
        (member.connected, member.contacted, member.reached) = (identity.is_some(), true, true);
        self.attempts.send_replace(());
        let Some(identity) = identity else {
            self.update_clock(&all);
            return false;
        };
        let run = identity.run.clone();
        let previous = member.identity.replace(identity).filter(|previous| previous.run != run);
        if let Some(previous) = &previous {
            member.retired_run.clone_from(&previous.run);
            member.replaced = Some(Replacement { age: Age::now(Duration::ZERO), certain: true });
        }
        self.detect_replacements(&mut all);
        self.update_clock(&all);
        if self.role != Role::Full && (0..all.len()).any(|index| self.is_outsider(&all, index)) {
            self.distrust_urls();
        }
        drop(all);
        self.changes.send_replace(());
        previous.is_some()
    }

    pub(super) fn on_disconnected(&self, index: usize) {
        let member = &mut self.all.locked()[index];
        (member.connected, member.contacted) = (false, true);
        self.attempts.send_replace(());
    }

    pub(super) fn set_stopped(&self, index: usize, stopped: bool) {
        self.all.locked()[index].seen_stopped = stopped;
    }

    /// The server is a replica, so it counts as young until it reports when it was promoted.
    pub(super) fn on_replica_detected(&self, index: usize) {
        if let Some(identity) = &mut self.all.locked()[index].identity {
            identity.primary_age = Age::now(Duration::ZERO);
        }
    }

    /// Records this server's current roster.
    pub(super) fn set_roster(&self, index: usize, roster: Roster) {
        let mut all = self.all.locked();
        if let Some(identity) = &mut all[index].identity {
            identity.roster = Some(roster.owned_by(&identity.run));
        }
        self.update_clock(&all);
        let superseded = self.detect_superseded(&mut all, index);
        self.detect_replacements(&mut all);
        drop(all);
        if superseded {
            self.changes.send_replace(());
        }
    }

    /// Recomputes the quorum's time from the clocks that were read with the rosters.
    fn update_clock(&self, all: &[Member]) {
        let now = SystemClock.now();
        let bounds = |member: &Member| Some(member.identity.as_ref()?.roster.as_ref()?.clock_bounds(now));
        let unreadable = all.iter().filter(|member| member.reached && bounds(member).is_none()).count();
        let clock = || QuorumClock::new(all.iter().filter_map(bounds), self.count);
        *self.clock.locked() = (2 * unreadable < self.count).then(clock);
    }

    /// The [quorum's time](QuorumClock) in µs since the epoch, if the guard can tell it.
    pub(crate) fn time_us(&self) -> Option<u64> {
        if !self.uses_rosters() {
            return None;
        }
        self.clock.locked().as_ref().map(|clock| clock.time_us(SystemClock.wall_us(), SystemClock.now()))
    }

    /// A replaced server may keep running, with its old connections. While clients use both servers, each client keeps finding its own
    /// missing from the rosters, and so keeps it young. Returns whether the roster that was just read shows this.
    fn detect_superseded(&self, all: &mut [Member], source: usize) -> bool {
        let Some(entries) = roster_entries(all, source) else { return false };
        let unlisted = |member: &Member| member.run().is_some_and(|run| entries.iter().all(|entry| entry.run != run));
        let count = all.iter().filter(|member| unlisted(member)).count();
        // If most are missing, the roster belongs to another quorum.
        let superseded = count > 0 && 2 * count < self.count && entries.len() + count > self.count;
        for member in all.iter_mut().filter(|member| superseded && unlisted(member)) {
            let certain = member.replaced.is_some_and(|replaced| replaced.certain);
            (member.replaced, member.superseded) = (Some(Replacement { age: Age::now(Duration::ZERO), certain }), true);
        }
        superseded
    }

    /// Whether the client should reconnect to this server. Returns true once for each detection.
    pub(super) fn take_superseded(&self, index: usize) -> bool {
        std::mem::take(&mut self.all.locked()[index].superseded)
    }

    /// Compares the connected servers with each roster, and records evidence of replacements.
    fn detect_replacements(&self, all: &mut [Member]) {
        let now = SystemClock.now();
        for source in 0..all.len() {
            let Some(entries) = roster_entries(all, source) else { continue };
            let listed = |run: &str| entries.iter().find(|entry| entry.run == run);
            let unlisted = all.iter().filter_map(Member::run).filter(|run| listed(run).is_none()).count();
            let overflows = entries.len() + unlisted > self.count;
            for member in all.iter_mut() {
                let evidence = match member.run().map(listed) {
                    Some(Some(entry)) => entry.replaced,
                    Some(None) if overflows && member.replaced.is_none() => {
                        Some(Replacement { age: Age::now(Duration::ZERO), certain: false })
                    }
                    _ => None,
                };
                member.replaced = match (member.replaced, evidence) {
                    (Some(own), Some(other)) => Some(Replacement {
                        age: if own.age.at(now) < other.age.at(now) { own.age } else { other.age },
                        certain: own.certain || other.certain,
                    }),
                    (own, other) => own.or(other),
                };
            }
        }
    }

    /// Whether this server's roster lacks a connected server and has no room for it. `None` if the roster was not read.
    pub(super) fn roster_differs(&self, index: usize) -> Option<bool> {
        Some(!self.surplus(&self.all.locked(), index)?.is_empty())
    }

    /// The connected servers that this server's roster lacks, if it has no room for them.
    fn surplus<'a>(&self, all: &'a [Member], source: usize) -> Option<Vec<&'a Identity>> {
        let entries = roster_entries(all, source)?;
        let connected = all.iter().filter(|member| member.connected).flat_map(|member| &member.identity);
        let unlisted: Vec<_> = connected.filter(|it| entries.iter().all(|entry| entry.run != it.run)).collect();
        Some(if entries.len() + unlisted.len() > self.count { unlisted } else { Vec::new() })
    }

    /// Whether a roster has no room for this server, which was a primary already when it was written. No restart explains that.
    fn is_outsider(&self, all: &[Member], index: usize) -> bool {
        let (run, now) = (all[index].run(), SystemClock.now());
        let excludes = |source: usize| {
            let written = all[source].identity.as_ref()?.roster.as_ref()?.written.at(now);
            Some(self.surplus(all, source)?.iter().any(|it| Some(&*it.run) == run && it.primary_age.at(now) > written))
        };
        (0..all.len()).any(|source| excludes(source) == Some(true))
    }

    /// Keeps an operator's command from storing rosters.
    pub(super) fn distrust_urls(&self) {
        if !self.has_wrong_url.swap(true, Ordering::Relaxed) {
            events::warn!(
                "these URLs differ from the quorum's member list, which stays unchanged: correct them, or if you have replaced \
                 or added a server, run `quorlock ping --unguarded --wait 5m`"
            );
        }
    }

    /// See [`Connection::may_receive`](crate::backend::interface::Connection::may_receive).
    ///
    /// A spare looks exactly like an unused server behind a wrong URL. It gets the copy, because a stray copy is harmless and a lost one
    /// is not. Replacing a value needs evidence of membership. Without INFO nothing is known, and the URL is trusted.
    pub(super) fn may_receive(&self, index: usize, copy: &Repair) -> bool {
        let all = self.all.locked();
        let Some(target) = &all[index].identity else { return true };
        let unlisted = self.surplus(&all, index).unwrap_or_default();
        let mut sources = copy.sources.iter().map(|source| (*source, &all[*source].identity));
        sources.any(|(source, identity)| {
            let Some(identity) = identity else { return true };
            let is_foreign = self.is_outsider(&all, source) || unlisted.iter().any(|it| it.run == identity.run);
            let lists_both = |entries: Vec<Entry>| {
                [target, identity].iter().all(|server| entries.iter().any(|entry| entry.run == server.run))
            };
            // Deployments that differ only in their database number have the same run IDs.
            let is_peer = target.database == identity.database
                && (0..all.len()).filter_map(|owner| roster_entries(&all, owner)).any(lists_both);
            let has_restarted = target.primary_age.at(SystemClock.now()) <= copy.age;
            !is_foreign && (!copy.overwrites || ((is_peer || has_restarted) && !self.is_outsider(&all, index)))
        })
    }

    /// Waits until the first attempt to connect to each server has ended.
    pub(super) async fn all_contacted(&self) {
        let mut attempts = self.attempts.subscribe();
        while !self.all.locked().iter().all(|member| member.contacted) {
            let _ = attempts.changed().await;
        }
    }

    /// Returns the roster to write to this server, or `None` if it is up to date.
    pub(super) fn next_roster(&self, index: usize) -> Option<Roster> {
        let (all, now) = (self.all.locked(), SystemClock.now());
        if self.has_wrong_url.load(Ordering::Relaxed) {
            return None;
        }
        let connected: Vec<_> = all.iter().filter_map(|member| Some((member.run()?, member.replaced))).collect();
        let mut entries = roster_entries(&all, index).filter(|_| connected.len() > 1)?;
        for &(run, replaced) in &connected {
            let replaced = replaced.filter(|replaced| replaced.age.at(now) < self.young_period);
            match entries.iter_mut().find(|entry| entry.run == run) {
                Some(entry) => entry.replaced = entry.replaced.or(replaced),
                None => entries.push(Entry { run: run.to_owned(), replaced }),
            }
        }
        // While a server is unreachable, it is unknown which of the other entries belongs to it.
        let capacity = if connected.len() == self.count { self.count } else { 2 * self.count };
        while entries.len() > capacity {
            entries.remove(entries.iter().position(|entry| connected.iter().all(|(run, _)| *run != entry.run))?);
        }
        all[index].identity.as_ref()?.roster.as_ref()?.updated(entries)
    }

    /// How much this server's reply counts, for a request that was sent after `sent`. Evidence found since then is included.
    pub(super) fn vote(&self, index: usize, sent: Moment) -> Vote {
        if !self.uses_rosters() {
            return Vote::Full;
        }
        let all = self.all.locked();
        let Some(identity) = &all[index].identity else { return Vote::Full };
        let young = |age: Age| age.at(sent) < self.young_period;
        let replaced = all[index].replaced.filter(|replaced| young(replaced.age));
        if replaced.is_none() && !young(identity.primary_age) {
            return Vote::Full;
        }
        if self.strict {
            return Vote::None;
        }
        let now = SystemClock.now();
        let oldest = all.iter().flat_map(|member| &member.identity).map(|other| other.uptime.at(now)).max();
        let behind = oldest.unwrap_or_default().saturating_sub(identity.primary_age.at(now));
        let certain = behind > self.young_period || replaced.is_some_and(|replaced| replaced.certain);
        let may_be_rolling = behind >= SAME_START && all.iter().any(|member| !member.reached && !member.seen_stopped);
        if certain && young(identity.uptime) {
            Vote::Restarted
        } else if certain || replaced.is_some() || may_be_rolling {
            Vote::Suspect
        } else if behind < SAME_START && all.iter().all(|member| member.contacted) {
            Vote::Full
        } else {
            Vote::Unverified
        }
    }

    /// How much longer this server is young.
    pub(super) fn young_for(&self, index: usize) -> Option<Duration> {
        let (member, now) = (&self.all.locked()[index], SystemClock.now());
        let primary_age = member.identity.as_ref().map(|identity| identity.primary_age);
        let ages = primary_age.into_iter().chain(member.replaced.map(|replaced| replaced.age));
        let left = self.young_period.saturating_sub(ages.map(|age| age.at(now)).min()?);
        (self.guarded && !left.is_zero()).then_some(left)
    }
}

impl Member {
    /// The run ID, while the server is connected.
    fn run(&self) -> Option<&str> {
        self.identity.as_ref().filter(|_| self.connected).map(|identity| identity.run.as_str())
    }
}

/// The entries of this server's roster, without the runs that this client has seen replaced.
fn roster_entries(all: &[Member], source: usize) -> Option<Vec<Entry>> {
    let roster = all[source].identity.as_ref().filter(|_| all[source].connected)?.roster.as_ref()?;
    let retired = |run: &str| all.iter().any(|it| it.retired_run == run) && all.iter().all(|it| it.run() != Some(run));
    Some(roster.entries.iter().filter(|entry| !retired(&entry.run)).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    /// A client that has tried to connect to three servers. Each reachable one has a run ID, an uptime in seconds and a roster.
    fn client(servers: [Option<(&str, u64, &str)>; 3]) -> Members {
        let members = Members::new(&ClientOptions::default().resolve().unwrap(), 3);
        for (index, server) in servers.into_iter().enumerate() {
            server.map_or_else(|| members.on_disconnected(index), |server| connect(&members, index, server));
        }
        members
    }

    fn connect(members: &Members, index: usize, (run, uptime, listed): (&str, u64, &str)) {
        let (uptime, roster) = (Age::now(Duration::from_secs(uptime)), Roster::parse(&format!("{run} 0 {listed}"), 0));
        members.on_connected(
            index,
            Some(Identity { run: run.to_owned(), database: 0, uptime, primary_age: uptime, roster: Some(roster) }),
        );
    }

    fn votes(members: &Members) -> [Vote; 3] {
        [0, 1, 2].map(|index| members.vote(index, SystemClock.now()))
    }

    #[test]
    fn a_server_changes_its_url_only_after_its_connection_has_ended_and_waiting_calls_have_failed() {
        let members = Members::new(&ClientOptions::default().resolve().unwrap(), 3);
        let (first, replacement) = (members.reserve(0, "a").unwrap(), members.reserve(0, "a").unwrap());
        drop(first);
        assert_eq!(members.reserve(1, "a").unwrap_err().reason, Reason::SameServer);
        drop(replacement);
        assert_eq!(members.reserve(1, "a").unwrap_err().reason, Reason::ChangedUrl);
        let _moved = members.reserve(1, "a").unwrap();
        assert_eq!(members.reserve(0, "a").unwrap_err().reason, Reason::SameServer);
    }

    #[test]
    fn a_new_deployment_is_trusted_once_every_server_was_tried() {
        let members = Members::new(&ClientOptions::default().resolve().unwrap(), 3);
        connect(&members, 0, ("a", 1, ""));
        connect(&members, 1, ("b", 0, ""));
        assert_eq!(votes(&members)[..2], [Vote::Unverified; 2]);
        members.on_disconnected(2);
        assert_eq!(votes(&members)[..2], [Vote::Full; 2]);
        connect(&members, 2, ("c", 900, ""));
        assert_eq!(votes(&members), [Vote::Restarted, Vote::Restarted, Vote::Full]);
    }

    #[test]
    fn a_server_that_started_later_still_counts_when_the_first_is_old() {
        let members = client([Some(("a", 70, "a b")), Some(("b", 50, "a b")), None]);
        members.set_stopped(2, true);
        assert_eq!(votes(&members)[..2], [Vote::Full, Vote::Unverified]);
    }

    #[test]
    fn servers_that_started_apart_do_not_outvote_one_that_may_be_running() {
        let members = client([Some(("a", 10, "")), Some(("b", 5, "")), None]);
        assert_eq!(votes(&members)[..2], [Vote::Full, Vote::Suspect]);
        connect(&members, 2, ("c", 1, ""));
        assert_eq!(votes(&members), [Vote::Full, Vote::Unverified, Vote::Unverified]);
    }

    #[test]
    fn a_roster_reveals_a_restart_or_a_standby_to_a_new_client() {
        for uptime in [0, 9000] {
            let members = client([Some(("a", 1, "a b c")), Some(("d", uptime, "")), None]);
            assert_eq!(votes(&members)[1], Vote::Suspect, "{uptime}");
        }
    }

    #[test]
    fn a_roster_differs_if_it_has_no_room_for_a_connected_server() {
        for (listed, expected) in [("", false), ("a b", false), ("a b d", false), ("a b c d", false), ("a b c", true)] {
            let members = client([Some(("a", 900, listed)), Some(("b", 900, "")), Some(("d", 900, ""))]);
            assert_eq!(members.roster_differs(0), Some(expected), "{listed}");
        }
        assert_eq!(client([None, None, None]).roster_differs(0), None);
    }

    #[test]
    fn a_record_is_withheld_only_on_evidence_of_another_deployment() {
        let (a, b) = (Some(("a", 900, "a b c")), Some(("b", 900, "a b c")));
        // Server 0 has the record. The results are for server 2 without a record, and with an older one.
        for (case, servers, expected) in [
            ("member", [a, b, Some(("c", 900, "a b c"))], [true, true]),
            ("member beside a restarted one", [a, Some(("d", 0, "")), Some(("c", 900, "a b c"))], [true, true]),
            ("restarted", [a, b, Some(("d", 0, ""))], [true, true]),
            ("spare or single server", [a, b, Some(("d", 900, ""))], [true, false]),
            ("the same, younger than the record", [a, b, Some(("d", 30, ""))], [true, false]),
            ("last spare", [Some(("d", 900, "")), Some(("e", 900, "")), Some(("f", 900, ""))], [true, false]),
            ("of another quorum", [Some(("a", 0, "")), None, Some(("d", 900, "d e f"))], [false, false]),
            ("restarted, with a foreign source", [Some(("e", 900, "")), b, Some(("d", 0, ""))], [false, false]),
        ] {
            let members = client(servers);
            // The rosters are 10 s old, and the record 60 s.
            for identity in members.all.locked().iter_mut().flat_map(|member| &mut member.identity) {
                identity.roster.as_mut().unwrap().written = Age::now(Duration::from_secs(10));
            }
            let copy = |overwrites| Repair { sources: &[0], overwrites, age: Duration::from_secs(60) };
            assert_eq!([false, true].map(|it| members.may_receive(2, &copy(it))), expected, "{case}");
        }
    }

    #[test]
    fn an_observed_restart_is_written_to_the_roster_once() {
        let members = client([Some(("a", 9, "a b c")), Some(("b", 9, "a b c")), Some(("c", 9, "a b c"))]);
        assert!(members.next_roster(0).is_none());
        connect(&members, 1, ("d", 0, ""));
        assert_eq!(votes(&members), [Vote::Full, Vote::Restarted, Vote::Full]);
        let next = members.next_roster(0).unwrap();
        let entries: Vec<_> = next.entries.iter().map(|it| (it.run.as_str(), it.replaced.is_some())).collect();
        assert_eq!(entries, [("a", false), ("c", false), ("d", true)]);
        members.set_roster(0, next);
        assert!(members.next_roster(0).is_none());
    }

    #[test]
    fn a_server_that_others_have_replaced_is_young_and_triggers_a_reconnect() {
        let members = client([Some(("a", 900, "a b c")), Some(("b", 900, "a b c")), Some(("c", 900, "a b c"))]);
        members.set_roster(0, Roster::parse("a 0 a b d", 0));
        assert_eq!(votes(&members), [Vote::Full, Vote::Full, Vote::Suspect]);
        assert!(members.take_superseded(2) && !members.take_superseded(2) && !members.take_superseded(1));
    }

    #[test]
    fn a_restart_that_is_noticed_late_makes_no_majority_with_a_recent_one() {
        let members = client([Some(("a", 9000, "")), Some(("b", 9000, "")), None]);
        connect(&members, 0, ("d", 600, ""));
        connect(&members, 1, ("e", 0, ""));
        assert_eq!(votes(&members)[..2], [Vote::Suspect, Vote::Restarted]);
    }
}
