//! Refuses etcd versions on which locks cannot work, and warns about those that can lose a lock.

use crate::backend::database::DbResult;
use crate::error::backend::BackendError;
use crate::net::risks::Risks;
use crate::runtime::events;

type Version = [u32; 3];

/// Earlier versions have no nested transactions, and compare only the first key of a range.
const OLDEST: Version = [3, 3, 0];

const REVOKES_LEASES: &str = "this etcd version can revoke a renewed lease after its leader stalls, which admits a second holder: upgrade to 3.4.31, 3.5.13 or later";

/// Parses `MAJOR.MINOR.PATCH`, with any suffix such as `-rc.1`.
fn parse(version: &str) -> Option<Version> {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// Whether a leader that resumes after a stall revokes leases that were renewed meanwhile (<https://github.com/etcd-io/etcd/issues/15247>).
fn revokes_renewed_leases(version: Version) -> bool {
    version < [3, 4, 31] || ([3, 5, 0]..[3, 5, 13]).contains(&version)
}

/// Checks the version that a member of `server` has reported.
pub(super) fn check(reported: &str, server: &str, risks: &Risks) -> DbResult<()> {
    let Some(version) = parse(reported) else { return Ok(()) };
    if version < OLDEST {
        let cause = format!("etcd {reported} is too old for quorlock: upgrade to 3.4.31, 3.5.13 or later");
        return Err(BackendError::refused(cause));
    }
    if revokes_renewed_leases(version) && risks.add(server, REVOKES_LEASES) {
        events::warn!(%server, version = %reported, "{REVOKES_LEASES}");
    }
    Ok(())
}
