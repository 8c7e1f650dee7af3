//! Where a server is and how to enter it: a checked URL.
//!
//! A URL holds a password, and one that cannot be read may hold it anywhere. So no message repeats any of it.

mod database;
mod dialects;

pub(crate) use database::{Kind, StoreUrl, TlsMode};

use crate::error::{Error, Result};
use crate::options::{ClientSettings, MAX_NAME_BYTES};
use crate::runtime::sys::UNIX_SOCKETS;
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use std::fmt;
use std::path::PathBuf;
use url::Url;

/// One server's endpoint and credentials. Shown without user and password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub place: Location,
    pub username: Option<String>,
    pub password: Option<String>,
    pub db: i64,
    /// False if the URL has `ssl_cert_reqs=none`.
    pub tls_verify: bool,
}

/// What the client's options add to a URL while it is parsed.
#[derive(Clone, Copy, Default)]
struct Overrides<'a> {
    username: Option<&'a str>,
    /// A provider may return the user later.
    has_provider: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Location {
    Tcp {
        host: String,
        port: u16,
        tls: bool,
    },
    Unix(PathBuf),
    /// In this process, by its name.
    Memory(String),
    /// Wherever the primary is that these sentinels know by this name.
    Primary {
        name: String,
        sentinels: Vec<Address>,
    },
    /// The cluster that has these nodes.
    Nodes(Vec<Address>),
    /// PostgreSQL, etcd or MySQL.
    Store(Box<StoreUrl>),
}

impl Location {
    /// An identifier for each server that this names. Two places lead to one server, with TLS or without, if they share one.
    pub(crate) fn servers(&self) -> Vec<String> {
        let all = |addresses: &[Address]| addresses.iter().flat_map(|one| one.place.servers()).collect::<Vec<_>>();
        match self {
            Location::Tcp { host, port, .. } => vec![format!("tcp {host} {port}")],
            Location::Unix(path) => vec![format!("unix {}", path.display())],
            Location::Memory(name) => vec![format!("memory {name}")],
            Location::Primary { name, sentinels } => {
                all(sentinels).iter().map(|one| format!("{name:?} {one}")).collect()
            }
            Location::Nodes(nodes) => all(nodes),
            Location::Store(_) => vec![],
        }
    }
}

impl Location {
    /// The hosts that the URL names.
    pub(crate) fn hosts(&self) -> Vec<&Location> {
        match self {
            Location::Primary { sentinels: hosts, .. } | Location::Nodes(hosts) => {
                hosts.iter().map(|host| &host.place).collect()
            }
            host => vec![host],
        }
    }

    /// Where a node of a cluster is, as the server here names it: without a host it is its own.
    pub(crate) fn named(&self, host: &str, port: u16) -> Location {
        let (own, tls) = match self {
            Location::Tcp { host, tls, .. } => (host.as_str(), *tls),
            // Only before any of them was reached.
            Location::Nodes(nodes) => return nodes[0].place.named(host, port),
            Location::Unix(_) | Location::Memory(_) | Location::Primary { .. } | Location::Store(_) => {
                ("localhost", false)
            }
        };
        Location::Tcp { host: if host.is_empty() { own } else { host }.to_owned(), port, tls }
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
            Location::Unix(path) => write!(f, "{}", path.display()),
            Location::Primary { name, sentinels } => write!(f, "{name} ({})", shown(sentinels)),
            Location::Store(store) => write!(f, "{}://{}", store.kind.scheme(), shown(&store.nodes)),
            Location::Nodes(nodes) => f.write_str(&shown(nodes)),
        }
    }
}

fn shown(addresses: &[Address]) -> String {
    addresses.iter().map(|address| address.place.to_string()).collect::<Vec<_>>().join(", ")
}

/// Why a text is no address, without any of it.
type Why = Cow<'static, str>;

const UNESCAPED: &str = "has an unescaped /, ? or # in its user or password: write %2F for /, %3F for ?, %23 for # and %25 for %, or use the option password";
const NO_SCHEME: &str =
    "is not a URL: it must begin with redis://, rediss:// (TLS), postgresql://, mysql:// or etcd://";
const NO_PATH: &str = "must have an absolute path: unix:///path/to/socket";
const NO_UNIX: &str = "names a Unix socket, which is not supported on this system: write redis://host:port";
const SENTINELS: &str = "must name the sentinels and their primary in one URL: write redis+sentinel://s1,s2/NAME";
const NOT_UTF8: &str = "has an invalid percent-encoding in its user or password: write %25 for %";

impl Address {
    /// An address without credentials.
    fn at(place: Location) -> Address {
        Address { place, username: None, password: None, db: 0, tls_verify: true }
    }

    /// Whether it is reached through TLS.
    pub(crate) fn tls(&self) -> bool {
        match &self.place {
            Location::Tcp { tls, .. } => *tls,
            Location::Unix(_) | Location::Memory(_) => false,
            Location::Primary { sentinels: servers, .. } | Location::Nodes(servers) => servers.iter().any(Address::tls),
            Location::Store(store) => store.nodes.iter().any(Address::tls),
        }
    }

    /// Reads `redis://[user][:password@]host[:port][/db]`, with `rediss`, `valkey`, `valkeys`, `redis+cluster` likewise; several hosts, with
    /// commas between them, are nodes of one cluster;
    /// `redis+sentinel://[user][:password@]sentinel[:port],…/primary[/db]`, and `unix://[user][:password@]/path[?db=N]`;
    /// with the query parameters that other libraries have, as far as they mean something here, or nothing.
    ///
    /// # Errors
    /// Invalid, without any part of the text.
    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Result<Address> {
        Address::named("url", text, Overrides::default())
    }

    /// Parses a client's URLs, and applies its `username` and `password`. An error says which URL is invalid.
    pub(crate) fn parse_all(urls: &[String], settings: &ClientSettings) -> Result<Vec<Address>> {
        let [username, password] = [&settings.username, &settings.password].map(|given| given.as_ref().map(|s| &*s.0));
        let overrides = Overrides { username, has_provider: settings.provider.is_some() };
        let parse = |(i, url): (usize, &String)| {
            let parameter = if urls.len() == 1 { "url".to_owned() } else { format!("urls[{i}]") };
            let mut address = Address::named(&parameter, url, overrides)?;
            address.override_login(username, password);
            Ok(address)
        };
        urls.iter().enumerate().map(parse).collect()
    }

    fn named(parameter: &str, text: &str, overrides: Overrides<'_>) -> Result<Address> {
        read(text, overrides).map_err(|why| Error::invalid(parameter, "(not shown)", why))
    }

    /// Replaces the user or password. Sentinels that have credentials of their own keep them.
    fn override_login(&mut self, username: Option<&str>, password: Option<&str>) {
        match &mut self.place {
            // Tests replace only the URL, and this server has no users.
            Location::Memory(_) => return,
            Location::Primary { sentinels: hosts, .. } | Location::Nodes(hosts) => hosts
                .iter_mut()
                .filter(|host| host.username == self.username && host.password == self.password)
                .for_each(|host| host.override_login(username, password)),
            _ => {}
        }
        self.username = username.map(str::to_owned).or(self.username.take());
        self.password = password.map(str::to_owned).or(self.password.take());
    }

    /// Whether both have the same user and password.
    pub(crate) fn has_login_of(&self, other: &Address) -> bool {
        self.username == other.username && self.password == other.password
    }

    /// The hint for a rejected login with `redis://NAME@host`, which many write when they mean a password.
    pub(crate) fn lacks_password(&self) -> Option<&'static str> {
        let lacks = self.username.is_some() && self.password.as_ref().is_none_or(String::is_empty);
        lacks.then_some("the URL has a user but no password: for a password alone, write redis://:PASSWORD@host")
    }
}

fn read(text: &str, overrides: Overrides<'_>) -> Result<Address, Why> {
    // Env files of Docker keep the quotes.
    let typed = text.trim();
    let text = typed.trim_matches(['"', '\'']).trim();
    // A libpq string may end in a quote of its own.
    let unquoted = ['"', '\''].iter().find_map(|quote| typed.strip_prefix(*quote)?.strip_suffix(*quote));
    if let Some(address) = database::read_dsn(unquoted.unwrap_or(typed).trim(), overrides) {
        return address;
    }
    if text.is_empty() {
        return Err("is empty; expected a URL such as redis://host:6379/0".into());
    }
    if let Some(url) = dialects::connection_string(text) {
        return Err(format!("is a connection string, not a URL: write {url}").into());
    }
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
        None => match text.strip_prefix("unix:/") {
            Some(_) => ("unix".to_owned(), &text["unix:".len()..]),
            None => return Err(NO_SCHEME.into()),
        },
    };
    let several = dialects::are_several(rest);
    let scheme = scheme.strip_suffix("cluster").and_then(|scheme| scheme.strip_suffix(['+', '-'])).unwrap_or(&scheme);
    let (scheme, sentinels) = match scheme.strip_suffix("sentinel").and_then(|scheme| scheme.strip_suffix(['+', '-'])) {
        Some(scheme) => (scheme, true),
        None => (scheme, false),
    };
    if scheme == "sentinel" || (sentinels && several) {
        return Err(SENTINELS.into());
    }
    if several {
        return Err("contains several URLs: pass them as a list".into());
    }
    if let Some(kind) = Kind::of(scheme) {
        return database::read(kind, rest, scheme == "etcds", overrides);
    }
    match scheme {
        "redis" | "valkey" => tcp(rest, false, sentinels),
        "rediss" | "valkeys" if cfg!(feature = "_tls") => tcp(rest, true, sentinels),
        "rediss" | "valkeys" => Err("needs TLS, which is not enabled in this build".into()),
        "unix" | "redis+unix" | "valkey+unix" | "redis+socket" | "redis-socket" | "socket" if !sentinels => {
            if UNIX_SOCKETS {
                unix(rest)
            } else {
                Err(NO_UNIX.into())
            }
        }
        "memory" if cfg!(feature = "memory") => Ok(Address::at(Location::Memory(memory_name(rest)?))),
        "memory" => Err("needs the crate feature `memory`, which is not enabled in this build".into()),
        other => Err(dialects::scheme(other).into()),
    }
}

/// `sentinels`: the hosts are some, even if no parameter says so.
fn tcp(rest: &str, tls: bool, sentinels: bool) -> Result<Address, Why> {
    let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    let (path, query) = rest[authority.len()..].split_once('?').unwrap_or((&rest[authority.len()..], ""));
    let query = dialects::query(query, tls);
    // Behind the host an @ has a meaning only in a parameter's value. Otherwise what was taken for the host is a part of
    // the credentials, and they would go to whoever has that name.
    if path.contains('@') || (rest[authority.len()..].contains('@') && query.is_err()) {
        return Err(UNESCAPED.into());
    }
    let query = query?;
    if (query.password.is_some() || query.sentinel_password.is_some()) && rest.contains('#') {
        return Err(UNESCAPED.into());
    }
    let path = path.split('#').next().unwrap_or_default().trim_matches('/');
    if sentinels || query.primary.is_some() {
        // Lettuce has the name behind the #.
        let fragment = rest.split_once('#').and_then(|(_, text)| text.split('?').next());
        return primary(authority, path, fragment, query, tls);
    }
    let query = query.of_no_sentinels()?;
    let mut nodes = servers(authority, &query.nodes, 6379, tls)?;
    let db = database(query.db.or(some(path.to_owned())).as_deref())?;
    if nodes.len() > 1 && db != 0 {
        return Err(format!(
            "selects database {db}, but several hosts mean a cluster, and a cluster has only database 0"
        )
        .into());
    }
    let username = query.username.or(nodes[0].username.clone());
    let password = query.password.or(nodes[0].password.clone());
    for node in &mut nodes {
        (node.username, node.password) = (username.clone(), password.clone());
    }
    let place = if let [server] = &nodes[..] { server.place.clone() } else { Location::Nodes(nodes) };
    Ok(Address { place, username, password, db, tls_verify: !query.skips_verification })
}

/// The primary that sentinels know by the name in the query, behind the # or in the path.
fn primary(
    authority: &str,
    path: &str,
    fragment: Option<&str>,
    query: dialects::Query,
    tls: bool,
) -> Result<Address, Why> {
    let (name, db) = match (query.primary, fragment.filter(|name| !name.is_empty())) {
        (Some(name), _) => (name, path),
        (None, Some(name)) => (decode(name)?, path),
        (None, None) => {
            let (name, db) = path.split_once('/').unwrap_or((path, ""));
            (decode(name)?, db)
        }
    };
    // A lone number is the database.
    if name.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(SENTINELS.into());
    }
    let mut sentinels = servers(authority, &query.nodes, 26379, tls)?;
    let username = query.username.or(sentinels[0].username.clone());
    let password = query.password.or(sentinels[0].password.clone());
    let of_sentinels = match (query.sentinel_username, query.sentinel_password) {
        (None, None) if !authority.contains('@') => (username.clone(), password.clone()),
        // In go-redis what stands before the @ is theirs, if the query has a user and password, too.
        (None, None) => (sentinels[0].username.clone(), sentinels[0].password.clone()),
        given => given,
    };
    for sentinel in &mut sentinels {
        (sentinel.username, sentinel.password) = of_sentinels.clone();
    }
    let place = Location::Primary { name, sentinels };
    let db = database(query.db.or(some(db.to_owned())).as_deref())?;
    Ok(Address { place, username, password, db, tls_verify: !query.skips_verification })
}

/// Reads `[user][:password@]host[:port],host[:port]…`, and `others` without user and password.
fn servers(authority: &str, others: &[String], port: u16, tls: bool) -> Result<Vec<Address>, Why> {
    let (credentials, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    let hosts: Vec<_> = hosts.split(',').chain(others.iter().map(String::as_str)).map(str::trim).collect();
    if hosts.iter().skip(1).any(|host| !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_digit())) {
        return Err("has a port without a host: write host:port for each host".into());
    }
    hosts.into_iter().map(|host| server(&format!("{credentials}{host}"), port, tls)).collect()
}

/// Reads `[user][:password@]host[:port]`.
fn server(authority: &str, port: u16, tls: bool) -> Result<Address, Why> {
    // The scheme makes no difference to how it is read.
    let url = Url::parse(&format!("redis://{authority}"));
    let url = url.map_err(|e| format!("is not a URL such as redis://host:6379/0: {e}"))?;
    let Some(host) = url.host_str().filter(|host| !host.is_empty()) else {
        return Err("has no host".into());
    };
    if url.port() == Some(0) {
        return Err("has port 0".into());
    }
    let host = host.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
    Ok(Address {
        username: some(decode(url.username())?),
        password: url.password().map(decode).transpose()?,
        ..Address::at(Location::Tcp { host, port: url.port().unwrap_or(port), tls })
    })
}

fn unix(rest: &str) -> Result<Address, Why> {
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let Some(slash) = path.find('/').filter(|at| *at == 0 || path[..*at].ends_with('@')) else {
        return Err(NO_PATH.into());
    };
    let credentials = path[..slash].trim_end_matches('@');
    let (username, password) =
        credentials.split_once(':').map_or((credentials, None), |(user, rest)| (user, Some(rest)));
    let path = decode(&path[slash..])?;
    if path == "/" {
        return Err(NO_PATH.into());
    }
    let query = dialects::query(query, false)?.of_no_sentinels()?;
    if !query.nodes.is_empty() {
        return Err("names a Unix socket, so it cannot list other hosts with the parameter addr".into());
    }
    Ok(Address {
        username: query.username.or(some(decode(username)?)),
        password: query.password.or(password.map(decode).transpose()?),
        db: database(query.db.as_deref())?,
        ..Address::at(Location::Unix(path.into()))
    })
}

/// The name of a server in memory. As with a host, case does not count.
pub(crate) fn memory_name(text: &str) -> Result<String, Why> {
    let name = text.trim().trim_end_matches('/');
    if name.len() > MAX_NAME_BYTES || !name.chars().all(|c| c.is_alphanumeric() || "-_./".contains(c)) {
        return Err("must be memory://NAME, where NAME has at most 1024 letters, digits and -_./".into());
    }
    Ok(name.to_ascii_lowercase())
}

fn database(db: Option<&str>) -> Result<i64, Why> {
    match db.map(str::parse) {
        None => Ok(0),
        Some(Ok(number)) if number >= 0 => Ok(number),
        Some(_) => Err("has an invalid database: it must be a number, 0 or more".into()),
    }
}

/// The text without its escapes.
fn decode(text: &str) -> Result<String, Why> {
    Ok(percent_decode_str(text).decode_utf8().map_err(|_| NOT_UTF8)?.into_owned())
}

fn some(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    fn parse(text: &str) -> Address {
        Address::parse(text).unwrap_or_else(|e| panic!("{text}: {e}"))
    }

    /// The message for a URL that is refused, which holds none of its secret.
    fn refused(text: &str) -> String {
        let e = Address::parse(text).err().unwrap_or_else(|| panic!("{text} was taken"));
        assert_eq!(e.kind(), ErrorKind::Invalid);
        let shown = format!("{e} {e:?}").to_lowercase();
        assert!(!shown.contains("gehe") && !shown.contains("heim"), "{e}");
        e.message().to_owned()
    }

    #[test]
    fn urls_of_every_scheme() {
        let a = parse("redis://user:p%40ss@example.org:7000/5");
        assert_eq!(a.place.to_string(), "example.org:7000");
        assert_eq!((a.username.as_deref(), a.password.as_deref(), a.db), (Some("user"), Some("p@ss"), 5));
        assert_eq!(parse("valkey://[::1]").place.to_string(), "[::1]:6379");
        assert!(parse("rediss://h").tls() && parse("valkeys://h").tls() && !parse("redis://h").tls());
        assert_eq!(parse("redis://:a=b%26c+d@h").password.as_deref(), Some("a=b&c+d"));
        for text in ["unix:///run/redis.sock?db=3&pass=a", "redis+unix:///run/redis.sock?db=3&pass=a"] {
            let u = parse(text);
            assert_eq!((u.place.to_string().as_str(), u.db, u.password.as_deref()), ("/run/redis.sock", 3, Some("a")));
        }
        assert_eq!(parse("unix:/run/redis.sock").place.to_string(), "/run/redis.sock");
        assert_eq!(parse("redis://h:6379/2#of-the-shop").db, 2);
    }

    #[test]
    fn a_url_may_be_typed_as_people_do() {
        for text in
            ["  redis://Host:7000/5\n", "REDIS://host:7000/5", "\"redis://host:7000/5\"", "redis://HOST:7000/5/"]
        {
            let a = parse(text);
            assert_eq!((a.place.to_string().as_str(), a.db), ("host:7000", 5), "{text:?}");
        }
    }

    #[test]
    fn urls_of_other_libraries_mean_the_same_here() {
        // ioredis, redis-py, Celery, go-redis, Lettuce, node-redis.
        for query in [
            "family=0",
            "socket_timeout=5&socket_connect_timeout=5&health_check_interval=30&max_connections=10&decode_responses=True",
            "ssl_cert_reqs=required",
            "ssl_cert_reqs=CERT_REQUIRED&ssl_check_hostname=true",
            "dial_timeout=3&pool_size=4&max_retries=2&client_name=me&conn_max_idle_time=5m&skip_verify=false",
            "timeout=10s&clientName=me&libraryName=x&verifyPeer=FULL",
            "maxRetriesPerRequest=0&enableReadyCheck=false&lazyConnect=true&connectTimeout=500&keepAlive=1&tls=true",
            "protocol=3",
        ] {
            let a = parse(&format!("rediss://me:geheim@h:7000/4?{query}"));
            assert_eq!((a.place.to_string().as_str(), a.db, a.tls()), ("h:7000", 4, true), "{query}");
            assert_eq!((a.username.as_deref(), a.password.as_deref()), (Some("me"), Some("geheim")));
        }
        for text in [
            "redis+socket:///run/redis.sock?virtual_host=4&password=gehe%40im",
            "unix://:gehe%40im@/run/redis.sock?db=4",
            "redis-socket://:gehe@im@/run/redis.sock?database=4",
        ] {
            let a = parse(text);
            assert_eq!((a.place.to_string().as_str(), a.db), ("/run/redis.sock", 4), "{text}");
            assert_eq!((a.username, a.password.as_deref()), (None, Some("gehe@im")), "{text}");
        }
        let a = parse("redis://h?username=me&password=ge@heim&db=7");
        assert_eq!((a.username.as_deref(), a.password.as_deref(), a.db), (Some("me"), Some("ge@heim"), 7));
    }

    #[test]
    fn a_primary_that_sentinels_name() {
        /// Users and passwords of the primary and of each sentinel.
        fn credentials(a: &Address) -> Vec<(&str, &str)> {
            let Location::Primary { sentinels, .. } = &a.place else { panic!("{}", a.place) };
            let all = std::iter::once(a).chain(sentinels);
            all.map(|a| (a.username.as_deref().unwrap_or(""), a.password.as_deref().unwrap_or(""))).collect()
        }
        for text in [
            "redis+sentinel://me:ge%40heim@s1,s2:7000/mymaster/3",
            " Redis+Sentinel://me:ge%40heim@S1, s2:7000/mymaster/3/\n",
            "valkey+sentinel://me:ge%40heim@s1,s2:7000/mymaster?db=3",
            "redis-sentinel://me:ge%40heim@s1,s2:7000/3#mymaster",
            "redis-sentinel://me:ge%40heim@s1,s2:7000/3?timeout=10s&sentinelMasterId=mymaster",
            "redis+sentinel://me:ge%40heim@s1,s2:7000/3?timeout=10s#mymaster",
            "redis://me:ge%40heim@s1:26379/3?master_name=mymaster&addr=s2:7000",
            "redis://s1/3?addr=s2:7000&master_name=mymaster&username=me&password=ge@heim",
        ] {
            let a = parse(text);
            assert_eq!((a.place.to_string().as_str(), a.db), ("mymaster (s1:26379, s2:7000)", 3), "{text}");
            assert!(!a.tls(), "{text}");
            assert_eq!(credentials(&a), [("me", "ge@heim"); 3], "{text}");
        }
        for scheme in ["rediss+sentinel", "valkeys+sentinel", "rediss-sentinel"] {
            let a = parse(&format!("{scheme}://[::1]/my%20master"));
            assert_eq!((a.place.to_string().as_str(), a.tls()), ("my master ([::1]:26379)", true));
        }
        // As go-redis has it, what stands before the @ is for the sentinels.
        for text in [
            "redis+sentinel://me:a@s1/x?sentinel_user=you&sentinel_pass=b",
            "redis://you:b@s1:26379?master_name=x&username=me&password=a",
        ] {
            assert_eq!(credentials(&parse(text)), [("me", "a"), ("you", "b")], "{text}");
        }
        assert_eq!(credentials(&parse("redis+sentinel://me:a@s1/x?sentinel_pass=b")), [("me", "a"), ("", "b")]);
    }

    #[test]
    fn several_hosts_are_one_cluster() {
        for text in [
            "redis://me:ge%40heim@a,B:7001",
            "redis+cluster://me:ge%40heim@a, b:7001/0",
            "valkey-cluster://me:ge%40heim@a,b:7001",
            "redis://me:ge%40heim@a?addr=b:7001",
        ] {
            let a = parse(text);
            let Location::Nodes(nodes) = &a.place else { panic!("{text}") };
            assert_eq!(a.place.to_string(), "a:6379, b:7001", "{text}");
            for one in std::iter::once(&a).chain(nodes) {
                assert_eq!((one.username.as_deref(), one.password.as_deref()), (Some("me"), Some("ge@heim")), "{text}");
            }
        }
        assert!(parse("rediss+cluster://a,b").tls());
        assert!(matches!(parse("redis+cluster://a/3").place, Location::Tcp { .. }));
        assert!(same("redis://a,b", "redis://c,b") && same("redis://b", "redis://a,b"));
        assert!(!same("redis://c", "redis://a,b"));
    }

    fn same(one: &str, other: &str) -> bool {
        parse(one).place.servers().iter().any(|server| parse(other).place.servers().contains(server))
    }

    #[test]
    fn one_primary_is_one_server() {
        assert!(same("redis+sentinel://s1,s2/x", "redis+sentinel://s2,s3/x/1"));
        assert!(!same("redis+sentinel://s1,s2/x", "redis+sentinel://s1,s2/y"));
        assert!(!same("redis+sentinel://s1/x", "redis+sentinel://s2/x"));
    }

    #[test]
    fn parameters_that_ask_for_something_else_are_named() {
        for (query, named, to_do) in [
            ("ssl_cert_reqs=CERT_OPTIONAL", "ssl_cert_reqs", "ca_file"),
            ("ssl_check_hostname=False", "ssl_check_hostname", "ca_file"),
            ("skip_verify=true", "skip_verify", "ca_file"),
            ("verifyPeer=NONE", "verifyPeer", "ca_file"),
            ("ssl_ca_certs=/etc/geheim.pem", "ssl_ca_certs", "ca_file"),
            ("ssl_certfile=/etc/geheim.pem", "ssl_certfile", "client_cert"),
            ("ssl_keyfile=/etc/geheim.pem", "ssl_keyfile", "client_key"),
            ("keyPrefix=geheim", "keyPrefix", "option prefix"),
            ("ssl=false", "ssl", "redis://"),
            ("sentinel_pass=geheim", "sentinels", "redis+sentinel://s1,s2/NAME"),
            ("tsl=1", "\"tsl\"", "not known"),
        ] {
            let message = refused(&format!("rediss://:geheim@h?{query}"));
            assert!(message.contains(named) && message.contains(to_do), "{query}: {message}");
        }
        assert!(refused("redis://h?tls=1").contains("rediss://"));
        // What follows a password may be a part of it.
        assert!(!refused("redis://h?password=x&geheim").contains("geheim"));
    }

    #[test]
    fn a_password_that_was_not_escaped_is_never_taken_for_a_host() {
        for text in [
            "redis://default:57#GEHEIM@127.0.0.1:6379/0",
            "redis://:GE#HEIM@127.0.0.1:6379/0",
            "redis://default:57/GEHEIM@127.0.0.1:6379/0",
            "redis://GE/HEIM=@127.0.0.1:6380/14",
            "redis://:GE/HEIM@127.0.0.1:6379",
            "redis://:57?GEHEIM@127.0.0.1:6379/0",
            "redis://me:57?gehe=im@h",
            "redis://:57?a#gehe@h",
            "redis://h?password=57#geheim",
        ] {
            let message = refused(text);
            assert!(["%23", "%2F", "%3F", "%25"].iter().all(|escape| message.contains(escape)), "{text}: {message}");
        }
        assert!(refused("redis://:geheim%ff@h").contains("%25"));
        assert_eq!(parse("redis://:50%off@h").password.as_deref(), Some("50%off"));
        assert_eq!(parse("redis://:p@ss@h").password.as_deref(), Some("p@ss"));
    }

    #[test]
    fn a_lone_name_may_be_a_password() {
        assert!(parse("redis://geheim@h").lacks_password().unwrap().contains("redis://:PASSWORD@host"));
        for text in ["redis://h", "redis://:geheim@h", "redis://me:geheim@h", "redis://me@h?password=geheim"] {
            assert!(parse(text).lacks_password().is_none());
        }
    }

    #[test]
    fn azures_connection_string_becomes_a_url() {
        let url = "write rediss://:PASSWORD@cache.example:6380";
        for text in [
            "cache.example:6380,password=GEHEIM=,ssl=True,abortConnect=False",
            "redis://cache.example:6380,password=GEHEIM=,ssl=True",
            "cache.example:6380, ssl=true, password=GEHEIM",
            "cache.example:6380,password=GE@HEIM",
        ] {
            assert!(refused(text).contains(url), "{text}: {}", refused(text));
        }
        let more = refused("cache.example,user=geheim,password=GEHEIM,ssl=False,defaultDatabase=3");
        assert!(more.contains("write redis://USER:PASSWORD@cache.example/3"), "{more}");
    }

    #[test]
    fn what_is_no_url_is_told_without_it() {
        for (text, told) in [
            ("", "is empty"),
            (" \n", "is empty"),
            ("localhost:6379", "redis://"),
            ("geheim@h", "redis://"),
            ("user:geheim?x@h", "redis://"),
            ("REDIS_URL=redis://:geheim@h", "begin with"),
            ("redis-cli --tls -u redis://default:geheim@h", "begin with"),
            ("http://user:geheim@h", "REST"),
            ("https://geheim.upstash.io", "rediss://"),
            ("tcp://10.0.0.1:6379", "redis://"),
            ("amqp://geheim@h", "redis://"),
            ("sentinel://:geheim@s1", "write redis+sentinel://s1,s2/NAME"),
            ("sentinel://:geheim@s1;sentinel://:geheim@s2", "write redis+sentinel://s1,s2/NAME"),
            ("redis+sentinel://:geheim@s1,redis+sentinel://:geheim@s2/x", "write redis+sentinel://s1,s2/NAME"),
            ("redis+sentinel://:geheim@s1,s2", "write redis+sentinel://s1,s2/NAME"),
            ("redis-sentinel://:geheim@s1,s2/0", "write redis+sentinel://s1,s2/NAME"),
            ("redis://:geheim@s1?master_name=", "write redis+sentinel://s1,s2/NAME"),
            ("redis+sentinel://:geheim@s1,/x", "empty host"),
            ("redis+sentinel://:geheim@s1/x/y", "database"),
            ("redis+sentinel://:ge/heim@s1/x", "%2F"),
            ("redis+sentinel://s1/x?sentinel_pass=ge#heim", "%23"),
            ("unix+sentinel:///run/redis.sock", "must begin with"),
            ("redis+cluster://:geheim@a,b/3", "only database 0"),
            ("redis://:geheim@a,,c", "empty host"),
            ("redis://:geheim@a:7000,7001", "host:port"),
            ("unix:///run/redis.sock?addr=geheim", "other hosts"),
            ("redis://:geheim@a,redis://:geheim@b", "a list"),
            ("redis://", "no host"),
            ("redis://:geheim@h:99999", "port"),
            ("redis://:geheim@h:0", "port 0"),
            ("redis://:geheim@h/x", "database"),
            ("redis://h/-1", "database"),
            ("redis://:gehe im@h x", "not a URL"),
            ("redis://h?pass=ge@heim&x=1", "%23"),
            ("unix://", "absolute path"),
            ("unix://run/redis.sock", "absolute path"),
            ("unix:///?pass=geheim", "absolute path"),
        ] {
            let message = refused(text);
            assert!(message.starts_with("url = (not shown): ") && message.contains(told), "{text}: {message}");
        }
        let urls = ["redis://h", "geheim"].map(str::to_owned);
        assert!(
            Address::parse_all(&urls, &crate::ClientOptions::default().resolve().unwrap())
                .err()
                .unwrap()
                .message()
                .starts_with("urls[1] = (not shown)")
        );
    }
}
