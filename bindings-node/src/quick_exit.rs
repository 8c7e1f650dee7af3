//! Releases leases at the end of a Bun process. On Linux, Bun ends with `quick_exit`, which skips the core's exit handler.
#![allow(unsafe_code)]

use napi_derive::napi;

/// Makes `quick_exit` do what the core does at `exit`. Call it once, from the main thread.
#[napi(catch_unwind)]
pub fn release_at_quick_exit() {
    #[cfg(target_os = "linux")]
    {
        unsafe extern "C" {
            fn at_quick_exit(handler: extern "C" fn()) -> std::ffi::c_int;
        }
        // SAFETY: the addon is never unloaded. If registering fails, leases are left to their TTL.
        unsafe { at_quick_exit(quorlock::bridge::at_end) };
    }
}
