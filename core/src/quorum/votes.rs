//! The arithmetic of majorities and lease validity. These are pure functions, without I/O or a clock.
//!
//! Majority and validity follow Redlock (redis.io/docs/latest/develop/clients/patterns/distributed-locks).

use crate::backend::vote::Vote;
use std::time::Duration;

/// Returns how many of `n` servers are a majority.
pub(crate) const fn majority(n: usize) -> usize {
    n / 2 + 1
}

/// The position of the servers that are not among the votes passed to [`elected`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Others {
    /// There are none, or they all hold our lock too.
    Agree,
    /// Some have failed, and none objects.
    Absent,
    /// One has another client's lock, or may still report that.
    Object,
}

/// Whether `votes` can start a new lease on `n` servers under the restart guard. A restarted server may have forgotten a valid lease.
///
/// - Servers that have forgotten nothing always count.
/// - Recently restarted servers count if all servers agree: while only a minority has restarted, some server would still have that lease.
/// - Unless another server objects, the servers of a new deployment count.
pub(crate) fn elected(n: usize, votes: impl Iterator<Item = Vote> + Clone, others: Others) -> bool {
    let enough = |kinds: &[Vote]| votes.clone().filter(|vote| kinds.contains(vote)).count() >= majority(n);
    match others {
        Others::Agree => enough(&[Vote::Full, Vote::Unverified, Vote::Restarted, Vote::Suspect]),
        Others::Absent => enough(&[Vote::Full, Vote::Unverified]),
        Others::Object => enough(&[Vote::Full]),
    }
}

/// Whether `votes` keep a lease that is still valid. A restarted majority does too: while it has the lock, no rival is [`elected`].
pub(crate) fn upheld(n: usize, votes: impl Iterator<Item = Vote> + Clone, others: Others) -> bool {
    elected(n, votes.clone(), others) || votes.filter(|vote| *vote == Vote::Restarted).count() >= majority(n)
}

/// Returns how long after its request was sent a lease can be relied on. `ttl * drift + 2 ms` is reserved for clock drift.
pub(crate) fn validity(ttl: Duration, drift: f64) -> Duration {
    ttl.saturating_sub(ttl.mul_f64(drift) + Duration::from_millis(2))
}

/// Returns how long the servers must keep a lock: for `ttl`, but no longer than is needed for a validity of `max_validity`.
pub(crate) fn server_ttl(ttl: Duration, max_validity: Option<Duration>, drift: f64) -> Duration {
    max_validity.map_or(ttl, |valid| ttl.min(ttl_for(valid, drift)))
}

/// The inverse of [`validity`].
fn ttl_for(valid: Duration, drift: f64) -> Duration {
    (valid + Duration::from_millis(2)).div_f64(1.0 - drift) + Duration::from_millis(1)
}

/// Chooses the fence with which a lock is broken: the largest reported one that a majority can store.
///
/// Each reply is a server's new fence and the largest that it would accept from others. Returns `None` if too few servers have replied,
/// or if the result could be below the fence of an earlier lease, because the servers that know that fence have clocks far ahead.
pub(crate) fn break_fence(replies: &[Option<(u64, u64)>]) -> Option<u64> {
    let (n, need) = (replies.len(), majority(replies.len()));
    let mut fences: Vec<(u64, u64)> = replies.iter().flatten().copied().collect();
    fences.sort_unstable_by(|a, b| b.cmp(a));
    let can_store = |fence| fences.iter().filter(|(own, max)| *own >= fence || fence <= *max).count() >= need;
    let fence = fences.iter().map(|(own, _)| *own).find(|fence| can_store(*fence))?;
    // An earlier lease has its fence on a majority. So at least `overlap` of these servers know it, and have issued a larger one.
    let overlap = need - (n - fences.len());
    (fence >= fences[overlap - 1].0).then_some(fence)
}

/// The count of a yes-or-no vote among `n` servers.
#[derive(Debug, Clone)]
pub(crate) struct Tally {
    n: usize,
    pub yes: usize,
    /// The yes votes that the restart guard does not count yet.
    pub(super) withheld: usize,
    pub no: usize,
    pub failed: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A majority voted yes.
    Yes,
    /// The no votes rule out a majority.
    No,
    /// Neither, and the pending replies cannot produce a majority.
    NoQuorum,
    /// More replies may decide it.
    Undecided,
}

impl Tally {
    pub(crate) fn new(n: usize) -> Tally {
        Tally { n, yes: 0, withheld: 0, no: 0, failed: 0 }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.yes >= majority(self.n) {
            Verdict::Yes
        } else if self.no > self.n - majority(self.n) {
            Verdict::No
        } else if self.yes + self.withheld + self.no + self.failed >= self.n || self.failed > self.n - majority(self.n)
        {
            Verdict::NoQuorum
        } else {
            Verdict::Undecided
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarted_servers_make_a_majority_only_as_far_as_the_others_allow() {
        use Vote::{Full, Restarted, Suspect, Unverified};
        // Each row has the votes, and whether they are a majority if the others agree, are absent, or object.
        let table = [
            ([Full, Full], [true, true, true]),
            ([Full, Unverified], [true, true, false]),
            ([Restarted, Restarted], [true, false, false]),
            ([Full, Restarted], [true, false, false]),
            ([Unverified, Restarted], [true, false, false]),
            ([Suspect, Suspect], [true, false, false]),
            ([Full, Vote::None], [false, false, false]),
        ];
        for (votes, expected) in table {
            let elects = |others| elected(3, votes.into_iter(), others);
            assert_eq!([Others::Agree, Others::Absent, Others::Object].map(elects), expected, "{votes:?}");
        }
    }

    #[test]
    fn a_restarted_majority_renews_a_lease_but_a_mixed_one_does_not() {
        let renews = |votes: [Vote; 2]| upheld(3, votes.into_iter(), Others::Absent);
        assert!(renews([Vote::Restarted; 2]) && renews([Vote::Full; 2]));
        assert!(!renews([Vote::Full, Vote::Restarted]) && !renews([Vote::Suspect; 2]));
    }

    #[test]
    fn a_majority_is_more_than_half() {
        let table = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)];
        for (n, quorum) in table {
            assert_eq!(majority(n), quorum);
        }
    }

    #[test]
    fn validity_is_the_ttl_minus_drift_and_elapsed_time() {
        let ms = Duration::from_millis;
        let rows = [
            (10000, 150, 9748),
            (1000, 20, 968),
            (300, 0, 295),
            (300, 294, 1),
            (300, 295, 0),
            (100, 96, 1),
            (100, 97, 0),
        ];
        for (ttl, elapsed, left) in rows {
            assert_eq!(validity(ms(ttl), 0.01).saturating_sub(ms(elapsed)), ms(left), "ttl {ttl}, elapsed {elapsed}");
        }
    }

    #[test]
    fn the_fence_of_a_break_is_the_largest_that_a_majority_can_have() {
        let near = |fence| Some((fence, 1_000));
        let ahead = |fence| Some((fence, fence + 1_000));
        assert_eq!(break_fence(&[near(7)]), Some(7));
        assert_eq!(break_fence(&[near(5), near(7), near(6)]), Some(7));
        assert_eq!(break_fence(&[near(5), None, near(6)]), Some(6));
        assert_eq!(break_fence(&[near(5), None, None]), None);
        assert_eq!(break_fence(&[near(5), near(6), ahead(9_000)]), Some(6), "one clock far ahead is excluded");
        assert_eq!(break_fence(&[near(5), ahead(9_500), ahead(9_000)]), Some(9_500), "unless it has a majority");
        assert_eq!(break_fence(&[near(5), None, ahead(9_000)]), None, "the third may have had a fence as high");
        assert_eq!(break_fence(&[near(5), near(6), near(7), None, ahead(9_000)]), Some(7));
    }

    #[test]
    fn ttl_for_is_the_inverse_of_validity() {
        for (ms, factor) in [(0, 0.0), (1, 0.01), (30_000, 0.01), (86_400_000, 0.5)] {
            let valid = Duration::from_millis(ms);
            let ttl = ttl_for(valid, factor);
            assert!(validity(ttl, factor) >= valid && validity(ttl, factor) < valid + Duration::from_millis(2), "{ms}");
        }
    }

    #[test]
    fn tally_verdicts() {
        // n, yes, no, failed
        let table = [
            (1, 1, 0, 0, Verdict::Yes),
            (1, 0, 1, 0, Verdict::No),
            (1, 0, 0, 1, Verdict::NoQuorum),
            (2, 1, 1, 0, Verdict::No),
            (2, 1, 0, 1, Verdict::NoQuorum),
            (3, 2, 0, 0, Verdict::Yes),
            (3, 1, 1, 0, Verdict::Undecided),
            (3, 1, 1, 1, Verdict::NoQuorum),
            (3, 0, 2, 0, Verdict::No),
            (5, 2, 2, 0, Verdict::Undecided),
            (5, 0, 0, 3, Verdict::NoQuorum),
            (5, 2, 3, 0, Verdict::No),
        ];
        for (n, yes, no, failed, verdict) in table {
            assert_eq!(Tally { n, yes, withheld: 0, no, failed }.verdict(), verdict, "{n} {yes} {no} {failed}");
        }
        for (yes, withheld, verdict) in [(1, 1, Verdict::Undecided), (1, 2, Verdict::NoQuorum), (2, 1, Verdict::Yes)] {
            assert_eq!(Tally { n: 3, yes, withheld, no: 0, failed: 0 }.verdict(), verdict, "{yes} {withheld}");
        }
        assert_eq!(Tally { n: 3, yes: 1, withheld: 1, no: 0, failed: 1 }.verdict(), Verdict::NoQuorum);
    }
}
