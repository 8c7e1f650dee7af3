//! Calls a JavaScript function from any thread, without keeping the process alive.
//!
//! napi's own thread-safe function cannot report to `async_hooks` that it is unreferenced, so Jest would list it as an open handle.
#![allow(unsafe_code)]

use napi::bindgen_prelude::{Function, JsValuesTupleIntoVec, Object};
use napi::{Env, JsValue, check_status, sys};
use std::ffi::c_void;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::null_mut;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// An unreferenced thread-safe function.
pub struct Wake(Arc<Slot>);

/// Empty when the environment has ended.
#[derive(Default)]
struct Slot(Mutex<Option<Handle>>);

struct Handle(sys::napi_threadsafe_function);

// SAFETY: Node-API lets every thread call and release it.
unsafe impl Send for Handle {}

type Arguments = Box<dyn Fn(&Env) -> napi::Result<Vec<sys::napi_value>>>;

/// Owned by the environment, and dropped with it.
struct Context(Arc<Slot>, Arguments);

impl Slot {
    fn lock(&self) -> MutexGuard<'_, Option<Handle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake {
    /// `arguments` creates the arguments of each call, on the environment's thread.
    pub fn new<A: JsValuesTupleIntoVec, R>(
        env: &Env,
        function: Function<A, R>,
        arguments: impl Fn(&Env) -> napi::Result<A> + 'static,
    ) -> napi::Result<Wake> {
        let mut resource = Object::new(env)?;
        resource.set("hasRef", env.create_function_from_closure::<(), _, _>("hasRef", |_| Ok(false))?)?;
        let (name, slot) = (env.create_string("Quorlock")?, Arc::<Slot>::default());
        let context = Context(slot.clone(), Box::new(move |env| arguments(env)?.into_vec(env.raw())));
        let (context, mut handle) = (Box::into_raw(Box::new(context)).cast(), null_mut());
        // SAFETY: all values are of this environment, on whose thread we are. `context` lives until `finalize`.
        unsafe {
            check_status!(sys::napi_create_threadsafe_function(
                env.raw(),
                function.raw(),
                resource.raw(),
                name.raw(),
                0,
                1,
                context,
                Some(finalize),
                context,
                Some(call),
                &mut handle
            ))?;
            check_status!(sys::napi_unref_threadsafe_function(env.raw(), handle))?;
        }
        *slot.lock() = Some(Handle(handle));
        Ok(Wake(slot))
    }

    /// Schedules one call. Returns false if the environment has ended.
    pub fn call(&self) -> bool {
        let mut slot = self.0.lock();
        // SAFETY: `finalize` empties the slot before the handle is freed. A handle whose call has failed is not used again.
        slot.take_if(|handle| unsafe {
            sys::napi_call_threadsafe_function(handle.0, null_mut(), sys::ThreadsafeFunctionCallMode::nonblocking)
                != sys::Status::napi_ok
        });
        slot.is_some()
    }
}

impl Drop for Wake {
    fn drop(&mut self) {
        let mut slot = self.0.lock();
        if let Some(handle) = slot.take() {
            // SAFETY: as in `Wake::call`.
            unsafe { sys::napi_release_threadsafe_function(handle.0, sys::ThreadsafeFunctionReleaseMode::release) };
        }
    }
}

unsafe extern "C" fn finalize(_: sys::napi_env, context: *mut c_void, _: *mut c_void) {
    // SAFETY: this is the box from `Wake::new`, and Node calls this once.
    let context = unsafe { Box::from_raw(context.cast::<Context>()) };
    context.0.lock().take();
    let _ = catch_unwind(AssertUnwindSafe(|| drop(context)));
}

unsafe extern "C" fn call(env: sys::napi_env, function: sys::napi_value, context: *mut c_void, _: *mut c_void) {
    // Calls that are still queued after `finalize` have a null environment.
    if env.is_null() {
        return;
    }
    // SAFETY: the environment and the context are alive, and this is the environment's thread.
    unsafe {
        let Context(_, arguments) = &*context.cast();
        let Ok(Ok(arguments)) = catch_unwind(AssertUnwindSafe(|| arguments(&Env::from_raw(env)))) else { return };
        let (mut returned, mut thrown) = (null_mut(), false);
        sys::napi_call_function(env, function, function, arguments.len(), arguments.as_ptr(), &mut returned);
        sys::napi_is_exception_pending(env, &mut thrown);
        if thrown {
            sys::napi_get_and_clear_last_exception(env, &mut returned);
            sys::napi_fatal_exception(env, returned);
        }
    }
}
