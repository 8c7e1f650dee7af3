//! Lists the names that are in use, and the holders and waiters of one name.

use crate::backend::interface::Backend;
use crate::backend::keys::{self, Keys};
use crate::backend::registration::Holder;
use crate::backend::reply::{LockState, Response, Scanned, Waiters};
use crate::error::{Error, ErrorKind, Result, report::Reports};
use crate::lease::client_state::ClientState;
use crate::limits::check_length;
use crate::options::MAX_NAME_BYTES;
use crate::primitives::admin::inspect::{LockInfo, Registrations, read_replies};
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{Verdict, majority};
use futures_util::future::{join_all, try_join, try_join3};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How many waiters of each queue are listed individually.
const MAX_LISTED_WAITERS: usize = 20;

/// A snapshot of the lock, semaphore and read-write lock of one name, for monitoring. It may be outdated by the time
/// you read it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The state of the lock.
    pub lock: LockInfo,
    /// When the lock was acquired, by the clock that produced its fencing token. `None` if that is unknown.
    pub since: Option<SystemTime>,
    /// The holders of the semaphore's permits.
    pub permits: Vec<Holder>,
    /// The holders of the read-write lock.
    pub rw: Vec<Holder>,
    /// The total number of waiters for all three.
    pub waiters: u64,
    /// The first 20 waiters of each queue, in order.
    pub queue: Vec<Holder>,
}

/// The result of [`Client::names`](crate::Client::names).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Names {
    /// The names, sorted bytewise.
    pub names: Vec<String>,
    /// The number of commands that the scan took, on all servers together.
    pub commands: u64,
}

/// Reads the state of one name. `keys` are those of its lock, read-write lock and semaphore.
pub(crate) async fn status(client: &ClientState, keys: &[Keys; 3]) -> Result<Status> {
    let lock = Ballot::send(client, |backend| backend.inspect(&keys[0]), |_| true);
    read_status(client, keys, lock, |_| true, &Registrations::default()).await
}

/// Like [`status`], with the request for the `lock` already made. The read-write lock and the semaphore are read only if they `may_exist`.
pub(super) async fn read_status(
    client: &ClientState,
    keys: &[Keys; 3],
    lock: Ballot<LockState>,
    may_exist: impl Fn(&Keys) -> bool,
    registrations: &Registrations,
) -> Result<Status> {
    let queue = |kind: usize| {
        largest_reply(client, move |backend| backend.waiters(&keys[kind], MAX_LISTED_WAITERS), |it| it.count)
    };
    let exclusive = async {
        let (lock, _) = read_replies(client, lock, registrations).await?;
        let queue = if lock.waiters > 0 { queue(0).await? } else { Waiters::default() };
        Ok((lock, queue))
    };
    let shared = async |kind: usize| {
        if !may_exist(&keys[kind]) {
            return Ok(Default::default());
        }
        try_join(largest_reply(client, |backend| backend.holders(&keys[kind]), |it| it.permits_taken), queue(kind))
            .await
    };
    let ((lock, lock_queue), (rw, rw_queue), (permits, permit_queue)) =
        try_join3(exclusive, shared(1), shared(2)).await?;
    let queues = [lock_queue, rw_queue, permit_queue];
    let waiting: Vec<_> =
        queues.iter().flat_map(|queue| queue.clients.iter().map(|client| (client.clone(), None))).collect();
    // A holder that uses another library has no fence.
    let fenced = lock.holder.as_ref().is_some_and(|holder| holder.version.is_some());
    Ok(Status {
        since: lock.fence.filter(|_| fenced).map(|fence| UNIX_EPOCH + Duration::from_micros(fence)),
        lock,
        permits: registrations.describe_all(client, permits.holders).await,
        rw: registrations.describe_all(client, rw.holders).await,
        waiters: queues.iter().map(|queue| queue.count).fold(0, u64::saturating_add),
        queue: registrations.describe_all(client, waiting).await,
    })
}

/// Of a majority's replies, returns the one with the largest `count`.
async fn largest_reply<R: Send + 'static>(
    client: &ClientState,
    send: impl Fn(&dyn Backend) -> Response<R>,
    count: fn(&R) -> u64,
) -> Result<R> {
    let started = client.clock.now();
    let mut ballot = Ballot::send(client, send, |_| true);
    if ballot.decide().await != Verdict::Yes {
        return Err(ballot.error(client, "read the status of", started));
    }
    Ok(ballot.results.into_iter().flatten().flatten().max_by_key(count).expect("a majority has replied"))
}

/// Scans the servers for the names that start with `prefix`. A majority must reply.
pub(crate) async fn names(client: &ClientState, prefix: &str) -> Result<Names> {
    Ok(scan(client, prefix).await?.0)
}

/// Like [`names`], but also returns the keys that it has found.
pub(super) async fn scan(client: &ClientState, prefix: &str) -> Result<(Names, BTreeSet<String>)> {
    check_length("prefix", prefix, MAX_NAME_BYTES)?;
    let settings = &client.settings;
    let scans = scan_servers(client, "locks", |backend| backend.scan(settings.prefix.clone())).await?;
    let found = scans.iter().flat_map(|scan| &scan.keys).filter_map(|key| keys::name_from_key(key, settings));
    let names: BTreeSet<_> = found.filter(|name| name.starts_with(prefix)).collect();
    let names = Names {
        names: names.into_iter().map(str::to_owned).collect(),
        commands: scans.iter().map(|scan| scan.commands).sum(),
    };
    Ok((names, scans.into_iter().flat_map(|scan| scan.keys).collect()))
}

/// Sends a scan to all servers, and returns the replies if a majority has replied. `what` names the items in the error.
pub(in crate::primitives) async fn scan_servers(
    client: &ClientState,
    what: &str,
    send: impl Fn(&dyn Backend) -> Response<Scanned>,
) -> Result<Vec<Scanned>> {
    let (started, backends, settings) = (client.clock.now(), &client.backends, &client.settings);
    let scans = join_all(backends.iter().map(|backend| send(&**backend)).collect::<Vec<_>>()).await;
    if scans.iter().flatten().count() < majority(backends.len()) {
        let errors = || backends.iter().zip(&scans).filter_map(|(backend, scan)| Some((backend, scan.as_ref().err()?)));
        let refused = errors().all(|(_, error)| error.permanent);
        let kind = if refused { ErrorKind::Refused } else { ErrorKind::Unavailable };
        let reports = errors().map(|(backend, error)| (backend.address(), settings.explain(error.into())));
        let reports: Reports = reports.collect();
        let (head, usable) = (format!("cannot list the {what}: "), scans.iter().flatten().count());
        let error = match backends.len() {
            1 => Error::new(kind, head).with_summary_of(reports),
            total => {
                Error::new(kind, format!("{head}no quorum: {usable} of {total} servers usable")).with_servers(reports)
            }
        };
        return Err(error.with_attempts(1, client.clock.now().since(started)));
    }
    Ok(scans.into_iter().flatten().collect())
}
