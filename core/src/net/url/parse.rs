//! Parses a client's URLs: selects the parser by scheme, and suggests a URL for input that is not one.

use super::address::{Address, Kind, Location};
use super::common::{NO_UNIX, Overrides, Why};
use super::database;
use super::redis_query::SENTINELS;
use super::redis_url::{memory_name, tcp, unix};
use crate::error::{Error, Result};
use crate::options::ClientSettings;
use crate::runtime::sys::UNIX_SOCKETS;

const NO_SCHEME: &str =
    "is not a URL: it must begin with redis://, rediss:// (TLS), postgresql://, mysql:// or etcd://";

impl Address {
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
    if let Some(url) = connection_string(text) {
        return Err(format!("is a connection string, not a URL: write {url}").into());
    }
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
        None => match text.strip_prefix("unix:/") {
            Some(_) => ("unix".to_owned(), &text["unix:".len()..]),
            None => return Err(NO_SCHEME.into()),
        },
    };
    let several = are_several(rest);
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
        other => Err(scheme_hint(other).into()),
    }
}

/// The URL to write for `host:port,password=…,ssl=True`, as StackExchange.Redis has it and Azure's portal gives it.
fn connection_string(text: &str) -> Option<String> {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest);
    let (host, options) = text.split_once(',')?;
    let is_host = |c: char| c.is_ascii_alphanumeric() || ".-:".contains(c);
    if host.is_empty() || !host.chars().all(is_host) {
        return None;
    }
    // One without a value is another host: who of them is meant?
    let options = options.split(',').filter(|option| !option.trim().is_empty());
    let options: Vec<_> = options.map(|option| option.split_once('=')).collect::<Option<_>>()?;
    let option = |name: &str| {
        let given = options.iter().find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
        given.map(|(_, value)| value.trim())
    };
    option("password").or(option("ssl")).or(option("abortConnect"))?;
    // Azure's port for TLS speaks for itself.
    let tls = option("ssl").map_or(host.ends_with(":6380"), |ssl| ssl.eq_ignore_ascii_case("true"));
    let scheme = if tls { "rediss" } else { "redis" };
    let user = option("user").map_or("", |_| "USER");
    let credentials = option("password").map_or(String::new(), |_| format!("{user}:PASSWORD@"));
    let db =
        option("defaultDatabase").filter(|db| db.parse::<u16>().is_ok()).map_or(String::new(), |db| format!("/{db}"));
    let escapes = if credentials.is_empty() { "" } else { ", with %2F for a / in the password" };
    Some(format!("{scheme}://{credentials}{host}{db}{escapes}"))
}

/// Whether another URL follows in the text behind the first one's scheme.
fn are_several(rest: &str) -> bool {
    let mut others = rest.split([',', ';', ' ', '\n']).skip(1).filter_map(|part| part.split_once("://"));
    others.any(|(scheme, _)| ["redis", "valkey", "sentinel", "unix"].iter().any(|known| scheme.starts_with(known)))
}

/// What to write in the place of a scheme that is none of ours.
fn scheme_hint(scheme: &str) -> &'static str {
    match scheme {
        "http" | "https" => {
            "begins with http. For etcd write etcds://a,b,c instead of https://, or etcd://a,b,c instead of http://. For Redis this is \
             a REST endpoint: use the URL for Redis clients, with rediss://, or redis:// without TLS"
        }
        "tcp" => "must begin with redis:// instead of tcp://",
        "tls" | "ssl" => "must begin with rediss:// instead of tls://",
        _ => {
            "must begin with redis://, rediss:// (TLS), valkey://, valkeys:// or unix://; or with postgresql://, etcd:// or mysql://"
        }
    }
}
