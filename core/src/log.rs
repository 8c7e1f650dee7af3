//! Log hooks for language bindings. In Rust, use the `tracing` crate instead; the target is `quorlock`.

use crate::error::text::one_line;
use crate::runtime::events::{self, HOOK_IS_NONBLOCKING, HOOK_RANK};
use crate::runtime::{PerProcess, ProcessLocal, callback_threads};
use std::fmt::{self, Debug, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Metadata, span};

pub use crate::runtime::events::{JOB_SKIPPED, LEASE_DROPPED, LOCK_BROKEN};

/// The severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i32)]
pub enum Level {
    /// Details for debugging.
    Debug = 1,
    /// A normal but notable event.
    Info = 2,
    /// A problem that needs attention.
    Warn = 3,
    /// A permanent failure.
    Error = 4,
}

/// A log event. `Display` writes it as one line, with its fields escaped.
#[derive(Debug, Clone)]
pub struct Event {
    /// The event's name in `tracing`. Compare it with this module's constants, because the wording of `message` may change.
    pub id: &'static str,
    /// The severity.
    pub level: Level,
    /// A one-line message.
    pub message: String,
    /// Structured fields, such as `name`, `label`, `server` and `reason`. They never contain an owner token or a
    /// password.
    pub fields: Vec<(&'static str, String)>,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        // A connection failure has its server and cause in the message.
        let is_repeated = |key: &str, value: &str| matches!(key, "server" | "cause") && self.message.contains(value);
        let fields = self.fields.iter().map(|(key, value)| (key, one_line(value)));
        for (key, value) in fields.filter(|(key, value)| !is_repeated(key, value)) {
            write!(f, " {key}={value}")?;
        }
        Ok(())
    }
}

type Hook = Box<dyn Fn(&Event) + Send + Sync>;

/// A forked child has no hook until it sets its own, so it never waits for a lock that one of the parent's threads held.
static HOOK: PerProcess<RwLock<Option<Hook>>> = PerProcess::new();

impl ProcessLocal for RwLock<Option<Hook>> {}

/// How long [`set_hook`] waits for the previous hook to receive the events that are still queued.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends every event of `level` and above to `hook`, and replaces the previous hook. When this returns, the previous hook has received
/// the queued events and runs no more. A hook must not call this function.
///
/// The hook runs on the library's log thread, one event at a time. If it is too slow, events are dropped and a warning counts them.
///
/// This installs the global `tracing` subscriber, so it is meant for a library that has its own copy of this crate, such as a binding.
pub fn set_hook(level: Level, hook: Option<Hook>) {
    install(level, hook, false);
}

/// Like [`set_hook`], but runs `hook` on the thread where the event occurs, which may be the executor. The hook must
/// only queue the event, and must never block.
pub fn set_nonblocking_hook(level: Level, hook: Hook) {
    install(level, Some(hook), true);
}

/// Waits up to a second until the hook has received the events so far, so that the program can free what the hook uses.
pub fn flush() {
    if !callback_threads::in_user_code() {
        events::flush(FLUSH_TIMEOUT);
    }
}

fn install(level: Level, hook: Option<Hook>, nonblocking: bool) {
    // A child that is forked in the middle of the only attempt gets no events. Another would wait for a lock inside `tracing`.
    static ATTEMPTED: AtomicBool = AtomicBool::new(false);
    static SUBSCRIBED: AtomicBool = AtomicBool::new(false);
    events::flush(FLUSH_TIMEOUT);
    let mut slot = HOOK.get_or_default().write().unwrap_or_else(PoisonError::into_inner);
    if !ATTEMPTED.swap(true, Ordering::SeqCst) {
        SUBSCRIBED.store(tracing::subscriber::set_global_default(Subscriber).is_ok(), Ordering::SeqCst);
    }
    // If the program has a subscriber of its own, events keep going there.
    if !SUBSCRIBED.load(Ordering::SeqCst) {
        return;
    }
    HOOK_RANK.store(if hook.is_some() { level as i32 } else { i32::MAX }, Ordering::Relaxed);
    HOOK_IS_NONBLOCKING.store(nonblocking, Ordering::Relaxed);
    *slot = hook;
}

struct Subscriber;

impl tracing::Subscriber for Subscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        is_our_event(metadata) && level(metadata) as i32 >= HOOK_RANK.load(Ordering::Relaxed)
    }

    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Never "always": the level may change with the next hook.
        if is_our_event(metadata) { Interest::sometimes() } else { Interest::never() }
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let Some(slot) = HOOK.get() else { return };
        if let Some(hook) = &*slot.read().unwrap_or_else(PoisonError::into_inner) {
            let (id, level) = (event.metadata().name(), level(event.metadata()));
            let mut copy = Event { id, level, message: String::new(), fields: Vec::new() };
            event.record(&mut Fields(&mut copy));
            hook(&copy);
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

fn is_our_event(metadata: &Metadata<'_>) -> bool {
    metadata.is_event() && metadata.target() == "quorlock"
}

fn level(metadata: &Metadata<'_>) -> Level {
    match *metadata.level() {
        tracing::Level::ERROR => Level::Error,
        tracing::Level::WARN => Level::Warn,
        tracing::Level::INFO => Level::Info,
        _ => Level::Debug,
    }
}

struct Fields<'a>(&'a mut Event);

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            let _ = write!(self.0.message, "{value:?}");
        } else {
            self.0.fields.push((field.name(), format!("{value:?}")));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.fields.push((field.name(), value.to_owned()));
    }
}
