//! What other libraries write into a URL, or in the place of one. What means the same here is taken, what has no meaning
//! here is passed over, and what asks for less safety, or for something that quorlock does not have, is refused by name.

use super::common::{UNESCAPED, Why};
use url::form_urlencoded;

pub(super) const SENTINELS: &str =
    "must name the sentinels and their primary in one URL: write redis+sentinel://s1,s2/NAME";

/// What a URL's query says here.
#[derive(Default)]
pub(super) struct Query {
    pub username: Option<String>,
    pub password: Option<String>,
    pub db: Option<String>,
    /// The name by which sentinels know the primary.
    pub primary: Option<String>,
    pub sentinel_username: Option<String>,
    pub sentinel_password: Option<String>,
    /// More hosts: sentinels, or nodes of a cluster.
    pub nodes: Vec<String>,
    /// `ssl_cert_reqs=none`.
    pub skips_verification: bool,
}

impl Query {
    /// As it is, if nothing in it is about sentinels.
    pub(super) fn of_no_sentinels(self) -> Result<Query, Why> {
        if self.primary.is_some() || self.sentinel_username.is_some() || self.sentinel_password.is_some() {
            return Err(SENTINELS.into());
        }
        Ok(self)
    }
}

/// How other clients connect, wait, keep their pools and name themselves. Parts of parameters' names, in small letters and
/// without `_`: libraries spell them differently.
const WITHOUT_MEANING: [&str; 17] = [
    "timeout",
    "retr",
    "backoff",
    "pool",
    "conn",
    "idle",
    "keepalive",
    "interval",
    "clientname",
    "clientinfo",
    "library",
    "libname",
    "libversion",
    "decoderesponses",
    "encoding",
    "readycheck",
    "buffersize",
];

/// Reads the parameters of a URL that begins with `rediss` or not.
pub(super) fn query(query: &str, tls: bool) -> Result<Query, Why> {
    let query = query.split('#').next().unwrap_or_default();
    let mut read = Query { skips_verification: skips_verification(query), ..Query::default() };
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        let plain = name.to_ascii_lowercase().replace(['_', '-'], "");
        let value = value.into_owned();
        let word = value.to_ascii_lowercase();
        let no = ["0", "f", "false", "n", "no", "none"].contains(&word.as_str());
        let instead = match plain.as_str() {
            "user" | "username" => {
                read.username = Some(value);
                continue;
            }
            "pass" | "password" => {
                read.password = Some(value);
                continue;
            }
            "sentineluser" | "sentinelusername" => {
                read.sentinel_username = Some(value);
                continue;
            }
            "sentinelpass" | "sentinelpassword" => {
                read.sentinel_password = Some(value);
                continue;
            }
            // No other has an @ in it: this is the end of the credentials.
            _ if name.contains('@') || value.contains('@') => return Err(UNESCAPED.into()),
            "db" | "database" | "virtualhost" => {
                read.db = Some(value);
                continue;
            }
            "mastername" | "sentinelmasterid" => {
                read.primary = Some(value);
                continue;
            }
            "addr" | "node" => {
                read.nodes.push(value);
                continue;
            }
            "family" | "protocol" => continue,
            "sslcertreqs" if word.trim_start_matches("cert_") == "required" => continue,
            "sslcertreqs" if read.skips_verification && word.ends_with("none") => continue,
            // redis-py users write this beside ssl_cert_reqs=none, in either order.
            "sslcheckhostname" if read.skips_verification && no => continue,
            "sslcheckhostname" | "rejectunauthorized" if !no => continue,
            "verifypeer" if ["full", "true"].contains(&word.as_str()) => continue,
            "skipverify" if no => continue,
            "sslcertreqs" | "sslcheckhostname" | "rejectunauthorized" | "verifypeer" | "skipverify" => {
                "which is not supported: pass your own certificate as ca_file, or turn verification off with the option tls_verify"
            }
            "sslcacerts" | "sslcadata" | "sslcafile" => "which is not supported: use the option ca_file",
            "sslcertfile" => "which is not supported: use the option client_cert",
            "sslkeyfile" => "which is not supported: use the option client_key",
            "tls" | "ssl" if no != tls => continue,
            "tls" | "ssl" if tls => "which contradicts rediss://: to connect without TLS, write redis://",
            "tls" | "ssl" => "which contradicts redis://: to connect with TLS, write rediss://",
            "keyprefix" | "globalkeyprefix" | "prefix" => "which is not supported: use the option prefix",
            _ if WITHOUT_MEANING.iter().any(|part| plain.contains(part)) => continue,
            // It may be the rest of a password with an & in it.
            _ if read.password.is_some() || read.sentinel_password.is_some() => {
                return Err("has an unknown parameter after its password: write %26 for an & in a password".into());
            }
            _ => return Err(format!("has the parameter {name:?}, which is not known").into()),
        };
        return Err(format!("has the parameter {name}, {instead}").into());
    }
    Ok(read)
}

fn skips_verification(query: &str) -> bool {
    let query = query.to_ascii_lowercase().replace(['_', '-'], "");
    query.split('&').any(|pair| ["sslcertreqs=none", "sslcertreqs=certnone"].contains(&pair))
}
