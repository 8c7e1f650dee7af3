//! Runs futures, and delivers their results to JavaScript. This is where the runtime's threads and JavaScript meet.
//!
//! Each JavaScript environment (the main thread, or a worker thread) has one [`Port`]: a queue of results, and a thread-safe function that
//! wakes the environment's loop. All calls share that function, because creating one per promise costs more than the call itself. It does
//! not keep the process alive. The JavaScript half decides that, because it knows which calls are awaited.
//!
//! Results wait in our own queue, because a thread-safe function leaks its contents when a worker thread is terminated. A leaked lease
//! would stay held and renewed. Our queue drops it, which releases it.

use crate::error::Failure;
use crate::wake::Wake;
use napi::bindgen_prelude::{FnArgs, Function, ToNapiValue};
use napi::{Env, Error, JsValue, sys};
use napi_derive::napi;
use quorlock::Result;
use quorlock::bridge::{self, Completions, EventLoop, Task};
use std::cell::RefCell;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::{Arc, OnceLock};

/// The arguments of the JavaScript function `settle`: the call's number and how it ended.
pub type Settled = FnArgs<(f64, Option<Failure>, Option<sys::napi_value>)>;

/// An undelivered result. The JavaScript value is created later, because only the environment's own thread may do that.
pub type Settlement = Box<dyn FnOnce(&Env) -> napi::Result<Settled> + Send>;
type Queue = Arc<Completions<Settlement>>;

thread_local! {
    /// This environment's loop, if it polls the servers itself.
    static EVENT_LOOP: RefCell<Weak<EventLoop>> = const { RefCell::new(Weak::new()) };
}

/// Creates this environment's loop, unless it has one. While the result lives, calls complete on this thread.
pub fn event_loop() -> Option<Rc<EventLoop>> {
    let event_loop =
        Rc::new(EVENT_LOOP.with_borrow(|event_loop| event_loop.strong_count() == 0).then(EventLoop::new)??);
    EVENT_LOOP.set(Rc::downgrade(&event_loop));
    Some(event_loop)
}

/// The receiving end of the queue. It is dropped with the environment.
struct Results(Queue);

impl Drop for Results {
    /// Discards the undelivered results. They cannot wait for the queue to be dropped, because a queued lease holds its port, and so keeps
    /// the queue alive.
    fn drop(&mut self) {
        drop(self.0.close());
    }
}

/// Delivers results to one JavaScript environment.
#[napi]
#[derive(Clone)]
pub struct Port {
    queue: Queue,
}

/// Creates the environment's port. `settle(call, failure, value)` is called once for each call that is not cancelled.
#[napi(catch_unwind)]
pub fn open_port(env: Env, settle: Function<Settled, ()>) -> napi::Result<Port> {
    let slot = Arc::new(OnceLock::new());
    let hook = slot.clone();
    let queue = Arc::new(Completions::with_wake_hook(move |_| hook.get().is_some_and(Wake::call)));
    let results = Results(queue.clone());
    let wake = Wake::new(&env, settle, move |env| {
        // `Port::poll` may have taken the result already.
        let settlement = results.0.pop().ok_or_else(|| Error::from_reason("spurious wake-up"))?;
        settlement(env)
    })?;
    slot.get_or_init(|| wake);
    Ok(Port { queue })
}

impl Port {
    /// Runs `future` on the core's runtime, and settles call `number` with its result, converted by `convert`.
    pub fn run<T: Send + 'static, V: ToNapiValue>(
        &self,
        number: f64,
        future: impl Future<Output = Result<T>> + Send + 'static,
        convert: impl FnOnce(T) -> V + Send + 'static,
    ) -> Attempt {
        let (call, event_loop) = (self.call(number), EVENT_LOOP.with_borrow(Weak::upgrade));
        Attempt(bridge::begin(event_loop.as_deref(), bridge::catch_panic(future), move |result| {
            call.settle(move || result.map(convert))
        }))
    }

    /// Reads the servers' replies, and returns the results of the calls that they complete.
    pub fn poll(&self, event_loop: &EventLoop) -> impl Iterator<Item = Settlement> {
        self.queue.poll(event_loop)
    }

    /// Returns the call that JavaScript knows as `number`.
    pub fn call(&self, number: f64) -> Call {
        Call { number, queue: self.queue.clone() }
    }
}

/// A pending call.
pub struct Call {
    number: f64,
    queue: Queue,
}

impl Call {
    /// Settles the call. Any thread may do this.
    pub fn settle<V: ToNapiValue>(self, value: impl FnOnce() -> Result<V> + Send + 'static) {
        let Call { number, queue } = self;
        queue.push(Box::new(move |env| {
            Ok(match value() {
                Ok(value) => (number, None, Some(value.into_unknown(env)?.raw())),
                Err(error) => (number, Some(error.into()), None),
            }
            .into())
        }));
    }
}

/// A pending call that can be cancelled.
#[napi]
pub struct Attempt(Task);

#[napi]
impl Attempt {
    /// Cancels the call and undoes its work. It gets no result, unless one is already queued.
    #[napi(catch_unwind)]
    pub fn cancel(&self) {
        self.0.cancel();
    }
}
