//! Faults to order, for tests of programs whose clients use `memory://NAME`.

use crate::backend::keys;
use crate::backend::mode::Mode;
use crate::backend::redis::memory::{Memory, Server};
use crate::error::{Error, LostReason, Result};
use crate::lease::client_state::ClientState;
use crate::net::url::{Location, memory_name};
use crate::options::{ClientOptions, check_duration};
use crate::runtime;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// Injects faults into the in-process test server that clients reach as `memory://NAME`.
///
/// The server lives from its first use until the process exits, with or without this handle. A forked child has its
/// own.
///
/// Every method fails with Unavailable if the system cannot create a thread or file descriptor.
#[derive(Debug, Clone)]
pub struct MemoryServer {
    name: String,
}

impl MemoryServer {
    /// Returns a handle to the server with this name or `memory://` URL.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name is longer than 1024 characters, or has characters other than
    ///   letters, digits and `-_./`.
    pub fn new(name: &str) -> Result<MemoryServer> {
        let bare = name.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("memory"));
        // Another URL may have a password.
        let wrong = |why| Error::invalid("name", "(not shown)", why);
        Ok(MemoryServer { name: memory_name(bare.map_or(name, |(_, name)| name)).map_err(wrong)? })
    }

    /// Returns the URL to pass to a client.
    pub fn url(&self) -> String {
        Location::Memory(self.name.clone()).to_string()
    }

    /// Expires everything held under `name`: the lock, permits, readers and writers.
    ///
    /// Their leases are lost by the time this returns. On a quorum, only this server loses them, and holders notice
    /// when they confirm or renew.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid.
    pub fn expire(&self, name: &str) -> Result<()> {
        let (usual, clients) = (ClientOptions::default().resolve()?, self.clients()?);
        keys::check(name, &usual)?;
        let settings = clients.iter().map(|client| &*client.settings).chain([&usual]);
        let held: Vec<_> =
            settings.flat_map(|of| Mode::KINDS.map(|mode| keys::in_mode(name, of, mode))).flatten().collect();
        self.lose(|key| held.iter().any(|keys| key == keys.lock.as_bytes() || key == keys.label.as_bytes()))
    }

    /// Stops the server from reading and answering requests. Its clock keeps running.
    pub fn freeze(&self) -> Result<()> {
        self.with(|server| server.frozen = true)
    }

    /// Resumes a frozen server, which then processes the requests sent in the meantime.
    pub fn thaw(&self) -> Result<()> {
        self.with(|server| server.frozen = false)
    }

    /// Runs the next `count` calls, but breaks the connection instead of replying. A `count` of 0 cancels this.
    pub fn drop_answers(&self, count: u32) -> Result<()> {
        self.with(|server| server.answers_to_drop = count)
    }

    /// Moves the server's clock forward, which ages locks, results and rate limits by `by`. Holders notice at their
    /// next request.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `by` is over a year.
    pub fn clock_forward(&self, by: Duration) -> Result<()> {
        self.step_clock(by, 1)
    }

    /// Moves the server's clock back. Errors are as for [`MemoryServer::clock_forward`].
    pub fn clock_back(&self, by: Duration) -> Result<()> {
        self.step_clock(by, -1)
    }

    /// Deletes all keys, clears all faults and resets the clock. Leases are lost as with [`MemoryServer::expire`].
    pub fn reset(&self) -> Result<()> {
        self.with(|server| (server.frozen, server.answers_to_drop, server.clock_ahead_us) = (false, 0, 0))?;
        self.lose(|_| true)
    }

    fn step_clock(&self, by: Duration, direction: i64) -> Result<()> {
        check_duration("by", by)?;
        self.with(|server| {
            server.space().sweep();
            server.clock_ahead_us += direction * by.as_micros() as i64;
        })
    }

    /// Deletes these keys, and ends the leases that rest on them.
    fn lose(&self, which: impl Fn(&[u8]) -> bool) -> Result<()> {
        let alone = self.clients()?.into_iter().filter(|client| client.links.len() == 1);
        // First, as at any expiry: no two hold it.
        for lease in alone.flat_map(|client| client.leases_where(|lease| which(lease.key().as_bytes()))) {
            lease.lose(LostReason::Expired);
        }
        self.with(|server| server.space().keys.retain(|key, _| !which(key)))
    }

    /// Those that use it.
    fn clients(&self) -> Result<Vec<Arc<ClientState>>> {
        let (all, url) = (runtime::process()?.clients().into_iter(), self.url());
        let all = all.flat_map(|client| (client as Arc<dyn Any + Send + Sync>).downcast::<ClientState>());
        Ok(all.filter(|client| client.links.iter().any(|link| link.address() == url)).collect())
    }

    fn with(&self, work: impl FnOnce(&mut Server)) -> Result<()> {
        let process = runtime::process()?;
        let memory = Memory::of(process)?;
        // Clients hear at once what it answers after a frost.
        process.tasks.run_after(|| memory.with(&self.name, work));
        Ok(())
    }
}
