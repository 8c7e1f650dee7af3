//! The server of one attempt to connect, and when it may get a login during a [race](super::race).
//!
//! A server that has answered finishes its handshake before another gets a login. While a login is unanswered, the next server must first
//! answer a PING, which needs no password. So servers that are all slow cost one login, and a refused password goes to no further address.

use super::connect_error::closed_by_server;
use crate::error::backend::BackendError;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;

/// The longest reply to PING that is read. Redis's longest is the error of protected mode, with about 1,000 bytes.
const MAX_PING_REPLY: usize = 4096;

/// How far the attempt at one address has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Connecting,
    Connected,
    LoginSent,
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
    pub(super) fn note_connected(&self) {
        self.advance(Stage::Connected);
    }

    pub(super) fn note_answer(&self) {
        self.advance(Stage::Answered);
    }

    fn advance(&self, to: Stage) {
        if let Some((own, stages)) = &self.race {
            stages.send_modify(|stages| stages[*own] = to.max(stages[*own]));
        }
    }

    /// Waits until this server may get a login on `stream`.
    pub(super) async fn until_login_allowed(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> Result<(), BackendError> {
        let Some((own, stages)) = &self.race else { return Ok(()) };
        let until_free = async || {
            let is_free = |stages: &Vec<Stage>| stages[*own] == Stage::Answered || !is_blocked(stages, *own);
            drop(stages.subscribe().wait_for(is_free).await);
        };
        until_free().await;
        if stages.borrow()[*own] != Stage::Answered && stages.borrow().contains(&Stage::LoginSent) {
            ping(stream).await.ok_or_else(closed_by_server)?;
            until_free().await;
            self.note_answer();
        }
        self.advance(Stage::LoginSent);
        Ok(())
    }
}

/// Whether the attempt at this position must wait for another, or is unnecessary.
pub(super) fn is_blocked(stages: &[Stage], position: usize) -> bool {
    stages.contains(&Stage::Answered) || stages[..position].contains(&Stage::Final)
}

/// Any reply counts, also NOAUTH.
async fn ping(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Option<()> {
    stream.write_all(b"*1\r\n$4\r\nPING\r\n").await.ok()?;
    stream.flush().await.ok()?;
    for _ in 0..MAX_PING_REPLY {
        if stream.read_u8().await.ok()? == b'\n' {
            return Some(());
        }
    }
    None
}
