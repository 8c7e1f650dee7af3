//! [`ClientBuilder`], which sets a client's options one at a time.

use super::{Client, IntoUrls};
use crate::error::Result;
use crate::options::{ClientOptions, CredentialsProvider, Wait};
use std::{fmt, path::PathBuf, time::Duration};

/// Configures a [`Client`]. Created by [`Client::builder`].
///
/// The methods accept any value, and [`build`](ClientBuilder::build) reports an invalid one. `Debug` shows no URL, password or key.
#[derive(Clone)]
#[must_use = "call `build` to get the client"]
pub struct ClientBuilder {
    urls: Vec<String>,
    options: ClientOptions,
}

/// Defines the setters that the async and the blocking builder share. Each has the field `options`.
macro_rules! option_setters {
    () => {
        /// Sets the default [TTL](crate::Lock::ttl) of the client's locks. Defaults to 30 s.
        pub fn ttl(mut self, ttl: Duration) -> Self {
            self.options.ttl = Some(ttl);
            self
        }

        /// Sets the default [timeout for acquiring](crate::Lock::wait) the client's locks. Defaults to no timeout.
        pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
            self.options.wait = Some(wait.into());
            self
        }

        /// Sets the default [label](crate::Lock::label) of the client's locks.
        pub fn label(mut self, label: impl Into<String>) -> Self {
            self.options.label = Some(label.into());
            self
        }

        /// Sets a hard timeout for one request to one server, including connecting. Defaults to 1 s with one URL and 50 ms on a
        /// quorum. On Redis, the default is extended for distant or slow servers.
        pub fn server_timeout(mut self, server_timeout: Duration) -> Self {
            self.options.server_timeout = Some(server_timeout);
            self
        }

        /// Sets the fraction of the TTL that is reserved for clock drift, from 0 to 0.5. Defaults to 0.01.
        pub fn drift(mut self, drift: f64) -> Self {
            self.options.drift = Some(drift);
            self
        }

        /// Sets the prefix of every key, without braces. Defaults to `lock:`.
        pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
            self.options.prefix = Some(prefix.into());
            self
        }

        /// Sets whether a lock's name is its Redis key, to share locks with other libraries. Defaults to false.
        pub fn exact_keys(mut self, exact_keys: bool) -> Self {
            self.options.exact_keys = Some(exact_keys);
            self
        }

        /// Sets how long a waiter has to claim a lock that is handed to it. Defaults to 1 s.
        pub fn claim_window(mut self, claim_window: Duration) -> Self {
            self.options.claim_window = Some(claim_window);
            self
        }

        /// Sets how long the restart guard lasts. Defaults to 60 s. On a quorum, a lease is lost if no majority confirms it for this
        /// long, whatever its TTL. Elsewhere, longer TTLs are rejected if you set it.
        pub fn max_ttl(mut self, max_ttl: Duration) -> Self {
            self.options.max_ttl = Some(max_ttl);
            self
        }

        /// Sets whether a restarted server must not vote until any lock that it forgot has expired. By default, a quorum is guarded
        /// against a minority restarting, and a single server is not guarded. False also accepts servers that evict held locks,
        /// finished jobs or counters, and ignores flushes.
        pub fn restart_guard(mut self, restart_guard: bool) -> Self {
            self.options.restart_guard = Some(restart_guard);
            self
        }

        /// Sets how many replicas must confirm a grant or an update. 0 waits for none. Defaults to those that the primary has, without
        /// one that is lost. Not available on a quorum.
        pub fn confirm_replicas(mut self, confirm_replicas: u32) -> Self {
            self.options.confirm_replicas = Some(confirm_replicas);
            self
        }

        /// Sets how long a fencing token is retained beyond the TTL. See [`keep_fence`](crate::ClientOptions::keep_fence).
        pub fn keep_fence(mut self, keep_fence: Duration) -> Self {
            self.options.keep_fence = Some(keep_fence);
            self
        }

        /// Sets the CA or server certificates to trust for TLS, as a path or PEM content. Defaults to the system's CAs.
        pub fn ca_file(mut self, ca_file: impl Into<String>) -> Self {
            self.options.ca_file = Some(ca_file.into());
            self
        }

        /// Sets the client certificate, as a path or PEM content.
        pub fn client_cert(mut self, client_cert: impl Into<String>) -> Self {
            self.options.client_cert = Some(client_cert.into());
            self
        }

        /// Sets the client certificate's private key, as a path or PEM content.
        pub fn client_key(mut self, client_key: impl Into<String>) -> Self {
            self.options.client_key = Some(client_key.into());
            self
        }

        /// Sets whether to verify the server's TLS certificate. By default, certificates are verified, except on PostgreSQL and
        /// MySQL. There, set this to true or use `sslmode=require`. With false, anybody on the network path can
        /// impersonate the server. The option has no effect with `sslmode=disable`.
        pub fn tls_verify(mut self, tls_verify: bool) -> Self {
            self.options.tls_verify = Some(tls_verify);
            self
        }

        /// Sets the user to log in as. It needs no escaping, and overrides the URL's.
        pub fn username(mut self, username: impl Into<String>) -> Self {
            self.options.username = Some(username.into());
            self
        }

        /// Sets the password. It needs no escaping, and overrides the URL's.
        pub fn password(mut self, password: impl Into<String>) -> Self {
            self.options.password = Some(password.into());
            self
        }

        /// Sets a file that contains the password, such as a mounted secret. It is read again for new connections.
        pub fn password_file(mut self, password_file: impl Into<PathBuf>) -> Self {
            self.options.password_file = Some(password_file.into());
            self
        }

        /// Sets a function that returns the current password or token. Set only one of `password`, `password_file` and `credentials`.
        pub fn credentials(mut self, credentials: CredentialsProvider) -> Self {
            self.options.credentials = Some(credentials);
            self
        }
    };
}
pub(crate) use option_setters;

impl Client {
    /// Starts configuring a client for one URL, or for a quorum (Redlock) of several Redis URLs.
    ///
    /// # Examples
    /// ```
    /// use std::time::Duration;
    /// let client = quorlock::Client::builder("redis://localhost").ttl(Duration::from_secs(10)).prefix("billing:").build()?;
    /// # Ok::<(), quorlock::Error>(())
    /// ```
    pub fn builder(urls: impl IntoUrls) -> ClientBuilder {
        ClientBuilder { urls: urls.into_urls(), options: ClientOptions::default() }
    }
}

impl ClientBuilder {
    option_setters!();

    /// Creates the client. This makes no network call, so it succeeds while the servers are down.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid), naming the URL or option that is invalid.
    pub fn build(self) -> Result<Client> {
        Client::with_options(self.urls, self.options)
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("options", &self.options).finish_non_exhaustive()
    }
}
