//! Decides an acquire round from the servers' replies, and makes a majority agree on one fence. It does no I/O and reads no clock.
//!
//! Redlock has no fencing tokens, so this extends it. Once a majority has granted the lock, the largest of their fences becomes F, and the
//! servers with smaller ones are raised to F. The round succeeds when a majority stores *exactly* F. A server above F never counts for F:
//! otherwise two leases could complete in the opposite order of their fences.

use crate::backend::vote::Vote;
use crate::quorum::per_server::PerServer;
use crate::quorum::votes::{Others, elected, majority};
use std::time::Duration;

/// One server's state, from its reply to the acquire or to the raise that followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    /// It holds our lock with this fence.
    Granted(u64),
    /// It held our lock with this fence, and a raise is in flight.
    Raising(u64),
    /// Others hold the lock, for this long if that is known.
    Busy(Option<Duration>),
    /// It holds our lock, but is excluded because its fence is too far ahead of the other servers' clocks.
    Ahead,
    Failed,
    /// It failed permanently.
    Refused,
}

impl State {
    /// The fence with which the server holds our lock, unless it is excluded.
    fn fence(&self) -> Option<u64> {
        if let State::Granted(fence) | State::Raising(fence) = *self { Some(fence) } else { None }
    }
}

#[derive(Debug)]
pub(crate) struct FenceAgreement {
    servers: PerServer<State>,
    /// How much each server's grant counts.
    votes: PerServer<Vote>,
    /// F, once a majority has granted the lock.
    fence: Option<u64>,
    /// The smallest fence that a server refused as too high. Only smaller ones can be confirmed.
    fence_limit: u64,
    /// F is at least this, unless a server has refused as much.
    min_fence: u64,
}

/// The outcome of a round so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// More replies are needed.
    Pending,
    /// A majority holds our lock with exactly this fence. The caller must still check that the lease's deadline has not passed.
    Confirmed { fence: u64 },
    /// Others keep us from a majority. `free_in` is when enough servers may be free, if they reported that.
    Busy { free_in: Option<Duration> },
    /// Too many servers failed or are excluded.
    NoQuorum,
    /// A majority failed permanently.
    Refused,
}

impl FenceAgreement {
    pub(crate) fn new(n: usize) -> Self {
        Self {
            servers: std::iter::repeat_n(State::Pending, n).collect(),
            votes: std::iter::repeat_n(Vote::default(), n).collect(),
            fence: None,
            fence_limit: u64::MAX,
            min_fence: 0,
        }
    }

    pub(crate) fn set_vote(&mut self, server: usize, vote: Vote) {
        self.votes[server] = vote;
    }

    /// Takes effect when F is chosen.
    pub(crate) fn set_min_fence(&mut self, fence: u64) {
        self.min_fence = fence;
    }

    /// Records that the server holds our lock with `fence`: its own, or the one that we raised it to.
    pub(crate) fn granted(&mut self, server: usize, fence: u64) {
        self.servers[server] = if fence < self.fence_limit { State::Granted(fence) } else { State::Ahead };
    }

    pub(crate) fn busy(&mut self, server: usize, free_in: Option<Duration>) {
        self.servers[server] = State::Busy(free_in);
    }

    pub(crate) fn failed(&mut self, server: usize, permanent: bool) {
        self.servers[server] = if permanent { State::Refused } else { State::Failed };
    }

    /// Records that the server refused to be raised to `fence`. Servers with such a fence have a clock far ahead, and are excluded.
    pub(crate) fn too_high(&mut self, server: usize, fence: u64) {
        if let State::Raising(previous) = self.servers[server] {
            self.servers[server] = State::Granted(previous);
        }
        self.fence_limit = self.fence_limit.min(fence);
        for state in &mut self.servers {
            if state.fence().is_some_and(|fence| fence >= self.fence_limit) {
                *state = State::Ahead;
            }
        }
        self.fence = self.fence.filter(|fence| *fence < self.fence_limit);
    }

    /// Whether the server may hold our lock, and so needs a release if the round fails. `maybe_applied` decides for a failed request.
    pub(crate) fn may_hold(&self, server: usize, maybe_applied: bool) -> bool {
        match self.servers[server] {
            State::Pending | State::Granted(_) | State::Raising(_) | State::Ahead => true,
            State::Failed | State::Refused => maybe_applied,
            State::Busy(_) => false,
        }
    }

    pub(crate) fn fence(&self) -> Option<u64> {
        self.fence
    }

    /// Whether the server holds our lock with exactly F.
    pub(crate) fn confirms(&self, server: usize) -> bool {
        self.fence.is_some_and(|fence| self.servers[server] == State::Granted(fence))
    }

    pub(crate) fn is_ahead(&self, server: usize) -> bool {
        self.servers[server] == State::Ahead
    }

    /// Whether the restart guard limits how much the server's grant counts.
    pub(crate) fn is_guarded(&self, server: usize) -> bool {
        !matches!(self.votes[server], Vote::Full | Vote::Unverified)
    }

    pub(crate) fn is_busy(&self, server: usize) -> bool {
        matches!(self.servers[server], State::Busy(_))
    }

    /// Returns the servers to raise now, each with F. A server is not returned again while its raise is in flight.
    pub(crate) fn take_raises(&mut self) -> Vec<(usize, u64)> {
        self.choose_fence();
        let Some(fence) = self.fence else { return Vec::new() };
        let mut raises = Vec::new();
        for (server, state) in self.servers.iter_mut().enumerate() {
            if let State::Granted(own) = *state
                && own < fence
            {
                *state = State::Raising(own);
                raises.push((server, fence));
            }
        }
        raises
    }

    /// Evaluates the replies so far. Call [`FenceAgreement::take_raises`] first.
    pub(crate) fn step(&mut self) -> Step {
        self.choose_fence();
        let (n, need) = (self.servers.len(), majority(self.servers.len()));
        let held = self.count(|state| state.fence().is_some());
        let pending = self.count(|state| state == State::Pending);
        let busy = self.count(|state| matches!(state, State::Busy(_)));
        let others = match pending + busy {
            0 if held == n => Others::Agree,
            0 => Others::Absent,
            _ => Others::Object,
        };
        if let Some(fence) = self.fence
            && elected(n, (0..n).filter(|server| self.confirms(*server)).map(|server| self.votes[server]), others)
        {
            return Step::Confirmed { fence };
        }
        // A majority that has granted the lock can still lose: it includes recently restarted servers, and another server objects.
        let overruled = busy > 0 && pending == 0 && self.count(|state| matches!(state, State::Raising(_))) == 0;
        if held + pending >= need && !overruled {
            Step::Pending
        } else if self.count(|state| state == State::Refused) >= need {
            Step::Refused
        } else if held + busy >= need {
            Step::Busy { free_in: self.free_in(need) }
        } else if held + busy + pending < need {
            Step::NoQuorum
        } else {
            Step::Pending
        }
    }

    fn count(&self, matches: impl Fn(State) -> bool) -> usize {
        self.servers.iter().filter(|state| matches(**state)).count()
    }

    /// Sets F when a majority has granted the lock, and increases it if it can no longer reach a majority.
    fn choose_fence(&mut self) {
        let need = majority(self.servers.len());
        let Some(highest) = self.servers.iter().filter_map(State::fence).max() else { return };
        // A server above F never counts for F. If the others are too few, all must go up to its fence.
        let can_confirm = |state, fence| match state {
            State::Pending | State::Raising(_) => true,
            State::Granted(own) => own <= fence,
            _ => false,
        };
        let use_highest = match self.fence {
            None => self.count(|state| state.fence().is_some()) >= need,
            Some(fence) => highest > fence && self.count(|state| can_confirm(state, fence)) < need,
        };
        if use_highest {
            self.fence = Some(if self.min_fence < self.fence_limit { highest.max(self.min_fence) } else { highest });
        }
    }

    /// Returns when `need` servers may be free, if enough of the busy ones reported when their locks expire.
    fn free_in(&self, need: usize) -> Option<Duration> {
        let free_in = |state: &State| match *state {
            State::Busy(free_in) => free_in,
            _ => state.fence().map(|_| Duration::ZERO),
        };
        let mut times: Vec<Duration> = self.servers.iter().filter_map(free_in).collect();
        times.sort_unstable();
        times.get(need - 1).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_restarted_majority_waits_for_the_last_server_and_defers_to_it() {
        let mut round = FenceAgreement::new(3);
        for server in 0..2 {
            round.set_vote(server, Vote::Restarted);
            round.granted(server, 7);
        }
        assert!(round.is_guarded(1), "a wait that ends now must report why this grant does not count");
        assert_eq!(round.step(), Step::Pending);
        round.busy(2, None);
        assert!(matches!(round.step(), Step::Busy { .. }));
        round.failed(2, false);
        assert_eq!(round.step(), Step::Pending, "a server that fails may still have the lock");
        round.granted(2, 7);
        assert_eq!(round.step(), Step::Confirmed { fence: 7 });
    }

    #[test]
    fn one_server_confirms_itself() {
        let mut r = FenceAgreement::new(1);
        r.granted(0, 7);
        assert!(r.take_raises().is_empty());
        assert_eq!(r.step(), Step::Confirmed { fence: 7 });
    }

    #[test]
    fn equal_fences_need_no_raise_and_lower_ones_do() {
        let mut r = FenceAgreement::new(3);
        r.granted(0, 9);
        assert_eq!(r.step(), Step::Pending);
        r.granted(1, 8);
        assert_eq!(r.take_raises(), [(1, 9)]);
        assert!(r.take_raises().is_empty(), "each is raised once");
        assert_eq!(r.step(), Step::Pending);
        r.granted(1, 9);
        assert_eq!(r.step(), Step::Confirmed { fence: 9 });
    }

    #[test]
    fn fences_below_the_minimum_are_raised_to_it() {
        let mut r = FenceAgreement::new(3);
        r.set_min_fence(9);
        (0..2).for_each(|server| r.granted(server, 5));
        assert_eq!(r.take_raises(), [(0, 9), (1, 9)]);
        assert_eq!(r.step(), Step::Pending);
        (0..2).for_each(|server| r.granted(server, 9));
        assert_eq!(r.step(), Step::Confirmed { fence: 9 });
    }

    #[test]
    fn a_late_grant_above_f_never_counts_for_f() {
        let mut r = FenceAgreement::new(3);
        r.granted(0, 5);
        r.granted(1, 4);
        assert_eq!(r.take_raises(), [(1, 5)]);
        r.granted(2, 8);
        assert_eq!(r.step(), Step::Pending, "5 is confirmed once, 8 does not confirm it");
        r.failed(1, false);
        // 5 can no longer reach a majority, so F becomes 8.
        assert_eq!(r.take_raises(), [(0, 8)]);
        r.granted(0, 8);
        assert_eq!(r.step(), Step::Confirmed { fence: 8 });
    }

    #[test]
    fn a_late_grant_below_f_is_raised() {
        let mut r = FenceAgreement::new(3);
        r.granted(0, 5);
        r.granted(1, 5);
        assert_eq!(r.step(), Step::Confirmed { fence: 5 });
        r.granted(2, 3);
        assert_eq!(r.take_raises(), [(2, 5)]);
    }

    #[test]
    fn a_server_far_ahead_is_excluded() {
        let mut r = FenceAgreement::new(3);
        r.granted(0, 1_000_000);
        r.granted(1, 5);
        assert_eq!(r.take_raises(), [(1, 1_000_000)]);
        r.too_high(1, 1_000_000);
        assert_eq!(r.step(), Step::Pending, "one more may come");
        r.granted(2, 6);
        assert_eq!(r.take_raises(), [(1, 6)]);
        r.granted(1, 6);
        assert_eq!(r.step(), Step::Confirmed { fence: 6 });
    }

    #[test]
    fn servers_ahead_by_different_times_are_all_excluded() {
        // Two clocks are ahead, by 2 and by 3 hours. The first accepts the second's fence; the correct server refuses both.
        let mut r = FenceAgreement::new(3);
        for (server, fence) in [(0, 2_000_000), (1, 3_000_000), (2, 5)] {
            r.granted(server, fence);
        }
        assert_eq!(r.take_raises(), [(0, 3_000_000), (2, 3_000_000)]);
        r.granted(0, 3_000_000);
        r.too_high(2, 3_000_000);
        assert!(r.take_raises().is_empty(), "no second time");
        assert_eq!(r.step(), Step::NoQuorum);
        assert!(r.is_ahead(0) && r.is_ahead(1) && !r.is_ahead(2));
    }

    #[test]
    fn outcomes_of_failed_rounds() {
        let ms = Duration::from_millis;
        let mut r = FenceAgreement::new(5);
        for i in 0..3 {
            r.busy(i, Some(ms(100 + i as u64)));
        }
        assert_eq!(r.step(), Step::Busy { free_in: Some(ms(102)) });

        let mut r = FenceAgreement::new(5);
        r.granted(0, 1);
        r.busy(1, None);
        r.failed(2, false);
        assert_eq!(r.step(), Step::Pending);
        r.failed(3, false);
        r.failed(4, true);
        assert_eq!(r.step(), Step::NoQuorum);

        let mut r = FenceAgreement::new(3);
        r.failed(0, true);
        r.failed(1, true);
        assert_eq!(r.step(), Step::Refused);

        // A split vote counts as Busy, because a majority has replied.
        let mut r = FenceAgreement::new(4);
        r.granted(0, 1);
        r.granted(1, 1);
        r.busy(2, Some(ms(50)));
        r.busy(3, Some(ms(60)));
        assert_eq!(r.step(), Step::Busy { free_in: Some(ms(50)) });
    }

    #[test]
    fn a_lost_round_waits_for_the_reply_that_decides_between_busy_and_no_quorum() {
        let mut round = FenceAgreement::new(3);
        round.busy(0, None);
        round.failed(1, false);
        assert_eq!(round.step(), Step::Pending);
        round.busy(2, None);
        assert_eq!(round.step(), Step::Busy { free_in: None });
    }

    #[test]
    fn only_servers_that_may_hold_it_are_released() {
        let mut r = FenceAgreement::new(5);
        r.granted(0, 1);
        r.busy(1, None);
        r.failed(2, false);
        assert!(r.may_hold(0, false) && r.may_hold(4, false));
        assert!(!r.may_hold(1, true));
        assert!(r.may_hold(2, true) && !r.may_hold(2, false));
    }

    #[derive(Debug, Clone, Copy)]
    enum Reply {
        Granted(u64),
        Busy,
        Failed,
    }

    fn replies() -> impl Strategy<Value = Vec<Reply>> {
        let one = prop_oneof![(1u64..4).prop_map(Reply::Granted), Just(Reply::Busy), Just(Reply::Failed)];
        proptest::collection::vec(one, 1..8)
    }

    proptest! {
        /// For any replies in any order, the round ends, and a majority really stores a confirmed fence. Unless a raise fails, the
        /// outcome follows from the number of grants.
        #[test]
        fn rounds_end_and_confirm_only_what_a_majority_stores(
            replies in replies(),
            order in any::<proptest::sample::Index>(),
            raise_fails in proptest::collection::vec(any::<bool>(), 8),
        ) {
            let n = replies.len();
            let mut r = FenceAgreement::new(n);
            let mut stored = vec![None; n];
            let mut step = Step::Pending;
            let start = order.index(n);
            let mut any_raise_failed = false;
            for k in 0..n {
                let i = (start + k) % n;
                match replies[i] {
                    Reply::Granted(f) => { stored[i] = Some(f); r.granted(i, f) }
                    Reply::Busy => r.busy(i, None),
                    Reply::Failed => r.failed(i, false),
                }
                loop {
                    let raises = r.take_raises();
                    if raises.is_empty() { break }
                    for (j, f) in raises {
                        if raise_fails[j] { any_raise_failed = true; stored[j] = None; r.failed(j, false) }
                        else { stored[j] = Some(f); r.granted(j, f) }
                    }
                }
                step = r.step();
                if let Step::Confirmed { fence } = step {
                    prop_assert!(stored.iter().filter(|s| **s == Some(fence)).count() >= majority(n));
                    break;
                }
            }
            prop_assert_ne!(step, Step::Pending);
            let granted = replies.iter().filter(|a| matches!(a, Reply::Granted(_))).count();
            if !any_raise_failed {
                prop_assert_eq!(matches!(step, Step::Confirmed { .. }), granted >= majority(n));
            }
        }
    }
}
