//! Lets holders go first on a SQL server that may lack their locks: a promoted replica, or MySQL after an unflushed restart.
//!
//! The server stores its identity, and when a client first saw that change. For a short time after that, a lock is taken as usual but
//! reaches its caller late. A former holder checks its server more often than that, and so is notified first. The reply is never Busy,
//! because a job that skips a busy lock would not run at all.

use super::{DatabaseSession, DbResult};
use crate::backend::request::Acquire;
use crate::error::backend::BackendError;
use std::time::Duration;
use tokio::time::Instant;

const PROMOTION_GRACE_PERIOD: Duration = Duration::from_secs(4);
/// How often a client with leases checks that its connection still leads to the same server.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The grace period as it applies to one acquire.
#[derive(Clone, Copy)]
pub(super) struct GracePeriod {
    length: Duration,
    wait_deadline: Option<Instant>,
}

impl GracePeriod {
    /// A holder with a short TTL renews sooner, and the grant must outlast the delay.
    pub(super) fn of(request: &Acquire<'_>) -> GracePeriod {
        let length =
            request.new_lease_ttl.map_or(Duration::ZERO, |ttl| PROMOTION_GRACE_PERIOD.min(ttl.min(request.ttl) / 2));
        GracePeriod { length, wait_deadline: request.wait_deadline }
    }

    /// Returns until when a grant is held back, if at all. Fails if the caller does not wait that long.
    pub(super) fn end(self, session: &impl DatabaseSession) -> DbResult<Option<Instant>> {
        let end = session.promoted_at().map(|at| at + self.length).filter(|end| *end > Instant::now());
        if end.zip(self.wait_deadline).is_some_and(|(end, deadline)| deadline < end) {
            return Err(failure(
                "grace period after a promotion or restart: previous holders go first for up to 4 s, so wait longer",
            ));
        }
        Ok(end)
    }
}

/// The code keeps the connection open.
pub(super) fn failure(cause: &str) -> BackendError {
    BackendError { code: "GRACEPERIOD".into(), ..BackendError::not_sent(cause) }
}

/// Converts the µs since a change, by the server's clock. They are negative if that clock has been set back.
pub(crate) fn promoted_at(age_us: i64) -> Option<Instant> {
    Some(Duration::from_micros(age_us.unsigned_abs()))
        .filter(|age| *age < PROMOTION_GRACE_PERIOD)
        .and_then(|age| Instant::now().checked_sub(age))
}
