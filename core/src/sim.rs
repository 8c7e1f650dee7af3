//! The interface for the deterministic simulation (`tests/sim`), which compiles the core with `--cfg quorlock_sim`.

pub use crate::backend::redis::script::file_of;
pub use crate::runtime::sys::Machine;

use crate::lease::handle::Lease;
use crate::runtime::{self, executor, sys};

/// A simulated process. Its tasks run only when the simulation steps them, on the caller's thread and with its tokio runtime's timers.
#[derive(Clone, Copy)]
pub struct Process(&'static runtime::Process, &'static dyn Machine);

impl Process {
    /// Creates a process on `machine`.
    pub fn on(machine: &'static dyn Machine) -> Process {
        executor::mark_runtime_thread();
        let process = runtime::Process::new(None).expect("there is a descriptor");
        Process(Box::leak(Box::new(process)), machine)
    }

    /// Spawns `work` as a task of this process.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(work);
    }

    /// Makes this the current process, on which the core's functions run.
    pub fn enter(self) {
        runtime::SIMULATED.set(Some(self.0));
        sys::MACHINE.set(Some(self.1));
    }

    /// Waits until a task is ready, and returns a function that polls it once. That function also makes this the current process.
    pub async fn next_step(self) -> impl FnOnce() {
        let runnable = self.0.executor.next_runnable().await;
        move || {
            self.enter();
            runnable.run();
        }
    }
}

/// Returns the key, the token and the deadline (by [`Machine::now`]) of each lock in `lease`, without side effects.
pub fn locks(lease: &Lease) -> impl Iterator<Item = (&str, &str, u64)> {
    lease
        .locks()
        .flat_map(|held| held.all_keys().map(|keys| (keys.lock.as_str(), held.token(), held.validity().deadline.0)))
}

/// Returns the Redis Cluster hash slot of `key`.
pub fn slot(key: &str) -> u16 {
    crate::backend::hash_tag::hash_slot(key)
}
