//! What the process gives: a runtime, clocks, chance, and a word when it ends.

pub(crate) mod blocked;
pub(crate) mod callbacks;
pub(crate) mod chance;
pub(crate) mod clock;
pub(crate) mod ending;
pub(crate) mod event_loop;
pub(crate) mod events;
pub(crate) mod here;
pub(crate) mod interrupt;
pub(crate) mod limit;
pub(crate) mod listener;
pub(crate) mod owner;
pub(crate) mod pending;
pub(crate) mod punctual;
pub(crate) mod runtime;
pub(crate) mod system;
pub(crate) mod tasks;
