//! Which rows of the fence table a lease claims, and when a row may be deleted.

use crate::backend::mode::Mode;
use crate::error::{Error, Result};
use crate::lease::handle::Lease;
use sha2::{Digest, Sha256};
use std::time::Duration;

pub(super) const DAY: Duration = Duration::from_hours(24);

/// The longest TTL of a lease that may claim.
const MAX_TTL: Duration = DAY;

/// How long a row must stay after its last claim. By then every earlier lease has passed its local deadline, which a claim checks once it
/// has locked the row. So the row has nobody left to reject. The second day is a margin for the database's clock.
pub(super) const MIN_RETENTION: Duration = MAX_TTL.saturating_mul(2);

/// Returns the IDs of the lease's rows. They are sorted, so that overlapping multi-locks cannot deadlock.
pub(super) fn ids(lease: &Lease) -> Result<Vec<String>> {
    lease.ensure_not_released_early()?;
    let invalid = |reason| Err(Error::invalid("lease", format_args!("{:?}", lease.name()), reason));
    match lease.first_lock().keys().mode {
        Mode::Exclusive | Mode::Write => {}
        Mode::Read => {
            return invalid(
                "a read lock cannot fence a transaction, because readers share a token; use the write lock",
            );
        }
        Mode::Permits { .. } => {
            return invalid(
                "a semaphore permit cannot fence a transaction, because concurrent holders would reject each other; use a lock",
            );
        }
    }
    if lease.ttl() > MAX_TTL {
        return invalid("a fenced transaction needs a ttl of at most 24 h; renewal keeps a lease for longer");
    }
    let mut ids: Vec<_> = lease.held_names().into_iter().map(|(_, keys)| id(&keys.lock)).collect();
    ids.sort();
    Ok(ids)
}

/// Hashes a lock's key, which includes the prefix. Hex digits need no escaping, fit any index, and compare alike in every collation.
fn id(key: &str) -> String {
    Sha256::digest(key).iter().map(|byte| format!("{byte:02x}")).collect()
}
