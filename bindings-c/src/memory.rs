//! Fault injection for a `memory://` server.

use crate::error::{quorlock_status, status};
use crate::ffi::text;
use crate::options::millis;
use core_::MemoryServer;
use std::ffi::c_char;

/// Expires everything held under `name` on the in-process test backend. `server` is its "memory://NAME" URL or its NAME. Except
/// on a quorum, the leases are lost by the time this returns.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_expire(server: *const c_char, name: *const c_char) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.expire(unsafe { text("name", name) }?))
}

/// Makes the test backend stop processing requests until quorlock_memory_thaw. Its clock keeps running.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_freeze(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.freeze())
}

/// Resumes the test backend, starting with the requests that arrived while it was frozen.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_thaw(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.thaw())
}

/// Makes the test backend run the next `count` requests, but break the connection instead of replying. 0 turns this off.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_drop_answers(server: *const c_char, count: u32) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.drop_answers(count))
}

/// Advances the test backend's clock, which ages locks, job results and rate limits. Holders notice only when they next contact
/// it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_clock_forward(server: *const c_char, by_ms: u32) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.clock_forward(millis("by_ms", by_ms)?))
}

/// Sets the test backend's clock back.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_clock_back(server: *const c_char, by_ms: u32) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.clock_back(millis("by_ms", by_ms)?))
}

/// Clears the test backend's keys and faults, and resets its clock. Leases are lost as with quorlock_memory_expire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_reset(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller passes NUL-terminated strings.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.reset())
}
