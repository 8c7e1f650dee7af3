//! MySQL and MariaDB: a lock is a row that ends by the server's clock. That row alone says who holds it.
//!
//! The order comes from the *bell*, a lock of the session for which waiters sleep in `GET_LOCK`, each on a connection of its own. Who has the bell is
//! the first, and reads the row until it is free; nobody else takes that meanwhile. A first one that is frozen keeps its bell: after `claim_window`
//! another takes the row, and gives it a new bell. A holder has neither bell nor connection.

mod session;

use crate::process::tasks::Task;
use crate::servers::answer::Failure;
use crate::stores::site::Site;
use crate::stores::store::{Answer, Driver, Inside, Place, Seen, Store, Taken};
use crate::stores::stored::lock;
use mysql_async::prelude::FromRow;
use session::{Session, hex};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// Format 1. Names are bytes, as a text would take JOB for job. A row without a token is free, or a value that is kept. Times are µs.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS quorlock (name VARBINARY(2100) PRIMARY KEY, token VARBINARY(100) NOT NULL, fence BIGINT NOT NULL, \
    ends BIGINT NOT NULL, bell BIGINT NOT NULL, value MEDIUMBLOB NOT NULL, KEY (ends)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC";
const NOW: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
/// Such names have 64 characters at most, and are the whole server's.
const BELL: &str = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)";
const DAY_US: u64 = 86_400_000_000;

/// So many waiters of a client have a connection. A server has 151 in all, by default.
const MOST_AT_BELLS: usize = 8;
/// How often the others ask, and all where there is no `GET_LOCK`.
const POLL: Duration = Duration::from_millis(500);
/// The first one pauses for a tenth of the time that it has been so, within these bounds.
const GLANCE: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// One at the bell asks no less often.
const ASK_EVERY: Duration = Duration::from_secs(10);

pub(super) struct MySql {
    session: tokio::sync::Mutex<Session>,
    porch: Arc<Porch>,
    /// By their tokens.
    waiters: Mutex<HashMap<String, Waiting>>,
}

/// A waiter, and what stands at the bell for it.
type Waiting = (Arc<Waiter>, Task<()>);

/// Where waiters get their connections.
struct Porch {
    site: Arc<Site>,
    node: usize,
    room: Semaphore,
    spare: Mutex<Option<Session>>,
}

struct Waiter {
    token: String,
    /// As a literal.
    name: String,
    bell: String,
    /// Its connection, when it has the bell.
    first: tokio::sync::Mutex<Option<Session>>,
}

/// A lock's row.
struct Row {
    token: String,
    fence: u64,
    /// In µs; below zero for so long as it has been free.
    left: i64,
    label: Vec<u8>,
    bell: String,
    /// Whether somebody has the bell.
    awaited: bool,
}

impl Waiter {
    async fn wait(self: Arc<Waiter>, porch: Arc<Porch>) {
        let mut turn = std::pin::pin!(porch.room.acquire());
        let _room = loop {
            match timeout(POLL, &mut turn).await {
                Ok(room) => break room,
                Err(_) => porch.site.wake(&self.token, 0),
            }
        };
        while self.stand(&porch).await.is_err() {
            *self.first.lock().await = None;
            porch.site.wake(&self.token, 0);
            sleep(POLL).await;
        }
    }

    /// Sleeps until it has the bell, and from then on wakes its waiter whenever the row is free.
    async fn stand(&self, porch: &Porch) -> Answer<()> {
        let spare = lock(&porch.spare).take();
        let mut session = match spare {
            Some(session) => session,
            None => Session::open(&porch.site, porch.node).await?,
        };
        // With its client, for who looks at the list of processes.
        let ring = format!("SELECT GET_LOCK('{}', 86400), '{:.32}'", self.bell, self.token);
        if !matches!(session.rows::<(Option<u8>, String)>(ring).await?[..], [(Some(1), _)]) {
            return Err(Failure::not_sent("the wait for the bell was ended"));
        }
        *self.first.lock().await = Some(session);
        let since = Instant::now();
        loop {
            let held = match &mut *self.first.lock().await {
                Some(session) => {
                    session
                        .rows::<u8>(format!(
                            "SELECT 1 FROM quorlock WHERE name = {} AND token <> '' AND ends > {NOW}",
                            self.name
                        ))
                        .await?
                }
                None => return Ok(()),
            };
            if held.is_empty() {
                porch.site.wake(&self.token, 0);
            }
            sleep(if held.is_empty() { GLANCE.1 } else { (since.elapsed() / 10).clamp(GLANCE.0, GLANCE.1) }).await;
        }
    }
}

/// The condition that this place is in.
fn holds(place: Place<'_>) -> String {
    format!("name = {} AND token = {} AND ends > {NOW}", hex(place.key), hex(place.token))
}

fn after(time: Duration) -> String {
    format!("{NOW} + {}", time.as_micros())
}

fn time(us: i64) -> Duration {
    Duration::from_micros(us.max(0).cast_unsigned())
}

impl MySql {
    async fn rows<T: FromRow>(&self, query: String) -> Answer<Vec<T>> {
        self.session.lock().await.rows(query).await
    }

    async fn change(&self, statement: String) -> Answer<bool> {
        self.session.lock().await.change(statement).await
    }

    /// The row of a key, and the time.
    async fn row(&self, key: &str) -> Answer<Option<(Row, u64)>> {
        let query = format!(
            "SELECT token, fence, IF(token = '', -ABS(ends - {NOW}), ends - {NOW}), value, {BELL}, IS_FREE_LOCK({BELL}) <=> 0, {NOW} FROM quorlock WHERE name = {}",
            hex(key)
        );
        let row = self.rows(query).await?.pop();
        Ok(row.map(|(token, fence, left, label, bell, awaited, now)| {
            (Row { token, fence, left, label, bell, awaited }, now)
        }))
    }

    /// Lets a waiter stand at this bell, and at no other.
    fn queue(&self, place: Place<'_>, bell: String) {
        let waiter =
            Arc::new(Waiter { token: place.token.to_owned(), name: hex(place.key), bell, first: Default::default() });
        let task = self.porch.site.start(waiter.clone().wait(self.porch.clone()));
        lock(&self.waiters).insert(place.token.to_owned(), (waiter, task));
    }

    /// Ends a wait. One that sleeps for the bell goes with its connection.
    async fn leave(&self, token: &str) {
        let Some((waiter, _task)) = lock(&self.waiters).remove(token) else { return };
        let Some(mut session) = waiter.first.lock().await.take() else { return };
        if session.change(format!("DO RELEASE_LOCK('{}')", waiter.bell)).await.is_ok() {
            *lock(&self.porch.spare) = Some(session);
        }
    }

    /// Deletes some rows that nobody has used for a day. By their names: a range would lock the next row too, which is in use.
    async fn sweep(&self) -> Answer<()> {
        let unused = format!("ends < {NOW} - {DAY_US} AND fence < {NOW} - {DAY_US}");
        let names = self.rows::<Vec<u8>>(format!("SELECT name FROM quorlock WHERE {unused} LIMIT 256")).await?;
        if !names.is_empty() {
            let names = names.iter().map(hex).collect::<Vec<_>>().join(", ");
            self.change(format!("DELETE FROM quorlock WHERE name IN ({names}) AND ends + {DAY_US} < {NOW}")).await?;
        }
        Ok(())
    }

    /// Makes the row of a new name.
    async fn insert(&self, place: Place<'_>, ttl: Duration, label: &[u8]) -> Answer<()> {
        let row = format!("{}, {}, {NOW}, {}, 0, {}", hex(place.key), hex(place.token), after(ttl), hex(label));
        self.change(format!("INSERT INTO quorlock VALUES ({row}) ON DUPLICATE KEY UPDATE bell = bell")).await.map(drop)
    }
}

impl Store for MySql {
    async fn connect(site: &Arc<Site>, node: usize) -> Answer<(MySql, Driver)> {
        let mut session = Session::open(site, node).await?;
        // A user with all rights could write to a replica.
        if session.rows::<String>("SELECT @@read_only".into()).await?.iter().any(|on| on != "0" && on != "OFF") {
            return Err(Failure::not_sent("it is read-only: give the URL of the primary"));
        }
        if session.rows::<String>("SHOW TABLES LIKE 'quorlock'".into()).await?.is_empty() {
            let advice = "connect once as a user who may create it (quorlock ping), then GRANT SELECT, INSERT, UPDATE, DELETE ON quorlock";
            session
                .change(TABLE.into())
                .await
                .map_err(|failure| Failure { cause: format!("{}: {advice}", failure.cause), ..failure })?;
        }
        let porch =
            Arc::new(Porch { site: site.clone(), node, room: Semaphore::new(MOST_AT_BELLS), spare: Mutex::default() });
        Ok((MySql { session: session.into(), porch, waiters: Mutex::default() }, Box::pin(std::future::pending())))
    }

    async fn take(&self, place: Place<'_>, ttl: Duration, label: &[u8], stay: Option<u64>) -> Answer<Taken> {
        let (window, mut inserted) = (self.porch.site.settings.claim_window, false);
        // One in 16.
        if place.token.ends_with('0') {
            self.sweep().await?;
        }
        let fence = loop {
            let Some((row, now)) = self.row(place.key).await? else {
                self.insert(place, ttl, label).await?;
                inserted = true;
                continue;
            };
            if row.token == place.token && (inserted || self.extend(place, ttl, 0).await?) {
                break row.fence;
            }
            let waiter = lock(&self.waiters)
                .get(place.token)
                .map(|(waiter, _)| waiter.clone())
                .filter(|waiter| waiter.bell == row.bell);
            // It is locked only by one that has a connection there.
            let first =
                waiter.as_ref().is_some_and(|waiter| waiter.first.try_lock().map_or(true, |session| session.is_some()));
            let passes = row.awaited && !first;
            let not_before = time(row.left + if passes { window.as_micros() as i64 } else { 0 });
            if !not_before.is_zero() {
                if stay.is_some() && waiter.is_none() {
                    self.queue(place, row.bell);
                }
                return Ok(Taken::Behind { ahead: passes.into(), ticket: 0, ask_in: not_before.min(ASK_EVERY) });
            }
            let (fence, name, seen) = (now.max(row.fence + 1), hex(place.key), row.fence);
            let ours = format!(
                "token = {}, fence = {fence}, ends = {}, bell = bell + {passes}, value = {}",
                hex(place.token),
                after(ttl),
                hex(label)
            );
            if self.change(format!("UPDATE quorlock SET {ours} WHERE name = {name} AND fence = {seen} AND (token = '' OR ends <= {NOW})")).await? {
                break fence;
            }
        };
        self.leave(place.token).await;
        Ok(Taken::In { fence })
    }

    async fn extend(&self, place: Place<'_>, ttl: Duration, fence: u64) -> Answer<bool> {
        self.change(format!(
            "UPDATE quorlock SET ends = GREATEST(ends, {}), fence = GREATEST(fence, {fence}) WHERE {}",
            after(ttl),
            holds(place)
        ))
        .await
    }

    async fn release(&self, place: Place<'_>, rest: Duration) -> Answer<bool> {
        self.leave(place.token).await;
        // Without its token it is free, even if the clock is set back.
        let token = if rest.is_zero() { "''" } else { "token" };
        self.change(format!("UPDATE quorlock SET token = {token}, ends = {} WHERE {}", after(rest), holds(place))).await
    }

    async fn adopt(&self, old: Place<'_>, fresh: &str, ttl: Duration) -> Answer<bool> {
        let either = format!("{} OR {}", holds(old), holds(Place { token: fresh, ..old }));
        self.change(format!(
            "UPDATE quorlock SET token = {}, ends = GREATEST(ends, {}) WHERE {either}",
            hex(fresh),
            after(ttl)
        ))
        .await
    }

    async fn outdate(&self, key: &str) -> Answer<u64> {
        let query =
            format!("SELECT GREATEST(COALESCE(MAX(fence), 0) + 1, {NOW}) FROM quorlock WHERE name = {}", hex(key));
        Ok(self.rows(query).await?.pop().unwrap_or_default())
    }

    async fn evict(&self, key: &str, fence: u64) -> Answer<()> {
        let name = hex(key);
        self.change(format!(
            "UPDATE quorlock SET token = '', fence = {fence}, ends = {NOW} WHERE name = {name} AND fence < {fence}"
        ))
        .await
        .map(drop)
    }

    async fn look(&self, key: &str) -> Answer<Seen> {
        let Some((Row { token, fence, left, label, bell, awaited }, _)) = self.row(key).await? else {
            return Ok(Seen::default());
        };
        let mut waiting = Vec::new();
        if awaited {
            // Who the first one is, the server does not tell.
            waiting.push(String::new());
            let asleep = format!(
                "FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SELECT GET_LOCK(_{bell}%' AND STATE = 'User lock'"
            );
            waiting.extend(
                self.rows::<String>(format!("SELECT SUBSTRING(INFO, -33, 32) {asleep} ORDER BY TIME DESC")).await?,
            );
        }
        let inside = (left > 0).then(|| Inside { token, fence, left: time(left), label });
        Ok(Seen { inside: inside.into_iter().collect(), waiting, fence: Some(fence) })
    }

    async fn keep(&self, key: &str, value: &[u8], ttl: Duration, under: Option<Place<'_>>) -> Answer<bool> {
        if ttl.is_zero() {
            return self.change(format!("DELETE FROM quorlock WHERE name = {}", hex(key))).await.map(|_| true);
        }
        let only_if = under.map(|place| format!("FROM quorlock WHERE {} FOR UPDATE", holds(place))).unwrap_or_default();
        self.change(format!(
            "REPLACE INTO quorlock SELECT {} n, '' t, 0 f, {} e, 0 b, {} v {only_if}",
            hex(key),
            after(ttl),
            hex(value)
        ))
        .await
    }

    async fn read(&self, key: &str) -> Answer<Option<Vec<u8>>> {
        Ok(self.rows(format!("SELECT value FROM quorlock WHERE name = {} AND ends > {NOW}", hex(key))).await?.pop())
    }

    async fn keys(&self, prefix: &str) -> Answer<Vec<String>> {
        self.rows(format!(
            "SELECT name FROM quorlock WHERE token <> '' AND ends > {NOW} AND LOCATE({}, name) = 1",
            hex(prefix)
        ))
        .await
    }
}
