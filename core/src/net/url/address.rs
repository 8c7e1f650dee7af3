//! The parsed form of a URL: where a server is, and how to log in to it.

use crate::error::mask::masked;
use crate::options::{ClientSettings, Pem};
use std::fmt;
use std::path::PathBuf;

/// A server's location and credentials. It has no `Debug` or `Display`; messages show only the location.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub location: Location,
    pub username: Option<String>,
    pub password: Option<String>,
    pub db: i64,
    /// False if the URL has `ssl_cert_reqs=none`.
    pub tls_verify: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Location {
    Tcp {
        host: String,
        port: u16,
        tls: bool,
    },
    Unix(PathBuf),
    /// A `memory://` server in this process, by name.
    Memory(String),
    /// The primary that these sentinels monitor under `name`.
    Sentinel {
        name: String,
        sentinels: Vec<Address>,
    },
    /// A Redis Cluster, by its seed nodes.
    Cluster(Vec<Address>),
    /// PostgreSQL, etcd, MySQL or ZooKeeper.
    Database(Box<DatabaseUrl>),
}

impl Location {
    /// Returns an ID for each server named here. Two locations that share an ID lead to the same server, with or without TLS.
    pub(crate) fn server_ids(&self) -> Vec<String> {
        let all = |addresses: &[Address]| addresses.iter().flat_map(|it| it.location.server_ids()).collect::<Vec<_>>();
        match self {
            Location::Tcp { host, port, .. } => vec![format!("tcp {host} {port}")],
            Location::Unix(path) => vec![format!("unix {}", path.display())],
            Location::Memory(name) => vec![format!("memory {name}")],
            Location::Sentinel { name, sentinels } => {
                all(sentinels).iter().map(|id| format!("{name:?} {id}")).collect()
            }
            Location::Cluster(nodes) => all(nodes),
            Location::Database(_) => vec![],
        }
    }

    /// The hosts that the URL names.
    pub(crate) fn hosts(&self) -> Vec<&Location> {
        match self {
            Location::Sentinel { sentinels: hosts, .. } | Location::Cluster(hosts) => {
                hosts.iter().map(|host| &host.location).collect()
            }
            host => vec![host],
        }
    }

    /// Returns the location of a cluster node that this server announces. An empty `host` means the server's own host.
    pub(crate) fn announced_node(&self, host: &str, port: u16) -> Location {
        let (own_host, tls) = match self {
            Location::Tcp { host, tls, .. } => (host.as_str(), *tls),
            // This only happens before any seed node has been reached.
            Location::Cluster(nodes) => return nodes[0].location.announced_node(host, port),
            _ => ("localhost", false),
        };
        Location::Tcp { host: if host.is_empty() { own_host } else { host }.to_owned(), port, tls }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Tcp { host, port, .. } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Location::Tcp { host, port, .. } => write!(f, "{host}:{port}"),
            Location::Memory(name) => write!(f, "memory://{name}"),
            Location::Unix(path) => f.write_str(&masked(&path.to_string_lossy())),
            Location::Sentinel { name, sentinels } => write!(f, "{} ({})", masked(name), join_locations(sentinels)),
            Location::Database(url) => write!(f, "{}://{}", url.kind.scheme(), join_locations(&url.nodes)),
            Location::Cluster(nodes) => f.write_str(&join_locations(nodes)),
        }
    }
}

fn join_locations(addresses: &[Address]) -> String {
    addresses.iter().map(|address| address.location.to_string()).collect::<Vec<_>>().join(", ")
}

impl Address {
    /// Creates an address without credentials.
    pub(super) fn new(location: Location) -> Address {
        Address { location, username: None, password: None, db: 0, tls_verify: true }
    }

    /// Whether connections to it use TLS.
    pub(crate) fn uses_tls(&self) -> bool {
        match &self.location {
            Location::Tcp { tls, .. } => *tls,
            Location::Unix(_) | Location::Memory(_) => false,
            Location::Sentinel { sentinels: servers, .. } | Location::Cluster(servers) => {
                servers.iter().any(Address::uses_tls)
            }
            Location::Database(url) => url.nodes.iter().any(Address::uses_tls),
        }
    }

    /// Whether both have the same user and password.
    pub(crate) fn has_same_login(&self, other: &Address) -> bool {
        self.username == other.username && self.password == other.password
    }

    /// The hint for a rejected login with `redis://NAME@host`, which many write when they mean a password.
    pub(crate) fn missing_password_hint(&self) -> Option<&'static str> {
        let is_missing = self.username.is_some() && self.password.as_ref().is_none_or(String::is_empty);
        is_missing.then_some("the URL has a user but no password: for a password alone, write redis://:PASSWORD@host")
    }
}

/// A backend other than Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DatabaseKind {
    PostgreSql,
    Etcd,
    MySql,
    ZooKeeper,
}

/// libpq's `sslmode`, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TlsMode {
    Disable,
    /// Plain text, or unverified TLS if the server demands TLS.
    Allow,
    /// Unverified TLS, or plain text if the server does not offer TLS.
    Prefer,
    /// Verified TLS. MySQL's auto-generated certificate, which names no host, is accepted if `ca_file` signed it.
    Require,
    /// Verified TLS without that exception.
    VerifyFull,
}

/// A parsed PostgreSQL, etcd, MySQL or ZooKeeper URL. It counts as one server, however many nodes it has.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct DatabaseUrl {
    pub kind: DatabaseKind,
    /// A node has a password of its own if it came from libpq's password file.
    pub nodes: Vec<Address>,
    /// On ZooKeeper, the chroot.
    pub database: String,
    pub tls: TlsMode,
    /// For each node, the name that its certificate must have. Empty unless `hostaddr` was given.
    pub server_names: Vec<String>,
    /// PostgreSQL's startup options.
    pub options: Option<String>,
    /// Whether the URL selects a schema other than `public`, which does not separate locks.
    pub has_own_schema: bool,
    /// Whether a login to MySQL without TLS may ask for the server's RSA key.
    pub may_request_key: bool,
    pub(super) ca_file: Option<String>,
    /// The client certificate and its key.
    pub(super) identity: Option<(String, String)>,
}

impl DatabaseKind {
    /// The URL scheme, which is also the name of the Cargo feature.
    pub(super) fn scheme(self) -> &'static str {
        match self {
            DatabaseKind::PostgreSql => "postgresql",
            DatabaseKind::Etcd => "etcd",
            DatabaseKind::MySql => "mysql",
            DatabaseKind::ZooKeeper => "zookeeper",
        }
    }
}

impl DatabaseUrl {
    /// Combines the URL's TLS settings with the client's. A certificate option wins over the URL's. It makes optional TLS required, and so
    /// does an explicit `tls_verify = true`.
    pub(crate) fn merge_certificates(&mut self, settings: &mut ClientSettings) {
        if self.tls == TlsMode::Disable {
            return;
        }
        if settings.ca_file.is_some() || settings.client_cert.is_some() || settings.tls_verify == Some(true) {
            self.tls = self.tls.max(TlsMode::Require);
        }
        if settings.ca_file.is_none() && self.tls >= TlsMode::Require {
            settings.ca_file = self.ca_file.clone().map(Pem);
        }
        if let (None, Some((certificate, key))) = (&settings.client_cert, self.identity.clone()) {
            (settings.client_cert, settings.client_key) = (Some(Pem(certificate)), Some(Pem(key)));
        }
    }
}
