//! Reads and writes the state of a scheduled job on the servers.
//!
//! On a quorum, the copy with the latest version counts, even if only one server has it. Every reader copies it to the servers that lack
//! it (read repair). A version is the fence of the writer, which has read the state under its lock, so it includes every earlier success.

use super::encoding;
use super::record::{JobRecord, RunOutcome};
use super::state::State;
use crate::backend::interface::Backend;
use crate::backend::keys::{self, Keys};
use crate::backend::reply::{RecordReply, Response};
use crate::backend::request::{Repair, StoreRecord};
use crate::backend::token::NO_CLIENT;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::options::{ClientSettings, Role};
use crate::primitives::admin::inspect::{holder_id, inspect};
use crate::quorum::ballot::{self, Ballot};
use crate::quorum::votes::Verdict;
use crate::runtime::events;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// How long the state outlives the last run. It covers a yearly job.
const RETENTION: Duration = Duration::from_hours(400 * 24);
/// It is reserved, so no other name has a key that ends in it.
pub(super) const RECORD_SUFFIX: &str = "result:result";

/// What `forget` has cleared.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Forgotten {
    /// This record, which is empty if the job has never started.
    Record(Box<JobRecord>),
    /// A value that was not a record.
    Damaged,
}

/// Where a job's state is stored.
#[derive(Debug, Clone)]
pub(super) struct Storage {
    lock: Keys,
    key: String,
}

/// The stored state, and the server's time when it was read.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub state: State,
    pub now: u64,
}

/// Which servers a read waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFrom {
    Majority,
    /// All that reply in time. This is required before a run, because a restart may have left a success on only one of them.
    All,
}

/// Implements [`Client::job_record`](crate::Client::job_record).
pub(crate) async fn read_record(handle: &ClientHandle, name: &str) -> Result<JobRecord> {
    let storage = Storage::new(name, handle.settings())?;
    handle.run(name, |client| async move { Ok(storage.observe(&client, ReadFrom::All).await?.to_record()) }).await
}

impl Snapshot {
    pub(super) fn to_record(&self) -> JobRecord {
        self.state.to_record(self.now)
    }
}

impl Storage {
    /// Fails if the server would evict the record before the next tick, which comes `period` after this one.
    pub(super) async fn check_retention(&self, client: &ClientState, period: Duration) -> Result<()> {
        ballot::check_retention(client, &self.key, period.min(RETENTION)).await
    }

    pub(super) fn new(name: &str, settings: &ClientSettings) -> Result<Storage> {
        Ok(Storage { lock: keys::for_lock(name, settings)?, key: keys::side_key(name, settings, RECORD_SUFFIX)? })
    }

    pub(super) async fn read(&self, client: &Arc<ClientState>, read_from: ReadFrom) -> Result<Snapshot> {
        let (stored, now) = self.read_text(client, read_from).await?;
        let state = stored.map_or(Some(State::default()), |stored| encoding::parse(&stored)).ok_or_else(|| {
            Error::new(ErrorKind::Refused, format!("key {:?} is not the record of a job: forget resets it", self.key))
        })?;
        Ok(Snapshot { state, now })
    }

    /// Like [`Storage::read`], but a run that no longer holds the lock counts as lost.
    pub(super) async fn observe(&self, client: &Arc<ClientState>, read_from: ReadFrom) -> Result<Snapshot> {
        self.detect_loss(client, self.read(client, read_from).await?).await
    }

    /// Marks the snapshot's run as lost if it no longer holds the lock. This stores nothing.
    pub(super) async fn detect_loss(&self, client: &Arc<ClientState>, snapshot: Snapshot) -> Result<Snapshot> {
        let Some(run) = snapshot.state.running() else { return Ok(snapshot) };
        if self.holder(client).await?.as_ref() == Some(&run.client) {
            return Ok(snapshot);
        }
        // The run may have ended between the two requests.
        let mut later = self.read(client, ReadFrom::Majority).await?;
        if later.state.version == snapshot.state.version {
            later.state.end(RunOutcome::Lost, later.now);
        }
        Ok(later)
    }

    /// Returns the ID of the client that holds the job's lock. It is empty for another library.
    pub(super) async fn holder(&self, client: &ClientState) -> Result<Option<String>> {
        holder_id(client, &self.lock).await
    }

    /// Returns how long the job's lock lasts unless it is renewed.
    pub(super) async fn time_to_expiry(&self, client: &ClientState) -> Result<Duration> {
        Ok(inspect(client, &self.lock).await?.0.remaining)
    }

    /// Returns the latest copy, and the time by most of the servers that have replied.
    async fn read_text(&self, client: &Arc<ClientState>, read_from: ReadFrom) -> Result<(Option<String>, u64)> {
        let started = client.clock.now();
        let mut ballot = Ballot::send(client, |backend| backend.read_record(&self.key), |_| true);
        while read_from == ReadFrom::All && ballot.next().await {}
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.error(client, "read the record of", started));
        }
        let mut times: Vec<_> = ballot.replies().map(|reply| reply.time_us / 1000).collect();
        times.sort_unstable();
        let read = (latest(&ballot).map(str::to_owned), times[times.len() / 2]);
        if ballot.is_complete() {
            self.clone().repair(client.clone(), ballot).await;
        } else {
            client.process.spawn(self.clone().repair(client.clone(), ballot));
        }
        Ok(read)
    }

    /// Waits for the remaining replies, and updates the servers that are behind. A failure is left to the next reader.
    async fn repair(self, client: Arc<ClientState>, mut ballot: Ballot<RecordReply>) {
        while ballot.next().await {}
        let Some(latest) = latest(&ballot) else { return };
        let Some(version) = encoding::version(latest) else { return };
        let replies = ballot.results.iter().enumerate().filter_map(|(i, it)| Some((i, it.as_ref()?.as_ref().ok()?)));
        let (behind, current): (Vec<_>, Vec<_>) =
            replies.partition(|(_, reply)| reply.value.as_deref().and_then(encoding::version) < Some(version));
        let sources: Vec<_> = current.iter().map(|(index, _)| *index).collect();
        let mut requests = Vec::new();
        for (index, reply) in behind {
            // A version starts with a clock reading.
            let age = Duration::from_micros(reply.time_us.saturating_sub(version.0));
            let (backend, overwrites) = (&client.backends[index], reply.value.is_some());
            // An operator's URL may lead to another deployment, which would then skip the job's tick.
            if client.settings.role == Role::Full
                || backend.connection().may_receive(&Repair { sources: &sources, overwrites, age })
            {
                requests.push(self.send(&**backend, NO_CLIENT, latest));
            } else {
                events::warn!(
                    server = backend.address(),
                    "a job's record was not copied to this server, because a URL may belong to another deployment: if all are right, \
                     run `quorlock ping --unguarded --wait 5m` and then this command again, or wait for the job's next run"
                );
            }
        }
        join_all(requests).await;
    }

    /// Sends an encoded state to one server.
    pub(super) fn send(&self, backend: &dyn Backend, token: &str, value: &str) -> Response<bool> {
        backend.store_record(&StoreRecord { keys: &self.lock, token, key: &self.key, value, ttl: RETENTION })
    }

    /// Makes one attempt to store `state` under `lease`.
    pub(super) async fn write(&self, lease: &Lease, state: &State) -> Result<()> {
        let (held, value) = (lease.first_lock(), encoding::encode(state));
        let (client, started) = (&held.client, held.client.clock.now());
        lease.ensure_held()?;
        let mut ballot = Ballot::send(client, |backend| self.send(backend, held.token(), &value), |stored| *stored);
        match ballot.decide().await {
            Verdict::Yes => ballot.detach(client),
            Verdict::No => return Err(held.on_missing(started)),
            Verdict::NoQuorum | Verdict::Undecided => return Err(ballot.error(client, "store the record of", started)),
        }
        lease.ensure_held()
    }

    /// Makes one attempt to replace the state by an empty one. A deletion could be undone by a server that missed it.
    pub(super) async fn reset(&self, lease: &Lease) -> Result<Forgotten> {
        let (stored, now) = self.read_text(&lease.first_lock().client, ReadFrom::All).await?;
        let version = next_version(lease, stored.as_deref().and_then(encoding::version).unwrap_or_default()).await?;
        self.write(lease, &State { version, ..State::default() }).await?;
        let state = stored.map_or(Some(State::default()), |stored| encoding::parse(&stored));
        Ok(state.map_or(Forgotten::Damaged, |state| Forgotten::Record(Box::new(state.to_record(now)))))
    }
}

/// Returns the version for the first write under `lease`, which has read the version `stored`.
pub(super) async fn next_version(lease: &Lease, stored: (u64, u64)) -> Result<(u64, u64)> {
    if stored.0 < lease.fence() {
        return Ok((lease.fence(), 0));
    }
    // Either a later holder has written it, or the fences have fallen since: the state outlives their key, and so a clock's correction.
    lease.confirm().await?;
    Ok((stored.0.saturating_add(1), 0))
}

fn latest(ballot: &Ballot<RecordReply>) -> Option<&str> {
    ballot.replies().filter_map(|reply| reply.value.as_deref()).max_by_key(|stored| encoding::version(stored))
}
