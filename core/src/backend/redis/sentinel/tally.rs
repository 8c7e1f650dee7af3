//! Decides which primary to use, given each sentinel's answer. It uses no I/O and no clock.
//!
//! A sentinel that was cut off during a failover still reports the old primary, so the first answer is not enough. A sentinel that does not
//! answer may know better, and counts against every candidate. One that is known to have no opinion does not count at all.

use crate::net::url::Location;
use std::collections::BTreeSet;

/// A primary, as a sentinel reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Primary {
    pub location: Location,
    /// The configuration epoch, which rises with each failover. `None` if the sentinel does not report it.
    pub epoch: Option<u64>,
}

/// One sentinel's part in the decision.
#[derive(Debug, Clone, Copy)]
pub(super) enum Opinion<'a> {
    Reports(&'a Primary),
    /// Its answer is still expected.
    Pending,
    /// It did not answer in time. It may be slow, or on the other side of a partition.
    Silent,
    /// It does not know the primary, is not running, or rejects this client.
    Abstains,
}

/// Returns the primary, or `None` if the opinions do not settle it. `previous` is the last one that this client chose.
pub(super) fn decide<'a>(opinions: &[Opinion<'a>], previous: Option<&Primary>) -> Option<&'a Primary> {
    let answers: Vec<&Primary> = opinions
        .iter()
        .filter_map(|opinion| if let Opinion::Reports(primary) = opinion { Some(*primary) } else { None })
        .collect();
    let voters = opinions.iter().filter(|opinion| !matches!(opinion, Opinion::Abstains)).count();
    let votes = |primary: &Primary| answers.iter().filter(|other| other.location == primary.location).count();

    let by_majority =
        answers.iter().copied().filter(|primary| 2 * votes(primary) > voters).max_by_key(|primary| primary.epoch);
    let winner = by_majority.or_else(|| {
        let complete = !opinions.iter().any(|opinion| matches!(opinion, Opinion::Pending));
        newest(&answers).filter(|_| complete && 2 * answers.len() >= voters)
    })?;

    // An older configuration is real only if the sentinels were set up again, and then most of them have it.
    let goes_back = previous.is_some_and(|previous| {
        previous.location != winner.location && winner.epoch.zip(previous.epoch).is_some_and(|(new, old)| new < old)
    });
    (!goes_back || 2 * votes(winner) > opinions.len()).then_some(winner)
}

/// Returns the answer with the highest epoch, if every answer that differs from it is known to be older.
fn newest<'a>(answers: &[&'a Primary]) -> Option<&'a Primary> {
    let newest = answers.iter().copied().max_by_key(|primary| primary.epoch)?;
    let agrees_or_is_older =
        |other: &&Primary| other.location == newest.location || (other.epoch.is_some() && other.epoch < newest.epoch);
    answers.iter().all(agrees_or_is_older).then_some(newest)
}

/// Checks that the sentinels with the IDs `found` are another deployment than those with the IDs `known`. The error says why they may not be.
pub(super) fn check_other_deployment(known: &BTreeSet<String>, found: &BTreeSet<String>) -> Result<(), &'static str> {
    if known.is_empty() || found.is_empty() {
        Err("SENTINEL MYID is not available to tell deployments apart")
    } else if !known.is_disjoint(found) {
        Err("they share a sentinel with the deployment in use")
    } else if found.len() == 1 && known.len() > 1 {
        // A sentinel that was replaced has a new ID, and has no peers while it monitors a former primary.
        Err("a single sentinel does not outvote the deployment in use")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Opinion::{Abstains, Pending, Reports, Silent};
    use super::*;

    fn primary(port: u16, epoch: Option<u64>) -> Primary {
        Primary { location: Location::Tcp { host: "h".to_owned(), port, tls: false }, epoch }
    }

    #[test]
    fn a_minority_never_outvotes_sentinels_that_are_slow() {
        let (old, new) = (&primary(1, Some(0)), &primary(2, Some(1)));
        let (a, b) = (&primary(1, None), &primary(2, None));
        for (opinions, expected) in [
            (vec![Reports(old), Reports(new), Reports(new)], Some(new)),
            (vec![Pending, Reports(new), Reports(new)], Some(new)),
            (vec![Reports(old), Pending, Pending], None),
            (vec![Reports(old), Silent, Silent], None),
            (vec![Reports(old), Reports(old), Silent, Silent, Silent], None),
            (vec![Reports(old), Reports(new), Pending], None),
            (vec![Reports(old), Reports(new), Silent], Some(new)),
            (vec![Reports(old), Reports(old), Reports(new), Silent, Silent], Some(new)),
            (vec![Reports(a), Reports(b), Silent], None),
            (vec![Reports(a), Reports(new), Abstains], None),
            (vec![Reports(new), Abstains, Abstains], Some(new)),
            (vec![Reports(new), Pending, Abstains], None),
            (vec![Reports(new), Silent, Abstains], Some(new)),
            (vec![Silent, Abstains], None),
        ] {
            assert_eq!(decide(&opinions, None), expected, "{opinions:?}");
        }
    }

    #[test]
    fn another_deployment_shares_no_sentinel_and_is_not_one_stray_sentinel() {
        let ids = |letters: &str| letters.chars().map(String::from).collect();
        for (known, found, expected) in [
            ("abc", "xyz", true),
            ("abc", "xy", true),
            ("a", "x", true),
            ("abc", "abc", false),
            ("abc", "xyc", false),
            ("abc", "a", false),
            ("abc", "x", false),
            ("abc", "", false),
            ("", "xyz", false),
        ] {
            assert_eq!(check_other_deployment(&ids(known), &ids(found)).is_ok(), expected, "{known} {found}");
        }
    }

    #[test]
    fn only_a_majority_of_all_sentinels_leads_back_to_an_older_configuration() {
        let (old, new) = (&primary(1, Some(0)), &primary(2, Some(1)));
        assert_eq!(decide(&[Reports(old), Abstains, Abstains], Some(new)), None);
        assert_eq!(decide(&[Reports(old), Reports(old), Abstains], Some(new)), Some(old));
        assert_eq!(decide(&[Reports(new), Abstains, Abstains], Some(old)), Some(new));
    }
}
