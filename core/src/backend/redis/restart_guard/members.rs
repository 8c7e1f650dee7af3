//! What a client knows of the history of all its servers, and what each one's vote is worth.
//!
//! A short uptime alone does not tell a restart from the first start of a new deployment, which must work at once. A long uptime does not rule
//! out that a standby has just taken over the address. So there are three more kinds of evidence: this client has seen another run ID at the
//! address; another server's roster (`roster.rs`) has no room for this run ID; another server is much older.

use super::roster::{Entry, Roster};
use crate::backend::vote::Vote;
use crate::options::ClientSettings;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sync::Locked;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// Added to the longest TTL, for the difference between the servers' clocks and the time that a start takes.
const MARGIN: Duration = Duration::from_millis(1300);
/// Servers whose uptimes differ by less than this started together. Uptime is reported in whole seconds.
const TOGETHER: Duration = Duration::from_millis(2500);

/// The time since an event, as measured at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Age {
    measured: Moment,
    age: Duration,
}

impl Age {
    pub(crate) fn now(age: Duration) -> Age {
        Age { measured: SystemClock.now(), age }
    }

    pub(crate) fn at(self, moment: Moment) -> Duration {
        self.age.saturating_add(moment.since(self.measured)).saturating_sub(self.measured.since(moment))
    }
}

/// Evidence that a server has taken the place of another run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Replacement {
    /// Since it was first noticed.
    pub age: Age,
    /// False if it is only one of the servers that may have.
    pub certain: bool,
}

/// What a server says of itself.
pub(crate) struct Introduction {
    pub run: String,
    pub uptime: Age,
    /// Since its start or its promotion, whichever is later.
    pub whole: Age,
    pub roster: Option<Roster>,
}

#[derive(Default)]
struct Member {
    /// The run ID on the newest connection, which may not be in use yet.
    dialled: String,
    known: Option<Introduction>,
    /// The run ID before that one.
    retired: String,
    replaced: Option<Replacement>,
    /// Whether other clients reach another server at its address, so that it should be dialled again.
    superseded: bool,
    connected: bool,
    /// Whether the first attempt to connect has ended.
    contacted: bool,
}

/// See the module.
pub(crate) struct Members {
    count: usize,
    restart_guard: Option<bool>,
    /// How long a server is young.
    youth: Duration,
    all: Mutex<Vec<Member>>,
    changes: watch::Sender<()>,
}

impl Members {
    pub(crate) fn new(settings: &ClientSettings, count: usize) -> Members {
        Members {
            count,
            restart_guard: settings.restart_guard,
            youth: settings.max_ttl.mul_f64(1.0 + settings.drift) + MARGIN,
            all: Mutex::new((0..count).map(|_| Member::default()).collect()),
            changes: watch::Sender::new(()),
        }
    }

    fn all(&self) -> MutexGuard<'_, Vec<Member>> {
        self.all.locked()
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn is_quorum(&self) -> bool {
        self.count > 1
    }

    /// Whether the age of a server matters.
    pub(crate) fn is_guarded(&self) -> bool {
        self.restart_guard.unwrap_or(self.is_quorum())
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.restart_guard == Some(true)
    }

    pub(crate) fn keeps_rosters(&self) -> bool {
        self.is_quorum() && self.is_guarded()
    }

    pub(crate) fn has_met(&self, place: usize) -> bool {
        !self.all()[place].dialled.is_empty()
    }

    /// Changes whenever a server is adopted.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Notes the run ID behind an address; false if another address leads to the same.
    pub(crate) fn reserve(&self, place: usize, run: &str) -> bool {
        let mut all = self.all();
        let free = all.iter().enumerate().all(|(other, member)| other == place || member.dialled != run);
        if free {
            run.clone_into(&mut all[place].dialled);
        }
        free
    }

    /// Notes who answers at this place from now on, if it says so. Returns whether it is another run than before.
    pub(crate) fn adopt(&self, place: usize, introduction: Option<Introduction>) -> bool {
        let mut all = self.all();
        let member = &mut all[place];
        (member.connected, member.contacted) = (introduction.is_some(), true);
        let Some(introduction) = introduction else { return false };
        let run = introduction.run.clone();
        let before = member.known.replace(introduction).filter(|before| before.run != run);
        if let Some(before) = &before {
            member.retired.clone_from(&before.run);
            member.replaced = Some(Replacement { age: Age::now(Duration::ZERO), certain: true });
        }
        self.review(&mut all);
        drop(all);
        self.changes.send_replace(());
        before.is_some()
    }

    pub(crate) fn disconnected(&self, place: usize) {
        let member = &mut self.all()[place];
        (member.connected, member.contacted) = (false, true);
    }

    /// The server is a replica, so it is young until it says when it was promoted.
    pub(crate) fn distrust(&self, place: usize) {
        if let Some(known) = &mut self.all()[place].known {
            known.whole = Age::now(Duration::ZERO);
        }
    }

    /// Notes the roster that this server has now.
    pub(crate) fn read(&self, place: usize, roster: Roster) {
        let mut all = self.all();
        if let Some(known) = &mut all[place].known {
            known.roster = Some(roster.of(&known.run));
        }
        let superseded = self.note_superseded(&mut all, place);
        self.review(&mut all);
        drop(all);
        if superseded {
            self.changes.send_replace(());
        }
    }

    /// A replaced server may keep running, and old connections with it. While clients use both, each finds its own missing from the rosters
    /// again and again, and keeps it young. Returns whether a roster that was just read shows that.
    fn note_superseded(&self, all: &mut [Member], witness: usize) -> bool {
        let Some(entries) = listed(all, witness) else { return false };
        let unlisted = |member: &Member| member.run().is_some_and(|run| entries.iter().all(|entry| entry.run != run));
        let count = all.iter().filter(|member| unlisted(member)).count();
        // If most are missing, the roster is that of another quorum.
        let superseded = count > 0 && 2 * count < self.count && entries.len() + count > self.count;
        for member in all.iter_mut().filter(|member| superseded && unlisted(member)) {
            let certain = member.replaced.is_some_and(|replaced| replaced.certain);
            (member.replaced, member.superseded) = (Some(Replacement { age: Age::now(Duration::ZERO), certain }), true);
        }
        superseded
    }

    /// Whether this server should be dialled again. True once for each reason.
    pub(crate) fn take_superseded(&self, place: usize) -> bool {
        std::mem::take(&mut self.all()[place].superseded)
    }

    /// How often rosters are read, so that a replacement is noticed well before other clients trust it.
    pub(crate) fn read_interval(&self) -> Duration {
        self.youth / 4
    }

    /// Compares the connected servers with each roster.
    fn review(&self, all: &mut [Member]) {
        let now = SystemClock.now();
        for witness in 0..all.len() {
            let Some(entries) = listed(all, witness) else { continue };
            let listed = |run: &str| entries.iter().find(|entry| entry.run == run);
            let newcomers = all.iter().filter_map(Member::run).filter(|run| listed(run).is_none()).count();
            let overflows = entries.len() + newcomers > self.count;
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

    /// The roster that this server should have, unless it has that already.
    pub(crate) fn next_roster(&self, place: usize) -> Option<Roster> {
        let (all, now) = (self.all(), SystemClock.now());
        let connected: Vec<_> = all.iter().filter_map(|member| Some((member.run()?, member.replaced))).collect();
        let mut entries = listed(&all, place).filter(|_| connected.len() > 1)?;
        for &(run, replaced) in &connected {
            let replaced = replaced.filter(|replaced| replaced.age.at(now) < self.youth);
            match entries.iter_mut().find(|entry| entry.run == run) {
                Some(entry) => entry.replaced = entry.replaced.or(replaced),
                None => entries.push(Entry { run: run.to_owned(), replaced }),
            }
        }
        // While a server is unreachable, nobody knows which of the other entries is its own.
        let room = if connected.len() == self.count { self.count } else { 2 * self.count };
        while entries.len() > room {
            entries.remove(entries.iter().position(|entry| connected.iter().all(|(run, _)| *run != entry.run))?);
        }
        all[place].known.as_ref()?.roster.as_ref()?.with(entries)
    }

    /// See [`RestartGuard::vote`](super::RestartGuard::vote).
    pub(crate) fn vote(&self, place: usize, asked: Moment) -> Vote {
        if !self.keeps_rosters() {
            return Vote::Full;
        }
        let all = self.all();
        let Some(known) = &all[place].known else { return Vote::Full };
        let young = |age: Age| age.at(asked) < self.youth;
        let replaced = all[place].replaced.filter(|replaced| young(replaced.age));
        if replaced.is_none() && !young(known.whole) {
            return Vote::Full;
        }
        if self.is_strict() {
            return Vote::None;
        }
        let now = SystemClock.now();
        let oldest = all.iter().flat_map(|member| &member.known).map(|other| other.uptime.at(now)).max();
        let behind = oldest.unwrap_or_default().saturating_sub(known.whole.at(now));
        let certain = behind > self.youth || replaced.is_some_and(|replaced| replaced.certain);
        if certain && young(known.uptime) {
            Vote::Restarted
        } else if certain || replaced.is_some() {
            Vote::Suspect
        } else if behind < TOGETHER && all.iter().all(|member| member.contacted) {
            Vote::Full
        } else {
            Vote::Unverified
        }
    }

    /// How much longer this server is young.
    pub(crate) fn youth_left(&self, place: usize) -> Option<Duration> {
        let (member, now) = (&self.all()[place], SystemClock.now());
        let ages = member.known.iter().map(|known| known.whole).chain(member.replaced.map(|replaced| replaced.age));
        let left = self.youth.saturating_sub(ages.map(|age| age.at(now)).min()?);
        (self.is_guarded() && !left.is_zero()).then_some(left)
    }
}

impl Member {
    /// Its run ID, while it is connected.
    fn run(&self) -> Option<&str> {
        self.known.as_ref().filter(|_| self.connected).map(|known| known.run.as_str())
    }
}

/// The entries of this server's roster, without the runs that this client has seen replaced.
fn listed(all: &[Member], witness: usize) -> Option<Vec<Entry>> {
    let roster = all[witness].known.as_ref().filter(|_| all[witness].connected)?.roster.as_ref()?;
    let retired = |run: &str| all.iter().any(|it| it.retired == run) && all.iter().all(|it| it.run() != Some(run));
    Some(roster.entries.iter().filter(|entry| !retired(&entry.run)).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    /// A client of three servers that has tried to reach each. Each of those that answered has a run ID, an uptime in seconds and a roster.
    fn client(servers: [Option<(&str, u64, &str)>; 3]) -> Members {
        let members = Members::new(&ClientOptions::default().resolve().unwrap(), 3);
        for (place, server) in servers.into_iter().enumerate() {
            server.map_or_else(|| members.disconnected(place), |server| meet(&members, place, server));
        }
        members
    }

    fn meet(members: &Members, place: usize, (run, uptime, listed): (&str, u64, &str)) {
        let (uptime, roster) = (Age::now(Duration::from_secs(uptime)), Roster::parse(&format!("{run} 0 {listed}"), 0));
        members.adopt(place, Some(Introduction { run: run.to_owned(), uptime, whole: uptime, roster: Some(roster) }));
    }

    fn votes(members: &Members) -> [Vote; 3] {
        [0, 1, 2].map(|place| members.vote(place, SystemClock.now()))
    }

    #[test]
    fn a_new_deployment_is_trusted_once_every_server_was_tried() {
        let members = Members::new(&ClientOptions::default().resolve().unwrap(), 3);
        meet(&members, 0, ("a", 1, ""));
        meet(&members, 1, ("b", 0, ""));
        assert_eq!(votes(&members)[..2], [Vote::Unverified; 2]);
        members.disconnected(2);
        assert_eq!(votes(&members)[..2], [Vote::Full; 2]);
        meet(&members, 2, ("c", 900, ""));
        assert_eq!(votes(&members), [Vote::Restarted, Vote::Restarted, Vote::Full]);
    }

    #[test]
    fn a_server_that_started_later_still_counts_when_the_first_is_old() {
        let members = client([Some(("a", 70, "a b")), Some(("b", 50, "a b")), None]);
        assert_eq!(votes(&members)[..2], [Vote::Full, Vote::Unverified]);
    }

    #[test]
    fn a_roster_reveals_a_restart_or_a_standby_to_a_new_client() {
        for uptime in [0, 9000] {
            let members = client([Some(("a", 1, "a b c")), Some(("d", uptime, "")), None]);
            assert_eq!(votes(&members)[1], Vote::Suspect, "{uptime}");
        }
    }

    #[test]
    fn what_a_client_has_seen_is_passed_on_once() {
        let members = client([Some(("a", 9, "a b c")), Some(("b", 9, "a b c")), Some(("c", 9, "a b c"))]);
        assert!(members.next_roster(0).is_none());
        meet(&members, 1, ("d", 0, ""));
        assert_eq!(votes(&members), [Vote::Full, Vote::Restarted, Vote::Full]);
        let next = members.next_roster(0).unwrap();
        let entries: Vec<_> = next.entries.iter().map(|it| (it.run.as_str(), it.replaced.is_some())).collect();
        assert_eq!(entries, [("a", false), ("c", false), ("d", true)]);
        members.read(0, next);
        assert!(members.next_roster(0).is_none());
    }

    #[test]
    fn a_server_that_others_have_replaced_is_young_and_dialled_again() {
        let members = client([Some(("a", 900, "a b c")), Some(("b", 900, "a b c")), Some(("c", 900, "a b c"))]);
        members.read(0, Roster::parse("a 0 a b d", 0));
        assert_eq!(votes(&members), [Vote::Full, Vote::Full, Vote::Suspect]);
        assert!(members.take_superseded(2) && !members.take_superseded(2) && !members.take_superseded(1));
    }

    #[test]
    fn a_restart_that_is_noticed_late_makes_no_majority_with_a_recent_one() {
        let members = client([Some(("a", 9000, "")), Some(("b", 9000, "")), None]);
        meet(&members, 0, ("d", 600, ""));
        meet(&members, 1, ("e", 0, ""));
        assert_eq!(votes(&members)[..2], [Vote::Suspect, Vote::Restarted]);
    }
}
