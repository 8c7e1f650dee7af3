//! Finds out whether each server can grant a lock, by acquiring, renewing and releasing one. Nothing less detects a full memory, missing
//! replicas or missing permissions.

use crate::backend::request::{Acquire, Grant, IfBusy, Release, Urgency};
use crate::backend::{interface::Backend, keys, reply::AcquireReply, token};
use crate::error::{Error, ErrorKind, Result, backend::BackendError};
use crate::lease::{client_handle::ClientHandle, client_state::ClientState};
use crate::runtime;
use futures_util::future::join_all;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(5);
/// How many names a probe tries. A busy lock proves nothing, because the server has written nothing.
const ATTEMPTS: usize = 4;
/// How many names are hashed to find one on a given primary of a cluster.
const MAX_CANDIDATES: u32 = 20_000;

/// Probes the `selected` servers with a lock whose name starts with `prefix`. Returns each server's error, if it has one.
pub(crate) async fn probe(
    handle: &ClientHandle,
    prefix: Option<&str>,
    selected: Vec<bool>,
) -> Result<Vec<Option<BackendError>>> {
    let client = handle.state()?.clone();
    let locks = (0..ATTEMPTS).map(|attempt| test_lock(&client, prefix, attempt)).collect::<Result<Vec<_>>>()?;
    runtime::run_to_completion(Box::pin(async move {
        let (client, locks) = (&*client, &locks);
        let probes = selected.into_iter().enumerate().map(|(server, is_selected)| async move {
            let backend = client.backends.get(server).filter(|it| is_selected && !it.connection().lacks_schema())?;
            let error = probe_server(client, &**backend, locks).await.err()?;
            Some(BackendError { cause: client.settings.explain((&error).into()).text, ..error })
        });
        Ok(join_all(probes).await)
    }))
    .await
}

/// Converts the results of [`probe`] for its public callers.
pub(crate) fn to_errors(failures: Vec<Option<BackendError>>) -> Vec<Option<Error>> {
    let kind = |error: &BackendError| if error.permanent { ErrorKind::Refused } else { ErrorKind::Unavailable };
    failures.into_iter().map(|failure| failure.map(|error| Error::new(kind(&error), error.cause))).collect()
}

/// Probes one primary of a cluster. Returns `None` if no name with this `prefix` belongs to it.
pub(super) async fn probe_primary(
    client: &ClientState,
    backend: &dyn Backend,
    prefix: Option<&str>,
    primary: &str,
) -> Option<Result<(), BackendError>> {
    let find = |first: u32| {
        let mut locks = (first..first + MAX_CANDIDATES).filter_map(|number| numbered(client, prefix, number).ok());
        locks.find(|keys| backend.connection().primary_of(&keys.lock).as_deref() == Some(primary))
    };
    let locks: Vec<_> = (0..ATTEMPTS).map_while(|attempt| find(number(client, attempt))).collect();
    if locks.is_empty() { None } else { Some(probe_server(client, backend, &locks).await) }
}

pub(super) fn test_lock(client: &ClientState, prefix: Option<&str>, attempt: usize) -> Result<keys::Keys> {
    numbered(client, prefix, number(client, attempt))
}

/// Each name leaves a stored fence behind, so only concurrent probes use another than the first.
fn number(client: &ClientState, attempt: usize) -> u32 {
    if attempt == 0 { 0 } else { (client.rng.fraction() * 10_000.0) as u32 }
}

fn numbered(client: &ClientState, prefix: Option<&str>, number: u32) -> Result<keys::Keys> {
    // The default is next to the registrations, which a user that is limited to some names needs too.
    let name = prefix.map_or_else(|| format!("client:{{ping-{number}}}"), |it| format!("{it}quorlock-ping-{number}"));
    keys::for_lock(&name, &client.settings)
}

async fn probe_server(client: &ClientState, backend: &dyn Backend, locks: &[keys::Keys]) -> Result<(), BackendError> {
    for keys in locks {
        let (token, label) = (&token::generate(&*client.rng, &client.uuid, keys), "");
        let release = Release { keys, token: token.as_bytes(), delay: Duration::ZERO };
        let undo = |_: &BackendError| backend.release_in_background(release, Duration::ZERO);
        // The lock protects nothing, so it need not wait for the grace period after a restart.
        let (if_busy, new_lease_ttl) = (IfBusy::Return, None);
        let acquire = Acquire {
            keys,
            token,
            ttl: TTL,
            proposal_us: 0,
            label,
            if_busy,
            new_lease_ttl,
            needs_safe_server: true,
            wait_deadline: None,
            background: false,
            is_claim: false,
        };
        if let AcquireReply::Granted { fence, .. } = backend.acquire(&acquire).await.inspect_err(undo)? {
            backend
                .extend(Grant { keys, token, fence, label }, 2 * TTL, false, Urgency::default())
                .await
                .inspect_err(undo)?;
            let was_held = backend.release(release, None).await?;
            return if was_held { Ok(()) } else { Err(BackendError::not_sent("the test lock was lost")) };
        }
    }
    Err(BackendError::not_sent("other clients hold all test locks"))
}
