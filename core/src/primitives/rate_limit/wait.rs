//! Waiting for tokens. `acquire` reserves a place in the servers' line and sleeps until its time.
//!
//! A cancelled wait passes its place on to the waits of this client that stand right behind it, and returns the last place of these.

use super::request::Asked;
use super::{Decision, RateLimit};
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_state::{Acquiring, ClientState};
use crate::options::Wait;
use crate::primitives::rate_limit::local_state::LocalState;
use crate::primitives::rate_limit::reservations::{Place, Spot};
use crate::quorum::retry::Retry;
use crate::runtime;
use crate::runtime::events;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

impl RateLimit {
    pub(super) async fn wait(&self, shared: &Arc<ClientState>, n: u64, wait: Wait) -> Result<Decision> {
        let began = shared.clock.now();
        let patience = Retry::new(shared, wait, shared.settings.ttl());
        let busy = || {
            let message = match wait {
                Wait::For(limit) => {
                    let tokens = if n == 1 { "token is" } else { "tokens are" };
                    format!("rate limit exceeded: {n} {tokens} not available within {} ms", limit.as_millis())
                }
                Wait::Forever => "a limit of 0 grants no tokens".to_owned(),
            };
            Error::new(ErrorKind::Busy, message)
                .with_effort(1, shared.clock.now().since(began))
                .with_outcome(Outcome::NotApplied)
        };
        let mut turn = shared.turns.enter(&self.parts[0].key);
        if self.batch().is_some() {
            // One of this client fetches a batch, and the others have the rest of it.
            patience.until_end(turn.come()).await.ok_or_else(busy)?;
        }
        let (reserved, said) = loop {
            let asked = patience.persist(|| self.reserve(shared, n, patience.time_left())).await?;
            let said = asked.1;
            if said.allowed {
                break asked;
            }
            if said.limit == 0 || said.retry_after > patience.time_left() {
                return Err(busy());
            }
            // Not reserved: see `RateLimit::plus`, and `reserve` below.
            shared.process.punctual.sleep_until(Instant::now() + said.retry_after).await;
        };
        if let Some(reserved) = reserved {
            reserved.spot.come(shared.process).await;
            reserved.used();
        }
        let full_after = said.full_after.saturating_sub(said.retry_after);
        Ok(Decision { retry_after: Duration::ZERO, full_after, ..said })
    }

    /// Takes `n` tokens that are there, or will be there within `patience`: then `retry_after` says when.
    async fn reserve(
        &self,
        shared: &Arc<ClientState>,
        n: u64,
        patience: Duration,
    ) -> Result<(Option<Reserved>, Decision)> {
        if self.batch().is_some() {
            let said = self.decide(shared, n).await?;
            if said.allowed {
                return Ok((None, said));
            }
        }
        let patience = if self.parts.len() > 1 { Duration::ZERO } else { patience };
        // To the end, even if the caller goes away: only then is it known whether there is anything to give back.
        let (limit, shared) = (self.clone(), shared.clone());
        let counted = Some(Acquiring::new(shared.clone()));
        runtime::run_to_end(Box::pin(async move {
            let Asked { said, places, disagreement, .. } = limit.ask(&shared, n, n, patience).await?;
            // A server that counts the tokens much earlier than they are used gives their window to others. Each server rounds to a
            // 64th of the period by its own clock, so that much is normal.
            let unsound = limit.parts[0].strict && disagreement > limit.parts[0].rate.per / 32;
            let reserve = || {
                let (at, part) = (Instant::now() + said.retry_after, &limit.parts[0]);
                let end = if let [only] = &places[..] { only.get().copied() } else { None };
                let place = Place { at, end: end.unwrap_or_default() };
                let spot = shared.rate_limit_state.get::<LocalState>().reserved.enter(
                    &part.key,
                    part.time(1),
                    part.time(n),
                    place,
                );
                Reserved { limit, shared, n, places, spot, unused: true, counted }
            };
            let reserved = (said.allowed && n > 0).then(reserve);
            // Dropping the reservation returns it, and the caller asks again when the tokens would have been due.
            Ok(if unsound { (None, Decision { allowed: false, ..said }) } else { (reserved, said) })
        }))
        .await
    }
}

/// Tokens that were taken, perhaps ahead of their time. Dropping it returns them.
struct Reserved {
    limit: RateLimit,
    shared: Arc<ClientState>,
    n: u64,
    places: Arc<[OnceLock<i64>]>,
    spot: Arc<Spot>,
    unused: bool,
    /// Makes `close` wait until the tokens are returned.
    counted: Option<Acquiring<Arc<ClientState>>>,
}

impl Reserved {
    /// There is nothing to give back.
    fn used(mut self) {
        self.unused = false;
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let part = &self.limit.parts[0];
        self.shared.rate_limit_state.get::<LocalState>().reserved.leave(&part.key, &self.spot);
        if !self.unused {
            return;
        }
        let (limit, shared, n) = (self.limit.clone(), self.shared.clone(), self.n);
        let mut places: Vec<_> = self.places.iter().map(|place| place.get().copied()).collect();
        if let [Some(place @ 1..)] = &mut places[..]
            && !part.strict
        {
            *place = shared.rate_limit_state.get::<LocalState>().reserved.move_up(&part.key, &self.spot);
        }
        let counted = self.counted.take();
        self.shared.process.spawn(async move {
            let _counted = counted;
            if let Err(error) = limit.put_back(&shared, n, |server| places[server]).await {
                events::debug!(name = limit.name(), %error, "cannot return reserved tokens");
            }
        });
    }
}
