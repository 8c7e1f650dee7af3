//! What the connection parameters of other PostgreSQL and MySQL clients mean here.
//!
//! Each parameter is honoured, or known to be harmless, or refused by name. Names are compared in lower case, without `_` and `-`.

use crate::error::mask::password_start;
use crate::net::url::TlsMode;
use crate::net::url::common::{Overrides, Reason};
use std::collections::BTreeMap;

/// Parameters that only tune another client: its pool, timeouts, caches, logs, encodings and types. The list has all such properties of
/// pgJDBC, Connector/J and MariaDB's JDBC driver. Those about security or about which server to use do not belong in it.
const IGNORED: &str = include_str!("ignored_parameters.txt");
/// Prefixes of further such parameters.
const IGNORED_PREFIXES: [&str; 7] =
    ["cache", "keepalives", "pool", "prepare", "prepstmt", "statementcache", "xmigrations"];

const ALWAYS_VERIFIES: &str = "this is not supported. Write sslmode=require, and pass the server's certificate or its CA as \
    ca_file or turn verification off with the option tls_verify";
const UNSUPPORTED: &str = "quorlock cannot enforce this; remove it if a verified TLS connection is enough";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Parameter {
    User,
    Password,
    PasswordFile,
    Database,
    Host,
    HostAddress,
    Port,
    Options,
    Service,
    CaFile,
    Certificate,
    PrivateKey,
    Schema,
    KeyRetrieval,
}

/// Why a parameter is refused.
pub(super) enum Rejection {
    Unknown,
    /// The value is not supported; the string is advice. The value is shown if it is one word.
    Value(&'static str),
    /// Like `Value`, but the value is never shown.
    Secret(&'static str),
}

impl Rejection {
    /// Describes the problem, beginning with the parameter's name.
    pub(super) fn describe(&self, name: &str, value: &str) -> String {
        // After a wrong separator, a value contains the parameters that follow it, perhaps the password.
        let is_word = value.trim().chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
        match self {
            Rejection::Unknown => format!("{name:?}, which is not known"),
            Rejection::Value(advice) if is_word => format!("{name}={value:?}: {advice}"),
            Rejection::Value(advice) | Rejection::Secret(advice) => format!("{name}: {advice}"),
        }
    }
}

/// The parameters from one source: a URL, a service file or the environment.
#[derive(Default)]
pub(super) struct Parameters {
    values: BTreeMap<Parameter, String>,
    /// `sslmode` or an equivalent. It replaces that of a later source.
    mode: Option<TlsMode>,
    /// What other parameters demand, such as `channel_binding=require`. No `sslmode` lowers it.
    minimum: Option<TlsMode>,
    /// The client has a credentials provider, which may return the user.
    pub has_provider: bool,
}

fn normalized(word: &str) -> String {
    word.trim().to_ascii_lowercase().replace(['_', '-'], "")
}

fn boolean(value: &str) -> Result<bool, Rejection> {
    match value {
        "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => Err(Rejection::Value("write true or false")),
    }
}

fn tls_mode(value: &str) -> Result<TlsMode, Rejection> {
    match &*value.replace(['"', '\'', ' '], "") {
        "disable" | "disabled" | "false" | "0" => Ok(TlsMode::Disable),
        "allow" => Ok(TlsMode::Allow),
        "prefer" | "preferred" => Ok(TlsMode::Prefer),
        "require" | "required" | "verifyca" | "true" | "1" => Ok(TlsMode::Require),
        "verifyfull" | "verifyidentity" | "{rejectunauthorized:true}" => Ok(TlsMode::VerifyFull),
        "noverify" | "skipverify" | "trust" | "{rejectunauthorized:false}" => Err(Rejection::Value(ALWAYS_VERIFIES)),
        _ => Err(Rejection::Value("write disable, allow, prefer, require, verify-ca or verify-full")),
    }
}

impl Parameters {
    /// Parses name-value pairs. `escaping` is advice on how to write a password that contains the separator.
    /// `may_be_secret` says whether a password precedes the pairs.
    pub(super) fn from_pairs(
        pairs: Vec<(&str, String)>,
        escaping: &str,
        mut may_be_secret: bool,
    ) -> Result<Parameters, Reason> {
        let mut parameters = Parameters::default();
        for (name, value) in pairs {
            // What follows a password may be part of it.
            may_be_secret |=
                normalized(name).contains("password") || password_start(&format!("{name}={value}")).is_some();
            match parameters.add(name, &value) {
                Ok(()) => {}
                Err(Rejection::Unknown) if may_be_secret => {
                    let reason = "has a parameter that is not known and may be part of the password";
                    return Err(format!("{reason}; {escaping}").into());
                }
                Err(error) => return Err(format!("has the parameter {}", error.describe(name, &value)).into()),
            }
        }
        Ok(parameters.with_implied_tls())
    }

    /// Applies the client's options. The default database and libpq's password file depend on the user.
    pub(super) fn with_overrides(mut self, overrides: Overrides<'_>) -> Parameters {
        self.set(Parameter::User, overrides.username.unwrap_or_default().to_owned());
        Parameters { has_provider: overrides.has_provider, ..self }
    }

    /// Requires TLS if a certificate is named, unless TLS is turned off.
    pub(super) fn with_implied_tls(mut self) -> Parameters {
        if self.get(Parameter::CaFile).or(self.get(Parameter::Certificate)).is_some()
            && self.mode != Some(TlsMode::Disable)
        {
            self.require_tls(TlsMode::Require);
        }
        self
    }

    pub(super) fn add(&mut self, name: &str, value: &str) -> Result<(), Rejection> {
        let key = match &*normalized(name) {
            "user" | "username" => Parameter::User,
            "password" => Parameter::Password,
            "passfile" => Parameter::PasswordFile,
            "dbname" | "database" => Parameter::Database,
            "host" => Parameter::Host,
            "socket" | "unixsocket" | "socketpath" => {
                // Prisma allows parentheses in place of escapes.
                self.set(Parameter::Host, value.trim_matches(['(', ')']).to_owned());
                return Ok(());
            }
            "hostaddr" => Parameter::HostAddress,
            "port" => Parameter::Port,
            "options" => Parameter::Options,
            "service" => Parameter::Service,
            "sslrootcert" if value.trim() == "system" => {
                self.require_tls(TlsMode::VerifyFull);
                return Ok(());
            }
            "sslrootcert" | "sslca" => Parameter::CaFile,
            "sslcert" => Parameter::Certificate,
            "sslkey" => Parameter::PrivateKey,
            "schema" | "currentschema" | "searchpath" | "schemasearchpath" => Parameter::Schema,
            "allowpublickeyretrieval" => {
                self.set(Parameter::KeyRetrieval, boolean(&normalized(value))?.to_string());
                return Ok(());
            }
            name => return self.add_option(name, &normalized(value)),
        };
        let value = match (key, self.get(key)) {
            (Parameter::Password, _) => value.to_owned(),
            // SQLAlchemy repeats the parameter for each host.
            (Parameter::Host, Some(earlier)) => format!("{earlier},{value}"),
            _ => value.trim().to_owned(),
        };
        self.set(key, value);
        Ok(())
    }

    /// Handles the parameters that are about TLS, and those that are ignored.
    fn add_option(&mut self, name: &str, value: &str) -> Result<(), Rejection> {
        match (name, value) {
            // If these contradict each other, the strongest mode wins.
            ("sslmode" | "ssl" | "tls" | "usessl", mode) => self.mode = self.mode.max(Some(tls_mode(mode)?)),
            ("ssldisabled", disabled) => self.mode = self.mode.max(boolean(disabled)?.then_some(TlsMode::Disable)),
            ("requiressl" | "verifyservercertificate" | "sslverifycert", on) => {
                self.minimum = self.minimum.max(boolean(on)?.then_some(TlsMode::Require));
            }
            ("sslverifyidentity" | "sslcheckhostname", on) => {
                self.minimum = self.minimum.max(boolean(on)?.then_some(TlsMode::VerifyFull));
            }
            ("channelbinding", "require") | ("sslaccept", "strict") | ("sslnegotiation", "direct") => {
                self.require_tls(TlsMode::VerifyFull);
            }
            ("channelbinding" | "gssencmode", "prefer" | "disable")
            | ("sslnegotiation", "postgres")
            | ("sslcertmode", "allow")
            | ("sslminprotocolversion", "tlsv1" | "tlsv1.1" | "tlsv1.2") => {}
            ("channelbinding", _) => return Err(Rejection::Value("write require, prefer or disable")),
            ("sslaccept", _) => return Err(Rejection::Value(ALWAYS_VERIFIES)),
            ("gssencmode" | "sslnegotiation" | "sslcertmode" | "sslminprotocolversion", _)
            | ("sslcrl" | "sslcrldir" | "requireauth" | "requirepeer", _) => return Err(Rejection::Value(UNSUPPORTED)),
            ("sslpassword" | "sslidentity", _) => {
                return Err(Rejection::Secret("pass client_cert and client_key in PEM form, without a passphrase"));
            }
            _ if IGNORED.split_ascii_whitespace().any(|ignored| ignored == name) => {}
            _ if IGNORED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => {}
            _ => return Err(Rejection::Unknown),
        }
        Ok(())
    }

    /// Ignores an empty value.
    pub(super) fn set(&mut self, key: Parameter, value: String) {
        if !value.is_empty() {
            self.values.insert(key, value);
        }
    }

    pub(super) fn get(&self, key: Parameter) -> Option<&str> {
        self.values.get(&key).map(String::as_str)
    }

    /// Splits a comma-separated value.
    pub(super) fn list(&self, key: Parameter) -> Vec<&str> {
        self.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim).collect()
    }

    pub(super) fn require_tls(&mut self, mode: TlsMode) {
        self.minimum = self.minimum.max(Some(mode));
    }

    /// `None` if no parameter says anything about TLS.
    pub(super) fn tls(&self) -> Option<TlsMode> {
        self.mode.max(self.minimum)
    }

    /// Fills in missing parameters from `defaults`.
    pub(super) fn or(self, mut defaults: Parameters) -> Parameters {
        defaults.values.extend(self.values);
        Parameters {
            values: defaults.values,
            mode: self.mode.or(defaults.mode),
            minimum: self.minimum.max(defaults.minimum),
            has_provider: self.has_provider,
        }
    }
}
