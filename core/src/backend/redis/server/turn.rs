//! Lets the calls of one turn share requests. A turn ends when the executor has run the tasks that were ready, so nothing waits for company.
//!
//! A shared request passes the gate once, has one timeout, and runs at most once. If it would have to wait, or needs another attempt,
//! each caller goes on alone, by its own deadline. Any other call first ends the turn, so the connection keeps the order of all calls.

use super::sending::{Routing, Sending, confirm};
use super::state::ServerState;
use super::turn_queue::{Answer, Progress, QueuedCall};
use crate::backend::redis::list::{self, Entry};
use crate::backend::redis::{errors::connection_lost, gate::Gate, list_reply, reply::Reply, script::Call};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use futures_util::FutureExt;
use std::sync::{Arc, atomic::Ordering};
use tokio::sync::oneshot;

/// How many requests a quorum's slower server usually has yet to answer when their callers have gone on. They are no sign of company.
const USUAL_BACKLOG: usize = 3;

type Caller = oneshot::Sender<Answer>;

impl ServerState {
    /// Like [`ServerState::run`], but the call may share its request.
    pub(super) async fn run_in_turn(&self, call: &Arc<Call>) -> Result<Reply, BackendError> {
        self.await_credentials().await;
        let permit = self.admit(call).await;
        let answer = match self.join_turn(call) {
            Some(answer) => answer.await,
            None => Answer::SendAlone(Progress::default()),
        };
        match answer {
            Answer::Reply(value, replication) => {
                drop(permit);
                confirm(replication.as_ref(), call, Reply::new(value)).await
            }
            Answer::Failed(error) => Err(error),
            // Boxed, to keep this future small.
            Answer::SendAlone(progress) => {
                Box::pin(Sending::new(self, call, Routing::Owner, permit, progress).run()).await
            }
        }
    }

    /// Queues the call until the turn ends, unless it cannot share a request or is unlikely to find company.
    fn join_turn(&self, call: &Arc<Call>) -> Option<impl Future<Output = Answer> + use<>> {
        if !list::can_share(call) {
            return None;
        }
        let mut queue = self.turn.locked();
        if queue.is_empty() {
            let in_flight_alone = if self.process.has_stragglers() { 1 + USUAL_BACKLOG } else { 1 };
            if self.supervisor.admission.in_flight() <= in_flight_alone || !self.process.executor.has_ready_tasks() {
                return None;
            }
            let this = self.this.upgrade()?;
            self.process.spawn(async move { this.end_turn() });
        }
        // The request counts for the first call. If that counted twice, one caller on a quorum would make the process busy.
        let counted = (!queue.is_empty()).then(|| self.process.count_shared_call());
        let (answer, receiver) = oneshot::channel();
        queue.push(QueuedCall { call: call.clone(), answer });
        Some(receiver.map(move |answer| {
            drop(counted);
            answer.unwrap_or_else(|_| Answer::Failed(connection_lost()))
        }))
    }

    /// Puts the queued calls on the connection. The queue stays locked meanwhile, so that no other thread's call overtakes them.
    pub(super) fn end_turn(&self) {
        let mut queue = self.turn.locked();
        if queue.is_empty() {
            return;
        }
        let this = self.this.upgrade().expect("the caller has a reference");
        let (calls, mut callers): (Vec<_>, Vec<_>) = queue.drain(..).map(|it| (it.call, Some(it.answer))).unzip();
        let layout = self.guard.gate.read(Gate::layout).filter(|_| !self.may_be_sharded.load(Ordering::Relaxed));
        let entries: Vec<_> = calls.iter().map(|call| Entry::new(call, layout)).collect();
        let _runtime = self.process.handle().enter();
        for indexes in list::group(&entries, layout) {
            let request = list::request(&entries, &indexes).map_or_else(|| calls[indexes[0]].clone(), Arc::new);
            let callers = indexes.iter().filter_map(|&index| callers[index].take()).collect();
            let mut sending = Box::pin(this.clone().send_shared(request, callers));
            if (&mut sending).now_or_never().is_none() {
                self.process.spawn(sending);
            }
        }
    }

    /// Sends a request, and answers its callers.
    async fn send_shared(self: Arc<Self>, request: Arc<Call>, callers: Vec<Caller>) {
        let mut sending = Sending::new(&self, &request, Routing::Owner, None, Progress::default());
        let mut result = sending.try_once().await;
        // The script follows at once, or later calls that also lack theirs would overtake. Not if a caller's rollback may be ahead by now.
        let progress = sending.progress();
        if matches!(result, Ok(None))
            && progress.needs_source
            && !progress.was_sent
            && !callers.iter().any(Caller::is_closed)
        {
            result = Box::pin(sending.try_once()).await;
        }
        let answer = match result {
            Ok(Some((reply, session))) if request.count > 1 => {
                let failed = Answer::SendAlone(Progress { has_failed: true, ..Progress::default() });
                for (caller, value) in callers.into_iter().zip(list_reply::split(reply.value)) {
                    let reply = |value| Answer::Reply(value, session.health.replication.clone());
                    let _ = caller.send(value.map_or_else(|| failed.clone(), reply));
                }
                return;
            }
            Ok(Some((reply, session))) => Answer::Reply(reply.value, session.health.replication.clone()),
            Ok(None) => Answer::SendAlone(sending.progress()),
            Err(error) if request.count > 1 => self.answer_failed_list(&request, error),
            Err(error) => Answer::Failed(error),
        };
        let answers = std::iter::repeat_n(answer, callers.len());
        callers.into_iter().zip(answers).for_each(|(caller, answer)| drop(caller.send(answer)));
    }

    /// If the server has rejected a list, the cause may be one call's alone, such as a key that the user may not use.
    fn answer_failed_list(&self, list: &Call, error: BackendError) -> Answer {
        let is_unknown_reply = error.maybe_applied && !error.code.is_empty();
        if is_unknown_reply || error.code == "CROSSSLOT" {
            self.may_be_sharded.store(true, Ordering::Relaxed);
        }
        // An aborted script has taken no tokens, but it may have begun to release a lock.
        if !error.maybe_applied || (is_unknown_reply && !list.at_most_once) {
            return Answer::SendAlone(Progress {
                was_sent: error.maybe_applied,
                has_failed: error.script_aborted,
                ..Progress::default()
            });
        }
        Answer::Failed(error)
    }
}
