//! A client's identity, written to each server that it connects to. [`crate::Client::inspect`] finds it by the client part of an owner
//! token.
//!
//! Each new connection writes it before any other request, and again every hour, without blocking any caller. Closing the client deletes
//! it. The value has one `key=value` per line, so it is readable with `redis-cli GET lock:client:…`.

use crate::error::backend::BackendError;
use crate::error::{self, Error};
use crate::options::{ClientSettings, Role};
use crate::runtime::{PerProcess, events, sync::Locked, sys};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;

/// The version of this crate, and of every package built from it.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How long a registration outlives a client that crashes.
pub(crate) const TTL: Duration = Duration::from_hours(25);
const RENEW_INTERVAL: Duration = Duration::from_hours(1);
/// The retry interval if the server is loading, read-only or out of memory.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The identity of a lock's holder or waiter.
///
/// All fields except `label` come from its client's registration. They are `None` if the holder is another library, its
/// client was closed or crashed over a day ago, or it had no permission to register. On Redis Cluster and the backends
/// other than Redis, the host and process ID may appear shortly after a client's first acquire.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holder {
    /// The host name of its machine or container.
    pub host: Option<String>,
    /// Its process ID.
    pub pid: Option<u32>,
    /// `rust`, `python`, `node`, `java` or `c`, or the name that a program has passed to the C library, such as `go`.
    pub language: Option<String>,
    /// Its quorlock version.
    pub version: Option<String>,
    /// When its client was first used, by its own clock.
    pub since: Option<SystemTime>,
    /// The lock's label, or `None` if it has none.
    pub label: Option<String>,
}

/// The registration of one client in one process.
pub(crate) struct Registration {
    key: String,
    pub text: String,
    /// A client that takes no real lock does not register, so its reads never wait behind a write.
    pub is_needed: bool,
    stopped: AtomicBool,
}

/// Returns the key of a client's registration. `client` is the client part of an owner token.
pub(crate) fn key(settings: &ClientSettings, client: &str) -> String {
    format!("{}client:{client}", settings.prefix)
}

impl Registration {
    /// `since_us` is when the client was first used in this process.
    pub(crate) fn new(settings: &ClientSettings, uuid: &uuid::Uuid, since_us: u64) -> Registration {
        let (host, pid, language, since) = (host_name(), std::process::id(), settings.language, since_us / 1000);
        let text = format!("host={host}\npid={pid}\nlanguage={language}\nversion={VERSION}\nsince={since}\n");
        let client = uuid.simple().to_string();
        Registration {
            key: key(settings, &client),
            text,
            is_needed: settings.role == Role::Full,
            stopped: AtomicBool::new(false),
        }
    }

    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Writes the registration on a new connection, and then every hour. The first poll queues the first write. Never returns.
    pub(crate) async fn maintain<T, F>(&self, server: &str, write: impl Fn() -> F)
    where
        F: Future<Output = Result<T, BackendError>>,
    {
        while self.is_needed && !self.stopped.load(Ordering::Acquire) {
            let interval = match write().await {
                Ok(_) => RENEW_INTERVAL,
                Err(error) => {
                    events::debug!(server, cause = %error.cause,
                        "cannot register the client: inspect will not identify it as the holder of its locks");
                    if error.permanent { RENEW_INTERVAL } else { RETRY_AFTER }
                }
            };
            sleep(interval).await;
        }
        std::future::pending().await
    }

    /// Stops further writes.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }
}

/// Parses a registration of any version or language. Missing and malformed fields are `None`.
pub(crate) fn parse(text: &str) -> Holder {
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    let since = field("since").and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
    Holder {
        host: field("host").map(str::to_owned),
        pid: field("pid").and_then(|pid| pid.parse().ok()),
        language: field("language").map(str::to_owned),
        version: field("version").map(str::to_owned),
        since: since.and_then(|since| UNIX_EPOCH.checked_add(since)),
        label: None,
    }
}

/// Validates the language that a program reports, and returns it as [`ClientOptions::language`](crate::ClientOptions) needs it. Each
/// distinct name is allocated once, and never freed.
///
/// # Errors
/// Invalid unless it has 1 to 32 ASCII letters, digits or characters of `+#._-`.
pub fn language(name: &str) -> error::Result<&'static str> {
    static KNOWN: PerProcess<Mutex<BTreeSet<&'static str>>> = PerProcess::new();

    if !(1..=32).contains(&name.len()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || "+#._-".contains(c)) {
        let reason = "must have 1 to 32 ASCII letters, digits or characters of +#._-";
        return Err(Error::invalid("language", format_args!("{name:?}"), reason));
    }
    let mut known = KNOWN.get_or_default().locked();
    let name = known.get(name).copied().unwrap_or_else(|| name.to_owned().leak());
    known.insert(name);
    Ok(name)
}

/// The host name, without line breaks.
pub(crate) fn host_name() -> String {
    sys::host_name().replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::ClientOptions;

    fn settings() -> ClientSettings {
        ClientOptions { language: Some("python"), ..Default::default() }.resolve().unwrap()
    }

    #[test]
    fn registration_round_trips() {
        let uuid = uuid::Uuid::new_v4();
        let registration = Registration::new(&settings(), &uuid, 1_764_547_200_123_456);
        assert_eq!(registration.key, format!("lock:client:{}", uuid.simple()));
        let holder = parse(&registration.text);
        assert_eq!(holder.host, Some(host_name()));
        assert_eq!(holder.pid, Some(std::process::id()));
        assert_eq!(holder.language.as_deref(), Some("python"));
        assert_eq!(holder.version.as_deref(), Some(VERSION));
        assert_eq!(holder.since, Some(UNIX_EPOCH + Duration::from_millis(1_764_547_200_123)));
        assert_eq!(holder.label, None);
        assert!(!host_name().is_empty());
    }

    #[test]
    fn malformed_and_unknown_fields_are_ignored() {
        for text in ["", "nonsense", "host", "pid=x\nsince=-1\n", "since=18446744073709551615", "hostname=a"] {
            let holder = parse(text);
            assert_eq!((holder.host, holder.pid), (None, None), "{text}");
        }
        let newer = parse("shoe=9\nhost=a=b\r\npid=7\nsince=1000");
        assert_eq!((newer.host.as_deref(), newer.pid), (Some("a=b"), Some(7)));
        assert_eq!(newer.since, Some(UNIX_EPOCH + Duration::from_secs(1)));
        assert_eq!(newer.language, None);
    }
}
