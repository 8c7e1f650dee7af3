//! Records the library's log events. A process has only one log hook, so all tests share it.

use quorlock::log::{Event, Level, set_nonblocking_hook};
use std::sync::{LazyLock, Mutex, PoisonError};

static EVENTS: Mutex<Vec<Event>> = Mutex::new(Vec::new());
static HOOK: LazyLock<()> = LazyLock::new(|| {
    set_nonblocking_hook(
        Level::Debug,
        Box::new(|event| EVENTS.lock().unwrap_or_else(PoisonError::into_inner).push(event.clone())),
    );
});

/// Returns the events in which `field` has this value. Recording starts with the first call.
pub fn events(field: &str, value: &str) -> Vec<Event> {
    LazyLock::force(&HOOK);
    let about = |event: &&Event| event.fields.iter().any(|(key, is)| *key == field && is == value);
    EVENTS.lock().unwrap_or_else(PoisonError::into_inner).iter().filter(about).cloned().collect()
}
