//! A server's address, with the credentials and TLS configuration to connect to it.

use crate::error::backend::BackendError;
use crate::net::credentials::{CredentialCache, Login};
use crate::net::{risks::Risks, url::Address};
use crate::options::Credentials;
use crate::runtime::Process;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct Endpoint {
    pub address: Address,
    pub process: &'static Process,
    /// The provider's credentials, which replace the address's password.
    pub credentials: Option<Arc<CredentialCache>>,
    /// Shared with the nodes and sentinels that the URL leads to.
    pub risks: Arc<Risks>,
    #[cfg(feature = "_tls")]
    pub tls: Option<Arc<crate::net::tls::TlsReloader>>,
}

impl Endpoint {
    /// Returns the login for `credentials`. What they lack is taken from the address.
    pub(crate) fn login(&self, credentials: Option<&Credentials>) -> Login {
        let username = credentials.and_then(|it| it.username.as_ref()).or(self.address.username.as_ref());
        let password = credentials.map(|it| &it.password).or(self.address.password.as_ref());
        Login { username: username.cloned(), password: password.cloned() }
    }

    /// Runs `attempt` with the current credentials. If the server refuses and the provider has newer ones, runs it once more.
    pub(crate) async fn log_in<T, F>(&self, attempt: impl Fn(Login) -> F) -> Result<T, BackendError>
    where
        F: Future<Output = Result<T, BackendError>>,
    {
        let Some(cache) = &self.credentials else { return attempt(self.login(None)).await };
        let (mut credentials, mut may_retry) = (cache.get().await?, true);
        loop {
            let rejection = match attempt(self.login(Some(&credentials))).await {
                Err(error) if error.permanent => error,
                result => return result.inspect(|_| cache.record_login(&credentials, true)),
            };
            cache.record_login(&credentials, false);
            if !std::mem::take(&mut may_retry) {
                return Err(rejection);
            }
            match cache.after_rejection(&credentials).await {
                Ok(newer) if newer != credentials => credentials = newer,
                Ok(_) => return Err(rejection),
                // The provider may still recover, and return what the server accepts.
                Err(error) => {
                    let cause = format!("{}; {}", rejection.cause, error.cause);
                    return Err(BackendError::not_sent(cause).because(rejection.reason));
                }
            }
        }
    }
}
