//! The URLs of PostgreSQL, etcd and MySQL, as their own clients write them.

use super::{Address, NO_UNIX, Place, UNESCAPED, Why, decode, servers, some};
use crate::process::system::UNIX_SOCKETS;

/// What keeps the locks, if not Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    PostgreSql,
    Etcd,
    MySql,
}

/// To a lock it is one server, however many nodes it has.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StoreUrl {
    pub kind: Kind,
    pub nodes: Vec<Address>,
    pub database: String,
}

/// They say how another client connects, waits and reads: in small letters, without `_` and `-`.
const PASSED_OVER: &str = "applicationname channelbinding charset clientencoding collation connectionlimit connecttimeout keepalives \
    parsetime pgbouncer pooltimeout reconnect schema servertimezone targetsessionattrs timezone";

impl Kind {
    /// Also with the driver that SQLAlchemy and JDBC name.
    pub(super) fn of(scheme: &str) -> Option<Kind> {
        match scheme.trim_start_matches("jdbc:").split('+').next()? {
            "postgresql" | "postgres" | "postgis" => Some(Kind::PostgreSql),
            "etcd" | "etcds" if !scheme.contains('+') => Some(Kind::Etcd),
            "mysql" | "mysql2" | "mariadb" => Some(Kind::MySql),
            _ => None,
        }
    }

    /// Which is the name of the crate's feature, too.
    pub(super) fn scheme(self) -> &'static str {
        match self {
            Kind::PostgreSql => "postgresql",
            Kind::Etcd => "etcd",
            Kind::MySql => "mysql",
        }
    }
}

/// Reads `[user[:password]@]host[:port],…[/database][?…]`.
pub(super) fn read(kind: Kind, rest: &str, mut tls: bool) -> Result<Address, Why> {
    let (mut port, built) = match kind {
        Kind::PostgreSql => (5432, cfg!(feature = "postgresql")),
        Kind::Etcd => (2379, cfg!(feature = "etcd")),
        Kind::MySql => (3306, cfg!(feature = "mysql")),
    };
    if !built {
        return Err(format!("needs the crate's feature `{}`, which this build leaves out", kind.scheme()).into());
    }
    let (authority, behind) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    if behind.contains(['@', '#']) {
        return Err(UNESCAPED.into());
    }
    let (path, query) = behind.split_once('?').unwrap_or((behind, ""));
    let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (mut user, mut password, mut hosts) = (decode(user)?, decode(password)?, decode(hosts)?);
    for (name, value) in
        query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")))
    {
        match &*plain(name) {
            "user" | "username" => user = decode(value)?,
            "password" => password = decode(value)?,
            "host" | "socket" | "unixsocket" => hosts = decode(value)?,
            "port" => port = value.parse().map_err(|_| "has a port that is no number up to 65535")?,
            "sslmode" | "ssl" | "tls" | "usessl" => tls |= wants_tls(value)?,
            "sslrootcert" if value == "system" => tls = true,
            "sslrootcert" | "sslca" | "sslcert" | "sslkey" => {
                return Err(
                    format!("has the parameter {name}: give the options ca_file, client_cert and client_key").into()
                );
            }
            known if PASSED_OVER.split(' ').any(|name| name == known) => {}
            // Behind a password it may be a part of that.
            _ if plain(query).contains("password") => {
                return Err("has a parameter that is not known; an & in a password is written %26".into());
            }
            _ => return Err(format!("has the parameter {name:?}, which is not known").into()),
        }
    }
    if tls && !cfg!(feature = "_tls") {
        return Err("needs TLS, which this build leaves out".into());
    }
    let database = decode(path.trim_matches('/'))?;
    match kind {
        Kind::Etcd if !database.is_empty() => {
            return Err("has a path: on etcd the option prefix says where the keys are".into());
        }
        Kind::PostgreSql | Kind::MySql if user.is_empty() || database.is_empty() => {
            return Err(
                format!("must name a user and a database: {}://USER:PASSWORD@host/DATABASE", kind.scheme()).into()
            );
        }
        _ => {}
    }
    let nodes =
        if hosts.starts_with('/') { vec![socket(kind, hosts, port)?] } else { servers(&hosts, &[], port, tls)? };
    Ok(Address {
        place: Place::Store(StoreUrl { kind, nodes, database }),
        username: some(user),
        password: some(password),
        db: 0,
    })
}

fn plain(word: &str) -> String {
    word.to_ascii_lowercase().replace(['_', '-'], "")
}

fn wants_tls(mode: &str) -> Result<bool, Why> {
    match &*plain(mode) {
        "disable" | "disabled" | "false" | "0" => Ok(false),
        "require" | "required" | "verifyca" | "verifyfull" | "verifyidentity" | "true" | "1" => Ok(true),
        _ => Err("must have sslmode=require, with which the certificate is checked, or sslmode=disable".into()),
    }
}

/// Of PostgreSQL's only the folder is given.
fn socket(kind: Kind, path: String, port: u16) -> Result<Address, Why> {
    let path = if kind == Kind::PostgreSql { format!("{path}/.s.PGSQL.{port}") } else { path };
    let address = Address { place: Place::Unix(path.into()), username: None, password: None, db: 0 };
    if UNIX_SOCKETS { Ok(address) } else { Err(NO_UNIX.into()) }
}
