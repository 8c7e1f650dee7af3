//! Writes that must not be left behind, although nobody waits for them: a release goes out on the same connection, behind the write
//! that it undoes, or on the next.

use super::reconnect::REDIAL;
use super::{Inner, State, Up};
use crate::backend::redis::reply::Answer;
use crate::backend::redis::reply_shape::Shape;
use crate::backend::redis::script::Call;
use crate::backend::request::MAX_BACKGROUND_REQUESTS;
use crate::error::backend::BackendError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

impl Inner {
    /// See [`Link::settle`](crate::backend::redis::link::Link::settle).
    pub(crate) fn settle(self: &Arc<Inner>, call: Arc<Call>, keep: Duration) {
        if self.settling.count() >= MAX_BACKGROUND_REQUESTS && self.up().is_none() {
            return;
        }
        let (delivery, begun) = (self.begin(call, keep), (self.settling.begin(), self.process.pending.begin()));
        self.process.spawn(async move {
            let _begun = begun;
            delivery.await
        });
    }

    /// As [`Inner::deliver`]. When this returns, the call is in the queue of the connection that is up: before what its caller sends next.
    pub(crate) fn begin(
        self: &Arc<Inner>,
        call: Arc<Call>,
        keep: Duration,
    ) -> BoxFuture<'static, Option<BackendError>> {
        self.start();
        let (inner, first) = (self.clone(), self.up());
        let mut delivery: BoxFuture<'static, _> = Box::pin(async move { inner.deliver(&call, first, keep).await });
        let _within = self.process.handle().enter();
        match (&mut delivery).now_or_never() {
            None => delivery,
            Some(done) => Box::pin(ready(done)),
        }
    }

    /// Sends `call` until a reply proves that the server has run it. It goes out at once on a connection that is up,
    /// even a silent one: behind the write that it undoes. Gives the failure that says which other node of a cluster has the key.
    pub(crate) async fn deliver(&self, call: &Call, mut first: Option<Up>, keep: Duration) -> Option<BackendError> {
        let command = call.full();
        let give_up = Instant::now() + keep;
        let mut changes = self.state.subscribe();
        loop {
            let up = match &*changes.borrow_and_update() {
                _ if first.is_some() => first.take(),
                State::Up(up) => Some(up.clone()),
                State::Closed => return None,
                State::Connecting | State::Down(_) => None,
            };
            let wait_until = match up {
                None => give_up,
                Some(mut up) => match self.told(&mut up, &command, call.shape()).await {
                    Answer::Broken => {
                        self.broken(&up);
                        // Another may have taken its place before we began to watch.
                        if self.up().is_some_and(|now| now.generation != up.generation) {
                            continue;
                        }
                        give_up
                    }
                    Answer::Failed(failure) if failure.redirect.is_some() => return Some(failure),
                    // Loading, busy with a script, read-only for the moment: it has not run.
                    Answer::Failed(failure) if !failure.permanent => {
                        self.note(&failure);
                        give_up.min(Instant::now() + REDIAL.1)
                    }
                    _ => return None,
                },
            };
            if let Ok(Err(_)) = timeout_at(wait_until, changes.changed()).await {
                return None;
            }
            if Instant::now() >= give_up {
                return None;
            }
        }
    }

    /// The answer to a command that has no limit.
    async fn told(&self, up: &mut Up, command: &redis::Cmd, shape: Shape) -> Answer {
        let reply = up.connection.send_packed_command(command).await;
        let answer = self.read(up, shape, reply);
        if !matches!(answer, Answer::Broken) {
            up.answered();
        }
        answer
    }
}
