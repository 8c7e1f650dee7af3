//! Delivers calls that nobody waits for. A release is sent on the same connection as the write that it undoes, or on the next one.

use super::state::{ServerState, Session};
use crate::backend::redis::{errors::Outcome, priority::Priority, reply_shape::Shape, script::Call};
use crate::backend::supervisor::admission::Lane;
use crate::error::backend::BackendError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

impl ServerState {
    /// Like [`ServerState::deliver`], but queues the call on the current connection before it returns, ahead of what the caller sends next.
    /// Only a bulk call may have to wait for others of its kind.
    pub(super) fn start_delivery(
        self: &Arc<ServerState>,
        call: Arc<Call>,
        retry_for: Duration,
    ) -> BoxFuture<'static, Option<BackendError>> {
        let (inner, first) = (self.start().clone(), self.supervisor.current());
        let mut delivery: BoxFuture<'static, _> = Box::pin(async move { inner.deliver(&call, first, retry_for).await });
        let _runtime = self.process.handle().enter();
        match (&mut delivery).now_or_never() {
            None => delivery,
            Some(done) => Box::pin(ready(done)),
        }
    }

    /// Sends `call` until a reply proves that the server has run it. It is sent immediately on a connection that is up, even an
    /// unresponsive one, so that it follows the write that it undoes. Returns the error if a cluster node redirects the call.
    pub(super) async fn deliver(
        &self,
        call: &Call,
        mut first: Option<Session>,
        retry_for: Duration,
    ) -> Option<BackendError> {
        let attempt = || {
            let session = first.take().or_else(|| self.supervisor.current());
            async move {
                let Some(mut session) = session else { return ControlFlow::Continue(()) };
                match self.send_in_turn(&mut session, call).await {
                    Outcome::Disconnected => self.note_disconnect(&session),
                    Outcome::Failed(error) if error.redirect.is_some() => return ControlFlow::Break(Some(error)),
                    // The call has not run: the server is loading, busy with a script, or temporarily read-only.
                    Outcome::Failed(error) if !error.permanent => self.note_error(&error),
                    _ => return ControlFlow::Break(None),
                }
                ControlFlow::Continue(())
            }
        };
        self.supervisor.retry(retry_for, attempt).await.flatten()
    }

    /// Sends the script's source, so that a process can exit before the reply. In a burst of bulk calls, that would be too much data.
    async fn send_in_turn(&self, session: &mut Session, call: &Call) -> Outcome {
        let (is_bulk, admission) = (call.priority == Priority::Bulk, &self.supervisor.admission);
        let mut permit = is_bulk.then(|| admission.try_admit(Lane::Bulk)).flatten();
        if is_bulk && permit.is_none() {
            permit = Some(admission.admit(Lane::Bulk).await);
            match self.send_without_timeout(session, call.by_hash(), call.shape()).await {
                Outcome::NoScript(_) => {}
                outcome => return outcome,
            }
        }
        let outcome = self.send_without_timeout(session, &call.with_source(), call.shape()).await;
        drop(permit);
        outcome
    }

    async fn send_without_timeout(&self, session: &mut Session, command: &redis::Cmd, shape: Shape) -> Outcome {
        self.end_turn();
        let reply = session.connection.send_packed_command(command).await;
        let outcome = self.check_reply(session, shape, reply);
        if !matches!(outcome, Outcome::Disconnected) {
            session.note_reply();
        }
        outcome
    }
}
