//! The server of one attempt to connect, and when it gets a handshake during a [race](super::race).
//!
//! Servers take turns, in the order in which they accept the connection. So slow servers cost one login, a refused password goes to no
//! further address, and a short stall does not send some clients to another server than the rest.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a silent server keeps the others waiting. The command allows 3 s for its first call.
pub(super) const TURN: Duration = Duration::from_millis(1500);

/// How far the attempt at one address has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Connecting,
    Connected,
    InTurn,
    /// It has been silent for its turn, but can still win.
    Overdue,
    Answered,
    Ended,
    /// It has ended with a refusal or an unproven server, which makes the later addresses unnecessary.
    Final,
}

/// The server of one attempt. All of its connections go to the same address.
pub(super) struct Peer {
    /// `None` if the server is not reached over TCP.
    pub address: Option<SocketAddr>,
    /// The position of the address, and the stages of all attempts that have started.
    pub race: Option<(usize, watch::Sender<Vec<Stage>>)>,
}

impl Peer {
    fn advance(&self, to: Stage) {
        if let Some((own, stages)) = &self.race {
            stages.send_modify(|stages| stages[*own] = to.max(stages[*own]));
        }
    }

    /// Waits until this server, which has accepted a connection, may get a handshake.
    pub(super) async fn take_turn(&self) {
        let Some((own, stages)) = &self.race else { return };
        self.advance(Stage::Connected);
        let is_free = |stages: &Vec<Stage>| stages[*own] > Stage::Connected || !is_blocked(stages, *own);
        drop(stages.subscribe().wait_for(is_free).await);
        self.advance(Stage::InTurn);
    }

    /// Runs `handshake`, and ends the turn if that takes too long.
    pub(super) async fn in_turn<T>(&self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        let result = match timeout(TURN, &mut handshake).await {
            Ok(result) => result,
            Err(_) => {
                self.advance(Stage::Overdue);
                handshake.await
            }
        };
        self.advance(Stage::Answered);
        result
    }
}

/// Whether the attempt at this position must wait for another, or is unnecessary.
pub(super) fn is_blocked(stages: &[Stage], position: usize) -> bool {
    stages.contains(&Stage::InTurn) || stages.contains(&Stage::Answered) || stages[..position].contains(&Stage::Final)
}
