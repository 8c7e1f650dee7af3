//! Refuses etcd versions on which locks cannot work, and warns about those that can lose a lock.

use crate::backend::checks::{Verdict, risk_if};
use crate::backend::database::DbResult;
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk, Risks};
use crate::runtime::events;

type Version = [u32; 3];

/// Earlier versions have no nested transactions, and compare only the first key of a range.
const OLDEST: Version = [3, 3, 0];

const REVOKES_LEASES: Risk = Risk::new(
    Check::Version,
    "this etcd version can revoke a renewed lease after its leader stalls, which admits a second holder: upgrade to 3.4.31, 3.5.13 or later",
    "upgrade to 3.4.31, 3.5.13 or later",
    "each member restarts in turn, and all requests wait while a new leader is elected",
).fenced();

/// Parses `MAJOR.MINOR.PATCH`, with any suffix such as `-rc.1`.
fn parse(version: &str) -> Option<Version> {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// Judges whether a leader that resumes after a stall revokes leases that were renewed meanwhile (<https://github.com/etcd-io/etcd/issues/15247>).
pub(super) fn judge(reported: &str) -> Verdict {
    let version = parse(reported).ok_or_else(|| format!("the version {reported:?} is not understood"))?;
    let is_affected = version < [3, 4, 31] || ([3, 5, 0]..[3, 5, 13]).contains(&version);
    risk_if(is_affected, REVOKES_LEASES, format!("etcd {reported}"))
}

/// Checks the version that a member of `server` has reported.
pub(super) fn check(reported: &str, server: &str, risks: &Risks) -> DbResult<()> {
    if parse(reported).is_some_and(|version| version < OLDEST) {
        let cause = format!("etcd {reported} is too old for quorlock: upgrade to 3.4.31, 3.5.13 or later");
        return Err(BackendError::refused(cause));
    }
    if let Ok((Some(risk), detail)) = judge(reported)
        && risks.add(server, risk, &detail)
    {
        let message = risk.message;
        events::warn!(%server, version = %reported, "{message}");
    }
    Ok(())
}
