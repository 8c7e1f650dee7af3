//! Implements [`DatabaseSession`] for ZooKeeper.

use super::examine::examine_member;
use super::layout::key_of;
use super::login::log_in;
use super::session::{ClientState, Session};
use crate::backend::capability::Capability;
use crate::backend::checks::{Finding, Verdict};
use crate::backend::database::{Attempt, Contender, Database, DatabaseSession, DbResult, Driver, Node, Snapshot};
use crate::backend::reply::AcquireReply;
use crate::net::risks::Check;
use crate::options::Role;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::sync::Locked;
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::time::Duration;

const CLOCK_VALID_FOR: Duration = Duration::from_secs(60);

impl DatabaseSession for Arc<Session> {
    const CAPABILITIES: &[Capability] = &[Capability::SharedLocks, Capability::ExactKeys];
    const HAS_EQUAL_NODES: bool = true;
    const CHECKS: &[Check] = &[Check::Persistence];

    async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(Self, Driver)> {
        let (session, connection) = database.endpoint.log_in(|login| log_in(database, node, login)).await?;
        let this = session.clone();
        let driver = async move {
            tokio::select! {
                _ = connection => {}
                () = this.delete_overdue() => {}
                () = this.sweep_regularly(), if this.database.role() == Role::Full => {}
            }
        };
        Ok((session, Box::pin(driver)))
    }

    fn lacks_schema(&self) -> bool {
        self.election.locked().zxid == 0
    }

    /// Only this client deletes its queue nodes while its session lasts. The session also protects its leases from a jump of the clock.
    fn needs_connection(database: &Database) -> bool {
        !database.state::<ClientState>().registry.is_empty()
    }

    async fn examine(&self) -> DbResult<Vec<(Check, Verdict)>> {
        Ok(vec![(Check::Persistence, Err("ZooKeeper does not report whether it runs with forceSync=no".to_owned()))])
    }

    async fn examine_nodes(database: &Arc<Database>, nodes: Vec<Node>) -> Vec<Finding> {
        join_all(nodes.into_iter().map(|node| examine_member(database, node)).collect::<Vec<_>>()).await.concat()
    }

    /// A standalone server has an empty configuration.
    async fn is_alone(&self) -> DbResult<bool> {
        Ok(self.get("/zookeeper/config", false).await?.is_some_and(|(data, _)| data.is_empty()))
    }

    async fn close(&self) {
        self.close_session().await;
    }

    async fn acquire(&self, attempt: Attempt<'_>) -> DbResult<AcquireReply> {
        self.admit_or_queue(&attempt).await
    }

    async fn extend(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        Ok(self.renew(&mut self.own(holder).await, ttl, fence).await?.is_some())
    }

    async fn release(&self, contender: Contender<'_>, delay: Duration) -> DbResult<bool> {
        let mut own = self.own(contender).await;
        if !delay.is_zero() && self.release_later(&mut own, delay).await? {
            return Ok(true);
        }
        self.delete_nodes(&mut own).await
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        self.transfer(old, &mut self.own(Contender { token: new_token, ..old }).await, ttl).await
    }

    async fn next_fence(&self, key: &str) -> DbResult<u64> {
        self.mark_foreign_holder(key).await?;
        self.issue_fence().await
    }

    async fn evict(&self, key: &str, fence: u64) -> DbResult<()> {
        self.evict_below(key, fence).await
    }

    async fn inspect(&self, key: &str) -> DbResult<Snapshot> {
        if self.lacks_schema() {
            Box::pin(self.prepare()).await?;
        }
        self.snapshot(key, self.list(key).await?).await
    }

    /// The locks share one sync, for which a follower has to ask the leader.
    async fn inspect_all(&self, keys: &[String]) -> DbResult<Vec<Snapshot>> {
        self.sync();
        let snapshots = keys.iter().map(|key| async { self.snapshot(key, self.list_after_sync(key).await?).await });
        try_join_all(snapshots.collect::<Vec<_>>()).await
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        self.write_value(key, value, ttl, if_held).await
    }

    async fn read(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        self.read_value(key).await
    }

    async fn read_with_time(&self, key: &str) -> DbResult<(Option<Vec<u8>>, u64)> {
        // Only a write reads the clock, which may have been corrected since.
        let (_, seen_at) = *self.clock.locked();
        if SystemClock.now().since(seen_at) > CLOCK_VALID_FOR {
            self.read_clock().await?;
        }
        Ok((self.read_value(key).await?, self.server_time_ms().saturating_mul(1000)))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        self.sync();
        let (names, _) = self.children(&self.layout.locks).await?.unwrap_or_default();
        let mut used = Vec::new();
        let keys = names.iter().map(|name| (key_of(name), name)).filter(|(key, _)| key.starts_with(prefix));
        // The server deletes the node of an unused lock only once a minute.
        let reads: Vec<_> =
            keys.map(|(key, name)| (key, self.get(&format!("{}/{name}", self.layout.locks), false))).collect();
        for (key, read) in reads {
            used.extend(read.await?.filter(|(_, stat)| stat.children > 0).map(|_| key));
        }
        Ok(used)
    }

    async fn scan_values(&self, prefix: &str, suffix: &str) -> DbResult<Vec<String>> {
        self.sync();
        let (names, _) = self.children(&self.layout.values).await?.unwrap_or_default();
        Ok(names
            .iter()
            .map(|name| key_of(name))
            .filter(|key| key.starts_with(prefix) && key.ends_with(suffix))
            .collect())
    }
}
