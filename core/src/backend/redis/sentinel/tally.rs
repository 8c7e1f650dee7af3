//! Which primary to use, given what each sentinel says. No I/O and no clock.
//!
//! A sentinel that was cut off during a failover still names the old primary, so the first answer is not enough. A sentinel that does not
//! answer may know better, and counts against every candidate. One that is known to have no opinion does not count at all.

use crate::net::url::Location;

/// A primary, as a sentinel names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Named {
    pub place: Location,
    /// The configuration epoch, which rises with each failover. `None` if the sentinel does not report it.
    pub epoch: Option<u64>,
}

/// One sentinel's part in the decision.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Opinion<'a> {
    Names(&'a Named),
    /// Its answer is still expected.
    Pending,
    /// It did not answer in time. It may be slow, or on the other side of a partition.
    Silent,
    /// It does not know the primary, is not running, or rejects this client.
    Abstains,
}

/// Returns the primary, or `None` if the opinions do not settle it. `previous` is the last one that this client chose.
pub(crate) fn decide<'a>(opinions: &[Opinion<'a>], previous: Option<&Named>) -> Option<&'a Named> {
    let answers: Vec<&Named> = opinions
        .iter()
        .filter_map(|opinion| if let Opinion::Names(named) = opinion { Some(*named) } else { None })
        .collect();
    let voters = opinions.iter().filter(|opinion| !matches!(opinion, Opinion::Abstains)).count();
    let votes = |named: &Named| answers.iter().filter(|other| other.place == named.place).count();

    let by_majority = answers.iter().copied().filter(|named| 2 * votes(named) > voters).max_by_key(|named| named.epoch);
    let winner = by_majority.or_else(|| {
        let complete = !opinions.iter().any(|opinion| matches!(opinion, Opinion::Pending));
        newest(&answers).filter(|_| complete && 2 * answers.len() >= voters)
    })?;

    // An older configuration is real only if the sentinels were set up again, and then most of them have it.
    let goes_back = previous.is_some_and(|previous| {
        previous.place != winner.place && winner.epoch.zip(previous.epoch).is_some_and(|(new, old)| new < old)
    });
    (!goes_back || 2 * votes(winner) > opinions.len()).then_some(winner)
}

/// Returns the answer with the highest epoch, if every answer that differs from it is known to be older.
fn newest<'a>(answers: &[&'a Named]) -> Option<&'a Named> {
    let newest = answers.iter().copied().max_by_key(|named| named.epoch)?;
    let agrees_or_is_older =
        |other: &&Named| other.place == newest.place || (other.epoch.is_some() && other.epoch < newest.epoch);
    answers.iter().all(agrees_or_is_older).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::Opinion::{Abstains, Names, Pending, Silent};
    use super::*;

    fn named(port: u16, epoch: Option<u64>) -> Named {
        Named { place: Location::Tcp { host: "h".to_owned(), port, tls: false }, epoch }
    }

    #[test]
    fn a_minority_never_outvotes_sentinels_that_are_slow() {
        let (old, new) = (&named(1, Some(0)), &named(2, Some(1)));
        let (a, b) = (&named(1, None), &named(2, None));
        for (opinions, expected) in [
            (vec![Names(old), Names(new), Names(new)], Some(new)),
            (vec![Pending, Names(new), Names(new)], Some(new)),
            (vec![Names(old), Pending, Pending], None),
            (vec![Names(old), Silent, Silent], None),
            (vec![Names(old), Names(old), Silent, Silent, Silent], None),
            (vec![Names(old), Names(new), Pending], None),
            (vec![Names(old), Names(new), Silent], Some(new)),
            (vec![Names(old), Names(old), Names(new), Silent, Silent], Some(new)),
            (vec![Names(a), Names(b), Silent], None),
            (vec![Names(a), Names(new), Abstains], None),
            (vec![Names(new), Abstains, Abstains], Some(new)),
            (vec![Names(new), Pending, Abstains], None),
            (vec![Names(new), Silent, Abstains], Some(new)),
            (vec![Silent, Abstains], None),
        ] {
            assert_eq!(decide(&opinions, None), expected, "{opinions:?}");
        }
    }

    #[test]
    fn only_a_majority_of_all_sentinels_leads_back_to_an_older_configuration() {
        let (old, new) = (&named(1, Some(0)), &named(2, Some(1)));
        assert_eq!(decide(&[Names(old), Abstains, Abstains], Some(new)), None);
        assert_eq!(decide(&[Names(old), Names(old), Abstains], Some(new)), Some(old));
        assert_eq!(decide(&[Names(new), Abstains, Abstains], Some(old)), Some(new));
    }
}
