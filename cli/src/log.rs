//! Prints the core's warnings. The core calls the hook on its log thread, so a blocked stderr delays no renewal.

use crate::exit::warn;
use quorlock::log::{self, Event, Level};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A warning is not repeated within this time. Some subcommands have two clients, which warn of the same things.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// Starts no thread before the first warning, so `run` can still fork.
pub(crate) fn print_warnings(enabled: bool) {
    let recent = Mutex::new(HashMap::<String, Instant>::new());
    let hook = move |event: &Event| {
        let (line, mut recent) = (event.to_string(), recent.lock().unwrap_or_else(PoisonError::into_inner));
        recent.retain(|_, printed| printed.elapsed() < REPEAT_AFTER);
        // `break` reports its own result.
        if event.id != log::LOCK_BROKEN && !recent.contains_key(&line) {
            warn(format_args!("warning: {line}"));
            recent.insert(line, Instant::now());
        }
    };
    log::set_hook(Level::Warn, enabled.then(|| Box::new(hook) as _));
}
