//! Opens a connection: resumes the client's session, authenticates, and creates quorlock's nodes.
//!
//! A login ends with a write. That proves the password, the permissions and the server's majority. The server has then also applied
//! whatever the session's earlier connections got through.
//!
//! Logins race only up to their TCP and TLS connection, and then [take turns](super::turns) in resuming the session.

use super::connection::{Connection, HEARTBEAT_INTERVAL, Handshake, SessionKey, report_delay};
use super::layout::Layout;
use super::protocol::{ANY_VERSION, AUTH, Acl, CLOSE_SESSION, GET_ACL, INVALID_ACL, Kind, Reader, SYNC, Txn, Writer};
use super::session::{ClientState, Session, nodes_deleted};
use super::stamp::BASE_LIFETIME;
use super::turns::Turn;
use super::waiters::Waiters;
use crate::backend::database::{CALL_TIMEOUT, Database, DbFuture, DbResult, Node, Stream};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::url::TlsMode;
use crate::options::Role;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use futures_util::future::{try_join, try_join_all, try_join3};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The session timeout to ask for. A crashed waiter blocks those behind it for this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_SERVING: &str = "the server closed the connection: it has no quorum, is read-only, has reached maxClientCnxns, \
    or is not ZooKeeper";

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// Returns the session timeout to ask for. Other libraries see only queue nodes, so with `exact_keys` it must cover the TTL.
fn session_timeout(database: &Database) -> Duration {
    let settings = &database.setup.settings;
    match (settings.exact_keys, settings.enforces_max_ttl) {
        (false, _) => SESSION_TIMEOUT,
        (true, false) => timeout_for(settings.ttl()),
        (true, true) => timeout_for(settings.max_ttl),
    }
}

/// The session timeout that is needed for a TTL: the inverse of [`longest_ttl`], rounded up to seconds.
fn timeout_for(ttl: Duration) -> Duration {
    Duration::from_secs((ttl + report_delay(Duration::ZERO) + 2 * HEARTBEAT_INTERVAL).mul_f64(1.2).as_secs() + 1)
}

/// The longest TTL that a session with this timeout always outlasts.
fn longest_ttl(timeout: Duration) -> Duration {
    timeout.saturating_sub(report_delay(timeout) + 2 * HEARTBEAT_INTERVAL)
}

/// Connects to a server. The connection is served until the returned task ends or is dropped.
pub(super) async fn log_in(database: &Arc<Database>, node: Node, login: Login) -> DbResult<(Arc<Session>, Task<()>)> {
    let client = database.state::<ClientState>();
    let (stream, handshake, turn) = resume_session(database, node, &client).await?;
    let waiters = Arc::<Mutex<Waiters>>::default();
    let (to_wake, notifier) = (waiters.clone(), database.clone());
    let (connection, task) = Connection::start(database, stream, handshake, move |path, is_deleted| {
        let tokens = to_wake.locked().on_event(path, is_deleted);
        tokens.iter().for_each(|token| notifier.wake(token, 0));
    });
    let session = Session {
        id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
        database: database.clone(),
        client: client.clone(),
        connection,
        layout: Layout::new(&database.url.database, database.setup.settings.clone()),
        username: login.username.clone(),
        acl: Mutex::default(),
        refreshed_at: Mutex::new(Instant::now()),
        base: Mutex::default(),
        clock: Mutex::new((0, SystemClock.now())),
        election: Mutex::default(),
        waiters,
    };
    try_join(session.authenticate(login), session.prepare()).await?;
    *session.client.session.locked() = (session.connection.session.key.clone(), Some(session.id));
    if let Some(turn) = turn {
        turn.finish();
    }
    Ok((Arc::new(session), task))
}

/// Resumes the client's session, which keeps its waiters' positions, or starts a new one if there is none. For a resumed session, it also
/// returns the turn, which keeps other logins away from it.
async fn resume_session<'a>(
    database: &Database,
    node: Node,
    client: &'a ClientState,
) -> DbResult<(Stream, Handshake, Option<Turn<'a, Node>>)> {
    client.session.locked().1 = None;
    let mut stream = open(database, node).await?;
    let turn = client.turns.take(node).await;
    let key = client.session.locked().0.clone();
    if key.id == 0 {
        drop(turn);
    } else {
        let (resumed, turn) = turn.run(database.call_timeout(), shake_hands(database, node, &mut stream, &key)).await?;
        if let Some(handshake) = resumed {
            return Ok((stream, handshake, Some(turn)));
        }
        client.session.locked().0 = SessionKey::default();
        turn.finish();
        stream = open(database, node).await?;
    }
    let started = shake_hands(database, node, &mut stream, &SessionKey::default()).await?;
    Ok((stream, started.ok_or_else(|| BackendError::not_sent(NOT_SERVING))?, None))
}

pub(super) async fn open(database: &Database, node: Node) -> DbResult<Stream> {
    let stream = database.open_stream(node).await?;
    if database.tls_mode(node) == TlsMode::Disable {
        return Ok(stream);
    }
    match database.encrypt(node, stream, None).await {
        Err(error) if !error.permanent => Err(diagnose(database, node).await.unwrap_or(error)),
        encrypted => encrypted,
    }
}

/// Returns `None` if the session has expired.
async fn shake_hands(
    database: &Database,
    node: Node,
    stream: &mut Stream,
    key: &SessionKey,
) -> DbResult<Option<Handshake>> {
    let error = match Handshake::run(stream, key, session_timeout(database)).await {
        Ok(handshake) => return Ok(handshake),
        Err(error) => error,
    };
    let is_malformed = error.kind() == io::ErrorKind::InvalidData;
    let cause = if is_malformed { format!("{error}; check the port") } else { NOT_SERVING.to_owned() };
    let refusal = match database.tls_refusal(node, &error) {
        // A client that has a session has the right scheme.
        None if database.tls_mode(node) == TlsMode::Disable && key.id == 0 => diagnose(database, node).await,
        refusal => refusal,
    };
    Err(refusal.unwrap_or(BackendError::not_sent(cause)))
}

/// Checks whether a login failed because the URL has the wrong scheme for this port.
async fn diagnose(database: &Database, node: Node) -> Option<BackendError> {
    let probe = async {
        let mut stream = database.open_stream(node).await.ok()?;
        if database.tls_mode(node) == TlsMode::Disable {
            let speaks_tls = crate::net::tls_probe::stream_speaks_tls(&mut stream).await;
            return speaks_tls.then_some("the server expects TLS: write zookeepers:// in place of zookeeper://");
        }
        Handshake::run(&mut stream, &SessionKey::default(), SESSION_TIMEOUT).await.ok()?;
        Some("the server does not offer TLS on this port: use its secureClientPort, or write zookeeper://")
    };
    timeout(CALL_TIMEOUT, probe).await.ok()?.map(BackendError::refused)
}

impl Session {
    fn authenticate(&self, Login { username, password }: Login) -> impl DbFuture<()> {
        let has_password = password.is_some();
        let request = username.map(|user| {
            let digest = format!("{user}:{}", password.unwrap_or_default());
            self.request(AUTH, Writer::default().int(0).bytes("digest").bytes(digest), |_| Some(()))
        });
        async move {
            match request {
                Some(request) => request.await.map(drop),
                None if has_password => Err(BackendError::refused("the password needs a username on ZooKeeper")),
                None => Ok(()),
            }
        }
    }

    pub(super) async fn prepare(&self) -> DbResult<()> {
        let layout = &self.layout;
        let (now, mut election) = loop {
            // A server that requires a login reports that in its first reply, and closes the connection.
            let synced = self.request(SYNC, Writer::default().bytes(&layout.root), |_| Some(()));
            let nodes = try_join_all(layout.permanent_nodes().map(|path| self.get(path, false)));
            let election = self.get(&layout.election, false);
            let first_write = try_join3(self.read_clock(), self.refresh(), election).await;
            synced.await?;
            if nodes.await?.iter().all(Option::is_some) {
                let (now, (), election) = first_write?;
                break (now, election.ok_or_else(nodes_deleted)?.1);
            }
            // Reads work without these nodes, and find only the locks of other libraries.
            if self.database.role() == Role::Observer {
                return Ok(());
            }
            for path in layout.permanent_nodes() {
                self.create_path(path).await?;
            }
        };
        if election.zxid >> 32 != now.zxid >> 32 {
            let written = self.commit(self.txn().set(&layout.election, "", ANY_VERSION)).await?;
            election = written.map_err(|_| nodes_deleted())?.stat;
        }
        *self.election.locked() = election;
        Ok(())
    }

    /// Reads what other clients and operators change: the base of the fences, and the ACL for new nodes.
    pub(super) async fn refresh(&self) -> DbResult<()> {
        let (acl, _) = try_join(self.inherited_acl(&self.layout.root), self.read_base()).await?;
        *self.refreshed_at.locked() = Instant::now();
        *self.acl.locked() = acl.ok_or_else(nodes_deleted)?;
        Ok(())
    }

    pub(super) async fn refresh_if_old(&self) -> DbResult<()> {
        let is_recent = self.refreshed_at.locked().elapsed() < BASE_LIFETIME / 2;
        if is_recent && self.knows_base(BASE_LIFETIME / 2) { Ok(()) } else { self.refresh().await }
    }

    /// Returns a node's ACL for use on new nodes. ZooKeeper has no inheritance, so they would otherwise be open to anybody.
    fn inherited_acl<'a>(&'a self, path: &str) -> impl DbFuture<Option<Acl>> + use<'a> {
        let read = |reply: &mut Reader| reply.list(|entry| Some((entry.int()?, entry.string()?, entry.string()?)));
        let reply = self.request(GET_ACL, Writer::default().bytes(path), read);
        async move {
            let Some(entries): Option<Vec<(i32, String, String)>> = reply.await? else { return Ok(None) };
            let (mut acl, mut own_name) = (Writer::default().int(entries.len() as i32), self.username.as_deref());
            for (permissions, scheme, id) in entries {
                acl = match id.strip_suffix(":x").filter(|_| scheme == "digest") {
                    None => acl.int(permissions).bytes(scheme).bytes(id),
                    // The server hides the hashes from a user without the admin permission. Only the user's own can be restored.
                    Some(user) if own_name.take() == Some(user) => acl.int(permissions).bytes("auth").bytes(""),
                    // Leaving an entry out would lock its user out of the new nodes.
                    Some(_) => return Err(self.error(INVALID_ACL)),
                };
            }
            Ok(Some(acl.0.into()))
        }
    }

    /// Creates a persistent node and its missing ancestors, with the ACL of the nearest one that exists.
    pub(super) async fn create_path(&self, path: &str) -> DbResult<()> {
        let (mut existing, mut missing) = (path, Vec::new());
        let acl = loop {
            match self.inherited_acl(if existing.is_empty() { "/" } else { existing }).await? {
                Some(acl) => break acl,
                None => missing.push(existing),
            }
            existing = existing.rsplit_once('/').ok_or_else(nodes_deleted)?.0;
        };
        // A conflict means that another client was faster.
        let create = |path: &&str| self.commit(Txn::new(acl.clone()).create(path, "", Kind::Persistent));
        try_join_all(missing.iter().rev().map(create)).await.map(drop)
    }

    /// Checks that a queue node of this session outlasts a lease of this TTL, which a write that is sent next starts or renews.
    pub(super) fn require_session_for(&self, ttl: Duration) -> DbResult<()> {
        let granted = self.connection.session.timeout;
        if ttl > longest_ttl(granted) {
            let (ttl_s, needed, granted_s) = (ttl.as_secs_f64(), timeout_for(ttl).as_secs(), granted.as_secs_f64());
            let advice = if granted < session_timeout(&self.database) {
                "lower ttl, or raise the server's maxSessionTimeout"
            } else {
                "set the client's max_ttl to the longest TTL that you use, plus any lock_delay or retry_after"
            };
            let cause = format!(
                "with exact_keys, keeping a lock for {ttl_s} s needs a session timeout of {needed} s, but the session has \
                 {granted_s} s: {advice}"
            );
            return Err(BackendError { code: "SESSION_TIMEOUT".into(), ..BackendError::refused(cause) });
        }
        // This ends the connection, and the next handshake renews the session on the leader.
        let is_late = self.connection.guaranteed_lifetime() < ttl;
        if is_late { Err(BackendError::not_sent("the session's heartbeats were delayed")) } else { Ok(()) }
    }

    /// Ends the session, unless it may have nodes or another connection has begun to resume it.
    pub(super) async fn close_session(&self) {
        {
            let mut session = self.client.session.locked();
            if session.1 != Some(self.id) || !self.client.registry.is_empty() {
                return;
            }
            *session = Default::default();
        }
        let _ = self.connection.send(CLOSE_SESSION, Writer::default()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requested_timeout_covers_the_ttl() {
        for ttl in [1, 999, 2000, 30_000, 86_400_000].map(Duration::from_millis) {
            assert!(longest_ttl(timeout_for(ttl)) >= ttl);
        }
        assert_eq!(timeout_for(Duration::from_secs(30)).as_secs(), 40, "the defaults of both must fit");
    }
}
