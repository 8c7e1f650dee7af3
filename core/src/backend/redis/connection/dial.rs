//! Making a connection: the way there, TLS and the handshake, each with a limit of its own.

use crate::backend::redis::connection::certificate_names::Certified;
use crate::backend::redis::connection::hosts::Hosts;
use crate::backend::redis::connection::proxy;
use crate::backend::redis::connection::pushes::{self, Pushes};
use crate::backend::redis::connection::transcript::Words;
use crate::backend::redis::info::{self, Info};
use crate::backend::redis::reply::{classify, full, refuses};
use crate::backend::redis::sentinel::Sentinels;
use crate::backend::registration::VERSION;
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::dns::HostResolver;
use crate::net::endpoint::Endpoint;
use crate::net::tcp;
use crate::net::tls_probe;
use crate::net::url::{Address, Location};
use crate::runtime::sys;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ProtocolVersion, PushInfo, PushKind, RedisConnectionInfo, RedisError, Value};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};

/// Limit for TLS and the handshake together: with a server that is 250 ms away they take more than a second.
pub(crate) const ENTRY: Duration = Duration::from_secs(3);
/// How long a server may say nothing to a TLS client before it is asked whether it speaks without. One that does waits for
/// the rest of what it takes for a command.
#[cfg(feature = "_tls")]
const SILENCE: Duration = Duration::from_millis(500);
/// Requests that may stand in the connection's queue: a release must always find room behind its acquire.
const PIPELINE: usize = 8192;

/// A connection, and the future that drives it until it breaks.
pub(crate) type Connection = (MultiplexedConnection, BoxFuture<'static, ()>);

/// A connection that has been made.
pub(crate) struct Dialled {
    pub connection: MultiplexedConnection,
    /// Drives it until it breaks.
    pub driver: BoxFuture<'static, ()>,
    pub protocol: ProtocolVersion,
    /// How long the server took to answer the handshake, without name, TCP and TLS.
    pub round_trip: Duration,
}

impl Dialled {
    /// What the server is, as far as it says so soon.
    pub(crate) async fn kind(&mut self) -> Result<Info, BackendError> {
        tokio::select! {
            kind = timeout(ENTRY, info::kind(&self.connection)) => Ok(kind.unwrap_or_default()),
            () = &mut self.driver => Err(BackendError::not_sent("the server closed the connection")),
        }
    }
}

/// What is done with a message: its channel and its text.
pub(crate) type OnMessage = Arc<dyn Fn(&[u8], &[u8]) + Send + Sync>;

/// How to reach one server.
pub(crate) struct Route {
    endpoint: Endpoint,
    pub name: HostResolver,
    /// For a URL with several hosts.
    pub hosts: Hosts,
    /// For a name that sentinels know.
    pub sentinels: Sentinels,
    pub on_message: OnMessage,
    pub certified: Certified,
    pub pushes: Arc<Pushes>,
}

impl std::ops::Deref for Route {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

/// Why a server did not let us in, by what may help.
enum Refusal {
    /// Nothing, at least for the moment.
    Failed(BackendError),
    /// It hung up without a word.
    HungUp,
    /// Another protocol, perhaps.
    Protocol(BackendError),
    /// To come without the password: it has none, and minds being given one.
    Password(BackendError),
    /// Its certificate is not for the name that was asked for.
    #[cfg_attr(not(feature = "_tls"), expect(dead_code))]
    OtherName(BackendError),
}

/// What is sent first on a new connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Greeting {
    Resp3,
    Resp2,
    /// For a server that has no password, and rejects one.
    Resp2WithoutPassword,
    /// Only AUTH, which every proxy understands.
    Minimal,
}

impl From<BackendError> for Refusal {
    fn from(failure: BackendError) -> Refusal {
        Refusal::Failed(failure)
    }
}

impl Refusal {
    fn failure(self) -> BackendError {
        match self {
            Refusal::Failed(failure)
            | Refusal::Protocol(failure)
            | Refusal::Password(failure)
            | Refusal::OtherName(failure) => failure,
            Refusal::HungUp => BackendError::not_sent("the server closed the connection"),
        }
    }
}

impl Route {
    pub(crate) fn new(endpoint: Endpoint, on_message: OnMessage) -> Route {
        let (name, hosts, sentinels, certified, pushes) = Default::default();
        Route { endpoint, name, hosts, sentinels, on_message, certified, pushes }
    }

    /// The way to another address, by the same means.
    pub(crate) fn to(&self, address: Address) -> Route {
        // Sentinels may have credentials of their own.
        let credentials = self.credentials.clone().filter(|_| address.has_login_of(&self.address));
        Route {
            certified: self.certified.inherit(&self.address.place),
            pushes: self.pushes.clone(),
            ..Route::new(Endpoint { address, credentials, ..self.endpoint.clone() }, self.on_message.clone())
        }
    }

    /// A new connection. Each begins with RESP3, on which wake-ups depend: an accident at one of them must not settle it
    /// for ever.
    pub(crate) async fn dial(&self) -> Result<Dialled, BackendError> {
        match &self.address.place {
            // Boxed, so that a link to a plain server is no larger for it.
            Location::Primary { name, sentinels } => Box::pin(self.dial_primary(name, sentinels)).await,
            Location::Nodes(nodes) => Box::pin(self.dial_node(nodes)).await,
            _ => self.dial_server().await,
        }
    }

    /// A connection for one caller alone, to where the others go.
    pub(crate) async fn dial_apart(&self) -> Result<Connection, BackendError> {
        match &self.address.place {
            Location::Primary { .. } | Location::Nodes(_) => Box::pin(self.dial_current_apart()).await,
            _ => self.dial_server_apart().await,
        }
    }

    pub(crate) async fn dial_server(&self) -> Result<Dialled, BackendError> {
        self.log_in(|login| async move {
            let mut at = None;
            let made = self.negotiate(&login, &mut at).await;
            if let Some(at) = at {
                self.name.judge(at, made.is_ok());
            }
            made
        })
        .await
    }

    pub(crate) async fn dial_server_apart(&self) -> Result<Connection, BackendError> {
        let connect = |login| async move {
            self.connect_plainly(&login, &mut self.name.last_good()).await.map_err(Refusal::failure)
        };
        let made = self.log_in(connect).await?;
        Ok((made.connection, made.driver))
    }

    /// Connects to a sentinel. Most have no password and reject the servers' credentials, which says nothing about those.
    pub(crate) async fn dial_sentinel(&self) -> Result<Connection, BackendError> {
        let mut credentials = match &self.credentials {
            Some(cache) => Some(cache.get().await?),
            None => None,
        };
        let (mut at, mut cache) = (None, self.credentials.as_ref());
        let made = loop {
            let login = &self.login(credentials.as_ref());
            match self.connect(Greeting::Resp2, login, &mut at).await {
                Err(Refusal::Password(_)) => {}
                Err(Refusal::Failed(BackendError { permanent: true, .. })) => {
                    if let (Some(cache), Some(used)) = (cache.take(), &mut credentials)
                        && let Ok(newer) = cache.after_refusal(used).await
                        && std::mem::replace(used, newer) != *used
                    {
                        continue;
                    }
                }
                made => break made,
            }
            break self.connect(Greeting::Resp2WithoutPassword, login, &mut at).await;
        };
        let made = made.map_err(Refusal::failure)?;
        Ok((made.connection, made.driver))
    }

    /// `at`: see [`Route::connect`].
    async fn negotiate(&self, login: &Login, at: &mut Option<SocketAddr>) -> Result<Dialled, BackendError> {
        let mut refusal = match self.connect(Greeting::Resp3, login, at).await {
            // Old servers and some proxies hang up at HELLO: always, and not only once.
            Err(Refusal::HungUp) => match self.connect(Greeting::Resp3, login, at).await {
                Ok(made) => return Ok(made),
                Err(refusal) => refusal,
            },
            Ok(made) => return Ok(made),
            Err(refusal) => refusal,
        };
        if !matches!(refusal, Refusal::Failed(_)) {
            refusal = match self.connect_plainly(login, at).await {
                // It may have hung up at anybody until now, as a proxy does whose server is starting.
                Ok(plain) if matches!(refusal, Refusal::HungUp) => {
                    return Ok(self.connect(Greeting::Resp3, login, at).await.unwrap_or(plain));
                }
                Ok(made) => return Ok(made),
                // What it said to HELLO says more.
                Err(Refusal::HungUp) => refusal,
                Err(refusal) => refusal,
            };
        }
        if let (Refusal::HungUp, Some(at), false) = (&refusal, *at, self.address.tls())
            && tls_probe::speaks_tls(at).await
        {
            return Err(expects_tls());
        }
        if matches!(refusal, Refusal::HungUp) && self.answers_ping(login, at).await {
            // It may have come up just now.
            return match self.connect_plainly(login, at).await {
                Ok(plain) => Ok(self.connect(Greeting::Resp3, login, at).await.unwrap_or(plain)),
                Err(Refusal::HungUp) if self.answers_ping(login, at).await => {
                    Err(BackendError::refused(proxy::CLOSES_AT_HANDSHAKE))
                }
                Err(refusal) => Err(refusal.failure()),
            };
        }
        Err(refusal.failure())
    }

    async fn answers_ping(&self, login: &Login, at: &mut Option<SocketAddr>) -> bool {
        let Ok(Dialled { mut connection, driver, .. }) = self.connect(Greeting::Minimal, login, at).await else {
            return false;
        };
        let _driver = self.process.tasks.start(driver);
        timeout(ENTRY, connection.send_packed_command(&redis::cmd("PING"))).await.is_ok_and(|reply| reply.is_ok())
    }

    async fn connect_plainly(&self, login: &Login, at: &mut Option<SocketAddr>) -> Result<Dialled, Refusal> {
        match self.connect(Greeting::Resp2, login, at).await {
            Err(Refusal::Password(_)) => self.connect(Greeting::Resp2WithoutPassword, login, at).await,
            made => made,
        }
    }

    /// `at`: the address to go to, if it is known; then the one that was reached.
    async fn connect(
        &self,
        greeting: Greeting,
        login: &Login,
        at: &mut Option<SocketAddr>,
    ) -> Result<Dialled, Refusal> {
        let sockets = &self.process.listener.sockets;
        let (host, port) = match &self.address.place {
            Location::Unix(path) => {
                let stream = sys::connect(path).await.and_then(|stream| sockets.unix(stream));
                let stream = stream.map_err(|error| tcp::unreached(&error))?;
                return within_limit(self.enter(greeting, login, stream)).await;
            }
            #[cfg(feature = "memory")]
            Location::Memory(name) => {
                let memory = crate::backend::redis::memory::Memory::of(self.process)
                    .map_err(|e| BackendError::not_sent(e.message()))?;
                return within_limit(self.enter(greeting, login, memory.connect(name.clone()))).await;
            }
            #[cfg(quorlock_sim)]
            Location::Tcp { host, tls: false, .. } => {
                let dialling = sys::machine().dial(host);
                let stream = dialling.await.map_err(|error| tcp::unreached(&error))?;
                return within_limit(self.enter(greeting, login, stream)).await;
            }
            Location::Tcp { host, port, .. } => (host, *port),
            _ => {
                return Err(BackendError::not_sent("the server's address is not known yet").into());
            }
        };
        let mut mismatch = None;
        for (index, name) in self.certified.candidates(host) {
            match self.connect_tcp(greeting, login, (host, port), name, at).await {
                Err(Refusal::OtherName(failure)) => mismatch = mismatch.or(Some(failure)),
                made => return made.inspect(|_| self.certified.note_match(index)),
            }
        }
        Err(mismatch.expect("there is at least one candidate").into())
    }

    /// `name`: what the server's certificate must be for.
    async fn connect_tcp(
        &self,
        greeting: Greeting,
        login: &Login,
        (host, port): (&str, u16),
        #[cfg_attr(not(feature = "_tls"), expect(unused_variables))] name: &str,
        at: &mut Option<SocketAddr>,
    ) -> Result<Dialled, Refusal> {
        let sockets = &self.process.listener.sockets;
        let addresses = match *at {
            Some(at) => vec![at],
            None => self.name.addresses(host, port).await?,
        };
        let stream = tcp::connect(&addresses).await?;
        *at = stream.peer_addr().ok();
        let stream = sockets.tcp(stream).map_err(|error| tcp::unreached(&error))?;
        #[cfg(feature = "_tls")]
        if let Some(tls) = &self.tls {
            let entry = async {
                let stream = encrypt(&tls.connector().await, name, stream, *at).await?;
                self.enter(greeting, login, stream).await
            };
            return within_limit(entry).await;
        }
        within_limit(self.enter(greeting, login, stream)).await
    }

    /// The handshake.
    async fn enter<S>(&self, greeting: Greeting, login: &Login, stream: S) -> Result<Dialled, Refusal>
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
        // Limits are ours: a release outlives the caller's patience.
        let mut config = AsyncConnectionConfig::new().set_response_timeout(None).set_pipeline_buffer_size(PIPELINE);
        if protocol != ProtocolVersion::RESP2 {
            let (on_message, pushes) = (self.on_message.clone(), self.pushes.clone());
            config = config.set_push_sender(move |push: PushInfo| -> Result<(), Infallible> {
                if let (PushKind::Message, [Value::BulkString(channel), Value::BulkString(text)]) =
                    (&push.kind, &push.data[..])
                {
                    pushes.note_push();
                    if text != pushes::PROBE.as_bytes() {
                        on_message(channel, text);
                    }
                }
                Ok(())
            });
        }
        let words = Words::default();
        let began = Instant::now();
        match MultiplexedConnection::new_with_config(&info, words.of(self.pushes.screen(stream)), config).await {
            Ok((connection, driver)) => {
                Ok(Dialled { connection, driver: Box::pin(driver), protocol, round_trip: began.elapsed() })
            }
            Err(error) => Err(self.refusal(&info, &error, &words)),
        }
    }

    /// What the end of a handshake means. `words`: what the server said.
    fn refusal(&self, info: &RedisConnectionInfo, error: &RedisError, words: &Words) -> Refusal {
        let resp3 = info.protocol() != ProtocolVersion::RESP2;
        let Some((place, said)) = words.error() else {
            return match error.kind() {
                _ if words.is_tls() => Refusal::Failed(expects_tls()),
                _ if error.is_connection_dropped() => Refusal::HungUp,
                redis::ErrorKind::Parse => {
                    let cause = format!("the server is not Redis or Valkey: it sent {:?}", words.line());
                    Refusal::Failed(BackendError::not_sent(cause))
                }
                _ => Refusal::Failed(self.broken(error)),
            };
        };
        // What the server said is no answer to a call.
        let mut failure = BackendError { code: String::new(), maybe_applied: false, ..classify(&said) };
        let code = said.code().unwrap_or_default();
        let db = self.address.db;
        let is_rejected_url = self.credentials.is_none() && matches!(code, "WRONGPASS" | "NOAUTH");
        if let Some(hint) = self.address.lacks_password().filter(|_| is_rejected_url) {
            failure.cause = format!("{}; {hint}", failure.cause);
        }
        if refuses(code) || full(&said) {
            return Refusal::Failed(failure);
        }
        let greeted = resp3 || info.password().is_some();
        if db != 0 && place == usize::from(greeted) {
            failure.cause = match failure.cause.contains("cluster mode") {
                true => format!("database {db}: a cluster has only database 0"),
                false => format!("database {db}: {}", failure.cause),
            };
            failure.permanent |= code == "ERR";
            return Refusal::Failed(failure);
        }
        if resp3 {
            return Refusal::Protocol(BackendError { permanent: false, ..failure });
        }
        if ["no password is set", "without any password"].iter().any(|none| failure.cause.contains(none)) {
            return Refusal::Password(failure);
        }
        failure.permanent |= matches!(error.kind(), redis::ErrorKind::AuthenticationFailed);
        Refusal::Failed(failure)
    }

    /// Why a connection broke that the server did not just close.
    fn broken(&self, error: &RedisError) -> BackendError {
        #[cfg(feature = "_tls")]
        if let Location::Tcp { host, tls: true, .. } = &self.address.place
            && let Some(error) = std::error::Error::source(error)
            && let Some(error) = error.downcast_ref::<Arc<dyn std::error::Error + Send + Sync>>()
            && let Some(error) = error.downcast_ref()
        {
            // What it has against our certificate comes after the handshake of TLS 1.3.
            return no_tls(host, error);
        }
        classify(error)
    }
}

async fn within_limit(entry: impl Future<Output = Result<Dialled, Refusal>>) -> Result<Dialled, Refusal> {
    match timeout(ENTRY, entry).await {
        Ok(made) => made,
        Err(_) => {
            let cause = format!(
                "the server accepted the connection, but did not complete the handshake within {} ms",
                ENTRY.as_millis()
            );
            Err(Refusal::Failed(BackendError::not_sent(cause)))
        }
    }
}

/// TLS with the server that is `at` this address.
#[cfg(feature = "_tls")]
async fn encrypt(
    tls: &tokio_rustls::TlsConnector,
    host: &str,
    stream: sys::Socket,
    at: Option<SocketAddr>,
) -> Result<tokio_rustls::client::TlsStream<sys::Socket>, Refusal> {
    let name = rustls::pki_types::ServerName::try_from(host.to_owned());
    let name = name.map_err(|error| BackendError::not_sent(error.to_string()))?;
    let speaks_plainly = async {
        tokio::time::sleep(SILENCE).await;
        match at {
            Some(at) if tls_probe::speaks_plainly(at).await => {}
            _ => std::future::pending().await,
        }
    };
    tokio::select! {
        made = tls.connect(name, stream) => made.map_err(|error| match crate::net::tls::is_for_another_name(&error) {
            true => Refusal::OtherName(no_tls(host, &error)),
            false => Refusal::Failed(no_tls(host, &error)),
        }),
        () = speaks_plainly => Err(expects_no_tls().into()),
    }
}

/// Why there is no TLS with this host.
#[cfg(feature = "_tls")]
fn no_tls(host: &str, error: &std::io::Error) -> BackendError {
    use rustls::{Error, InvalidMessage};
    if let Some(why) = crate::net::tls::refusal(error, host) {
        return BackendError::refused(why);
    }
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => expects_no_tls(),
        _ => BackendError::not_sent(format!("the TLS handshake with {host:?} failed: {error}")),
    }
}

fn expects_tls() -> BackendError {
    BackendError::refused("the server expects TLS: write rediss:// instead of redis://")
}

#[cfg(feature = "_tls")]
fn expects_no_tls() -> BackendError {
    BackendError::refused("the server does not use TLS on this port: write redis:// instead of rediss://")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::OnceLock;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::sleep;

    /// Says OK to each command, this much later.
    async fn agreeable(delay: Duration) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut bytes = vec![0; 1 << 12];
                    while let Ok(length @ 1..) = client.read(&mut bytes).await {
                        let commands = bytes[..length].iter().filter(|&&byte| byte == b'*').count();
                        sleep(delay).await;
                        client.write_all("+OK\r\n".repeat(commands).as_bytes()).await?;
                    }
                    io::Result::Ok(())
                });
            }
        });
        address
    }

    fn route(name: HostResolver) -> Route {
        let address = Address::parse("redis://server").unwrap();
        let endpoint = Endpoint {
            address,
            process: crate::runtime::process().unwrap(),
            credentials: None,
            #[cfg(feature = "_tls")]
            tls: None,
        };
        Route { name, ..Route::new(endpoint, Arc::new(|_, _| ())) }
    }

    /// What a dial comes to, however slow the machine looks a name up.
    async fn dial(route: &Route) -> Result<Dialled, BackendError> {
        loop {
            match route.dial().await {
                Err(failure) if failure.cause.contains("without an answer") => {}
                made => return made,
            }
        }
    }

    #[tokio::test]
    async fn an_address_that_lets_nobody_in_gives_way_to_the_next() {
        static ADDRESSES: OnceLock<Vec<SocketAddr>> = OnceLock::new();
        let closing = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let good = agreeable(Duration::ZERO).await;
        ADDRESSES.set(vec![closing.local_addr().unwrap(), good]).unwrap();
        tokio::spawn(async move { while closing.accept().await.is_ok() {} });
        let route = route(HostResolver::new(|_, _| Ok(ADDRESSES.get().unwrap().clone())));
        let failure = dial(&route).await.err().unwrap();
        assert_eq!((&*failure.cause, failure.permanent), ("the server closed the connection", false));
        assert!(dial(&route).await.is_ok());
        // One apart goes to the same server, though the name leads to the other one first.
        assert_eq!(route.name.last_good(), Some(good));
        assert!(route.dial_apart().await.is_ok());
    }

    #[tokio::test]
    async fn how_far_away_a_server_is_comes_without_the_look_up() {
        static ADDRESS: OnceLock<SocketAddr> = OnceLock::new();
        let (delay, look_up) = (Duration::from_millis(200), Duration::from_millis(500));
        ADDRESS.set(agreeable(delay).await).unwrap();
        let began = Instant::now();
        let route = route(HostResolver::new(|_, _| {
            std::thread::sleep(Duration::from_millis(500));
            Ok(vec![*ADDRESS.get().unwrap()])
        }));
        let made = dial(&route).await.ok().unwrap();
        assert!(made.round_trip >= delay && made.round_trip <= began.elapsed() - look_up, "{:?}", made.round_trip);
        assert_eq!(made.protocol, ProtocolVersion::RESP3);
    }
}
