//! Lets the logins to several members take turns in resuming the client's session.
//!
//! A session belongs to the member that has validated it last, so a second handshake would take it from a login that then wins the race.
//! A frozen member must not keep the others waiting, but a slow one must succeed in the end. So silence ends a turn, and only a late
//! answer earns a longer one.

use crate::backend::database::DbResult;
use crate::error::backend::BackendError;
use std::collections::HashMap;
use std::hash::Hash;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout};

/// `M` identifies a member.
pub(super) struct Turns<M>(Mutex<State<M>>);

struct State<M> {
    /// The member that has had the last turn.
    last: Option<M>,
    /// For the members that have exceeded a turn since the session was last resumed.
    timeouts: HashMap<M, Timeouts>,
}

#[derive(Clone, Copy)]
struct Timeouts {
    /// How long the other members wait for a handshake.
    turn: Duration,
    /// How long its connection waits for it, at least. Behind a load balancer, only a new connection leads to another member.
    answer: Duration,
}

/// The right to resume the session.
pub(super) struct Turn<'a, M> {
    turns: &'a Turns<M>,
    state: MutexGuard<'a, State<M>>,
    member: M,
}

impl<M> Default for Turns<M> {
    fn default() -> Self {
        Turns(Mutex::new(State { last: None, timeouts: HashMap::new() }))
    }
}

impl<M: Copy + Eq + Hash> Turns<M> {
    /// Waits for the member's turn, in FIFO order.
    pub(super) async fn take(&self, member: M) -> Turn<'_, M> {
        let mut state = self.0.lock().await;
        state.last = Some(member);
        Turn { turns: self, state, member }
    }
}

impl<M: Copy + Eq + Hash> Turn<'_, M> {
    /// Runs the handshake, and returns its answer with the turn. Fails if another member may have taken the session meanwhile.
    ///
    /// `initial` is the length of a turn, unless the member has answered late before.
    pub(super) async fn run<T>(
        self,
        initial: Duration,
        handshake: impl Future<Output = DbResult<T>>,
    ) -> DbResult<(T, Self)> {
        let (turns, member, began, mut handshake) = (self.turns, self.member, Instant::now(), pin!(handshake));
        let limits = self.state.timeouts.get(&member).copied().unwrap_or(Timeouts { turn: initial, answer: initial });
        if let Ok(answer) = timeout(limits.turn, &mut handshake).await {
            return Ok((answer?, self));
        }
        drop(self);
        // A new connection would have to wait for the others' turns too, so this one stays open until they are over.
        let others_are_done = async {
            sleep_until(began + limits.answer).await;
            turns.0.lock().await
        };
        let timed_out = || BackendError { maybe_applied: false, ..BackendError::timed_out(limits.answer) };
        let answer = tokio::select! {
            // If the answer has arrived by the end of the others' turns, it still counts.
            biased;
            answer = handshake => answer?,
            mut state = others_are_done => {
                state.timeouts.insert(member, Timeouts { answer: 2 * limits.answer, ..limits });
                return Err(timed_out());
            }
        };
        let needed = 2 * began.elapsed();
        let mut state = turns.0.lock().await;
        state.timeouts.insert(member, Timeouts { turn: needed, answer: needed });
        if state.last == Some(member) { Ok((answer, Turn { turns, state, member })) } else { Err(timed_out()) }
    }

    /// Ends the turn and resets the timeouts, because the session has been resumed or has expired.
    pub(super) fn finish(mut self) {
        self.state.timeouts.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};
    use tokio::sync::oneshot;

    const TURN: Duration = Duration::from_millis(20);

    async fn timeouts(turns: &Turns<char>, member: char) -> (Duration, Duration) {
        let Timeouts { turn, answer } = turns.0.lock().await.timeouts[&member];
        (turn, answer)
    }

    #[tokio::test]
    async fn silence_lengthens_the_wait_for_an_answer_but_not_the_turn() {
        let turns = Turns::default();
        for factor in [2, 4, 8] {
            assert!(turns.take('a').await.run::<()>(TURN, pending()).await.is_err());
            assert_eq!(timeouts(&turns, 'a').await, (TURN, factor * TURN));
        }
        turns.take('b').await.run(TURN, ready(Ok(()))).await.unwrap().1.finish();
        assert!(turns.0.lock().await.timeouts.is_empty());
    }

    #[tokio::test]
    async fn a_late_answer_after_another_turn_is_not_used_but_earns_a_longer_turn() {
        let (turns, (answer, answered)) = (Turns::default(), oneshot::channel());
        let slow = turns.take('a').await.run(TURN, async { Ok(answered.await) });
        let other = async {
            let _turn = turns.take('b').await;
            answer.send(()).unwrap();
        };
        assert!(tokio::join!(slow, other).0.is_err());
        assert!(timeouts(&turns, 'a').await.0 >= 2 * TURN);
    }

    #[tokio::test]
    async fn a_late_answer_is_used_if_no_other_member_has_had_a_turn() {
        let (turns, (answer, answered)) = (Turns::default(), oneshot::channel());
        let mut turn = turns.take('a').await;
        turn.state.timeouts.insert('a', Timeouts { turn: TURN, answer: Duration::from_secs(600) });
        let after_the_turn = async {
            drop(turns.0.lock().await);
            answer.send(()).unwrap();
        };
        let (result, ()) = tokio::join!(turn.run(TURN, async { Ok(answered.await) }), after_the_turn);
        assert!(result.is_ok() && turns.0.try_lock().is_err(), "the login has the turn again");
    }
}
