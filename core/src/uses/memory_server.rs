//! Faults to order, for tests of programs whose clients use `memory://NAME`.

use crate::error::{Error, LostReason, Result};
use crate::locking::keys;
use crate::locking::mode::Mode;
use crate::locking::shared::Shared;
use crate::options::{ClientOptions, check_duration};
use crate::process::runtime;
use crate::servers::address::{Place, memory_name};
use crate::servers::memory::{Memory, Server};
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The server that clients of this process reach as `memory://NAME`. It is there from its first use to the end of the process, with or without
/// one of these; a forked child has its own.
///
/// Each method fails with Unavailable if the system gives no thread or no descriptor.
#[derive(Debug, Clone)]
pub struct MemoryServer {
    name: String,
}

impl MemoryServer {
    /// The server of this name, or of this `memory://` URL.
    ///
    /// # Errors
    /// Invalid: a name has at most 1024 letters, digits and `-_./`.
    pub fn new(name: &str) -> Result<MemoryServer> {
        let bare = name.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("memory"));
        // Another URL may have a password.
        let wrong = |why| Error::invalid("name", "(not shown)", why);
        Ok(MemoryServer { name: memory_name(bare.map_or(name, |(_, name)| name)).map_err(wrong)? })
    }

    /// What to give a client.
    pub fn url(&self) -> String {
        Place::Memory(self.name.clone()).to_string()
    }

    /// Lets what is held under this name run out now: the lock, permits, readers and writers. Their leases are lost when this returns. On a
    /// quorum this is one server that lacks it, and holders find out when they ask or renew.
    ///
    /// # Errors
    /// Invalid: a wrong name.
    pub fn expire(&self, name: &str) -> Result<()> {
        let (usual, clients) = (ClientOptions::default().resolve()?, self.clients()?);
        keys::check(name, &usual)?;
        let settings = clients.iter().map(|client| &*client.settings).chain([&usual]);
        let held: Vec<_> =
            settings.flat_map(|of| Mode::KINDS.map(|mode| keys::in_mode(name, of, mode))).flatten().collect();
        self.lose(|key| held.iter().any(|keys| key == keys.lock.as_bytes() || key == keys.label.as_bytes()))
    }

    /// From now on it reads nothing and answers nothing. Its clock goes on.
    pub fn freeze(&self) -> Result<()> {
        self.with(|server| server.frozen = true)
    }

    /// It goes on, with what was sent meanwhile.
    pub fn thaw(&self) -> Result<()> {
        self.with(|server| server.frozen = false)
    }

    /// The next so many calls are run, but their connection breaks in place of the answer. 0 ends that.
    pub fn drop_answers(&self, count: u32) -> Result<()> {
        self.with(|server| server.answers_to_drop = count)
    }

    /// Sets its clock forward: locks, results and rate limits age by so much. Holders do not know until they ask.
    ///
    /// # Errors
    /// Invalid: it is over a year.
    pub fn clock_forward(&self, by: Duration) -> Result<()> {
        self.step_clock(by, 1)
    }

    /// Sets its clock back. Errors as for [`MemoryServer::clock_forward`].
    pub fn clock_back(&self, by: Duration) -> Result<()> {
        self.step_clock(by, -1)
    }

    /// Makes it as new: no keys, no faults, the right time. Leases are lost as by [`MemoryServer::expire`].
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
    fn clients(&self) -> Result<Vec<Arc<Shared>>> {
        let (all, url) = (runtime::process()?.clients().into_iter(), self.url());
        let all = all.flat_map(|client| (client as Arc<dyn Any + Send + Sync>).downcast::<Shared>());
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
