//! Parses the part after the scheme of a Redis URL: a server, a cluster, Sentinel, a Unix socket or `memory://`.

use super::address::{Address, Location};
use super::common::{UNESCAPED, Why, decode, server, some};
use super::redis_query::{self, Query, SENTINELS};
use crate::options::MAX_NAME_BYTES;

const NO_PATH: &str = "must have an absolute path: unix:///path/to/socket";

/// `sentinels`: the hosts are some, even if no parameter says so.
pub(super) fn tcp(rest: &str, tls: bool, sentinels: bool) -> Result<Address, Why> {
    let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    let (path, query) = rest[authority.len()..].split_once('?').unwrap_or((&rest[authority.len()..], ""));
    let query = redis_query::query(query, tls);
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
fn primary(authority: &str, path: &str, fragment: Option<&str>, query: Query, tls: bool) -> Result<Address, Why> {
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

pub(super) fn unix(rest: &str) -> Result<Address, Why> {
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
    let query = redis_query::query(query, false)?.of_no_sentinels()?;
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
