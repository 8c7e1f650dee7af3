//! Multiplexes all watches of a connection on one HTTP/2 stream. Servers limit the streams per connection, and renewals need some of them.

use super::messages::{WatchAction, WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use super::transport::{Transport, broken, not_etcd};
use crate::backend::database::{Database, DbResult};
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use tokio::sync::{mpsc, oneshot};

/// Above all IDs that a server chooses by itself.
const FIRST_ID: u64 = 1 << 32;

/// The stream is opened for the first watch, and again after it has ended.
#[derive(Default)]
pub(super) struct Watches(Mutex<Option<(mpsc::UnboundedSender<Command>, Task<()>)>>);

enum Command {
    Create(Request),
    /// Cancels the watches that were dropped.
    Sweep,
}

struct Request {
    /// Its ID is assigned when it is sent.
    message: WatchCreateRequest,
    created: oneshot::Sender<u64>,
    fired: oneshot::Sender<()>,
}

/// A watch for one event. Dropping it cancels it.
pub(super) struct Watch {
    fired: oneshot::Receiver<()>,
    commands: mpsc::UnboundedSender<Command>,
}

impl Watch {
    pub(super) async fn fired(&mut self) -> DbResult<()> {
        (&mut self.fired).await.map_err(broken)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.fired.close();
        let _ = self.commands.send(Command::Sweep);
    }
}

impl Watches {
    /// Returns the revision after which the watch begins, and the watch.
    pub(super) async fn create(
        &self,
        database: &Database,
        via: &Transport,
        message: WatchCreateRequest,
    ) -> DbResult<(u64, Watch)> {
        let commands = {
            let mut running = self.0.locked();
            running.take_if(|(commands, _)| commands.is_closed());
            let start = || {
                let ((commands, inbox), transport) = (mpsc::unbounded_channel(), via.clone());
                (commands, database.start(async { _ = serve(transport, inbox).await }))
            };
            running.get_or_insert_with(start).0.clone()
        };
        let ((created, revision), (fired, event)) = (oneshot::channel(), oneshot::channel());
        commands.send(Command::Create(Request { message, created, fired })).map_err(broken)?;
        let watch = Watch { fired: event, commands };
        Ok((revision.await.map_err(broken)?, watch))
    }
}

/// Runs the watch stream. When it returns, every watch fails.
async fn serve(transport: Transport, mut inbox: mpsc::UnboundedReceiver<Command>) -> DbResult<()> {
    let mut stream = transport.open("Watch/Watch").await?;
    let (mut queued, mut creating) = (VecDeque::<Request>::new(), HashMap::new());
    let mut active = HashMap::<u64, oneshot::Sender<()>>::new();
    // The gRPC proxy chooses its own IDs and answers in any order, so there only one watch can be created at a time.
    let (mut next_id, mut keeps_our_ids) = (FIRST_ID, false);
    loop {
        let mut ended = Vec::new();
        tokio::select! {
            command = inbox.recv() => match command {
                Some(Command::Create(request)) => queued.push_back(request),
                Some(Command::Sweep) => ended.extend(active.extract_if(|_, fired| fired.is_closed()).map(|(id, _)| id)),
                None => return Ok(()),
            },
            response = stream.next() => {
                let WatchResponse { header, watch_id: id, created: is_created, canceled: is_cancelled, events } = response?;
                if is_created {
                    keeps_our_ids = creating.contains_key(&id);
                    let request = creating.remove(if keeps_our_ids { &id } else { &next_id });
                    let Some(Request { created, fired, .. }) = request.filter(|_| !is_cancelled) else {
                        return Err(broken("the server refused a watch"));
                    };
                    match created.send(header.ok_or_else(not_etcd)?.revision) {
                        Ok(()) => drop(active.insert(id, fired)),
                        Err(_) => ended.push(id),
                    }
                } else if is_cancelled {
                    active.remove(&id);
                } else if !events.is_empty() && let Some(fired) = active.remove(&id) {
                    let _ = fired.send(());
                    ended.push(id);
                }
            }
        }
        for id in ended {
            let cancel = WatchAction::Cancel(WatchCancelRequest { watch_id: id });
            stream.send(&WatchRequest { request_union: Some(cancel) }, false)?;
        }
        while (keeps_our_ids || creating.is_empty())
            && let Some(request) = queued.pop_front()
        {
            if !request.created.is_closed() {
                next_id += 1;
                let create = WatchAction::Create(WatchCreateRequest { watch_id: next_id, ..request.message.clone() });
                stream.send(&WatchRequest { request_union: Some(create) }, false)?;
                creating.insert(next_id, request);
            }
        }
    }
}
