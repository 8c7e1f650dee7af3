//! Finds a handshake that the server accepts. It falls back from RESP3 to RESP2, and diagnoses a server that just disconnects.

use super::connect_error::{ConnectError, expects_tls};
use super::connector::{Attempt, Connected, Connection, Connector, Greeting, HANDSHAKE_TIMEOUT};
use super::peer::Peer;
use super::proxy;
use super::race::Rank;
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::tls_probe;
use crate::options::Credentials;
use tokio::time::timeout;

impl Connector {
    /// Opens a connection for calls and pub/sub messages. It always tries RESP3 first: wake-ups depend on RESP3, and one accidental
    /// failure must not disable them permanently.
    pub(crate) async fn connect_shared(&self) -> Result<Connected, BackendError> {
        self.connect_ranked(|connected| async { Ok((connected, Rank::Usable)) }).await
    }

    /// Like [`Connector::connect_shared`], but `rank` decides which of the host's addresses to use.
    pub(super) async fn connect_ranked<F>(&self, rank: impl Fn(Connected) -> F) -> Result<Connected, BackendError>
    where
        F: Future<Output = Result<(Connected, Rank), BackendError>>,
    {
        let rank = &rank;
        let race = |login: Login| async move {
            let login = &login;
            self.race(None, |peer| async move { rank(self.negotiate(login, &peer).await?).await }).await
        };
        let (connected, address) = self.log_in(race).await?;
        address.into_iter().for_each(|address| self.resolver.record_outcome(address, true));
        Ok(connected)
    }

    pub(crate) async fn connect_dedicated(&self) -> Result<Connection, BackendError> {
        let race = |login: Login| async move {
            let login = &login;
            let attempt = |peer| async move {
                Ok((self.connect_resp2(login, &peer).await.map_err(ConnectError::into_error)?, Rank::Usable))
            };
            self.race(self.resolver.last_good(), attempt).await
        };
        let (connected, _) = self.log_in(race).await?;
        Ok((connected.connection, connected.driver))
    }

    /// Connects to a sentinel. Most have no password and reject the servers' credentials, which does not mean that those are wrong.
    ///
    /// With `is_open`, it does not try them. Also returns whether the connection has no login.
    pub(crate) async fn connect_sentinel(&self, is_open: bool) -> Result<(Connection, bool), BackendError> {
        let credentials = &match self.credentials.as_ref().filter(|_| !is_open) {
            Some(cache) => Some(if let Some(latest) = cache.latest() { latest } else { cache.get().await? }),
            None => None,
        };
        let attempt = |peer: Peer| async move {
            // A sentinel that did not know the primary must not win again just because it is near.
            let was_passed_over = peer.address.is_some_and(|address| self.resolver.is_replica(address));
            let found = self.log_in_to_sentinel(credentials.clone(), is_open, &peer).await?;
            Ok((found, if was_passed_over { Rank::Unproven } else { Rank::Usable }))
        };
        let (found, address) = self.race(None, attempt).await?;
        address.into_iter().for_each(|address| self.resolver.record_outcome(address, true));
        Ok(found)
    }

    async fn log_in_to_sentinel(
        &self,
        mut credentials: Option<Credentials>,
        mut is_open: bool,
        peer: &Peer,
    ) -> Result<(Connection, bool), BackendError> {
        let mut cache = self.credentials.as_ref();
        let result = loop {
            let login = &self.login(credentials.as_ref());
            if is_open {
                break self.connect(Greeting::Resp2WithoutPassword, login, peer).await;
            }
            match self.connect(Greeting::Resp2, login, peer).await {
                Err(ConnectError::UnwantedPassword(_)) => {}
                Err(ConnectError::Failed(BackendError { permanent: true, .. })) => {
                    if let (Some(cache), Some(used)) = (cache.take(), &mut credentials)
                        && let Ok(newer) = cache.after_rejection(used).await
                        && std::mem::replace(used, newer) != *used
                    {
                        continue;
                    }
                }
                result => break result,
            }
            is_open = true;
        };
        let connected = result.map_err(ConnectError::into_error)?;
        Ok(((connected.connection, connected.driver), is_open))
    }

    async fn negotiate(&self, login: &Login, peer: &Peer) -> Result<Connected, BackendError> {
        let mut error = match self.connect(Greeting::Resp3, login, peer).await {
            // Old servers and some proxies always disconnect at HELLO. A single disconnect may be an accident.
            Err(ConnectError::Closed) => match self.connect(Greeting::Resp3, login, peer).await {
                Ok(connected) => return Ok(connected),
                Err(error) => error,
            },
            Ok(connected) => return Ok(connected),
            Err(error) => error,
        };
        if !matches!(error, ConnectError::Failed(_)) {
            error = match self.connect_resp2(login, peer).await {
                // The server may have been closing all connections until now, as a proxy does while its Redis starts.
                Ok(resp2) if matches!(error, ConnectError::Closed) => {
                    return Ok(self.connect(Greeting::Resp3, login, peer).await.unwrap_or(resp2));
                }
                Ok(connected) => return Ok(connected),
                // The reply to HELLO is more informative.
                Err(ConnectError::Closed) => error,
                Err(error) => error,
            };
        }
        if let (ConnectError::Closed, Some(peer), false) = (&error, peer.address, self.address.uses_tls())
            && tls_probe::speaks_tls(peer).await
        {
            return Err(expects_tls());
        }
        if matches!(error, ConnectError::Closed) && self.answers_ping(login, peer).await {
            // The server may have started just now.
            return match self.connect_resp2(login, peer).await {
                Ok(resp2) => Ok(self.connect(Greeting::Resp3, login, peer).await.unwrap_or(resp2)),
                Err(ConnectError::Closed) if self.answers_ping(login, peer).await => {
                    Err(BackendError::refused(proxy::CLOSES_AT_HANDSHAKE))
                }
                Err(error) => Err(error.into_error()),
            };
        }
        Err(error.into_error())
    }

    async fn answers_ping(&self, login: &Login, peer: &Peer) -> bool {
        let Ok(Connected { mut connection, driver, .. }) = self.connect(Greeting::Minimal, login, peer).await else {
            return false;
        };
        let _driver = self.process.executor.spawn(driver);
        matches!(timeout(HANDSHAKE_TIMEOUT, connection.send_packed_command(&redis::cmd("PING"))).await, Ok(Ok(_)))
    }

    async fn connect_resp2(&self, login: &Login, peer: &Peer) -> Attempt {
        match self.connect(Greeting::Resp2, login, peer).await {
            Err(ConnectError::UnwantedPassword(_)) => self.connect(Greeting::Resp2WithoutPassword, login, peer).await,
            result => result,
        }
    }
}
