//! The simulation's system (`--cfg quorlock_sim`): many processes on one thread, each on a machine with clocks, chance and a network of its own.

use crate::runtime::Process;
use futures_util::future::BoxFuture;
use std::cell::Cell;
use std::io;
use tokio::io::DuplexStream;

/// What the simulation gives a process.
pub trait Machine {
    /// The clock of deadlines, in ns.
    fn now(&self) -> u64;
    /// The wall clock.
    fn wall_us(&self) -> u64;
    /// Fills these by chance.
    fn fill(&self, bytes: &mut [u8]);
    /// Makes a connection.
    fn dial(&self, host: &str) -> BoxFuture<'static, io::Result<DuplexStream>>;
}

thread_local! {
    /// The process whose turn it is.
    pub(crate) static CURRENT: Cell<Option<(&'static Process, &'static dyn Machine)>> = const { Cell::new(None) };
}

pub(crate) fn machine() -> &'static dyn Machine {
    CURRENT.get().expect("the core runs only in a process").1
}

pub(crate) fn now() -> u64 {
    machine().now()
}

pub(crate) fn pid() -> u32 {
    1
}

pub(crate) fn hear_end() {}

pub(crate) fn flush_streams() {}

pub(crate) fn thread_id() -> usize {
    1
}

/// Timers go on while a process is paused.
pub(crate) async fn watch_suspend(_: impl Fn()) {}

pub(crate) fn host_name() -> String {
    "simulated".to_owned()
}
