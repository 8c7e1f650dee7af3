//! Taking over a lease that another process has given away.
//!
//! The giver confirms the lease for a whole TTL, so that a majority still has it, and then forgets it. The taker puts a fresh token in the place
//! of the giver's (`adopt.lua`), only where that is still there and the fence is the same; a majority decides, so of several takers one gets it
//! at most. The fence stays: it is the same grant. A deadline is never handed over: the taker's counts from before its own message. An adoption
//! that fails gives up what it got.

use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;
use crate::backend::request::{Adopt, Grant};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::acquire::{Granted, Tentative, presence};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::export::Export;
use crate::lease::handle::Lease;
use crate::lease::held_lock::HeldLock;
use crate::options::LockOptions;
use crate::primitives::lock_delay;
use crate::quorum::ballot::Ballot;
use crate::quorum::context::closed;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::events;
use futures_util::FutureExt;
use std::sync::Arc;

pub(crate) async fn adopt(handle: &ClientHandle, export: &str) -> Result<Lease> {
    let Some(export) = Export::from_text(export) else {
        // The value is a secret, or may be part of one.
        return Err(Error::invalid("export", "(not shown)", "is not an exported lease"));
    };
    let (name, settings) = (export.name.clone(), handle.settings());
    let keys = keys::in_mode(&name, settings, export.mode)?;
    let label = Some(export.label.clone());
    settings.lock_settings(&LockOptions { ttl: Some(export.ttl), label, ..LockOptions::default() })?;
    handle
        .run(&name, |shared| async move {
            let lease = replace_token(&shared, &export, keys).await?;
            if export.mode == Mode::Exclusive && !export.linger.is_zero() {
                lock_delay::record(lease.first(), export.linger).await?;
            }
            Ok(lease)
        })
        .await
}

/// Puts a fresh token in the place of the export's, with what these keys let its owner do.
pub(super) async fn replace_token(shared: &Arc<ClientState>, export: &Export, keys: Keys) -> Result<Lease> {
    let settings = &export.settings();
    let kept = settings.kept(shared.settings.drift);
    let _counted = shared.acquiring();
    let adoption = Tentative::new(shared, &keys, kept);
    let began = shared.clock.now();
    let grant = Grant { keys: &keys, token: &export.token, fence: export.fence, label: &export.label };
    let request = Adopt { grant, new_token: &adoption.token, ttl: kept };
    let mut ballot = Ballot::guarded(shared, |backend| backend.adopt(&request), |adopted| *adopted);
    match ballot.decide().await {
        Verdict::Yes => {}
        Verdict::No => return Err(gone("it expired, or another client holds the lock")),
        Verdict::NoQuorum | Verdict::Undecided => return Err(ballot.failed(shared, "adopt the lease on", began)),
    }
    let deadline = began + votes::validity(settings.ttl, shared.settings.drift);
    // This reading of the clock is the completion.
    if shared.clock.now() >= deadline {
        return Err(gone("it expired before the adoption was confirmed"));
    }
    if shared.refuses(&settings.caller) {
        return Err(closed());
    }
    // Those that have not answered may have it yet; only a no is known to have nothing.
    let may_hold = ballot.answers.iter().map(|answer| *answer != Some(Ok(false))).collect();
    let present = presence(shared.links.len(), |server| ballot.in_favour().any(|it| it == server));
    // A minority may have the giver in its queue, or with another fence. That is given up when all have answered.
    let giver = (shared.links.len() > 1).then(|| Tentative::of(shared, &keys, export.token.clone(), kept));
    let late = ballot.rest().map(|rest| rest.map(|()| drop(giver)).boxed());
    let granted = Granted { late, token: adoption.settled(), fence: export.fence, began, deadline, may_hold, present };
    let hold = HeldLock::begin(shared, &export.name, &keys, settings, granted);
    events::debug!(name = %export.name, fence = export.fence, "adopted");
    Ok(Lease::new(hold))
}

fn gone(why: &str) -> Error {
    Error::cannot(ErrorKind::Lost, "adopt the lease on", why)
}
