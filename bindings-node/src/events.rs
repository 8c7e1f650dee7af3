//! Forwards the core's log events to `diagnostics_channel`.
//!
//! The core has one hook per process, and every subscribed JavaScript environment gets every event. The references are weak, so a
//! subscription keeps no process alive, and an environment that has ended drops out of the list.

use crate::wake::Wake;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::{Env, Error, bindgen_prelude::External};
use napi_derive::napi;
use quorlock::bridge::{self, camel_case_options};
use quorlock::log::{self, Event, Level};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Once, PoisonError, Weak, mpsc};

type Published = FnArgs<(&'static str, String, BTreeMap<String, String>)>;
type Publish = (mpsc::Sender<Event>, Wake);

static LISTENERS: Mutex<Vec<Weak<Publish>>> = Mutex::new(Vec::new());
static HOOK: Once = Once::new();

/// Calls `publish(level, message, fields)` for each event, until the returned value is garbage-collected.
#[napi(catch_unwind)]
pub fn listen(env: Env, publish: Function<Published, ()>) -> napi::Result<External<Arc<Publish>>> {
    let (events, unread) = mpsc::channel();
    let wake = Wake::new(&env, publish, move |_| {
        let Event { id, level, message, fields } =
            unread.try_recv().map_err(|_| Error::from_reason("spurious wake-up"))?;
        let fields = fields.into_iter().map(|(name, value)| {
            let may_name_options = matches!(name, "cause" | "error");
            (name.to_owned(), if may_name_options { camel_case_options(&value) } else { value })
        });
        Ok((channel(level), with_advice(id, camel_case_options(&message)), fields.collect()).into())
    })?;
    let publish = Arc::new((events, wake));
    LISTENERS.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&publish));
    HOOK.call_once(|| log::set_nonblocking_hook(Level::Warn, Box::new(broadcast)));
    Ok(External::new(publish))
}

/// Enables info events, and `debug` events too. They stay enabled, because other environments may have subscribers.
#[napi(catch_unwind)]
pub fn listen_to_more(debug: bool) {
    static LOWEST: Mutex<Level> = Mutex::new(Level::Info);
    let mut lowest = LOWEST.lock().unwrap_or_else(PoisonError::into_inner);
    if debug {
        *lowest = Level::Debug;
    }
    log::set_nonblocking_hook(*lowest, Box::new(broadcast));
}

/// Most leaked leases come from a race with a timer: the acquire still resolves after losing the race, and nobody uses its result.
fn with_advice(id: &str, message: String) -> String {
    if id == log::LEASE_DROPPED {
        message + "; use `withLock`, and set a timeout with `wait` or `signal` instead of Promise.race"
    } else {
        message
    }
}

fn broadcast(event: &Event) {
    LISTENERS.lock().unwrap_or_else(PoisonError::into_inner).retain(|listener| match listener.upgrade() {
        Some(publish) => publish.0.send(event.clone()).is_ok() && publish.1.call(),
        None => false,
    });
}

fn channel(level: Level) -> &'static str {
    match level {
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    }
}

/// Escapes what could break or reorder a line of a log.
#[napi]
pub fn one_line(text: String) -> String {
    bridge::one_line(&text)
}
