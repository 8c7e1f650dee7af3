//! Lets Node's event loop hear the servers' answers itself, so that a call wakes no other thread.
//!
//! Node-API cannot watch a descriptor. libuv can, and Node exports it. Its functions are looked up and not linked, and nothing is assumed of its
//! structs but that a handle begins with the user's pointer: where one is missing, answers come from the core's thread.
#![allow(unsafe_code)]

use napi::{Env, sys};
use napi_derive::napi;
use quorlock::bridge::EventLoop;
use std::cell::RefCell;
use std::ffi::{c_int, c_void};
use std::ptr::null_mut;
use std::rc::{Rc, Weak};

type Handle = *mut *mut Watch;
type Close = unsafe extern "C" fn(Handle, unsafe extern "C" fn(Handle));

const UV_POLL: c_int = 8;
const UV_READABLE: c_int = 1;

/// What lives until libuv has closed the handle.
struct Watch {
    on: Rc<EventLoop>,
    /// The handle's memory.
    _room: Vec<u128>,
    close: Close,
    /// The end of the environment waits until this is removed.
    hook: sys::napi_async_cleanup_hook_handle,
}

thread_local! {
    static ON: RefCell<Weak<EventLoop>> = const { RefCell::new(Weak::new()) };
}

/// That of this environment, if it hears.
pub fn event_loop() -> Option<Rc<EventLoop>> {
    ON.try_with(|on| on.borrow().upgrade()).ok()?
}

/// Lets this environment's loop hear from now on, if it can. Only for Node itself: others that load addons pretend to have libuv.
#[napi(catch_unwind)]
pub fn hear_answers(env: Env) {
    if event_loop().is_none() {
        watch(env);
    }
}

fn watch(env: Env) -> Option<()> {
    let on = Rc::new(EventLoop::new()?);
    #[cfg(unix)]
    let node = libloading::os::unix::Library::this();
    #[cfg(windows)]
    let node = libloading::os::windows::Library::this().ok()?;
    // SAFETY: these are the types of libuv 1. The handle has the size that libuv names, and stays where it is until it is closed.
    unsafe {
        let size: unsafe extern "C" fn(c_int) -> usize = *node.get(c"uv_handle_size").ok()?;
        let init: unsafe extern "C" fn(*mut sys::uv_loop_s, Handle, c_int) -> c_int =
            *node.get(c"uv_poll_init").ok()?;
        let start: unsafe extern "C" fn(Handle, c_int, unsafe extern "C" fn(Handle, c_int, c_int)) -> c_int =
            *node.get(c"uv_poll_start").ok()?;
        let unref: unsafe extern "C" fn(Handle) = *node.get(c"uv_unref").ok()?;
        let close: Close = *node.get(c"uv_close").ok()?;
        let mut room = vec![0u128; size(UV_POLL).div_ceil(size_of::<u128>())];
        let handle: Handle = room.as_mut_ptr().cast();
        if init(env.get_uv_event_loop().ok()?, handle, on.descriptor()) != 0 {
            return None;
        }
        ON.set(Rc::downgrade(&on));
        *handle = Box::into_raw(Box::new(Watch { on, _room: room, close, hook: null_mut() }));
        sys::napi_add_async_cleanup_hook(env.raw(), Some(ending), handle.cast(), &raw mut (**handle).hook);
        start(handle, UV_READABLE, readable);
        // What keeps the process alive is for the JavaScript half to say.
        unref(handle);
    }
    Some(())
}

unsafe extern "C" fn readable(handle: Handle, _status: c_int, _events: c_int) {
    // SAFETY: it is not closed yet, so its watch is there.
    let on = unsafe { &(**handle).on };
    let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| on.hear()));
}

unsafe extern "C" fn ending(_: sys::napi_async_cleanup_hook_handle, handle: *mut c_void) {
    let handle: Handle = handle.cast();
    // SAFETY: the handle of `watch`; Node calls this once, on the loop's thread.
    unsafe { ((**handle).close)(handle, closed) }
}

unsafe extern "C" fn closed(handle: Handle) {
    // SAFETY: libuv touches the handle no more, and nobody else has the watch.
    unsafe {
        let watch = Box::from_raw(*handle);
        sys::napi_remove_async_cleanup_hook(watch.hook);
    }
}
