//! Identifies the server on a new connection: which one it is, how long it has been a primary, and whether it suits locks.

use super::age::Age;
use super::guard::RestartGuard;
use super::members::Identity;
use super::roster::{self, Roster};
use super::roster_upkeep::BOOKKEEPING_TIME;
use crate::backend::redis::checks::EVICTS;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::errors::CLUSTER_NODES_AS_QUORUM;
use crate::backend::redis::info::{self, Info, RunId};
use crate::backend::redis::{gate::Fact, layout::Layout, suitability};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk};
use crate::net::url::Address;
use crate::options::Role;
use crate::runtime::events;
use futures_util::future::OptionFuture;
use redis::aio::MultiplexedConnection;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const LACKS_INFO: Risk = Risk::new(
    Check::RestartDetection,
    "cannot detect restarts of the server: if it restarts without its data, two clients may hold the same lock; allow INFO",
    "allow INFO",
    "the user can read the server's statistics",
).fenced();
const CANNOT_RECORD_PROMOTION: Risk = Risk::new(
    Check::RestartDetection,
    "cannot record when the server was promoted: the restart guard starts again on each connection",
    "allow all keys under the key prefix",
    "the user can take and break every lock with that prefix",
)
.fenced();

/// The result of identifying a server on a new connection. It takes effect in [`RestartGuard::on_connected`].
pub(crate) struct Identification {
    pub run: Option<RunId>,
    /// It is empty if the server does not identify itself.
    pub info: Info,
    /// Keeps the client's other URLs off this server. It must live as long as the connection.
    pub reservation: Option<Arc<()>>,
    identity: Option<Identity>,
    /// Why the server cannot accept writes yet, if a request has revealed that.
    write_error: Option<BackendError>,
}

impl RestartGuard {
    /// Identifies the server on a new connection, which was opened through `route`. The caller must keep polling the connection's driver.
    pub(crate) async fn identify(
        &self,
        connection: &MultiplexedConnection,
        route: &Route,
        server: &str,
    ) -> Result<Identification, BackendError> {
        let roster = OptionFuture::from(self.members.uses_rosters().then(|| self.read_roster(connection)));
        let smaller = (self.members.role == Role::Pinger && self.members.uses_rosters())
            .then_some(async { Roster::read(connection, &roster::key(&self.prefix, self.members.count - 1)).await });
        let info = async { Ok(info::confirm_cluster(self.read_info(connection).await?, connection).await) };
        let (info, roster, smaller): (Result<_, BackendError>, _, _) =
            tokio::join!(biased; info, roster, OptionFuture::from(smaller));
        if !info.as_ref().is_err_and(is_inconclusive) {
            let layout = Layout::of(info.as_ref().unwrap_or(&Info::default()), connection).await;
            self.gate.report(Fact::Classified(layout));
        }
        let info = match info {
            Ok(info) if !info.run_id.is_empty() => info,
            Ok(_) => return self.unidentified("the server does not report its uptime", server),
            Err(error) if is_inconclusive(&error) => return Err(error),
            Err(BackendError { cause, .. }) => return self.unidentified(&cause, server),
        };
        self.validate(&info, server)?;
        let reservation = Some(self.members.reserve(self.index, &info.run_id)?);
        let uptime = Age::now(info.uptime);
        let (primary_age, mut write_error) = match self.promotion_age(&info, connection, route).await {
            Ok(age) => (age.map_or(uptime, Age::now), None),
            Err(error) => {
                self.warn_degraded(&error, CANNOT_RECORD_PROMOTION, server);
                (Age::now(Duration::ZERO), Some(error).filter(BackendError::is_temporary))
            }
        };
        let roster = match roster {
            Some(Ok(roster)) => Some(roster.owned_by(&info.run_id)),
            Some(Err(error)) if error.code.is_empty() => return Err(error),
            Some(Err(error)) => {
                self.warn_degraded(&error, roster::UNAVAILABLE, server);
                write_error = write_error.or(Some(error).filter(BackendError::is_temporary));
                None
            }
            None => None,
        };
        // So far, this server has only been used with one URL fewer.
        if roster.as_ref().is_some_and(|it| it.entries.is_empty())
            && let Some(Ok(smaller)) = smaller
            && !smaller.owned_by(&info.run_id).entries.is_empty()
        {
            self.members.distrust_urls();
        }
        let identity = Identity { run: info.run_id.clone(), database: route.address.db, uptime, primary_age, roster };
        Ok(Identification { run: Some(RunId::of(&info)), reservation, identity: Some(identity), info, write_error })
    }

    /// Records that requests now go to the identified server.
    pub(crate) fn on_connected(&self, identification: Identification, server: &str) {
        if self.members.on_connected(self.index, identification.identity) {
            events::info!(server, "the server restarted or was replaced");
            self.on_failover();
        }
        if let Some(error) = identification.write_error {
            self.record_restart(Fact::WriteRejected(error));
        }
    }

    /// Reads INFO in one round trip, and tells the gate whether the server is suitable for locks.
    pub(crate) async fn read_info(&self, connection: &MultiplexedConnection) -> Result<Info, BackendError> {
        let info = info::fetch(connection).await;
        self.gate.report(match &info {
            Ok(info) => Fact::Identified(suitability::traits(info)),
            Err(error) if is_inconclusive(error) => Fact::NotIdentified(error.clone()),
            Err(_) => Fact::Identified(suitability::traits(&Info::default())),
        });
        info
    }

    /// Returns the time since the server's promotion, if it was promoted and that matters.
    async fn promotion_age(
        &self,
        info: &Info,
        connection: &MultiplexedConnection,
        route: &Route,
    ) -> Result<Option<Duration>, BackendError> {
        if !((self.members.guarded || route.sentinels.lack_failover_time()) && info.was_promoted()) {
            return Ok(None);
        }
        let Ok(age) = timeout(BOOKKEEPING_TIME, self.since_promotion(info, connection, route)).await else {
            return Ok(Some(Duration::ZERO));
        };
        let age = age?;
        if route.sentinels.lack_failover_time() {
            route.sentinels.record_promotion(age);
        }
        Ok(Some(age))
    }

    async fn since_promotion(
        &self,
        info: &Info,
        connection: &MultiplexedConnection,
        route: &Route,
    ) -> Result<Duration, BackendError> {
        let records = self.members.role != Role::Observer;
        match info.since_promotion(connection, &self.prefix, records).await {
            // In a cluster, another node may own the key that records the promotion.
            Err(BackendError { redirect: Some(to), .. }) => {
                let location = route.address.location.announced_node(&to.host, to.port);
                let (owner, driver) =
                    route.for_address(Address { location, ..route.address.clone() }).dial_dedicated().await?;
                // The driver ends when the connection is dropped.
                route.process.spawn(driver);
                info.since_promotion(&owner, &self.prefix, records).await
            }
            result => result,
        }
    }

    /// Rejects a server that this client cannot use, and warns if it may evict locks.
    fn validate(&self, info: &Info, server: &str) -> Result<(), BackendError> {
        self.risks.remove(server, LACKS_INFO);
        match &info.eviction_policy {
            Some(policy) if self.risks.add(server, EVICTS, policy) => {
                let message = EVICTS.message;
                events::warn!(server, maxmemory_policy = policy, "{message}")
            }
            Some(_) => {}
            None => self.risks.remove(server, EVICTS),
        }
        if info.is_cluster && self.members.is_quorum() {
            return Err(BackendError::refused(CLUSTER_NODES_AS_QUORUM));
        }
        self.record_cluster_mode(info);
        Ok(())
    }

    /// Handles a server that does not allow `INFO`, or reports no run ID.
    fn unidentified(&self, cause: &str, server: &str) -> Result<Identification, BackendError> {
        if self.members.strict {
            return Err(BackendError::refused(format!("restart_guard needs INFO (ACL permission +info), but {cause}")));
        }
        self.risks.warn(server, LACKS_INFO, cause);
        Ok(Identification { run: None, info: Info::default(), reservation: None, identity: None, write_error: None })
    }
}

/// Whether a later INFO may succeed where this one has failed.
fn is_inconclusive(error: &BackendError) -> bool {
    error.code.is_empty() || error.is_temporary()
}
