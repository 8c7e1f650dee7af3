//! One attempt to connect to one server: the socket, TLS and the Redis handshake.

use super::certificate_names::CertificateNames;
use super::connect_error::{ConnectError, closed_by_server, unknown_address};
use super::peer::Peer;
use super::pushes::{self, Pushes};
use super::transcript::Transcript;
use crate::backend::redis::info::{self, Info};
use crate::backend::registration::VERSION;
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::dns::HostResolver;
use crate::net::endpoint::Endpoint;
use crate::net::tcp;
use crate::net::url::{Address, Location};
use crate::runtime::sys;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ProtocolVersion, PushInfo, PushKind, RedisConnectionInfo, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};

/// The timeout for the TLS and Redis handshakes together. At a round trip of 250 ms, they take more than a second.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The capacity of a connection's request queue. A release must always find room behind its acquire.
const QUEUE_CAPACITY: usize = 8192;

/// A connection, and the future that drives it until it breaks.
pub(crate) type Connection = (MultiplexedConnection, BoxFuture<'static, ()>);
/// Handles a pub/sub message, given its channel and its payload.
pub(crate) type OnMessage = Arc<dyn Fn(&[u8], &[u8]) + Send + Sync>;
pub(super) type Attempt = Result<Connected, ConnectError>;

/// A connection that has completed its handshake.
pub(crate) struct Connected {
    pub connection: MultiplexedConnection,
    /// Drives the connection until it breaks.
    pub driver: BoxFuture<'static, ()>,
    pub protocol: ProtocolVersion,
    /// How long the Redis handshake took, without DNS, TCP and TLS.
    pub round_trip: Duration,
}

impl Connected {
    /// Reads the server's role and mode. They are empty if the server does not report them in time.
    pub(crate) async fn fetch_role(&mut self) -> Result<Info, BackendError> {
        tokio::select! {
            info = timeout(HANDSHAKE_TIMEOUT, info::fetch_role(&self.connection)) => Ok(info.unwrap_or_default()),
            () = &mut self.driver => Err(closed_by_server()),
        }
    }

    /// See [`Info::forget_loaded_id`].
    pub(super) async fn forget_loaded_id(&mut self, info: &mut Info) -> Result<(), BackendError> {
        tokio::select! {
            result = within(HANDSHAKE_TIMEOUT, info.forget_loaded_id(&self.connection)) => result,
            () = &mut self.driver => Err(closed_by_server()),
        }
    }
}

/// What is sent first on a new connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Greeting {
    Resp3,
    Resp2,
    /// For a server that has no password, and rejects one.
    Resp2WithoutPassword,
    /// Only AUTH, which every proxy understands.
    Minimal,
}

/// Opens connections to one address.
pub(crate) struct Connector {
    pub(super) endpoint: Endpoint,
    pub(super) resolver: HostResolver,
    pub(super) certificate_names: CertificateNames,
    pub on_message: OnMessage,
    /// Called when the server reports a flush.
    pub on_flush: Arc<dyn Fn() + Send + Sync>,
    pub pushes: Arc<Pushes>,
    /// The sentinel at this address has last answered without a login.
    pub is_open: AtomicBool,
    /// A holder waits for this address, which has been silent.
    pub is_awaited: AtomicBool,
}

impl std::ops::Deref for Connector {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl Connector {
    pub(crate) fn new(endpoint: Endpoint, on_message: OnMessage) -> Connector {
        let (resolver, certificate_names, pushes, is_open, is_awaited) = Default::default();
        Connector {
            endpoint,
            resolver,
            certificate_names,
            on_message,
            on_flush: Arc::new(|| ()),
            pushes,
            is_open,
            is_awaited,
        }
    }

    /// Returns a connector for another address, with the same TLS configuration and message handler.
    pub(super) fn with_address(&self, address: Address) -> Connector {
        // Sentinels may have credentials of their own.
        let credentials = self.credentials.clone().filter(|_| address.has_same_login(&self.address));
        Connector {
            certificate_names: self.certificate_names.inherit(&self.address.location),
            on_flush: self.on_flush.clone(),
            pushes: self.pushes.clone(),
            ..Connector::new(Endpoint { address, credentials, ..self.endpoint.clone() }, self.on_message.clone())
        }
    }

    /// Like [`Connector::with_address`], but also keeps the login and the database.
    pub(crate) fn with_location(&self, location: Location) -> Connector {
        self.with_address(Address { location, ..self.address.clone() })
    }

    /// Opens one connection to `peer`, which comes from [`Connector::race`].
    pub(super) async fn connect(&self, greeting: Greeting, login: &Login, peer: &Peer) -> Attempt {
        let sockets = &self.process.reactor.sockets;
        let host = match &self.address.location {
            Location::Unix(path) => {
                let stream = sys::connect(path).await.and_then(|stream| sockets.unix(stream));
                let stream = stream.map_err(|error| tcp::connect_error(&error))?;
                return with_timeout(self.handshake(greeting, login, stream)).await;
            }
            #[cfg(feature = "memory")]
            Location::Memory(name) => {
                let memory = crate::backend::redis::memory::MemoryServers::of(self.process)
                    .map_err(|e| BackendError::not_sent(e.message()))?;
                return with_timeout(self.handshake(greeting, login, memory.connect(name.clone()))).await;
            }
            #[cfg(quorlock_sim)]
            Location::Tcp { host, tls: false, .. } => {
                let dialling = sys::machine().dial(host);
                let stream = dialling.await.map_err(|error| tcp::connect_error(&error))?;
                return with_timeout(self.handshake(greeting, login, stream)).await;
            }
            Location::Tcp { host, .. } => host,
            _ => return Err(unknown_address().into()),
        };
        let mut mismatch = None;
        for (index, name) in self.certificate_names.candidates(host) {
            match self.connect_tcp(greeting, login, name, peer).await {
                Err(ConnectError::NameMismatch(error)) => mismatch = mismatch.or(Some(error)),
                result => return result.inspect(|_| self.certificate_names.note_match(index)),
            }
        }
        Err(mismatch.expect("there is at least one candidate").into())
    }

    /// `name` is the name that the server's certificate must match.
    async fn connect_tcp(
        &self,
        greeting: Greeting,
        login: &Login,
        #[cfg_attr(not(feature = "_tls"), expect(unused_variables))] name: &str,
        peer: &Peer,
    ) -> Attempt {
        let address = peer.address.ok_or_else(unknown_address)?;
        let stream = match self.is_awaited.load(Ordering::Relaxed) {
            true => tcp::connect_eagerly(address).await?,
            false => tcp::connect_to(address).await?,
        };
        peer.take_turn().await;
        let stream = self.process.reactor.sockets.tcp(stream).map_err(|error| tcp::connect_error(&error))?;
        #[cfg(feature = "_tls")]
        if let Some(tls) = &self.tls {
            let handshakes = async {
                let stream = start_tls(&tls.connector().await, name, stream, peer.address).await?;
                self.handshake(greeting, login, stream).await
            };
            return with_timeout(peer.in_turn(handshakes)).await;
        }
        with_timeout(peer.in_turn(self.handshake(greeting, login, stream))).await
    }

    async fn handshake<S>(&self, greeting: Greeting, login: &Login, stream: S) -> Attempt
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let protocol = if greeting == Greeting::Resp3 { ProtocolVersion::RESP3 } else { ProtocolVersion::RESP2 };
        let mut info = RedisConnectionInfo::default()
            .set_db(self.address.db)
            .set_protocol(protocol)
            .set_lib_name("quorlock", VERSION);
        if greeting == Greeting::Minimal {
            info = info.set_db(0).set_skip_set_lib_name();
        }
        if let Some(username) = &login.username {
            info = info.set_username(username);
        }
        if let Some(password) = login.password.as_ref().filter(|_| greeting != Greeting::Resp2WithoutPassword) {
            info = info.set_password(password);
        }
        // The redis crate's timeout is disabled, because a release must outlive its caller's timeout.
        let mut config =
            AsyncConnectionConfig::new().set_response_timeout(None).set_pipeline_buffer_size(QUEUE_CAPACITY);
        if protocol != ProtocolVersion::RESP2 {
            let (on_message, pushes) = (self.on_message.clone(), self.pushes.clone());
            let on_flush = self.on_flush.clone();
            config = config.set_push_sender(move |push: PushInfo| -> Result<(), !> {
                if push.kind == PushKind::Invalidate {
                    on_flush();
                }
                if let (PushKind::Message, [Value::BulkString(channel), Value::BulkString(payload)]) =
                    (&push.kind, &push.data[..])
                {
                    pushes.note_push();
                    if payload != pushes::PROBE.as_bytes() {
                        on_message(channel, payload);
                    }
                }
                Ok(())
            });
        }
        let (transcript, started) = (Transcript::default(), Instant::now());
        let stream = transcript.record(self.pushes.guard(stream));
        let (connection, driver) = MultiplexedConnection::new_with_config(&info, stream, config)
            .await
            .map_err(|error| ConnectError::from_handshake(&self.endpoint, &info, &error, &transcript))?;
        Ok(Connected { connection, driver: Box::pin(driver), protocol, round_trip: started.elapsed() })
    }
}

async fn with_timeout(handshake: impl Future<Output = Attempt>) -> Attempt {
    timeout(HANDSHAKE_TIMEOUT, handshake).await.unwrap_or_else(|_| {
        let ms = HANDSHAKE_TIMEOUT.as_millis();
        let cause = format!("the server accepted the connection, but did not complete the handshake within {ms} ms");
        Err(BackendError::not_sent(cause).into())
    })
}

/// Performs the TLS handshake with the server at `peer`.
#[cfg(feature = "_tls")]
async fn start_tls(
    tls: &tokio_rustls::TlsConnector,
    host: &str,
    stream: sys::Socket,
    peer: Option<std::net::SocketAddr>,
) -> Result<tokio_rustls::client::TlsStream<sys::Socket>, ConnectError> {
    use super::connect_error::{expects_no_tls, tls_error};
    /// A plaintext server stays silent, waiting for the rest of what it takes for a command. After this long, we probe for one.
    const PROBE_PLAINTEXT_AFTER: Duration = Duration::from_millis(500);

    let name = rustls::pki_types::ServerName::try_from(host.to_owned());
    let name = name.map_err(|error| BackendError::not_sent(error.to_string()))?;
    let is_plaintext = async {
        tokio::time::sleep(PROBE_PLAINTEXT_AFTER).await;
        match peer {
            Some(peer) if crate::net::tls_probe::speaks_plain_redis(peer).await => {}
            _ => std::future::pending().await,
        }
    };
    tokio::select! {
        result = tls.connect(name, stream) => result.map_err(|error| match crate::net::tls::is_name_mismatch(&error) {
            true => ConnectError::NameMismatch(tls_error(host, &error)),
            false => ConnectError::Failed(tls_error(host, &error)),
        }),
        () = is_plaintext => Err(expects_no_tls().into()),
    }
}
