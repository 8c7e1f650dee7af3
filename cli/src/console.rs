//! The Windows console: Ctrl-C, Ctrl-Break, a closed window, and colour.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicBool, Ordering};
use windows_sys::Win32::Foundation::{STATUS_CONTROL_C_EXIT, TRUE};
use windows_sys::Win32::System::Console::{
    CTRL_CLOSE_EVENT, CTRL_LOGOFF_EVENT, CTRL_SHUTDOWN_EVENT, ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode,
    GetStdHandle, STD_OUTPUT_HANDLE, SetConsoleCtrlHandler, SetConsoleMode,
};

/// The exit status of a process that was ended by Ctrl-C.
pub(crate) const INTERRUPTED: i32 = STATUS_CONTROL_C_EXIT;

static CATCHING: AtomicBool = AtomicBool::new(false);
static PENDING: AtomicBool = AtomicBool::new(false);

/// Makes Ctrl-C end this process. This takes precedence over Python's handler, which would wait for an interpreter that is not running.
pub(crate) fn take_over() {
    // SAFETY: the handler may run on any thread, and this code is never unloaded.
    unsafe { SetConsoleCtrlHandler(Some(on_event), TRUE) };
}

/// From now on, Ctrl-C is only recorded for [`take_interrupt`].
pub(crate) fn catch_interrupts() {
    CATCHING.store(true, Ordering::SeqCst);
}

/// Returns whether Ctrl-C or a similar event has arrived since the last call.
pub(crate) fn take_interrupt() -> bool {
    PENDING.swap(false, Ordering::SeqCst)
}

extern "system" fn on_event(event: u32) -> i32 {
    // Only services get this event, whenever any user logs off.
    if event == CTRL_LOGOFF_EVENT {
        return TRUE;
    }
    if !CATCHING.load(Ordering::SeqCst) {
        std::process::exit(INTERRUPTED);
    }
    PENDING.store(true, Ordering::SeqCst);
    // After these two, Windows ends the process when the handler returns or a few seconds have passed. The job may use that time.
    if matches!(event, CTRL_CLOSE_EVENT | CTRL_SHUTDOWN_EVENT) {
        loop {
            std::thread::park();
        }
    }
    TRUE
}

/// Makes stdout interpret ANSI colour codes, and returns whether it does. The classic console window does not by default.
pub(crate) fn enable_colour() -> bool {
    let mut mode = 0;
    // SAFETY: the calls check the handle, and write only to `mode`.
    unsafe {
        let stdout = GetStdHandle(STD_OUTPUT_HANDLE);
        GetConsoleMode(stdout, &mut mode) != 0 && SetConsoleMode(stdout, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING) != 0
    }
}
