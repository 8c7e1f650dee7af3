//! Runs the exit handler on Windows, while the runtime thread is still alive.
//!
//! `ExitProcess` kills all other threads before it notifies any DLL, so the handler has to run before that call:
//!
//! - In a DLL, it is registered with the shared C runtime, whose `exit` the program calls. That happens when the DLL is loaded, so that the
//!   handler runs after the program's own `atexit` functions and destructors. A program with a static C runtime is not covered.
//! - In an executable, it is registered with that executable's C runtime in the same way. Rust's `process::exit` skips the C runtime, and is not
//!   covered: that would mean patching the program's import of `ExitProcess`.

use crate::runtime::sys::ExitHandler;
use std::ffi::{c_int, c_void};
use std::mem::transmute;
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicUsize, Ordering};
use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW, GetModuleHandleW,
    GetProcAddress, LoadLibraryW,
};
use windows_sys::{s, w};

unsafe extern "C" {
    /// The linker's symbol for the base address of the executable or DLL that contains this code.
    static __ImageBase: u8;
    fn atexit(call: extern "C" fn()) -> c_int;
    fn fflush(stream: *mut c_void) -> c_int;
}

#[link(name = "ntdll")]
unsafe extern "system" {
    /// Returns whether `ExitProcess` has killed the other threads.
    safe fn RtlDllShutdownInProgress() -> bool;
}

/// The handler, until it runs. Several hooks may fire during one exit.
static HANDLER: AtomicUsize = AtomicUsize::new(0);

/// The C runtime calls the functions in this section before the program's own constructors, which are in `.CRT$XCU`.
#[used]
#[unsafe(link_section = ".CRT$XCT")]
static ON_LOAD: extern "C" fn() = on_load;

/// Makes a normal exit run `handler`.
pub(crate) fn register_exit_handler(handler: &ExitHandler) {
    // The linker only takes the constructor from a static library if something refers to it.
    std::hint::black_box(&ON_LOAD);
    HANDLER.store(handler.run as usize, Ordering::Release);
}

/// Flushes C's output streams, as `exit` is about to.
pub(crate) fn flush_streams() {
    // SAFETY: null means all output streams.
    unsafe { fflush(null_mut()) };
}

fn image_base() -> *const u8 {
    &raw const __ImageBase
}

fn is_executable() -> bool {
    // SAFETY: null means the executable.
    unsafe { GetModuleHandleW(null()) }.cast_const() == image_base().cast()
}

extern "C" fn on_load() {
    // SAFETY: each function that is looked up has the signature of `atexit`. Neither this module nor a C runtime that knows our handler can
    // be unloaded afterwards.
    unsafe {
        if is_executable() {
            atexit(run_handler);
            return;
        }
        // Our threads run the code of this DLL, so `FreeLibrary` must leave it in place.
        let pin = GET_MODULE_HANDLE_EX_FLAG_PIN | GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS;
        if GetModuleHandleExW(pin, image_base().cast(), &mut null_mut()) == 0 {
            return;
        }
        // A DLL's own `atexit` has a private list, which runs too late.
        let c_runtimes = [
            (w!("ucrtbase.dll"), s!("_crt_atexit")),
            (w!("ucrtbased.dll"), s!("_crt_atexit")),
            (w!("msvcrt.dll"), s!("_onexit")),
        ];
        for (library, function) in c_runtimes {
            // Loading it again maps nothing, but keeps it loaded and makes sure that it is initialized.
            if !GetModuleHandleW(library).is_null()
                && let Some(register) = GetProcAddress(LoadLibraryW(library), function)
            {
                type Register = unsafe extern "C" fn(extern "C" fn()) -> c_int;
                transmute::<unsafe extern "system" fn() -> isize, Register>(register)(run_handler);
            }
        }
    }
}

extern "C" fn run_handler() {
    // A C runtime that the program does not use, or has bypassed, runs its list while it is unloaded. Nothing can be sent then.
    if RtlDllShutdownInProgress() {
        return;
    }
    // SAFETY: the value is 0, which is `None`, or the address that `register_exit_handler` has stored.
    if let Some(handler) = unsafe { transmute::<usize, Option<extern "C" fn()>>(HANDLER.swap(0, Ordering::AcqRel)) } {
        handler();
    }
}
