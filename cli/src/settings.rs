//! Which servers and keys to use, from flags and environment variables.
//!
//! Two machines that read the same setting differently lock different keys, and both run. So whitespace and quotes from env files are
//! removed, an empty variable counts as unset, and anything ambiguous is refused.

use crate::exit::{self, Failure};
use crate::time;
use clap::Args;
use quorlock::{Client, ClientOptions, Error, ErrorKind, bridge::password_start};
use std::env::VarError;
use std::fmt::Display;
use std::time::Duration;

/// The timeout of one request. It is generous because cron jobs try only once, often on the hour when machines are busy.
pub(crate) const SERVER_TIMEOUT: Duration = Duration::from_secs(3);

const QUOTES: [char; 2] = ['"', '\''];

// A doc comment here would replace the description of every subcommand.
#[derive(Args)]
#[command(next_help_heading = "Servers")]
pub(crate) struct ServerFlags {
    /// Server URL. Several URLs, repeated or separated by commas, form a quorum [env: QUORLOCK_URL]
    #[arg(long)]
    url: Vec<String>,
    /// Read the URLs from a file, such as a mounted secret [env: QUORLOCK_URL_FILE]
    #[arg(long, value_name = "PATH")]
    url_file: Vec<String>,
    /// Read the password from a file, again for each new connection [env: QUORLOCK_PASSWORD_FILE]
    #[arg(long, value_name = "PATH")]
    password_file: Option<String>,
    /// Prefix of every key [default: lock:] [env: QUORLOCK_KEY_PREFIX]
    #[arg(long, value_name = "TEXT")]
    key_prefix: Option<String>,
    /// Use the bare name as the key, as redis-py, redlock and their drop-ins do [env: QUORLOCK_EXACT_KEYS]
    #[arg(long)]
    exact_keys: bool,
    /// The max_ttl of your programs, which sets how long the restart guard lasts [default: 60s] [env: QUORLOCK_MAX_TTL]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    max_ttl: Option<String>,
    /// The restart_guard of your programs: whether a restarted server grants no locks for max_ttl [env: QUORLOCK_RESTART_GUARD]
    #[arg(long, value_name = "true|false")]
    restart_guard: Option<String>,
    /// How many replicas must confirm a grant or a renewal [default: all that respond] [env: QUORLOCK_CONFIRM_REPLICAS]
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    confirm_replicas: Option<String>,
    /// The fraction of the TTL reserved for clock drift [default: 0.01] [env: QUORLOCK_DRIFT]
    #[arg(long, value_name = "FRACTION", allow_hyphen_values = true)]
    drift: Option<String>,
    /// How long Redis keeps a fencing token beyond the TTL [default: 1h] [env: QUORLOCK_KEEP_FENCE]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    keep_fence: Option<String>,
    /// Whether to verify the server's certificate; true also requires TLS on a database
    /// [env: QUORLOCK_TLS_VERIFY]
    #[arg(long, value_name = "true|false")]
    tls_verify: Option<String>,
    /// CA certificates to trust instead of the system's [env: QUORLOCK_CA_FILE]
    #[arg(long, value_name = "PEM")]
    ca_file: Option<String>,
    /// Client certificate for mutual TLS [env: QUORLOCK_CLIENT_CERT]
    #[arg(long, value_name = "PEM")]
    client_cert: Option<String>,
    /// Private key of the client certificate [env: QUORLOCK_CLIENT_KEY]
    #[arg(long, value_name = "PEM")]
    client_key: Option<String>,
    /// Do not print warnings about the servers and schedules [env: QUORLOCK_QUIET]
    #[arg(long, short)]
    quiet: bool,
}

pub(crate) fn is_quiet(flags: &[ServerFlags]) -> Result<bool, Failure> {
    Ok(flags.iter().any(|flags| flags.quiet) || boolean("QUORLOCK_QUIET")?)
}

#[derive(Clone)]
struct Url {
    text: String,
    /// For a URL from a file, its line and the file.
    place: Option<String>,
}

impl From<String> for Url {
    fn from(text: String) -> Url {
        Url { text, place: None }
    }
}

#[derive(Clone)]
pub(crate) struct Settings {
    urls: Vec<Url>,
    options: ClientOptions,
    pub quiet: bool,
}

impl Settings {
    /// Combines the flags before and after the subcommand. A flag overrides its variable.
    pub(crate) fn resolve(flags: &[ServerFlags]) -> Result<Settings, Failure> {
        quorlock::bridge::read_pipes_once();
        let single = |flag: &str, name: &str, field: fn(&ServerFlags) -> &Option<String>| {
            let values: Vec<_> = flags.iter().filter_map(|flags| field(flags).as_deref()).map(clean).collect();
            match values[..] {
                [] => variable(name),
                [first, second] if first != second => {
                    Err(usage(format_args!("{flag} is given twice with different values")))
                }
                [value, ..] => Ok(Some(value.to_owned())),
            }
        };
        let path = |flag, name, field| single(flag, name, field).map(|value| value.filter(|value| !value.is_empty()));
        let prefix = single("--key-prefix", "QUORLOCK_KEY_PREFIX", |flags| &flags.key_prefix)?;
        macro_rules! parsed {
            ($flag:literal, $name:literal, $field:ident, $parse:expr) => {
                parse(concat!($flag, " or ", $name), single($flag, $name, |flags| &flags.$field)?, $parse)?
            };
        }
        let options = ClientOptions {
            max_ttl: parsed!("--max-ttl", "QUORLOCK_MAX_TTL", max_ttl, time::ttl),
            restart_guard: parsed!("--restart-guard", "QUORLOCK_RESTART_GUARD", restart_guard, parse_boolean),
            confirm_replicas: parsed!("--confirm-replicas", "QUORLOCK_CONFIRM_REPLICAS", confirm_replicas, |text| {
                text.parse().map_err(|_| "must be a whole number from 0 to 100")
            }),
            drift: parsed!("--drift", "QUORLOCK_DRIFT", drift, |text| text
                .parse()
                .map_err(|_| "must be a number, such as 0.01")),
            keep_fence: parsed!("--keep-fence", "QUORLOCK_KEEP_FENCE", keep_fence, time::time),
            tls_verify: parsed!("--tls-verify", "QUORLOCK_TLS_VERIFY", tls_verify, parse_boolean),
            prefix: prefix.map(check_prefix).transpose()?,
            exact_keys: Some(flags.iter().any(|flags| flags.exact_keys) || boolean("QUORLOCK_EXACT_KEYS")?),
            ca_file: path("--ca-file", "QUORLOCK_CA_FILE", |flags| &flags.ca_file)?,
            client_cert: path("--client-cert", "QUORLOCK_CLIENT_CERT", |flags| &flags.client_cert)?,
            client_key: path("--client-key", "QUORLOCK_CLIENT_KEY", |flags| &flags.client_key)?,
            password_file: path("--password-file", "QUORLOCK_PASSWORD_FILE", |flags| &flags.password_file)?
                .map(Into::into),
            language: Some("cli"),
            ..ClientOptions::default()
        };
        let urls = resolve_urls(flags)?;
        if let Some(path) = options.password_file.as_ref().filter(|path| !path.is_file()) {
            // The program that writes to a pipe may take longer than a login waits. The client reports any error.
            let _ = quorlock::bridge::read_text(path);
        }
        let quiet = is_quiet(flags)?;
        Ok(Settings { urls, options, quiet })
    }

    pub(crate) fn client(&self) -> quorlock::Result<Client> {
        self.client_with(SERVER_TIMEOUT, None)
    }

    pub(crate) fn observer(&self) -> quorlock::Result<Client> {
        self.create(quorlock::bridge::observer, self.options_with(SERVER_TIMEOUT, None))
    }

    pub(crate) fn pinger(&self) -> quorlock::Result<Client> {
        self.create(quorlock::bridge::pinger, self.options_with(SERVER_TIMEOUT, None))
    }

    pub(crate) fn examiner(&self) -> quorlock::Result<Client> {
        self.create(quorlock::bridge::examiner, self.options_with(SERVER_TIMEOUT, None))
    }

    /// With `--exact-keys` on ZooKeeper, the session timeout follows `ttl`.
    pub(crate) fn client_with(&self, timeout: Duration, ttl: Option<Duration>) -> quorlock::Result<Client> {
        self.create(Client::with_options, self.options_with(timeout, ttl))
    }

    fn create(
        &self,
        new: impl FnOnce(Vec<String>, ClientOptions) -> quorlock::Result<Client>,
        options: ClientOptions,
    ) -> quorlock::Result<Client> {
        new(self.urls.iter().map(|url| url.text.clone()).collect(), options).map_err(|error| match error.kind() {
            ErrorKind::Invalid => self.invalid_url_in_file().unwrap_or(error),
            _ => error,
        })
    }

    /// Returns an error with the file and line of an invalid URL. The client knows only its index.
    fn invalid_url_in_file(&self) -> Option<Error> {
        self.urls.iter().find_map(|url| self.options.check_url(url.place.as_ref()?, &url.text).err())
    }

    fn options_with(&self, timeout: Duration, ttl: Option<Duration>) -> ClientOptions {
        let ttl = ttl.filter(|_| self.exact_keys());
        // It only sets the length of the restart guard. Without one, it would reject a longer `--ttl`.
        let max_ttl = self.options.max_ttl.filter(|_| self.urls.len() > 1 || self.options.restart_guard == Some(true));
        let timeout = max_ttl.map_or(timeout, |max_ttl| timeout.min(max_ttl / 3));
        ClientOptions { server_timeout: Some(timeout), ttl, max_ttl, ..self.options.clone() }
    }

    pub(crate) fn exact_keys(&self) -> bool {
        self.options.exact_keys == Some(true)
    }

    /// The same settings with `--exact-keys` switched the other way.
    pub(crate) fn with_other_key_style(&self) -> Settings {
        let mut other = self.clone();
        other.options.exact_keys = Some(!self.exact_keys());
        other
    }

    /// Bare keys belong to the application, so a test lock uses one only under a `prefix` that the user has chosen.
    pub(crate) fn for_test_lock(&self, prefix: Option<&str>) -> Settings {
        if self.exact_keys() && prefix.is_none() { self.with_other_key_style() } else { self.clone() }
    }

    /// The same settings with `restart_guard` on, and a guard that lasts `margin` longer.
    pub(crate) fn with_strict_guard(&self, margin: Duration) -> Settings {
        let mut strict = self.clone();
        let max_ttl = self.options.max_ttl.unwrap_or(quorlock::bridge::DEFAULT_MAX_TTL);
        strict.options.max_ttl = Some((max_ttl + margin).min(quorlock::MAX_DURATION));
        // A `keep_fence` could be shorter than that.
        (strict.options.restart_guard, strict.options.keep_fence) = (Some(true), None);
        strict
    }

    /// Whether a server lives inside this process.
    pub(crate) fn uses_memory(&self) -> bool {
        self.urls.iter().any(|url| url.text.trim_start_matches(QUOTES).to_ascii_lowercase().starts_with("memory:"))
    }
}

/// Whether this may be a URL with a password, or a private key.
pub(crate) fn may_be_secret(text: &str) -> bool {
    text.contains("://") || text.to_ascii_lowercase().contains("-----begin") || password_start(text).is_some()
}

fn quoted(text: &str) -> String {
    if may_be_secret(text) { "(not shown)".to_owned() } else { format!("{text:?}") }
}

fn usage(message: impl Display) -> Failure {
    Failure::new(exit::USAGE, message)
}

/// Removes surrounding whitespace, a byte order mark and one pair of quotes.
fn clean(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    QUOTES.iter().find_map(|quote| text.strip_circumfix(*quote, *quote)).unwrap_or(text).trim()
}

fn variable(name: &str) -> Result<Option<String>, Failure> {
    match std::env::var(name) {
        Ok(value) => Ok(Some(clean(&value).to_owned()).filter(|value| !value.is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(usage(format_args!("{name} is not valid UTF-8"))),
    }
}

/// Parses the value of a `setting`, if it has one.
fn parse<T, E: Display>(
    setting: &str,
    value: Option<String>,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Failure> {
    value
        .map(|text| parse(&text).map_err(|rule| usage(format_args!("{setting} = {}: {rule}", quoted(&text)))))
        .transpose()
}

fn boolean(name: &str) -> Result<bool, Failure> {
    Ok(parse(name, variable(name)?, parse_boolean)?.unwrap_or(false))
}

fn parse_boolean(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "t" | "yes" | "y" | "on" => Ok(true),
        "0" | "false" | "f" | "no" | "n" | "off" => Ok(false),
        _ => Err("must be true or false (or 1/0, yes/no, on/off)"),
    }
}

fn check_prefix(prefix: String) -> Result<String, Failure> {
    let has_comment = prefix.contains(" #");
    if prefix.contains(char::is_control) || prefix.starts_with(QUOTES) || prefix.ends_with(QUOTES) || has_comment {
        let rule = "must not contain a control character, a stray quote or a comment";
        return Err(usage(format_args!("--key-prefix or QUORLOCK_KEY_PREFIX = {}: {rule}", quoted(&prefix))));
    }
    Ok(prefix)
}

fn resolve_urls(flags: &[ServerFlags]) -> Result<Vec<Url>, Failure> {
    let mut urls: Vec<Url> = Vec::new();
    for flags in flags {
        let mut new_urls: Vec<Url> = Vec::new();
        for text in &flags.url {
            let listed = parse("--url", Some(text.clone()), urls_in)?.filter(|urls| !urls.is_empty());
            // Skipping it would shrink the quorum on this machine only.
            new_urls.extend(listed.ok_or_else(|| usage(format_args!("--url = {}: must not be empty", quoted(text))))?);
        }
        for path in &flags.url_file {
            new_urls.extend(read_urls("--url-file", clean(path))?);
        }
        // An alias may already have the URL that its user repeats after the subcommand.
        new_urls.retain(|new| urls.iter().all(|url| url.text != new.text));
        urls.extend(new_urls);
    }
    if !urls.is_empty() {
        return Ok(urls);
    }
    match (variable("QUORLOCK_URL")?, variable("QUORLOCK_URL_FILE")?) {
        (Some(text), None) => Ok(parse("QUORLOCK_URL", Some(text), urls_in)?.unwrap_or_default()),
        (None, Some(path)) => read_urls("QUORLOCK_URL_FILE", &path),
        (Some(_), Some(_)) => Err(usage("both QUORLOCK_URL and QUORLOCK_URL_FILE are set: unset one of them")),
        // There is no default, because cron lacks the login shell's variables and each machine would lock on its own localhost.
        (None, None) => Err(usage("no server URL: pass --url redis://HOST, or set QUORLOCK_URL or QUORLOCK_URL_FILE")),
    }
}

fn read_urls(setting: &str, path: &str) -> Result<Vec<Url>, Failure> {
    let invalid = |reason: &dyn Display| usage(format_args!("{setting} = {}: {reason}", quoted(path)));
    let text =
        quorlock::bridge::read_text(path).map_err(|error| invalid(&format_args!("cannot read the file: {error}")))?;
    let mut urls = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let place = format!("line {number} of {}", quoted(path));
        let listed = urls_in(line).map_err(|rule| usage(format_args!("{place} = (not shown): {rule}")))?;
        urls.extend(listed.into_iter().map(|url| Url { place: Some(place.clone()), ..url }));
    }
    if urls.is_empty() { Err(invalid(&"the file contains no URL")) } else { Ok(urls) }
}

/// Splits a list of URLs, without its comments. A comment starts a line, or follows a space or a comma.
fn urls_in(text: &str) -> Result<Vec<Url>, &'static str> {
    let mut lines = Vec::new();
    for line in text.lines() {
        let starts_comment = |at: &usize| clean(&line[..*at]).is_empty() || line[..*at].ends_with(is_separator);
        let line = &line[..line.match_indices('#').map(|(at, _)| at).find(starts_comment).unwrap_or(line.len())];
        // As a comment, it could shrink the quorum. As part of the URL, it could add a server that was commented out.
        let after = line.trim_end_matches(is_separator).split_once('#').map_or("", |(_, after)| after);
        if has_scheme(line) && (has_scheme(after) || after.contains(char::is_whitespace)) {
            return Err(
                "text follows a # that is directly after a URL: put a space before a comment, or one URL on each line",
            );
        }
        lines.push(line);
    }
    Ok(split_urls(clean(&lines.join("\n"))).into_iter().map(Url::from).collect())
}

fn has_scheme(word: &str) -> bool {
    word.contains("://") || word.trim_start_matches(QUOTES).starts_with("unix:/")
}

fn is_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

/// Starts a new URL at each scheme, because commas also separate the hosts of one URL.
fn split_urls(text: &str) -> Vec<String> {
    let mut urls: Vec<String> = Vec::new();
    for piece in text.split_inclusive(is_separator) {
        match urls.last_mut() {
            Some(url) if !has_scheme(piece) => url.push_str(piece),
            _ => urls.push(piece.to_owned()),
        }
    }
    urls.iter().map(|url| url.trim_end_matches(is_separator).to_owned()).collect()
}
