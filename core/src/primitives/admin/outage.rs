//! Explains why a server that answers has not granted the test lock. Most of these outages are the cost of one of `doctor`'s own fixes.

use crate::backend::checks::{COST_OF_NOT_WAITING, REPLICA_MISSING, Verdict, ok, risk_if};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, NO_COST, Risk};
use crate::options::ClientSettings;

const NO_LOCKS: &str = "the server grants no locks";
const CANNOT_GRANT: Risk = Risk::new(
    Check::TestLock,
    NO_LOCKS,
    "remove that cause; if this user may lock only some names, pass --prefix",
    NO_COST,
);
const FULL: Risk = Risk::new(
    Check::TestLock,
    "the server is full, and rejects locks and your application's writes",
    "raise maxmemory, or delete keys that you do not need",
    "the host must have that much free memory",
);
const BELOW_MIN_REPLICAS: Risk =
    REPLICA_MISSING.or(&[("run `CONFIG SET min-replicas-to-write 0`", COST_OF_NOT_WAITING)]);
const UNCONFIRMED: Risk =
    Risk::new(Check::TestLock, NO_LOCKS, "start the missing replica, or repair its replication", NO_COST)
        .or(&[("lower confirm_replicas in all clients", "until you undo that, a failover can lose locks")]);
const STALLED: Risk = Risk::new(
    Check::TestLock,
    NO_LOCKS,
    "check that the synchronous replicas or standbys are running and keep up, and that no backup or migration blocks writes",
    NO_COST,
);

/// What became of the test lock on one server.
pub(super) enum TestLock<'a> {
    Granted,
    /// It was not tried, because that would install the schema.
    NoSchema,
    /// It was not tried, because the server is a replica.
    Replica,
    Failed(&'a BackendError),
}

/// Judges the test lock. `commit_wait` is that of the server's [`Examination`](crate::backend::checks::Examination).
pub(super) fn judge(lock: TestLock, commit_wait: Option<(Option<Risk>, String)>, settings: &ClientSettings) -> Verdict {
    match (lock, commit_wait) {
        (TestLock::Granted, _) => ok("acquired, renewed and released"),
        (TestLock::NoSchema, Some(missing @ (Some(_), _))) => Ok(missing),
        (TestLock::NoSchema, _) => ok("skipped: the schema is not installed yet, and this user may install it"),
        (TestLock::Replica, _) => risk_if(true, CANNOT_GRANT, "it is a replica: connect to the primary"),
        (TestLock::Failed(error), Some((risk, detail))) if !error.permanent && error.code.is_empty() => {
            risk_if(true, risk.unwrap_or(STALLED), format!("{}; {detail}", error.cause))
        }
        (TestLock::Failed(error), _) => {
            let risk = match error.code.as_str() {
                "OOM" => FULL,
                "NOREPLICAS" => BELOW_MIN_REPLICAS,
                "" if error.maybe_applied && !error.permanent && settings.confirm_replicas > Some(0) => UNCONFIRMED,
                _ => CANNOT_GRANT,
            };
            risk_if(true, risk, &error.cause)
        }
    }
}
