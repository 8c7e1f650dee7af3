//! Faults to order for a server in this process.

use crate::error::{quorlock_status, status};
use crate::ffi::text;
use crate::options::millis;
use core_::MemoryServer;
use std::ffi::c_char;

/// For tests: `server` is the "memory://NAME" that clients of this process were given, or that NAME. Lets
/// what is held there under `name` run out now. Its leases are lost when this returns, unless a quorum has
/// them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_expire(server: *const c_char, name: *const c_char) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.expire(unsafe { text("name", name) }?))
}

/// From now on the server in memory reads nothing and answers nothing. Its clock goes on.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_freeze(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.freeze())
}

/// It goes on, with what was sent meanwhile.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_thaw(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.thaw())
}

/// Its next `count` calls are run, but their connection breaks in place of the answer. 0 ends that.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_drop_answers(server: *const c_char, count: u32) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.drop_answers(count))
}

/// Its locks, results and rate limits age by so much. Holders do not know until they ask.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_clock_forward(server: *const c_char, by_ms: u32) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.clock_forward(millis("by_ms", by_ms)?))
}

/// Sets its clock back.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_clock_back(server: *const c_char, by_ms: u32) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.clock_back(millis("by_ms", by_ms)?))
}

/// Makes it as new: no keys, no faults, the right time. Leases are lost as by quorlock_memory_expire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_memory_reset(server: *const c_char) -> quorlock_status {
    // SAFETY: the caller gives strings that end in NUL.
    status((), || MemoryServer::new(unsafe { text("server", server) }?)?.reset())
}
