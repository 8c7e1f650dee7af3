//! Validates a client's URLs and options, and creates its backends from them.

use super::closing::left_locks::{ExitRelease, LeftLocks};
use super::{client_state::ClientState, observer::ClientObserver};
use crate::backend::{capability::Capability, connect, registration::Registration, setup::Setup};
use crate::error::{Error, Result};
use crate::limits::{MAX_URL_BYTES, MAX_URLS, check_count};
#[cfg(feature = "_tls")]
use crate::net::tls::{TlsConfig, TlsReloader};
use crate::net::url::{Address, DatabaseKind, Location, TlsMode};
use crate::net::{credentials::CredentialCache, endpoint::Endpoint};
use crate::options::{ClientOptions, ClientSettings};
use crate::quorum::context::{ClientContext, Slot, Stage};
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::interrupt::Interrupts;
use crate::runtime::rng::{Rng, SystemRng};
use crate::runtime::{self, ShutdownCause, events};
use crate::stats::Counters;
use futures_util::future::{BoxFuture, join_all};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{collections::HashSet, sync::Arc};

pub(super) struct ClientConfig {
    pub addresses: Vec<Address>,
    pub settings: Arc<ClientSettings>,
    /// One for each address, or `None` if it does not use TLS.
    #[cfg(feature = "_tls")]
    tls: Vec<Option<Arc<TlsConfig>>>,
    warned_of_unverified_tls: AtomicBool,
}

impl ClientConfig {
    pub(super) fn new(urls: &[String], options: ClientOptions) -> Result<ClientConfig> {
        let mut settings = options.resolve_for(urls.len())?;
        if urls.is_empty() {
            return Err(Error::invalid("urls", "[]", "at least one server is needed"));
        }
        check_count("urls", urls.len(), MAX_URLS)?;
        if let Some(i) = urls.iter().position(|url| url.len() > MAX_URL_BYTES) {
            return Err(Error::invalid(&format!("urls[{i}]"), "(not shown)", "must be at most 64 KiB"));
        }
        let mut addresses = Address::parse_all(urls, &settings)?;
        settings.one_url = addresses.len() == 1;
        check_database(&addresses, &settings)?;
        if let Location::Database(url) = &mut addresses[0].location {
            url.merge_certificates(&mut settings);
        }
        let mut seen = HashSet::new();
        for location in addresses.iter().map(|address| &address.location) {
            let servers = location.server_ids();
            if servers.iter().any(|server| seen.contains(server)) {
                return Err(Error::invalid("urls", location, "is given twice; a quorum needs independent servers"));
            }
            seen.extend(servers);
        }
        if let Some(count @ 1..) = settings.confirm_replicas.filter(|_| addresses.len() > 1) {
            let reason = "cannot be used with a quorum, whose servers have no replicas";
            return Err(Error::invalid("confirm_replicas", count, reason));
        }
        Ok(ClientConfig {
            #[cfg(feature = "_tls")]
            tls: tls_configs(&addresses, &settings)?,
            addresses,
            settings: Arc::new(settings),
            warned_of_unverified_tls: AtomicBool::new(false),
        })
    }

    /// Creates a client instance in this process, with its own UUID and backends.
    pub(super) fn connect(self: &Arc<Self>) -> Result<Arc<ClientState>> {
        let process = runtime::process()?;
        let uuid = SystemRng.uuid();
        let registration = Arc::new(Registration::new(&self.settings, &uuid, SystemClock.wall_us()));
        let observer = Arc::new(ClientObserver::default());
        let credentials = self.settings.provider.clone().map(|provider| CredentialCache::new(provider, process));
        self.warn_of_unverified_tls();
        let endpoints = (0..self.addresses.len()).map(|i| Endpoint {
            address: self.addresses[i].clone(),
            process,
            risks: Arc::default(),
            credentials: credentials.clone().filter(|_| !matches!(self.addresses[i].location, Location::Memory(_))),
            #[cfg(feature = "_tls")]
            tls: self.tls[i].clone().map(|config| TlsReloader::new(config, process)),
        });
        let channel = format!("{}wake:{}", self.settings.prefix, uuid.simple());
        let setup = Setup { settings: self.settings.clone(), registration, observer: observer.clone(), channel };
        let context = ClientContext {
            settings: self.settings.clone(),
            backends: connect::backends(endpoints.collect(), &setup),
            clock: Arc::new(SystemClock),
            rng: Arc::new(SystemRng),
            counters: Counters::default(),
            uuid,
            process,
            interrupts: Arc::new(Interrupts::new()?),
            stage: (Stage::Open as usize).into(),
            rate_limit_state: Slot::default(),
            job_state: Slot::default(),
            schedule_state: Slot::default(),
            wanted_state: Slot::default(),
            flight_state: Slot::default(),
            atomic_state: Slot::default(),
            warned_of_retries_at: Default::default(),
            warned_of_kept_lock: Default::default(),
        };
        let config = self.clone();
        let left_locks =
            LeftLocks::new(Box::new(move |releases, cause| config.clone().reconnect_and_send(releases, cause)));
        let client = Arc::new(ClientState::new(context, left_locks));
        let _ = observer.0.set(Arc::downgrade(&client));
        client.interrupts.spawn_forwarder(process.handle());
        Ok(client)
    }

    /// Releases the left locks of a client whose connections are gone.
    fn reconnect_and_send(self: Arc<Self>, releases: Vec<ExitRelease>, cause: ShutdownCause) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Ok(client) = self.connect() else { return };
            join_all(releases.into_iter().map(|release| release.send(&client, cause))).await;
            client.close_at_exit().await;
        })
    }

    /// This runs at first use rather than at construction, because the program has set up its logging by then.
    fn warn_of_unverified_tls(&self) {
        let unverified = self.addresses.iter().filter(|it| it.uses_tls() && !verifies_tls(it, &self.settings));
        let server = unverified.map(|address| address.location.to_string()).collect::<Vec<_>>().join(", ");
        if !server.is_empty() && !self.warned_of_unverified_tls.swap(true, Ordering::Relaxed) {
            events::warn!(%server, "TLS certificate verification is off: anybody on the network path can impersonate the server");
        }
    }
}

/// Whether the certificate of the server at `address` is verified. The option wins over the URL.
fn verifies_tls(address: &Address, settings: &ClientSettings) -> bool {
    settings.tls_verify.unwrap_or(address.tls_verify)
}

/// Returns each address's TLS configuration. They are shared, because loading the system's CAs is slow.
#[cfg(feature = "_tls")]
fn tls_configs(addresses: &[Address], settings: &ClientSettings) -> Result<Vec<Option<Arc<TlsConfig>>>> {
    let mut cache = [None, None];
    let config = |address: &Address| {
        let verifies = verifies_tls(address, settings);
        let config = &mut cache[usize::from(verifies)];
        if address.uses_tls() && config.is_none() {
            let load = || TlsConfig::new(settings, &address.location, verifies).map(Arc::new);
            *config = Some(runtime::on_large_stack(load)?);
        }
        Ok(config.clone().filter(|_| address.uses_tls()))
    };
    addresses.iter().map(config).collect()
}

/// Rejects the URLs and options that cannot be combined with a backend other than Redis.
fn check_database(addresses: &[Address], settings: &ClientSettings) -> Result<()> {
    let database = addresses.iter().find_map(|address| match &address.location {
        Location::Database(url) => Some((address, &address.location, url)),
        _ => None,
    });
    let Some((address, location, url)) = database else { return Ok(()) };
    if addresses.len() > 1 {
        let reason = "only Redis servers can form a quorum; list the hosts of other backends in one URL";
        return Err(Error::invalid("urls", location, reason));
    }
    if !address.uses_tls() && (settings.ca_file.is_some() || settings.client_cert.is_some()) {
        let reason =
            "does not use TLS, but certificates are configured: write ?sslmode=require, etcds:// or zookeepers://";
        return Err(Error::invalid("url", location, reason));
    }
    let uses_network = url.nodes.iter().any(|node| matches!(node.location, Location::Tcp { .. }));
    if settings.tls_verify == Some(true) && uses_network && !address.uses_tls() {
        let reason = "has no certificate to verify, because the URL or PGSSLMODE turns TLS off: write ?sslmode=require, \
            etcds:// or zookeepers://, or remove this option";
        return Err(Error::invalid("tls_verify", true, reason));
    }
    if url.has_own_schema && !settings.has_own_prefix {
        let reason = "selects a schema, but all schemas share their locks and job results: set prefix (--key-prefix) to \"lock:\" to \
            share them, or to a value of its own for each deployment";
        return Err(Error::invalid("url", location, reason));
    }
    if url.tls == TlsMode::VerifyFull && settings.tls_verify == Some(false) {
        let reason = "contradicts the URL, which asks for full verification: use sslmode=require";
        return Err(Error::invalid("tls_verify", false, reason));
    }
    if url.kind == DatabaseKind::Etcd && settings.password.is_some() && address.username.is_none() {
        return Err(Error::invalid("password", "(not shown)", "needs a username on etcd"));
    }
    if url.kind == DatabaseKind::ZooKeeper {
        // A digest login needs both. A provider may return them later.
        match (&address.username, &address.password) {
            _ if settings.provider.is_some() => {}
            (None, Some(_)) => return Err(Error::invalid("password", "(not shown)", "needs a username on ZooKeeper")),
            (Some(_), None) => return Err(Error::invalid("username", "(not shown)", "needs a password on ZooKeeper")),
            _ => {}
        }
    }
    let options = [
        ("exact_keys", settings.exact_keys, Capability::ExactKeys),
        ("confirm_replicas", settings.confirm_replicas > Some(0), Capability::ConfirmReplicas),
        ("restart_guard", settings.restart_guard == Some(true), Capability::RestartGuard),
    ];
    let mut in_use = options.into_iter().filter(|(_, is_set, _)| *is_set);
    in_use.try_for_each(|(option, _, capability)| connect::require(location, capability, option))
}
