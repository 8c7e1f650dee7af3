//! The grace period that is recorded on the server, so that a client honours it without having seen the restart, promotion or eviction.
//!
//! One key for each server has its term, and the start and length of its grace period. A new connection reads it beside its first call,
//! which saves a round trip. After a restart the server has no scripts, so that call does not run before the record is known. If it does
//! take a lock, its caller waits, and the lock's former holder is notified meanwhile.

use super::grace_state::Phase;
use super::state::{Inner, Session};
use crate::backend::hash_tag::key_in_slot;
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::errors::send_command;
use crate::backend::redis::info::{self, Info};
use crate::backend::redis::reply::{Reply, text};
use crate::backend::redis::restart_guard::GRACE_PERIOD;
use crate::backend::redis::script::{Call, RECORD_GRACE};
use crate::error::backend::BackendError;
use crate::net::url::Location;
use crate::options::Role;
use crate::runtime::events;
use std::time::Duration;
use tokio::time::timeout;

/// The grace period of a server that has just started without a record. It may be a new one, as in a test.
const NEW_SERVER_GRACE_PERIOD: Duration = Duration::from_millis(250);
/// A server counts as just started if it reports an uptime of up to 3 s. [`Info::uptime`] is a second less.
const JUST_STARTED: Duration = Duration::from_secs(2);
/// A new connection renews the record after half of this time.
const RECORD_TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// The reply to a GET of the record.
pub(super) type Stored = Result<Option<String>, BackendError>;

impl Inner {
    fn keeps_grace_record(&self) -> bool {
        let settings = &self.settings;
        settings.one_url
            && settings.role == Role::Full
            && settings.restart_guard != Some(false)
            && !matches!(self.route.address.location, Location::Memory(_))
    }

    fn record_key(&self, slot: Option<u16>) -> String {
        let key = format!("{}client:grace", self.settings.prefix);
        slot.map(|slot| key_in_slot(&format!("{key}:"), slot)).unwrap_or(key)
    }

    /// Reads the record of a server that is not known to be a cluster node.
    pub(super) async fn read_plain_record(&self, session: &Session) -> Option<Stored> {
        if !self.keeps_grace_record() || self.guard.is_cluster() {
            return None;
        }
        Some(get(session, &self.record_key(None)).await)
    }

    /// Runs for as long as the connection is in use. It starts from what the connection has read first.
    pub(super) async fn keep_grace_record(
        &self,
        session: &Session,
        mut info: Option<Info>,
        mut stored: Option<Stored>,
    ) {
        let grace = &session.health.grace;
        let _end = grace.end_on_drop();
        while self.keeps_grace_record() {
            let (has_changed, saw_restart) = (grace.take_change(), grace.take_restart());
            let result = self.update_record(session, info.take(), stored.take(), saw_restart).await;
            if has_changed {
                self.client.server_changed();
            }
            match result {
                // A client that has seen the restart has its own grace period.
                Ok(left) if !left.is_zero() && !saw_restart => {
                    grace.set(Phase::Running);
                    // A holder that returns meanwhile makes it longer.
                    drop(timeout(left, grace.until_outdated()).await);
                    continue;
                }
                Err(error) if !error.permanent => grace.set(Phase::Failed),
                Err(BackendError { cause, .. }) => {
                    events::debug!(server = %self.address(), cause, "cannot record the server's grace period");
                    grace.set(Phase::Over);
                }
                Ok(_) => grace.set(Phase::Over),
            }
            grace.until_outdated().await;
        }
    }

    /// Makes the record describe the server's current term. Returns how much of its grace period is left.
    async fn update_record(
        &self,
        session: &Session,
        info: Option<Info>,
        stored: Option<Stored>,
        saw_restart: bool,
    ) -> Result<Duration, BackendError> {
        let (connection, grace) = (&session.connection, &session.health.grace);
        let info = match info {
            Some(info) => info,
            None => self.guard.read_info(connection).await?,
        };
        if info.run_id.is_empty() {
            return Ok(Duration::ZERO);
        }
        let (key, stored) = if self.guard.is_cluster() {
            let view = ClusterView::read(connection, &self.route.risks, self.address()).await?;
            let slot = view.own_slot().ok_or_else(|| BackendError::not_sent("the node has no slot"))?;
            (self.record_key(Some(slot)), None)
        } else {
            (self.record_key(None), stored)
        };
        let stored = match stored {
            Some(stored) => stored?,
            None => get(session, &key).await?,
        };
        let (term, evicts) = (info.term(), info.eviction_policy.is_some());
        let min = if saw_restart { GRACE_PERIOD } else { Duration::ZERO };
        let (left, record) = match stored {
            Some(record) if min.is_zero() && is_over(&record, &term, info.time) => (Duration::ZERO, record),
            _ => {
                let if_missing =
                    if evicts && info::memory_pressure(connection).await.is_some_and(|(evicted, _)| evicted > 0) {
                        GRACE_PERIOD
                    } else if info.uptime <= JUST_STARTED {
                        NEW_SERVER_GRACE_PERIOD
                    } else {
                        Duration::ZERO
                    };
                if stored.is_none() && if_missing.is_zero() && grace.phase() == Phase::Unknown {
                    grace.set(Phase::Over);
                }
                let times = [if_missing, GRACE_PERIOD, min, RECORD_TTL].map(|time| time.as_millis());
                let script = Call::new(&RECORD_GRACE, [&key]).with((&term, &times)).with_source();
                let reply = Reply::new(send_command(connection.clone(), &script).await?);
                let (left, record) =
                    reply.unsigned(0).zip(reply.text(1)).ok_or_else(|| BackendError::unexpected(&reply))?;
                (Duration::from_millis(left).min(GRACE_PERIOD), record)
            }
        };
        let has_grace = parse(&record).filter(|(.., length)| !length.is_zero()).map(|(_, since, _)| since);
        let previous = grace.remember(key, record, evicts);
        if evicts
            && has_grace.is_some()
            && previous.is_some_and(|it| parse(&it).map(|(_, since, _)| since) != has_grace)
        {
            events::info!(server = %self.address(), "the server has evicted keys that were in use");
            self.guard.on_eviction();
        }
        Ok(left)
    }

    /// On a server that evicts keys, checks that the record is unchanged, which also keeps it in use. If it is not, locks may be gone too.
    pub(super) async fn has_lost_record(&self, session: &Session) -> bool {
        let grace = &session.health.grace;
        let Some((key, known)) = grace.evictable_record() else { return false };
        let has_changed = match get(session, &key).await {
            Ok(stored) => stored != Some(known),
            Err(error) => error.redirect.is_some(),
        };
        if has_changed {
            grace.on_change();
        }
        has_changed
    }
}

async fn get(session: &Session, key: &str) -> Stored {
    Ok(text(&send_command(session.connection.clone(), redis::cmd("GET").arg(key)).await?))
}

/// Returns a record's term, and the start and the length of its grace period.
fn parse(record: &str) -> Option<(&str, Duration, Duration)> {
    let mut words = record.split(' ');
    let term = words.next()?;
    let mut time = || Some(Duration::from_millis(words.next()?.parse().ok()?));
    Some((term, time()?, time()?))
}

/// Whether the record is of this `term`, its grace period is over, and it needs no renewal.
fn is_over(record: &str, term: &str, now: Duration) -> bool {
    parse(record).is_some_and(|(its_term, since, length)| {
        its_term == term && now.checked_sub(since).is_some_and(|age| (length..RECORD_TTL / 2).contains(&age))
    })
}
