//! Windows: its clock, and the end of a process.
#![allow(unsafe_code)]

use crate::runtime::shutdown::at_end;
use std::ptr::null;
use std::sync::atomic::{AtomicBool, Ordering};
use windows_sys::Win32::System::LibraryLoader::GetModuleHandleW;
use windows_sys::Win32::System::WindowsProgramming::QueryInterruptTimePrecise;

/// Nanoseconds since the machine was started, with the time that it slept.
pub(crate) fn now() -> u64 {
    let mut ticks = 0;
    // SAFETY: writes only to `ticks`.
    unsafe { QueryInterruptTimePrecise(&mut ticks) };
    ticks * 100
}

/// Sees to it that [`at_end`] is called, if this is the program itself. A library is told of the end when all threads have gone, and with
/// them the runtime.
pub(crate) fn hear_end() {
    unsafe extern "C" {
        /// The linker's name for the beginning of the program or library that this is in.
        static __ImageBase: u8;
        fn atexit(call: extern "C" fn()) -> i32;
    }
    static HEARD: AtomicBool = AtomicBool::new(false);
    // SAFETY: both calls are what they are declared to be; of `__ImageBase` only the address is taken.
    unsafe {
        if GetModuleHandleW(null()).cast_const() == (&raw const __ImageBase).cast()
            && !HEARD.swap(true, Ordering::Relaxed)
        {
            atexit(at_end);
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

/// The system's id of this thread.
pub(crate) fn thread_id() -> usize {
    unsafe extern "system" {
        safe fn GetCurrentThreadId() -> u32;
    }
    GetCurrentThreadId() as usize
}

/// The machine's name.
pub(crate) fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}
