//! Lets Node's event loop read the servers' replies itself, so that a call wakes no other thread.
//!
//! Node-API cannot poll a descriptor, but libuv can, and Node exports it. Its functions are looked up at run time. If one is missing,
//! replies come through the core's thread instead. The only assumption about its structs is that a handle starts with the user's pointer.
#![allow(unsafe_code)]

use crate::port::{MAX_BATCH, Port, event_loop};
use crate::results::{Results, Settlement};
use napi::bindgen_prelude::{FromNapiValue, FunctionRef, JsValuesTupleIntoVec};
use napi::{Env, JsValue, sys};
use napi_derive::napi;
use quorlock::bridge::EventLoop;
use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::null_mut;
use std::rc::Rc;

type Handle = *mut *mut Watch;
type Close = unsafe extern "C" fn(Handle, unsafe extern "C" fn(Handle));

const UV_POLL: c_int = 8;
const UV_READABLE: c_int = 1;

/// A smaller batch would not pay for its write.
const MIN_BATCH: usize = 16;

/// The state of the poll handle. It lives until libuv has closed the handle.
struct Watch {
    event_loop: Rc<EventLoop>,
    env: Env,
    port: Port,
    settle: FunctionRef<Results, u32>,
    /// How many results to deliver together. The calls that follow from them are sent together. That is half of the calls under way, so that
    /// the server works on one half while JavaScript works on the other.
    batch_size: Cell<usize>,
    /// The handle's memory.
    _memory: Vec<u128>,
    close: Close,
    /// The end of the environment waits until this is removed.
    hook: sys::napi_async_cleanup_hook_handle,
}

/// Makes this environment's loop poll the servers, if possible. Call it only in Node itself: other runtimes only pretend to have libuv.
#[napi(catch_unwind)]
pub fn hear_answers(env: Env, port: &Port, settle: FunctionRef<Results, u32>) {
    watch(env, port.clone(), settle);
}

fn watch(env: Env, port: Port, settle: FunctionRef<Results, u32>) -> Option<()> {
    let event_loop = event_loop()?;
    #[cfg(unix)]
    let node = libloading::os::unix::Library::this();
    #[cfg(windows)]
    let node = libloading::os::windows::Library::this().ok()?;
    // SAFETY: these are the signatures of libuv 1. The handle has the size that libuv reports, and does not move until it is closed.
    unsafe {
        let size: unsafe extern "C" fn(c_int) -> usize = *node.get(c"uv_handle_size").ok()?;
        let init: unsafe extern "C" fn(*mut sys::uv_loop_s, Handle, c_int) -> c_int =
            *node.get(c"uv_poll_init").ok()?;
        let start: unsafe extern "C" fn(Handle, c_int, unsafe extern "C" fn(Handle, c_int, c_int)) -> c_int =
            *node.get(c"uv_poll_start").ok()?;
        let unref: unsafe extern "C" fn(Handle) = *node.get(c"uv_unref").ok()?;
        let close: Close = *node.get(c"uv_close").ok()?;
        let mut memory = vec![0u128; size(UV_POLL).div_ceil(size_of::<u128>())];
        let handle: Handle = memory.as_mut_ptr().cast();
        if init(env.get_uv_event_loop().ok()?, handle, event_loop.descriptor()) != 0 {
            return None;
        }
        let batch_size = Cell::new(MIN_BATCH);
        let watch = Watch { event_loop, env, port, settle, batch_size, _memory: memory, close, hook: null_mut() };
        *handle = Box::into_raw(Box::new(watch));
        sys::napi_add_async_cleanup_hook(env.raw(), Some(on_cleanup), handle.cast(), &raw mut (**handle).hook);
        start(handle, UV_READABLE, on_readable);
        // The JavaScript half decides what keeps the process alive.
        unref(handle);
    }
    Some(())
}

unsafe extern "C" fn on_readable(handle: Handle, _status: c_int, _events: c_int) {
    // SAFETY: the handle is not closed yet, so its `Watch` is alive.
    let watch = unsafe { &**handle };
    let _ = catch_unwind(AssertUnwindSafe(|| {
        let mut results = watch.port.poll(&watch.event_loop);
        while let left @ 1.. = results.len() {
            let batch: Vec<_> = results.by_ref().take(watch.batch_size.get()).collect();
            // This fails if the environment is shutting down. An undelivered lease is then dropped, which releases it.
            let deliver = || _ = watch.env.run_in_scope(|| watch.deliver(batch));
            // A single caller's next call has no company to expect.
            if left == 1 { deliver() } else { watch.event_loop.batch(deliver) }
        }
    }));
}

impl Watch {
    /// Calls `settle` the way Node calls into JavaScript: microtasks run afterwards, and an exception counts as uncaught.
    fn deliver(&self, batch: Vec<Settlement>) -> napi::Result<()> {
        let env = self.env.raw();
        let settle = self.settle.borrow_back(&self.env)?.raw();
        let args = Results::new(&self.env, batch.into_iter()).into_vec(env)?;
        let mut returned = null_mut();
        // SAFETY: this is the environment's thread, and the values belong to the open scope.
        unsafe {
            let status =
                sys::napi_make_callback(env, null_mut(), settle, settle, args.len(), args.as_ptr(), &mut returned);
            if status == sys::Status::napi_pending_exception {
                sys::napi_get_and_clear_last_exception(env, &mut returned);
                sys::napi_fatal_exception(env, returned);
            } else if status == sys::Status::napi_ok {
                let under_way = u32::from_napi_value(env, returned)? as usize;
                self.batch_size.set(under_way.div_ceil(2).clamp(MIN_BATCH, MAX_BATCH));
            }
        }
        Ok(())
    }
}

unsafe extern "C" fn on_cleanup(_: sys::napi_async_cleanup_hook_handle, handle: *mut c_void) {
    let handle: Handle = handle.cast();
    // SAFETY: this is the handle that `watch` created. Node calls this once, on the loop's thread.
    unsafe { ((**handle).close)(handle, on_closed) }
}

unsafe extern "C" fn on_closed(handle: Handle) {
    // SAFETY: libuv no longer uses the handle, and nothing else refers to the `Watch`.
    unsafe {
        let hook = Box::from_raw(*handle).hook;
        sys::napi_remove_async_cleanup_hook(hook);
    }
}
