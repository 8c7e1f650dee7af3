//! Stops SQL statements that their client has given up on.
//!
//! A server does not notice that a client has disconnected while its statement is blocked, for example on a synchronous standby. Each
//! retry would then occupy one more connection. So every statement begins with a comment that names its client and its timeout, and a
//! client that logs in stops its own earlier statements, and those of other clients that have outlived their timeout.

use super::{Database, DbFuture, DbResult, ignore_server_error};
use crate::error::backend::BackendError;
use crate::options::Role;
use std::time::Duration;
use tokio::time::sleep;

/// The start of the comment. Clients of other versions parse it.
pub(crate) const TAG: &str = "/* quorlock ";
/// A client does not use a host if it fails to stop more than this many of its own statements there.
const MAX_UNSTOPPABLE: usize = 1;
/// How many times to check that the stopped statements are gone, and the interval between checks.
const CHECKS: (usize, Duration) = (8, Duration::from_millis(25));

/// A quorlock statement that another session of the same database user is running.
pub(crate) struct RunningStatement {
    pub session: u64,
    pub seconds: u64,
    /// The beginning of its text.
    pub text: String,
}

pub(crate) trait StatementControl {
    fn running(&mut self) -> impl DbFuture<Vec<RunningStatement>>;
    /// Terminates the session that runs the statement.
    fn stop(&mut self, statement: &RunningStatement) -> impl DbFuture<()>;
}

/// Returns the comment for a statement of this client that is abandoned after `seconds`.
pub(crate) fn tag(database: &Database, seconds: u64) -> String {
    format!("{TAG}{} {seconds}s */ ", database.client())
}

impl RunningStatement {
    fn is_overdue(&self) -> bool {
        let timeout =
            self.text.strip_prefix(TAG).and_then(|rest| rest.split(' ').nth(1)?.strip_suffix('s')?.parse().ok());
        timeout.is_some_and(|timeout: u64| self.seconds >= timeout)
    }
}

/// Stops this client's earlier statements, and overdue ones of other clients. Call it on a new connection before using that.
///
/// Errors from the server are ignored, because a proxy or a missing permission may hide the sessions.
pub(crate) async fn stop_all(database: &Database, sessions: &mut impl StatementControl) -> DbResult<()> {
    let mut own = 0;
    for _ in 0..CHECKS.0 {
        own = 0;
        for statement in ignore_server_error(sessions.running().await)? {
            let is_own = statement.text.contains(database.client());
            own += usize::from(is_own);
            if is_own || (statement.is_overdue() && database.role() != Role::Observer) {
                ignore_server_error(sessions.stop(&statement).await)?;
            }
        }
        if own <= MAX_UNSTOPPABLE {
            return Ok(());
        }
        sleep(CHECKS.1).await;
    }
    Err(BackendError::not_sent(format!("the server is still running {own} statements of this client that timed out")))
}
