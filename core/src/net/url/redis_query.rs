//! The query parameters of a Redis URL, as other client libraries spell them.
//!
//! A parameter is honoured if it means the same here, and ignored if it only tunes another client. One that weakens security or needs a
//! missing feature is refused by name.

use super::common::{Reason, UNESCAPED};
use crate::error::mask::password_start;
use url::form_urlencoded;

pub(super) const SENTINEL_SYNTAX: &str = "must name the sentinels and their primary in one URL: write redis+sentinel://s1,s2/NAME, or /NAME/0 if it is a number";
const NO_VERIFY_HINT: &str =
    "pass your own certificate as ca_file, or turn verification off with the option tls_verify";

/// The parameters that quorlock uses.
#[derive(Default)]
pub(super) struct Query {
    pub username: Option<String>,
    pub password: Option<String>,
    pub db: Option<String>,
    /// The name under which the sentinels monitor the primary.
    pub primary: Option<String>,
    pub sentinel_username: Option<String>,
    pub sentinel_password: Option<String>,
    /// More hosts: sentinels, or nodes of a cluster.
    pub nodes: Vec<String>,
    /// `ssl_cert_reqs=none`.
    pub skips_verification: bool,
}

/// Fragments of the names of parameters that only set another client's connections, timeouts, pool or name. They are in lower case and
/// without `_`, because libraries spell them differently.
const IGNORED_FRAGMENTS: &str = "timeout retr backoff pool conn idle keepalive interval clientname clientinfo library libname \
    libversion decoderesponses encoding readycheck buffersize";

impl Query {
    /// Parses a query string. `tls` says whether the scheme is `rediss`, and `may_be_secret` whether a password precedes the query.
    pub(super) fn parse(query: &str, tls: bool, mut may_be_secret: bool) -> Result<Query, Reason> {
        let query = query.split('#').next().unwrap_or_default();
        let mut parsed = Query { skips_verification: skips_verification(query), ..Query::default() };
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let key = name.to_ascii_lowercase().replace(['_', '-'], "");
            let value = value.into_owned();
            let word = value.to_ascii_lowercase();
            may_be_secret |= key.contains("password") || password_start(&format!("{name}={value}")).is_some();
            let is_off = ["0", "f", "false", "n", "no", "none"].contains(&word.as_str());
            let refuse = |advice: &str| Err(format!("has the parameter {name}, {advice}").into());
            let unsupported = |advice: &str| refuse(&format!("which is not supported: {advice}"));
            match key.as_str() {
                "user" | "username" => parsed.username = Some(value),
                "pass" | "password" => parsed.password = Some(value),
                "sentineluser" | "sentinelusername" => parsed.sentinel_username = Some(value),
                "sentinelpass" | "sentinelpassword" => parsed.sentinel_password = Some(value),
                // No other parameter contains an @, so this one is the end of unescaped credentials.
                _ if name.contains('@') || value.contains('@') => return Err(UNESCAPED.into()),
                "db" | "database" | "virtualhost" => parsed.db = Some(value),
                "mastername" | "sentinelmasterid" => parsed.primary = Some(value),
                "addr" | "node" => parsed.nodes.push(value),
                "family" | "protocol" => {}
                "sslcertreqs" if word.trim_start_matches("cert_") == "required" => {}
                "sslcertreqs" if parsed.skips_verification && word.ends_with("none") => {}
                // redis-py users write this beside ssl_cert_reqs=none, in either order.
                "sslcheckhostname" if parsed.skips_verification && is_off => {}
                "sslcheckhostname" | "rejectunauthorized" if !is_off => {}
                "verifypeer" if ["full", "true"].contains(&word.as_str()) => {}
                "skipverify" if is_off => {}
                "sslcertreqs" | "sslcheckhostname" | "rejectunauthorized" | "verifypeer" | "skipverify" => {
                    return unsupported(NO_VERIFY_HINT);
                }
                "sslcacerts" | "sslcadata" | "sslcafile" => return unsupported("use the option ca_file"),
                "sslcertfile" => return unsupported("use the option client_cert"),
                "sslkeyfile" => return unsupported("use the option client_key"),
                "tls" | "ssl" if is_off != tls => {}
                "tls" | "ssl" if tls => {
                    return refuse("which contradicts rediss://: to connect without TLS, write redis://");
                }
                "tls" | "ssl" => return refuse("which contradicts redis://: to connect with TLS, write rediss://"),
                "keyprefix" | "globalkeyprefix" | "prefix" => return unsupported("use the option prefix"),
                _ if IGNORED_FRAGMENTS.split(' ').any(|part| key.contains(part)) => {}
                // The name may be the rest of a password that contains an &, so it must not be shown.
                _ if may_be_secret => {
                    let reason =
                        "has an unknown parameter that may be part of its password: write %26 for an & in a password";
                    return Err(reason.into());
                }
                _ => return Err(format!("has the parameter {name:?}, which is not known").into()),
            }
        }
        Ok(parsed)
    }

    /// Fails if any parameter is about Sentinel.
    pub(super) fn without_sentinel(self) -> Result<Query, Reason> {
        if self.primary.is_some() || self.sentinel_username.is_some() || self.sentinel_password.is_some() {
            return Err(SENTINEL_SYNTAX.into());
        }
        Ok(self)
    }
}

fn skips_verification(query: &str) -> bool {
    let query = query.to_ascii_lowercase().replace(['_', '-'], "");
    query.split('&').any(|pair| ["sslcertreqs=none", "sslcertreqs=certnone"].contains(&pair))
}
