//! The door for the simulation (`tests/sim`), which compiles the core with `--cfg quorlock_sim`.

pub use crate::backend::redis::script::file_of;
pub use crate::runtime::sys::Machine;

use crate::lease::handle::Lease;
use crate::runtime::sys::CURRENT;
use crate::runtime::{self, executor};

/// A process whose tasks run only when it is told, on the caller's thread and by its tokio runtime's timers.
#[derive(Clone, Copy)]
pub struct Process(&'static runtime::Process, &'static dyn Machine);

impl Process {
    /// A new one.
    pub fn on(machine: &'static dyn Machine) -> Process {
        executor::own_this_thread();
        let process = runtime::Process::new(None).expect("there is a descriptor");
        Process(Box::leak(Box::new(process)), machine)
    }

    /// Makes `work` one of its tasks.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(work);
    }

    /// Waits until one of its tasks can go on; gives what polls that once. From then on the core is in this process, until another one's turn.
    pub async fn next_step(self) -> impl FnOnce() {
        let step = self.0.tasks.next_step().await;
        move || {
            CURRENT.set(Some((self.0, self.1)));
            step.run();
        }
    }
}

/// Each lock of a lease: its key, its token, and its deadline by [`Machine::now`]. To look changes nothing.
pub fn locks(lease: &Lease) -> impl Iterator<Item = (&str, &str, u64)> {
    lease.holds().map(|hold| (hold.key(), hold.token(), hold.deadline().0))
}

/// A cluster's slot for this key.
pub fn slot(key: &str) -> u16 {
    crate::backend::hash_tag::hash_slot(key)
}
