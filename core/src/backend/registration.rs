//! Who a client is, written on each server that it is connected to: so [`crate::Client::inspect`] can tell, from the
//! client's part of an owner token, who holds a lock.
//!
//! Each new connection writes it before any call, and again every hour; closing the client deletes it. Nobody waits for it. The text is for
//! people too: `redis-cli GET lock:client:…` shows it, one `key=value` a line.

use crate::error::backend::BackendError;
use crate::options::ClientSettings;
use crate::runtime::events;
use crate::runtime::sys;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;

/// The version of this crate, and of every package built from it.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How long it outlives a client that dies.
pub(crate) const TTL: Duration = Duration::from_secs(25 * 3600);
/// How often it is written again.
const RENEW_EVERY: Duration = Duration::from_secs(3600);
/// How soon after a server could not take it: loading, read-only, out of memory.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The identity of a lock's holder or waiter.
///
/// All fields except `label` come from its client's registration. They are `None` if the holder is another library, its
/// client was closed or crashed over a day ago, or it had no permission to register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holder {
    /// The host name of its machine or container.
    pub host: Option<String>,
    /// Its process ID.
    pub pid: Option<u32>,
    /// `rust`, `python`, `node` or `c`.
    pub language: Option<String>,
    /// Its quorlock version.
    pub version: Option<String>,
    /// When its client was first used, by its own clock.
    pub since: Option<SystemTime>,
    /// The lock's label, or `None` if it has none.
    pub label: Option<String>,
}

/// What one client in one process writes about itself.
pub(crate) struct Registration {
    key: String,
    pub text: String,
    ended: AtomicBool,
}

/// The key at which a client is registered. `client`: its part of an owner token.
pub(crate) fn key(settings: &ClientSettings, client: &str) -> String {
    format!("{}client:{client}", settings.prefix)
}

impl Registration {
    /// `since_us`: when the client came into use in this process.
    pub(crate) fn new(settings: &ClientSettings, uuid: &uuid::Uuid, since_us: u64) -> Registration {
        let text = format!(
            "host={}\npid={}\nlanguage={}\nversion={}\nsince={}\n",
            host_name(),
            std::process::id(),
            settings.language,
            VERSION,
            since_us / 1000
        );
        let client = uuid.simple().to_string();
        Registration { key: key(settings, &client), text, ended: AtomicBool::new(false) }
    }

    /// Where it is written.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Writes it on a new connection (at the first poll it is in the connection's queue), and every hour. Never ends.
    pub(crate) async fn keep<T, F: Future<Output = Result<T, BackendError>>>(
        &self,
        server: &str,
        write: impl Fn() -> F,
    ) {
        while !self.ended.load(Ordering::Acquire) {
            let rest = match write().await {
                Ok(_) => RENEW_EVERY,
                Err(failure) => {
                    events::debug!(server, cause = %failure.cause,
                        "cannot register the client: inspect will not identify it as the holder of its locks");
                    if failure.permanent { RENEW_EVERY } else { RETRY_AFTER }
                }
            };
            sleep(rest).await;
        }
        std::future::pending().await
    }

    /// Writes it no more.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }
}

/// Reads a registration, of whatever version and language; what it does not say is `None`.
pub(crate) fn read(text: &str) -> Holder {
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

/// The machine's name, in one line.
fn host_name() -> String {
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
    fn what_is_written_can_be_read() {
        let uuid = uuid::Uuid::new_v4();
        let registration = Registration::new(&settings(), &uuid, 1_764_547_200_123_456);
        assert_eq!(registration.key, format!("lock:client:{}", uuid.simple()));
        let holder = read(&registration.text);
        assert_eq!(holder.host, Some(host_name()));
        assert_eq!(holder.pid, Some(std::process::id()));
        assert_eq!(holder.language.as_deref(), Some("python"));
        assert_eq!(holder.version.as_deref(), Some(VERSION));
        assert_eq!(holder.since, Some(UNIX_EPOCH + Duration::from_millis(1_764_547_200_123)));
        assert_eq!(holder.label, None);
        assert!(!host_name().is_empty());
    }

    #[test]
    fn strange_registrations_are_read_as_far_as_they_go() {
        for text in ["", "nonsense", "host", "pid=x\nsince=-1\n", "since=18446744073709551615", "hostname=a"] {
            let holder = read(text);
            assert_eq!((holder.host, holder.pid), (None, None), "{text}");
        }
        let later = read("shoe=9\nhost=a=b\r\npid=7\nsince=1000");
        assert_eq!((later.host.as_deref(), later.pid), (Some("a=b"), Some(7)));
        assert_eq!(later.since, Some(UNIX_EPOCH + Duration::from_secs(1)));
        assert_eq!(later.language, None);
    }
}
