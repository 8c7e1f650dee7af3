//! Stops SQL statements that their client has given up on.
//!
//! A server does not notice that a client has disconnected while its statement is blocked, for example on a synchronous standby. Each
//! retry would then occupy one more connection. So every statement begins with a comment that names its client and its timeout, and a
//! client that logs in stops its own earlier statements, and those of other clients that have outlived their timeout.

use crate::backend::database::nodes::Database;
use crate::backend::database::session::{Answer, Later};
use crate::error::backend::BackendError;
use std::time::Duration;
use tokio::time::sleep;

/// How the comment begins. Clients of other versions read it.
pub(crate) const TAG: &str = "/* quorlock ";
/// A client does not use a host on which more of its statements than this cannot be stopped.
const MAX_UNSTOPPABLE: usize = 1;
/// How often to look whether stopped statements are gone, and the pause before each look.
const CHECKS: (usize, Duration) = (8, Duration::from_millis(25));

/// A quorlock statement that another session of the same database user is running.
pub(crate) struct Running {
    pub session: u64,
    pub seconds: u64,
    /// The beginning of its text.
    pub text: String,
}

pub(crate) trait Sessions {
    fn running(&mut self) -> impl Later<Vec<Running>>;
    /// Ends the session.
    fn stop(&mut self, statement: &Running) -> impl Later<()>;
}

/// The comment for a statement of this client that is abandoned after these seconds.
pub(crate) fn tag(site: &Database, seconds: u64) -> String {
    format!("{TAG}{} {seconds}s */ ", site.client())
}

impl Running {
    fn is_overdue(&self) -> bool {
        let timeout =
            self.text.strip_prefix(TAG).and_then(|rest| rest.split(' ').nth(1)?.strip_suffix('s')?.parse().ok());
        timeout.is_some_and(|timeout: u64| self.seconds >= timeout)
    }
}

/// Call it on a new connection, before it is used. Errors from the server are ignored: a proxy or a missing permission may hide the sessions.
pub(crate) async fn stop_all(site: &Database, sessions: &mut impl Sessions) -> Answer<()> {
    let mut own = 0;
    for _ in 0..CHECKS.0 {
        own = 0;
        for statement in unless_denied(sessions.running().await)? {
            let is_own = statement.text.contains(site.client());
            own += usize::from(is_own);
            if is_own || statement.is_overdue() {
                unless_denied(sessions.stop(&statement).await)?;
            }
        }
        if own <= MAX_UNSTOPPABLE {
            return Ok(());
        }
        sleep(CHECKS.1).await;
    }
    Err(BackendError::not_sent(format!("the server is still running {own} statements of this client that timed out")))
}

fn unless_denied<T: Default>(answer: Answer<T>) -> Answer<T> {
    answer.or_else(|failure| if failure.code.is_empty() { Err(failure) } else { Ok(T::default()) })
}
