//! The handle through which primitives reach their client. It outlives a fork, unlike the [`ClientState`] that it creates in each process.

use crate::backend::connect;
use crate::backend::registration::Registration;
use crate::backend::setup::Setup;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::lease::wakeups::Wakeups;
use crate::limits::{MAX_URL_BYTES, MAX_URLS, check_count};
use crate::net::credentials::CredentialCache;
use crate::net::endpoint::Endpoint;
#[cfg(feature = "_tls")]
use crate::net::tls::{Tls, TlsConfig};
use crate::net::url::{Address, Kind, Location, TlsMode};
use crate::options::{ClientOptions, ClientSettings};
use crate::quorum::context::{ClientContext, Slot, Stage, closed};
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::events;
use crate::runtime::interrupt::{Interrupts, Since};
use crate::runtime::rng::{Rng, SystemRng};
use crate::runtime::{self, PerProcess};
use crate::stats::Counters;
use std::collections::HashSet;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

#[derive(Clone)]
pub(crate) struct ClientHandle {
    inner: Arc<ClientInner>,
    /// Set if the handle is scoped to one request: whether that was interrupted.
    request: Option<Arc<AtomicBool>>,
}

struct ClientInner {
    config: Arc<Config>,
    shared: PerProcess<ClientState>,
    closed: AtomicBool,
}

/// What it takes to connect.
struct Config {
    addresses: Vec<Address>,
    settings: Arc<ClientSettings>,
    /// One for each address. `None` if it has no TLS.
    #[cfg(feature = "_tls")]
    tls: Vec<Option<Arc<TlsConfig>>>,
    warned_of_unverified_tls: AtomicBool,
}

impl ClientHandle {
    pub(crate) fn new(urls: Vec<String>, options: ClientOptions) -> Result<ClientHandle> {
        let mut settings = options.resolve()?;
        if urls.is_empty() {
            return Err(Error::invalid("urls", "[]", "at least one server is needed"));
        }
        check_count("urls", urls.len(), MAX_URLS)?;
        if let Some(i) = urls.iter().position(|url| url.len() > MAX_URL_BYTES) {
            return Err(Error::invalid(&format!("urls[{i}]"), "(not shown)", "must be at most 64 KiB"));
        }
        let mut addresses = Address::parse_all(&urls, &settings)?;
        settings.one_url = addresses.len() == 1;
        check_store(&addresses, &settings)?;
        if let Location::Store(url) = &mut addresses[0].place {
            url.merge_certificates(&mut settings);
        }
        let mut seen = HashSet::new();
        for Address { place, .. } in &addresses {
            let servers = place.servers();
            if servers.iter().any(|server| seen.contains(server)) {
                return Err(Error::invalid("urls", place, "is given twice; a quorum needs independent servers"));
            }
            seen.extend(servers);
        }
        if addresses.len() > 1 && settings.confirm_replicas > 0 {
            let why = "cannot be used with a quorum, whose servers have no replicas";
            return Err(Error::invalid("confirm_replicas", settings.confirm_replicas, why));
        }
        #[cfg(feature = "_tls")]
        let tls = tls_configs(&addresses, &settings)?;
        Ok(ClientHandle {
            inner: Arc::new(ClientInner {
                config: Arc::new(Config {
                    addresses,
                    settings: Arc::new(settings),
                    #[cfg(feature = "_tls")]
                    tls,
                    warned_of_unverified_tls: AtomicBool::new(false),
                }),
                shared: PerProcess::new(),
                closed: AtomicBool::new(false),
            }),
            request: None,
        })
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.inner.config.addresses.iter().map(|a| a.place.to_string()).collect()
    }

    pub(crate) fn closed(&self) -> bool {
        self.inner.closed.load(Ordering::Acquire)
    }

    pub(crate) fn for_request(&self) -> ClientHandle {
        let mut request = self.clone();
        request.request = Some(Arc::default());
        request
    }

    pub(crate) fn interrupt(&self) {
        if let Some(over) = &self.request {
            over.store(true, Ordering::Release);
        }
        if let Some(shared) = self.used() {
            match self.request {
                Some(_) => shared.interrupts.raise(),
                None => shared.interrupts.all(),
            }
        }
    }

    /// Which request it is for; 0 for none.
    pub(crate) fn request_number(&self) -> usize {
        self.request.as_ref().map_or(0, |request| Arc::as_ptr(request) as usize)
    }

    /// For a call that begins now.
    pub(crate) fn since(&self, shared: &ClientState) -> Since {
        shared.interrupts.since(self.request.clone())
    }

    /// Runs `work` on the runtime, and names in an error what it is about.
    pub(crate) async fn run<T, F>(&self, name: &str, work: impl FnOnce(Arc<ClientState>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let shared = self.shared().map_err(|e| e.with_name(name))?.clone();
        runtime::run(Box::pin(work(shared))).await.map_err(|e| e.with_name(name))
    }

    /// How many servers it has.
    pub(crate) fn servers(&self) -> usize {
        self.inner.config.addresses.len()
    }

    /// Refuses `what` unless its locks are on Redis.
    pub(crate) fn needs_redis(&self, what: &str) -> Result<()> {
        match &self.inner.config.addresses[0].place {
            store @ Location::Store(_) => Err(not_on(store, what, "Redis")),
            _ => Ok(()),
        }
    }

    /// Refuses `what` where only one can hold a name.
    pub(crate) fn needs_sharing(&self, what: &str) -> Result<()> {
        match &self.inner.config.addresses[0].place {
            store @ Location::Store(url) if url.kind == Kind::MySql => {
                Err(not_on(store, what, "Redis, PostgreSQL or etcd"))
            }
            _ => Ok(()),
        }
    }

    /// Whether both are clones of one.
    pub(crate) fn is(&self, other: &ClientHandle) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Refuses new calls; gives what there is to close in this process.
    pub(crate) fn shut(&self) -> Option<Arc<ClientState>> {
        self.inner.closed.store(true, Ordering::Release);
        self.used().cloned()
    }

    /// This process's state, if there is one.
    pub(crate) fn used(&self) -> Option<&Arc<ClientState>> {
        self.inner.shared.get()
    }

    pub(crate) fn settings(&self) -> &ClientSettings {
        &self.inner.config.settings
    }

    /// This process's state, made now if need be.
    pub(crate) fn shared(&self) -> Result<&Arc<ClientState>> {
        if self.closed() {
            return self.used().filter(|shared| !shared.is_closed()).ok_or_else(closed);
        }
        self.inner.shared.get_or_init(|| {
            let shared = self.inner.config.connect()?;
            // In a dying process its locks are refused anyway, and an error must not get ahead of the signal.
            if !shared.process.register(shared.clone()) && !shared.process.is_dying() {
                return Err(Error::new(ErrorKind::Closed, "the interpreter is shutting down"));
            }
            Ok(shared)
        })
    }

    /// The same, for what has nothing to do with locks.
    pub(crate) fn base(&self) -> Result<Open> {
        self.shared().cloned().map(Open)
    }
}

/// Whether the certificate of the server at `address` is verified. The option wins over the URL.
fn verifies_tls(address: &Address, settings: &ClientSettings) -> bool {
    settings.tls_verify.unwrap_or(address.tls_verify)
}

/// Returns each address's TLS configuration. They are shared, because loading the system's CAs is slow.
#[cfg(feature = "_tls")]
fn tls_configs(addresses: &[Address], settings: &ClientSettings) -> Result<Vec<Option<Arc<TlsConfig>>>> {
    let mut shared = [None, None];
    let config = |address: &Address| {
        let verifies = verifies_tls(address, settings);
        let config = &mut shared[usize::from(verifies)];
        if address.tls() && config.is_none() {
            *config =
                Some(runtime::on_large_stack(|| TlsConfig::new(settings, &address.place, verifies).map(Arc::new))?);
        }
        Ok(config.clone().filter(|_| address.tls()))
    };
    addresses.iter().map(config).collect()
}

/// Refuses what does not go with a store.
fn check_store(addresses: &[Address], settings: &ClientSettings) -> Result<()> {
    let Some(store) = addresses.iter().find(|address| matches!(address.place, Location::Store(_))) else {
        return Ok(());
    };
    if addresses.len() > 1 {
        return Err(Error::invalid(
            "urls",
            &store.place,
            "only Redis servers can form a quorum; list the hosts of other backends in one URL",
        ));
    }
    if !store.tls() && (settings.ca_file.is_some() || settings.client_cert.is_some()) {
        return Err(Error::invalid(
            "url",
            &store.place,
            "does not use TLS, but certificates are configured: write ?sslmode=require, or etcds://",
        ));
    }
    if let Location::Store(url) = &store.place {
        if url.tls == TlsMode::VerifyFull && settings.tls_verify == Some(false) {
            let why = "contradicts the URL, which asks for full verification: use sslmode=require";
            return Err(Error::invalid("tls_verify", false, why));
        }
        if url.kind == Kind::Etcd && settings.password.is_some() && store.username.is_none() {
            return Err(Error::invalid("password", "(not shown)", "needs a username on etcd"));
        }
    }
    let given = [
        ("exact_keys", settings.exact_keys),
        ("confirm_replicas", settings.confirm_replicas > 0),
        ("restart_guard", settings.restart_guard == Some(true)),
    ];
    given.iter().find(|(_, given)| *given).map_or(Ok(()), |(option, _)| Err(not_on(&store.place, option, "Redis")))
}

fn not_on(store: &Location, what: &str, needs: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("{what} needs {needs}, but this client uses {store}"))
}

impl fmt::Debug for ClientHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("servers", &self.addresses()).field("closed", &self.closed()).finish()
    }
}

impl Config {
    /// Logs at the first use, when the program has set up its logging.
    fn warn_of_unverified_tls(&self) {
        let unverified =
            self.addresses.iter().filter(|address| address.tls() && !verifies_tls(address, &self.settings));
        let server = unverified.map(|address| address.place.to_string()).collect::<Vec<_>>().join(", ");
        if !server.is_empty() && !self.warned_of_unverified_tls.swap(true, Ordering::Relaxed) {
            events::warn!(%server, "TLS certificate verification is off: anybody on the network path can impersonate the server");
        }
    }

    fn connect(self: &Arc<Self>) -> Result<Arc<ClientState>> {
        let process = runtime::process()?;
        let uuid = SystemRng.uuid();
        let registration = Arc::new(Registration::new(&self.settings, &uuid, SystemClock.wall_us()));
        let wakeups = Arc::new(Wakeups::default());
        let credentials = self.settings.provider.clone().map(|provider| CredentialCache::new(provider, process));
        self.warn_of_unverified_tls();
        let endpoints = (0..self.addresses.len()).map(|i| Endpoint {
            address: self.addresses[i].clone(),
            process,
            credentials: credentials.clone().filter(|_| !matches!(self.addresses[i].place, Location::Memory(_))),
            #[cfg(feature = "_tls")]
            tls: self.tls[i].clone().map(|config| Tls::new(config, process)),
        });
        let channel = format!("{}wake:{}", self.settings.prefix, uuid.simple());
        let setup = Setup { settings: self.settings.clone(), registration, observer: wakeups.clone(), channel };
        let base = ClientContext {
            settings: self.settings.clone(),
            links: connect::backends(endpoints.collect(), &setup),
            clock: Arc::new(SystemClock),
            rng: Arc::new(SystemRng),
            counters: Counters::default(),
            uuid,
            process,
            interrupts: Arc::new(Interrupts::new()?),
            stage: watch::Sender::new(Stage::Open),
            rate_limit_state: Slot::default(),
            atomic_state: Slot::default(),
        };
        let config = self.clone();
        let shared = ClientState::new(base, wakeups, Box::new(move || config.connect()));
        shared.interrupts.listen(process.handle());
        Ok(shared)
    }
}

/// A client in this process, for what has nothing to do with its locks.
#[derive(Clone)]
pub(crate) struct Open(Arc<ClientState>);

impl Deref for Open {
    type Target = ClientContext;

    fn deref(&self) -> &ClientContext {
        &self.0
    }
}
