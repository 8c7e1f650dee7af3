//! Routes the events of a client's backends to its waiters and leases.

use super::acquiring::wakeups::Message;
use super::client_state::ClientState;
use super::eviction_checks;
use super::holding::HeldLock;
use super::wanted;
use crate::backend::{interface::Observer, keys, mode::Mode, reply::Notification, request::Release};
use crate::runtime::sync::Locked;
use futures_util::future::{BoxFuture, FutureExt, OptionFuture};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// The reference is weak and is set afterwards, because the client owns the backends that own this.
#[derive(Default)]
pub(super) struct ClientObserver(pub OnceLock<Weak<ClientState>>);

impl ClientObserver {
    fn client(&self) -> Option<Arc<ClientState>> {
        self.0.get()?.upgrade()
    }
}

impl Observer for ClientObserver {
    fn server_changed(&self) {
        let Some(client) = self.client() else { return };
        client.recheck.server_changed(client.clock.now());
        if client.plain_watches.count() > 0 {
            client.process.spawn(async move { client.plain_watches.check(&client).await });
        }
    }

    fn waiter_arrived(&self, key: &str, fence: u64) {
        self.client().inspect(|client| wanted::watch::on_arrival(client, key, fence));
    }

    fn keep_locks_in_use(&self, recreate_on: Option<usize>) -> BoxFuture<'static, ()> {
        let checks = self.client().map(|client| eviction_checks::check_all(client, recreate_on));
        OptionFuture::from(checks).map(drop).boxed()
    }

    fn holds_leases(&self) -> bool {
        self.client().is_some_and(|client| client.any_lease(HeldLock::held) || client.plain_watches.count() > 0)
    }

    fn lease_count(&self) -> u32 {
        self.client()
            .map_or(0, |client| (client.lease_count() + client.plain_watches.count()).try_into().unwrap_or(u32::MAX))
    }

    fn is_waiting(&self, token: &str) -> bool {
        self.client().is_some_and(|client| client.wakeups.waiters.locked().contains_key(token))
    }

    fn is_standby(&self, token: &str) -> bool {
        self.client().is_some_and(|client| client.wakeups.waiters.locked().get(token).is_some_and(|it| it.is_standby))
    }

    fn follows(&self, server: usize, token: &str) -> bool {
        let place = self.client().and_then(|client| Some(client.wakeups.waiters.locked().get(token)?.place.clone()));
        place.zip(Mode::from_token(token)).is_some_and(|(place, mode)| place.follows(server, mode))
    }

    fn notify(&self, server: usize, token: &str, key: Option<&str>, notification: Notification) {
        let Some(client) = self.client() else { return };
        let waiter = client.wakeups.waiters.locked().get(token).map(|it| it.sender.clone());
        let message = match notification {
            Notification::Granted { fence } => Message::Granted { fence },
            Notification::CheckIn(delay) => Message::CheckBy(client.clock.now() + delay),
            Notification::Inquire { ticket } => Message::Inquire { ticket },
        };
        if let Some(sender) = waiter {
            // This fails only if the wait is ending right now, and then the waiter rolls back anyway.
            let _ = sender.send((server, message));
        } else if let (Message::Granted { .. }, Some(key)) = (message, key) {
            match client.leases_with(token, 1).pop() {
                // The lease has a majority without this server, but is safer with it.
                Some(lock) if lock.key() == key => lock.claim_late_handoff(server),
                Some(_) => {}
                // The lock may be in use: its lease may have been exported, or another copy of this process's snapshot may hold it.
                None if !client.backends[server].has_released(token) => {}
                // A delayed request or a failed rollback has left a finished wait in the queue. Release its grant, so that the next waiter
                // is not held up.
                None => {
                    if let Some(keys) =
                        Mode::from_token(token).and_then(|mode| keys::from_lock_key(key, &client.settings, mode))
                    {
                        let release = Release { keys: &keys, token: token.as_bytes(), delay: Duration::ZERO };
                        client.backends[server].release_in_background(release, client.settings.claim_window);
                    }
                }
            }
        }
    }
}
