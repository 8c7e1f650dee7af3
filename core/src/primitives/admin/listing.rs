//! Reads the status of all names in use, in batches. The scan shows which keys exist, so a plain lock costs one read.

use super::inspect::Registrations;
use super::status::{self, Names, Status};
use crate::backend::{keys, mode::Mode};
use crate::error::{ErrorKind, Result};
use crate::lease::{client_handle::ClientHandle, client_state::ClientState};
use crate::quorum::ballot::Ballot;
use crate::runtime;
use futures_util::future::try_join_all;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many names are read concurrently. Redis needs a few milliseconds for them, which its other clients may have to wait.
const BATCH_SIZE: usize = 256;

/// The names that a scan has found, and that have not been read yet.
#[non_exhaustive]
pub struct Listing {
    /// The number of commands that the scan took.
    pub commands: u64,
    names: std::vec::IntoIter<String>,
    reader: Arc<Reader>,
}

/// Names in order, each with its status or the Refused error for its keys.
type Batch = Vec<(String, Result<Status>)>;

struct Reader {
    client: Arc<ClientState>,
    scanned: BTreeSet<String>,
    registrations: Registrations,
}

impl Listing {
    pub(crate) async fn scan(handle: &ClientHandle, prefix: &str) -> Result<Listing> {
        let (client, prefix) = (handle.state()?.clone(), prefix.to_owned());
        runtime::run(Box::pin(async move {
            let (Names { names, commands }, scanned) = status::scan(&client, &prefix).await?;
            let reader = Arc::new(Reader { client, scanned, registrations: Registrations::default() });
            Ok(Listing { commands, names: names.into_iter(), reader })
        }))
        .await
    }

    /// Reads the next names, or returns `None` after the last. A key that is not a lock fails only its own name.
    ///
    /// # Errors
    /// Unavailable, as for [`Client::inspect`](crate::Client::inspect).
    ///
    /// # Cancel safety
    /// Dropping the future skips its names.
    pub async fn next_batch(&mut self) -> Result<Option<Batch>> {
        let (names, reader): (Vec<_>, _) = (self.names.by_ref().take(BATCH_SIZE).collect(), self.reader.clone());
        if names.is_empty() {
            return Ok(None);
        }
        runtime::run(Box::pin(async move { reader.read(names).await.map(Some) })).await
    }
}

impl Reader {
    async fn read(&self, names: Vec<String>) -> Result<Batch> {
        let client = &*self.client;
        let locks = names.iter().map(|name| keys::for_lock(name, &client.settings)).collect::<Result<Vec<_>>>()?;
        let ballots: Vec<_> = {
            let replies: Vec<_> =
                client.backends.iter().map(|it| RefCell::new(it.inspect_all(&locks).into_iter())).collect();
            let next = |server: usize| replies[server].borrow_mut().next().expect("a reply for each lock");
            locks.iter().map(|_| Ballot::send_each(client, |server, _| next(server), |_| true)).collect()
        };
        let mut reads = Vec::new();
        for (name, ballot) in names.into_iter().zip(ballots) {
            let [lock, rw, permits] = Mode::KINDS.map(|mode| keys::for_mode(&name, &client.settings, mode));
            let keys = [lock?, rw?, permits?];
            reads.push(async move {
                let exists =
                    |keys: &keys::Keys| self.scanned.contains(&keys.lock) || self.scanned.contains(keys.queue());
                let status = status::read_status(client, &keys, ballot, exists, &self.registrations).await;
                match status.map_err(|error| error.with_name(&name)) {
                    Err(error) if error.kind() != ErrorKind::Refused => Err(error),
                    status => Ok((name, status)),
                }
            });
        }
        try_join_all(reads).await
    }
}
