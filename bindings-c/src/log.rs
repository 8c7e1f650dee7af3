//! Events for the program's own log.

use crate::cancel;
use crate::error::{quorlock_status, status};
use crate::ffi::{User, c_string};
use core_::log::{Event, Level, set_hook};
use std::ffi::{c_char, c_int, c_void};

/// The severity of a log event.
#[repr(i32)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum quorlock_log_level {
    /// Details for debugging.
    QUORLOCK_LOG_DEBUG = 1,
    /// A normal but notable event.
    QUORLOCK_LOG_INFO = 2,
    /// A problem that needs attention.
    QUORLOCK_LOG_WARN = 3,
    /// A permanent failure.
    QUORLOCK_LOG_ERROR = 4,
}

/// Receives a log event. `level` is a quorlock_log_level. `message` is one line, such as "lease lost name=orders/42 fence=7
/// reason=expired", and is valid only during the call.
pub type quorlock_log_fn = Option<unsafe extern "C" fn(user: *mut c_void, level: c_int, message: *const c_char)>;

/// Sends every event of this process to `callback`, in order, on the library's log thread. A slow or blocked callback delays
/// nothing else: events wait in a bounded queue, and a warning counts those that were dropped.
/// quorlock_client_close and quorlock_client_free wait up to a second for queued events. Remove the callback before you free
/// what it uses. It runs with all signals blocked, which a child process that it starts inherits.
///
/// It replaces the previous callback; NULL only removes it. When this returns, the previous one has received the queued events
/// and does not run any more. Do not call it from the log callback. A forked child has no callback until it sets its own.
/// A child that is forked during the first call may get no log events.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_set_log(callback: quorlock_log_fn, user: *mut c_void) -> quorlock_status {
    status((), || {
        let user = User::new(user);
        let hook = callback.map(|callback| -> Box<dyn Fn(&Event) + Send + Sync> {
            Box::new(move |event| {
                let message = c_string(event.to_string());
                cancel::disable();
                // SAFETY: the caller guarantees the function's type; the string outlives the call.
                unsafe { callback(user.pointer(), level(event.level) as c_int, message.as_ptr()) }
            })
        });
        set_hook(Level::Debug, hook);
        Ok(())
    })
}

fn level(level: Level) -> quorlock_log_level {
    match level {
        Level::Debug => quorlock_log_level::QUORLOCK_LOG_DEBUG,
        Level::Info => quorlock_log_level::QUORLOCK_LOG_INFO,
        Level::Warn => quorlock_log_level::QUORLOCK_LOG_WARN,
        Level::Error => quorlock_log_level::QUORLOCK_LOG_ERROR,
    }
}
