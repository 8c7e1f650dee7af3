//! Parses a client's URLs: selects the parser by scheme, and suggests a URL for input that is not one.

use super::address::{Address, DatabaseKind, Location};
use super::common::{NO_UNIX, Overrides, Reason, check_separators};
use super::database;
use super::redis_query::SENTINEL_SYNTAX;
use super::redis_url::{parse_memory_name, parse_tcp, parse_unix};
use crate::error::{Error, Result};
use crate::options::{ClientOptions, ClientSettings};
use crate::runtime::sys::UNIX_SOCKETS;

const NO_SCHEME: &str =
    "is not a URL: it must begin with redis://, rediss:// (TLS), postgresql://, mysql://, etcd:// or zookeeper://";

impl Address {
    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Result<Address> {
        parse_url(text, Overrides::default()).map_err(|reason| Error::invalid("url", "(not shown)", reason))
    }

    /// Parses a client's URLs, and applies its `username` and `password`. An error says which URL is invalid.
    pub(crate) fn parse_all(urls: &[String], settings: &ClientSettings) -> Result<Vec<Address>> {
        let [username, password] = [&settings.username, &settings.password].map(|it| it.as_ref().map(|it| &*it.0));
        let overrides = Overrides { username, has_provider: settings.provider.is_some() };
        let parse = |(i, url): (usize, &String)| {
            let parameter = if urls.len() == 1 { "url".to_owned() } else { format!("urls[{i}]") };
            let mut address = parse_url(url, overrides).map_err(|it| Error::invalid(&parameter, "(not shown)", it))?;
            address.override_login(username, password);
            Ok(address)
        };
        urls.iter().enumerate().map(parse).collect()
    }

    /// Replaces the user or password. Sentinels that have credentials of their own keep them.
    fn override_login(&mut self, username: Option<&str>, password: Option<&str>) {
        match &mut self.location {
            // Tests replace only the URL and keep their options. A `memory://` server has no users.
            Location::Memory(_) => return,
            Location::Sentinel { sentinels: hosts, .. } | Location::Cluster(hosts) => hosts
                .iter_mut()
                .filter(|host| host.username == self.username && host.password == self.password)
                .for_each(|host| host.override_login(username, password)),
            _ => {}
        }
        self.username = username.map(str::to_owned).or(self.username.take());
        self.password = password.map(str::to_owned).or(self.password.take());
    }
}

impl ClientOptions {
    /// Fails if a client with these options would reject `url`. The error calls it `parameter`, for a caller that knows where it is from.
    #[doc(hidden)]
    pub fn check_url(&self, parameter: &str, url: &str) -> Result<()> {
        let has_provider = self.credentials.is_some() || self.password_file.is_some();
        let overrides = Overrides { username: self.username.as_deref(), has_provider };
        parse_url(url, overrides).map(drop).map_err(|reason| Error::invalid(parameter, "(not shown)", reason))
    }
}

/// Parses one URL, libpq keyword string or Go DSN.
fn parse_url(text: &str, overrides: Overrides<'_>) -> Result<Address, Reason> {
    let trimmed = text.trim();
    // Docker's env files keep the quotes around a value.
    let text = trimmed.trim_matches(['"', '\'']).trim();
    // A libpq string may end in a quote of its own.
    let unquoted = ['"', '\''].iter().find_map(|quote| trimmed.strip_circumfix(*quote, *quote));
    if let Some(address) = database::parse_dsn(unquoted.unwrap_or(trimmed).trim(), overrides) {
        return address;
    }
    if text.is_empty() {
        return Err("is empty; expected a URL such as redis://host:6379/0".into());
    }
    if let Some(url) = connection_string_hint(text) {
        return Err(format!("is a connection string, not a URL: write {url}").into());
    }
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
        None if text.starts_with("unix:/") => ("unix".to_owned(), &text["unix:".len()..]),
        None => return Err(NO_SCHEME.into()),
    };
    let has_several = has_another_url(rest);
    let scheme = strip_topology(&scheme, "cluster").unwrap_or(&scheme);
    let (scheme, is_sentinel) = strip_topology(scheme, "sentinel").map_or((scheme, false), |scheme| (scheme, true));
    if scheme == "sentinel" || (is_sentinel && has_several) {
        return Err(SENTINEL_SYNTAX.into());
    }
    if has_several {
        return Err("contains several URLs: pass them as a list".into());
    }
    if let Some(kind) = DatabaseKind::from_scheme(scheme) {
        return database::parse_url(kind, rest, matches!(scheme, "etcds" | "zookeepers"), overrides);
    }
    let address = match scheme {
        "redis" | "valkey" => parse_tcp(rest, false, is_sentinel),
        "rediss" | "valkeys" if cfg!(feature = "_tls") => parse_tcp(rest, true, is_sentinel),
        "rediss" | "valkeys" => Err("needs TLS, which is not enabled in this build".into()),
        "unix" | "redis+unix" | "valkey+unix" | "redis+socket" | "redis-socket" | "socket" if !is_sentinel => {
            if UNIX_SOCKETS {
                parse_unix(rest)
            } else {
                Err(NO_UNIX.into())
            }
        }
        "memory" if cfg!(feature = "memory") => Ok(Address::new(Location::Memory(parse_memory_name(rest)?))),
        "memory" => Err("needs the crate feature `memory`, which is not enabled in this build".into()),
        other => Err(scheme_hint(other).into()),
    }?;
    check_separators(address.username.as_deref()).map(|()| address)
}

/// Removes a suffix such as `+cluster` or `-sentinel` from a scheme.
fn strip_topology<'a>(scheme: &'a str, topology: &str) -> Option<&'a str> {
    scheme.strip_suffix(topology)?.strip_suffix(['+', '-'])
}

/// Suggests a URL for `host:port,password=…,ssl=True`, the format of StackExchange.Redis and the Azure portal.
fn connection_string_hint(text: &str) -> Option<String> {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest);
    let (host, options) = text.split_once(',')?;
    let is_host = |c: char| c.is_ascii_alphanumeric() || ".-:".contains(c);
    if host.is_empty() || !host.chars().all(is_host) {
        return None;
    }
    // An item without a value is another host, so there is no single URL to suggest.
    let options = options.split(',').filter(|option| !option.trim().is_empty());
    let options: Vec<_> = options.map(|option| option.split_once('=')).collect::<Option<_>>()?;
    let option = |name: &str| {
        options.iter().find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    option("password").or(option("ssl")).or(option("abortConnect"))?;
    // Azure uses port 6380 for TLS.
    let tls = option("ssl").map_or(host.ends_with(":6380"), |ssl| ssl.eq_ignore_ascii_case("true"));
    let scheme = if tls { "rediss" } else { "redis" };
    let user = option("user").map_or("", |_| "USER");
    let credentials = option("password").map_or(String::new(), |_| format!("{user}:PASSWORD@"));
    let db = option("defaultDatabase").filter(|db| db.parse::<u16>().is_ok());
    let db = db.map_or(String::new(), |db| format!("/{db}"));
    let escapes = if credentials.is_empty() { "" } else { ", with %2F for a / in the password" };
    Some(format!("{scheme}://{credentials}{host}{db}{escapes}"))
}

/// Whether `rest`, the part after the first scheme, contains a second URL.
fn has_another_url(rest: &str) -> bool {
    let mut others = rest.split([',', ';', ' ', '\n']).skip(1).filter_map(|part| part.split_once("://"));
    others.any(|(scheme, _)| ["redis", "valkey", "sentinel", "unix"].iter().any(|known| scheme.starts_with(known)))
}

/// Suggests what to write instead of an unsupported scheme.
fn scheme_hint(scheme: &str) -> &'static str {
    match scheme {
        "http" | "https" => {
            "begins with http. For etcd write etcds://a,b,c instead of https://, or etcd://a,b,c instead of http://. For Redis this is \
             a REST endpoint: use the URL for Redis clients, with rediss://, or redis:// without TLS"
        }
        "tcp" => "must begin with redis:// instead of tcp://",
        "tls" | "ssl" => "must begin with rediss:// instead of tls://",
        _ => {
            "must begin with redis://, rediss:// (TLS), valkey://, valkeys:// or unix://; or with postgresql://, \
             mysql://, etcd:// or zookeeper://"
        }
    }
}
