//! A database's settings: opens TCP and TLS streams to its nodes, and notifies the client's waiters.

use super::call_timeout::{CALL_TIMEOUT, CallTimeout};
use super::login_backoff::LoginBackoff;
use super::nodes::{Node, Nodes};
use super::{DbFuture, DbResult};
use crate::backend::reply::Notification;
use crate::backend::setup::Setup;
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::endpoint::Endpoint;
use crate::net::tcp;
use crate::net::url::{Address, DatabaseUrl, Location, TlsMode};
use crate::options::Role;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::executor::Task;
use crate::runtime::{events, sys};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// The code of a failed login that may succeed with TLS if it had none, or without TLS if it had it.
pub(crate) const TRY_OTHER_TRANSPORT: &str = "TRANSPORT";

pub(crate) trait AsyncStream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> AsyncStream for S {}
/// A TCP or Unix socket, with or without TLS.
pub(crate) type Stream = Box<dyn AsyncStream>;

pub(crate) struct Database {
    pub url: DatabaseUrl,
    pub(super) nodes: Nodes,
    pub(super) timeout: CallTimeout,
    pub endpoint: Endpoint,
    pub setup: Setup,
    pub warned_of_plain_text: AtomicBool,
    pub(super) has_several_members: AtomicBool,
    /// When the connection may last have moved to another server, as a [`Moment`].
    changed_at: AtomicU64,
    backend_state: std::sync::OnceLock<Arc<dyn std::any::Any + Send + Sync>>,
}

impl Database {
    pub(crate) fn new(endpoint: Endpoint, setup: Setup) -> Arc<Database> {
        let Location::Database(url) = endpoint.address.location.clone() else {
            unreachable!("the URL selects the backend")
        };
        let (nodes, timeout) = (Nodes::new(&url), CallTimeout::new(&setup.settings));
        let (warned_of_plain_text, has_several_members, changed_at, backend_state) = Default::default();
        Arc::new(Database {
            nodes,
            timeout,
            url: *url,
            endpoint,
            setup,
            warned_of_plain_text,
            has_several_members,
            changed_at,
            backend_state,
        })
    }

    /// Makes the leases check that the server has their locks and their last extensions.
    pub(crate) fn server_changed(&self) {
        self.changed_at.store(SystemClock.now().0, Ordering::Release);
        self.setup.observer.server_changed();
    }

    pub(super) fn changed_at(&self) -> Moment {
        Moment(self.changed_at.load(Ordering::Acquire))
    }

    pub(crate) fn role(&self) -> Role {
        self.setup.settings.role
    }

    /// Without this warning, a wrong database would look like one whose locks are all free.
    pub(crate) fn warn_of_missing_schema(&self) {
        events::warn!(server = %self.endpoint.address.location, "no client has used this database yet, so it has no locks");
    }

    /// The URL's entry for a node.
    pub(crate) fn host(&self, node: Node) -> &Address {
        &self.url.nodes[node.host]
    }

    /// A node's address for messages. One host name may have several nodes.
    pub(crate) fn node_name(&self, node: Node) -> String {
        node.address.map_or_else(|| self.host(node).location.to_string(), |address| address.to_string())
    }

    /// Every connection that authenticates goes through its node's backoff.
    pub(crate) fn backoff(&self, node: Node) -> Arc<LoginBackoff> {
        self.nodes.backoff(node)
    }

    /// Returns what the backend keeps from one connection to the next.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.backend_state
            .get_or_init(|| Arc::new(T::default()))
            .clone()
            .downcast()
            .expect("a database has one backend")
    }

    /// The client's ID, with which its tokens start.
    pub(crate) fn client(&self) -> &str {
        self.setup.channel.rsplit(':').next().unwrap_or_default()
    }

    /// The user and password that the client currently logs in with.
    pub(crate) fn login(&self) -> Login {
        let latest = self.endpoint.credentials.as_ref().and_then(|cache| cache.latest());
        self.endpoint.login(latest.as_ref())
    }

    /// How long a caller waits for a reply, unless the database has been slow.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.timeout.configured
    }

    /// How long a call that starts now may run before its connection is given up.
    pub(crate) fn abandon_after(&self) -> Duration {
        self.timeout.at(Instant::now()) + CALL_TIMEOUT
    }

    /// `abandon_after`, rounded up to seconds.
    pub(crate) fn abandon_after_seconds(&self) -> u64 {
        self.abandon_after().as_millis().div_ceil(1000) as u64
    }

    /// Notifies a waiter that it should check the lock in `in_ms` milliseconds at the latest.
    pub(crate) fn wake(&self, token: &str, in_ms: u64) {
        self.setup.observer.notify(0, token, None, Notification::CheckIn(Duration::from_millis(in_ms)));
    }

    /// Runs `work` until the returned task is dropped.
    pub(crate) fn start(&self, work: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        self.endpoint.process.executor.spawn(work)
    }

    /// Connects to a node, without TLS.
    pub(crate) async fn open_stream(&self, node: Node) -> DbResult<Stream> {
        let (sockets, unreached) = (&self.endpoint.process.reactor.sockets, |error| tcp::connect_error(&error));
        match (node.address, &self.host(node).location) {
            #[cfg(quorlock_sim)]
            (Some(address), _) => {
                Ok(Box::new(sys::machine().dial(&address.ip().to_string()).await.map_err(unreached)?))
            }
            #[cfg(not(quorlock_sim))]
            (Some(address), _) => Ok(Box::new(sockets.tcp(tcp::connect_to(address).await?).map_err(unreached)?)),
            (None, Location::Unix(path)) => {
                Ok(Box::new(sys::connect(path).await.and_then(|stream| sockets.unix(stream)).map_err(unreached)?))
            }
            _ => Err(BackendError::not_sent("the server's address is not known")),
        }
    }

    /// A Unix socket never has TLS.
    pub(crate) fn tls_mode(&self, node: Node) -> TlsMode {
        if self.host(node).uses_tls() { self.url.tls } else { TlsMode::Disable }
    }

    /// Calls `login` with whether to ask for TLS. Where TLS is optional, it falls back to the other transport.
    pub(crate) async fn negotiate<T, F: DbFuture<T>>(&self, node: Node, login: impl Fn(bool) -> F) -> DbResult<T> {
        let mode = self.tls_mode(node);
        let is_optional = matches!(mode, TlsMode::Allow | TlsMode::Prefer);
        let first = match login(mode >= TlsMode::Prefer).await {
            Err(first) if first.code == TRY_OTHER_TRANSPORT && is_optional => first,
            outcome => return outcome,
        };
        login(mode == TlsMode::Allow).await.map_err(|second| {
            if second.code != TRY_OTHER_TRANSPORT || second.cause == first.cause {
                return second;
            }
            let cause = format!("{}; {}", first.cause, second.cause);
            BackendError { cause, permanent: first.permanent && second.permanent, ..second }
        })
    }

    /// The name that a node's certificate must have.
    #[cfg(feature = "_tls")]
    fn server_name(&self, node: Node) -> &str {
        match (self.url.server_names.get(node.host), &self.host(node).location) {
            (Some(name), _) | (None, Location::Tcp { host: name, .. }) => name,
            _ => "localhost",
        }
    }

    /// Does the TLS handshake. `protocol` is the name for ALPN. A failure never leads to plain text, which would expose the password.
    #[cfg_attr(not(feature = "_tls"), allow(unused_variables))]
    pub(crate) async fn encrypt(&self, node: Node, stream: Stream, protocol: Option<&str>) -> DbResult<Stream> {
        let is_optional = self.tls_mode(node) < TlsMode::Require;
        let error = match () {
            #[cfg(feature = "_tls")]
            () if self.endpoint.tls.is_some() => match self.handshake(node, stream, protocol).await {
                Ok(stream) => return Ok(stream),
                Err(error) => self.tls_refusal(node, &error).unwrap_or_else(|| match error.kind() {
                    // This is an alert or a corrupt message, unlike a reset.
                    io::ErrorKind::InvalidData if is_optional => BackendError::refused(format!(
                        "the TLS handshake failed ({error}): give the server TLS 1.2, ECDHE with GCM, and an RSA, P-256 or P-384 key, or write \
                         sslmode=disable"
                    )),
                    _ if crate::net::tls::is_handshake_failure(&error) => BackendError::refused(
                        "the server rejected the TLS handshake: it may require client_cert and client_key, or have no cipher in common",
                    ),
                    _ => BackendError::not_sent(format!("TLS: {error}")),
                }),
            },
            () => BackendError::refused("this build has no TLS"),
        };
        // Where TLS is required, the code only selects the advice.
        Err(if is_optional { error } else { BackendError { code: TRY_OTHER_TRANSPORT.into(), ..error } })
    }

    #[cfg(feature = "_tls")]
    async fn handshake(&self, node: Node, stream: Stream, protocol: Option<&str>) -> io::Result<Stream> {
        let tls = self.endpoint.tls.as_ref().ok_or(io::ErrorKind::Unsupported)?.connector().await;
        let name = self.server_name(node).to_owned().try_into().map_err(io::Error::other)?;
        Ok(Box::new(tls.with_alpn(protocol.into_iter().map(Vec::from).collect()).connect(name, stream).await?))
    }

    /// Returns a refusal if a certificate caused this error. In TLS 1.3, a client certificate is rejected only after the handshake.
    #[cfg_attr(not(feature = "_tls"), allow(unused_variables))]
    pub(crate) fn tls_refusal(&self, node: Node, error: &io::Error) -> Option<BackendError> {
        #[cfg(feature = "_tls")]
        return crate::net::tls::describe_certificate_error(error, self.server_name(node)).map(BackendError::refused);
        #[cfg(not(feature = "_tls"))]
        None
    }
}

/// The refusal for a server without TLS.
pub(crate) fn no_tls_on_server() -> BackendError {
    BackendError::refused(
        "the server does not offer TLS, which the connection settings require (sslmode, channel_binding, ca_file or tls_verify)",
    )
}
