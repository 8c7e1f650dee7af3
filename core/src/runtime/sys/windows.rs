//! Windows: the clock, the exit handler, and thread and host names.
#![allow(unsafe_code)]

use std::ptr::null;
use std::sync::atomic::{AtomicBool, Ordering};
use windows_sys::Win32::System::LibraryLoader::GetModuleHandleW;
use windows_sys::Win32::System::WindowsProgramming::QueryInterruptTimePrecise;

/// Returns the nanoseconds since boot, including suspends.
pub(crate) fn now() -> u64 {
    let mut ticks = 0;
    // SAFETY: writes only to `ticks`.
    unsafe { QueryInterruptTimePrecise(&mut ticks) };
    ticks * 100
}

/// Makes `exit` run `handler` if this code is linked into the executable. A DLL is notified only after the runtime thread has been killed.
pub(crate) fn register_exit_handler(handler: &super::ExitHandler) {
    unsafe extern "C" {
        /// The linker's symbol for the base address of the executable or DLL that contains this code.
        static __ImageBase: u8;
        fn atexit(call: extern "C" fn()) -> i32;
    }
    static REGISTERED: AtomicBool = AtomicBool::new(false);
    // SAFETY: the declarations match the system's, and only the address of `__ImageBase` is used.
    unsafe {
        if GetModuleHandleW(null()).cast_const() == (&raw const __ImageBase).cast()
            && !REGISTERED.swap(true, Ordering::Relaxed)
        {
            atexit(handler.run);
        }
    }
}

/// Flushes C's output streams, as `exit` is about to.
pub(crate) fn flush_streams() {
    unsafe extern "C" {
        safe fn _flushall() -> i32;
    }
    _flushall();
}

pub(crate) fn thread_id() -> usize {
    unsafe extern "system" {
        safe fn GetCurrentThreadId() -> u32;
    }
    GetCurrentThreadId() as usize
}

pub(crate) fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}
