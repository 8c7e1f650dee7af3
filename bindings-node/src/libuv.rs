//! Lets Node's event loop hear the servers' answers itself, so that a call wakes no other thread.
//!
//! Node-API cannot watch a descriptor. libuv can, and Node exports it. Its functions are looked up and not linked, and nothing is assumed of its
//! structs but that a handle begins with the user's pointer: where one is missing, answers come from the core's thread.
#![allow(unsafe_code)]

use crate::port::{Port, Settled, Settlement, event_loop};
use napi::bindgen_prelude::{FunctionRef, JsValuesTupleIntoVec};
use napi::{Env, JsValue, sys};
use napi_derive::napi;
use quorlock::bridge::EventLoop;
use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::null_mut;
use std::rc::Rc;

type Handle = *mut *mut Watch;
type Close = unsafe extern "C" fn(Handle, unsafe extern "C" fn(Handle));

const UV_POLL: c_int = 8;
const UV_READABLE: c_int = 1;

/// What lives until libuv has closed the handle.
struct Watch {
    on: Rc<EventLoop>,
    env: Env,
    port: Port,
    settle: FunctionRef<Settled, ()>,
    /// The handle's memory.
    _room: Vec<u128>,
    close: Close,
    /// The end of the environment waits until this is removed.
    hook: sys::napi_async_cleanup_hook_handle,
}

/// Lets this environment's loop hear from now on, if it can. Only for Node itself: others that load addons pretend to have libuv.
#[napi(catch_unwind)]
pub fn hear_answers(env: Env, port: &Port, settle: FunctionRef<Settled, ()>) {
    watch(env, port.clone(), settle);
}

fn watch(env: Env, port: Port, settle: FunctionRef<Settled, ()>) -> Option<()> {
    let on = event_loop()?;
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
        *handle = Box::into_raw(Box::new(Watch { on, env, port, settle, _room: room, close, hook: null_mut() }));
        sys::napi_add_async_cleanup_hook(env.raw(), Some(ending), handle.cast(), &raw mut (**handle).hook);
        start(handle, UV_READABLE, readable);
        // What keeps the process alive is for the JavaScript half to say.
        unref(handle);
    }
    Some(())
}

unsafe extern "C" fn readable(handle: Handle, _status: c_int, _events: c_int) {
    // SAFETY: it is not closed yet, so its watch is there.
    let watch = unsafe { &**handle };
    let _ = catch_unwind(AssertUnwindSafe(|| {
        for result in watch.port.hear(&watch.on) {
            // It fails when the environment is ending: a lease that nobody has received is released.
            let _ = watch.env.run_in_scope(|| watch.deliver(result));
        }
    }));
}

impl Watch {
    /// Calls `settle` as Node calls into JavaScript: promises go on behind it, and what is thrown there is uncaught.
    fn deliver(&self, result: Settlement) -> napi::Result<()> {
        let env = self.env.raw();
        let (settle, args) = (self.settle.borrow_back(&self.env)?.raw(), result(&self.env)?.into_vec(env)?);
        let mut given = null_mut();
        // SAFETY: on the environment's thread, with values of the scope that is open.
        unsafe {
            let status =
                sys::napi_make_callback(env, null_mut(), settle, settle, args.len(), args.as_ptr(), &mut given);
            if status == sys::Status::napi_pending_exception {
                sys::napi_get_and_clear_last_exception(env, &mut given);
                sys::napi_fatal_exception(env, given);
            }
        }
        Ok(())
    }
}

unsafe extern "C" fn ending(_: sys::napi_async_cleanup_hook_handle, handle: *mut c_void) {
    let handle: Handle = handle.cast();
    // SAFETY: the handle of `watch`; Node calls this once, on the loop's thread.
    unsafe { ((**handle).close)(handle, closed) }
}

unsafe extern "C" fn closed(handle: Handle) {
    // SAFETY: libuv touches the handle no more, and nobody else has the watch.
    unsafe {
        let hook = Box::from_raw(*handle).hook;
        sys::napi_remove_async_cleanup_hook(hook);
    }
}
