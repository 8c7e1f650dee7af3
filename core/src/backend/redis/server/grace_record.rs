//! The grace period that is recorded on the server, so that a client honours it without having seen the restart, promotion or eviction.
//!
//! One key for each server has its term, and the start and length of its grace period. A new connection reads it, and the gate holds
//! acquires back meanwhile.

use super::state::{KnownRecord, RecordNews, ReportedFlush, ServerState, Session};
use crate::backend::hash_tag::key_in_slot;
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::errors::send_command;
use crate::backend::redis::gate::{Fact, GRACE_PERIOD};
use crate::backend::redis::info::Info;
use crate::backend::redis::memory_use::MemoryUse;
use crate::backend::redis::reply::{Reply, text};
use crate::backend::redis::script::{Call, RECORD_GRACE, RECREATE};
use crate::error::backend::BackendError;
use crate::net::url::Location;
use crate::options::Role;
use crate::runtime::{events, sync::Locked};
use futures_util::future::Either;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::timeout;

/// The grace period of a server that has just started without a record. It may be a new one, as in a test.
const NEW_SERVER_GRACE_PERIOD: Duration = Duration::from_millis(250);
/// The grace period after a flush. Holders are still connected then, and test suites flush before each test.
const FLUSH_GRACE_PERIOD: Duration = Duration::from_millis(100);
/// A server counts as just started if it reports an uptime of up to 3 s. [`Info::uptime`] is a second less.
const JUST_STARTED: Duration = Duration::from_secs(2);
/// A new connection renews the record after half of this time.
const RECORD_TTL: Duration = Duration::from_hours(30 * 24);

/// The reply to a GET of the record.
type Stored = Result<Option<String>, BackendError>;

impl ServerState {
    pub(super) fn keeps_grace_record(&self) -> bool {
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
    async fn read_plain_record(&self, session: &Session) -> Option<Stored> {
        if !self.keeps_grace_record() || self.guard.is_cluster() {
            return None;
        }
        Some(get(session, &self.record_key(None)).await)
    }

    /// Keeps the gate informed for as long as the connection is in use. `identify` is called until it has succeeded once.
    pub(super) async fn follow_record<F>(&self, session: &Session, mut identify: impl FnMut() -> F)
    where
        F: Future<Output = Result<Info, BackendError>>,
    {
        let (gate, mut is_identified) = (&self.guard.gate, false);
        loop {
            let news = std::mem::take(&mut session.health.record.locked().news);
            if news.has_changed || news.flush.is_some() {
                // The previous reading may have ended after the change.
                gate.report(Fact::RecordInDoubt);
            }
            let info = match is_identified {
                true => Either::Left(self.guard.read_info(&session.connection)),
                false => Either::Right(identify()),
            };
            let (info, stored) = tokio::join!(biased; info, self.read_plain_record(session));
            is_identified |= info.is_ok();
            let result = async { self.update_record(session, &info?, stored, &news).await }.await;
            // If the record cannot be read, each holder looks for its own lock.
            if news.has_changed || (news.flush.is_some() && result.is_err()) {
                self.client.server_changed();
            }
            match result {
                // A client that has seen the restart has its own grace period.
                Ok(left) if !left.is_zero() && !news.saw_restart => {
                    gate.report(Fact::RecordShowsGrace);
                    // A holder that returns meanwhile makes it longer.
                    drop(timeout(left, gate.until_reading_requested()).await);
                    continue;
                }
                Ok(_) => gate.report(Fact::RecordShowsNoGrace),
                Err(error) if !error.permanent => gate.report(Fact::RecordUnreadable),
                Err(BackendError { cause, .. }) => {
                    events::debug!(server = %self.address(), cause, "cannot record the server's grace period");
                    gate.report(Fact::RecordShowsNoGrace);
                }
            }
            gate.until_reading_requested().await;
        }
    }

    /// Makes other clients honour the grace period of a restart that this one has seen.
    pub(super) fn lengthen_recorded_grace(&self, known: &Mutex<KnownRecord>) {
        if self.keeps_grace_record() {
            known.locked().news.saw_restart = true;
            self.guard.gate.request_reading();
        }
    }

    /// Makes the record describe the server's current term. Returns how much of its grace period is left.
    async fn update_record(
        &self,
        session: &Session,
        info: &Info,
        plain: Option<Stored>,
        news: &RecordNews,
    ) -> Result<Duration, BackendError> {
        if !self.keeps_grace_record() || info.run_id.is_empty() {
            return Ok(Duration::ZERO);
        }
        let (key, stored) = match plain.filter(|_| !self.guard.is_cluster()) {
            Some(stored) => (self.record_key(None), stored?),
            None => self.read_node_record(session).await?,
        };
        let was_flushed = news.flush.as_ref().is_some_and(|flush| !has_survived(flush, stored.as_deref(), info));
        if was_flushed {
            self.confirm_flush();
        } else if news.flush.is_some() {
            self.dismiss_flush(session);
        }
        let after_flush = if was_flushed { FLUSH_GRACE_PERIOD } else { Duration::ZERO };
        let min = if news.saw_restart { GRACE_PERIOD } else { after_flush };
        let (left, record) = match stored {
            Some(record) if min.is_zero() && is_over(&record, &info.term(), info.time) => (Duration::ZERO, record),
            _ => {
                let if_missing = if was_flushed { after_flush } else { grace_without_record(session, info).await };
                // Writing the record begins no grace period then, so acquires need not wait for that.
                if stored.is_none() && if_missing.is_zero() && session.health.record.locked().last.is_none() {
                    self.guard.gate.report(Fact::RecordShowsNoGrace);
                }
                write(session, &key, info, if_missing, min).await?
            }
        };
        let grace_began = parse(&record).filter(|(.., length)| !length.is_zero()).map(|(_, since, _)| since);
        let previous = session.health.record.locked().last.replace((key.clone(), record));
        let previous = previous.filter(|(its_key, _)| *its_key == key).map(|(_, record)| record);
        if info.eviction_policy.is_some()
            && !was_flushed
            && grace_began.is_some()
            && previous.is_some_and(|it| parse(&it).map(|(_, since, _)| since) != grace_began)
        {
            events::info!(server = %self.address(), "the server has evicted keys that were in use");
            self.guard.on_eviction();
        }
        Ok(left)
    }

    /// Returns the key and the value of a cluster node's record, which is in one of its own slots.
    async fn read_node_record(&self, session: &Session) -> Result<(String, Option<String>), BackendError> {
        let view = ClusterView::read(&session.connection, &self.route.risks, self.address()).await?;
        let slot = view.own_slot().ok_or_else(|| BackendError::not_sent("the node has no slot"))?;
        let key = self.record_key(Some(slot));
        let stored = get(session, &key).await?;
        Ok((key, stored))
    }

    /// Marks the record as used on a server where reading it does not.
    pub(super) async fn recreate_record(&self, session: &Session) {
        let Some((key, _)) = session.health.record.locked().last.clone() else { return };
        drop(send_command(session.connection.clone(), &Call::new(&RECREATE, [key]).with_source()).await);
    }

    /// On a server that evicts keys, checks that the record is unchanged, which also keeps it in use. If it is not, locks may be gone too.
    pub(super) async fn has_lost_record(&self, session: &Session) -> bool {
        let Some((key, known)) = session.health.record.locked().last.clone() else { return false };
        let has_changed = match get(session, &key).await {
            Ok(stored) => stored != Some(known),
            Err(error) => error.redirect.is_some(),
        };
        if has_changed {
            session.health.record.locked().news.has_changed = true;
            self.guard.gate.doubt_record();
        }
        has_changed
    }
}

/// Whether the `stored` record is the one from before the flush, which was therefore of another database. A record whose grace period is
/// running proves nothing, because another client may have written the same value again within that millisecond.
fn has_survived(flush: &ReportedFlush, stored: Option<&str>, info: &Info) -> bool {
    stored == flush.record_before.as_deref() && stored.is_some_and(|record| is_over(record, &info.term(), info.time))
}

/// The grace period of a server that has no record.
async fn grace_without_record(session: &Session, info: &Info) -> Duration {
    let has_evicted =
        async { MemoryUse::read(&session.connection).await.is_some_and(|it| it.pressure.evicted_keys > 0) };
    if info.eviction_policy.is_some() && has_evicted.await {
        GRACE_PERIOD
    } else if info.uptime <= JUST_STARTED {
        NEW_SERVER_GRACE_PERIOD
    } else {
        Duration::ZERO
    }
}

/// Runs `record_grace.lua`. Returns how much of the grace period is left, and the record.
async fn write(
    session: &Session,
    key: &str,
    info: &Info,
    if_missing: Duration,
    min: Duration,
) -> Result<(Duration, String), BackendError> {
    let times = [if_missing, GRACE_PERIOD, min, RECORD_TTL].map(|time| time.as_millis());
    let script = Call::new(&RECORD_GRACE, [key]).with((info.term(), &times)).with_source();
    let reply = Reply::new(send_command(session.connection.clone(), &script).await?);
    let (left, record) = reply.unsigned(0).zip(reply.text(1)).ok_or_else(|| BackendError::unexpected(&reply))?;
    Ok((Duration::from_millis(left).min(GRACE_PERIOD), record))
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
