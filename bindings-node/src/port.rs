//! Runs futures, and delivers their results to JavaScript. This is where the runtime's threads and JavaScript meet.
//!
//! Each JavaScript environment (the main thread, or a worker thread) has one [`Port`]: a queue of results, and a thread-safe function that
//! wakes the environment's loop. All calls share that function, because creating one per promise costs more than the call itself. It does
//! not keep the process alive. The JavaScript half decides that, because it knows which calls are awaited.
//!
//! Results wait in our own queue, because a thread-safe function leaks its contents when a worker thread is terminated. A leaked lease
//! would stay held and renewed. Our queue drops it, which releases it.

use crate::results::{Outcome, Results, Settlement, Value, settlement};
use crate::wake::Wake;
use napi::bindgen_prelude::{Function, ToNapiValue};
use napi::{Env, Error};
use napi_derive::napi;
use quorlock::Result;
use quorlock::bridge::{self, Completions, EventLoop, Task};
use std::cell::RefCell;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::{Arc, OnceLock};

/// The most results that one call of `settle` carries.
pub const MAX_BATCH: usize = 64;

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
struct Receiver(Queue);

impl Drop for Receiver {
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

/// Creates the environment's port. `settle` receives the result of each call that is not cancelled, and returns how many calls were
/// under way.
#[napi(catch_unwind)]
pub fn open_port(env: Env, settle: Function<Results, u32>) -> napi::Result<Port> {
    let slot = Arc::new(OnceLock::new());
    let (hook, again) = (slot.clone(), slot.clone());
    // One wake-up serves all results that are queued until it is handled.
    let queue = Arc::new(Completions::with_wake_hook(move |length| length > 1 || hook.get().is_some_and(Wake::call)));
    let receiver = Receiver(queue.clone());
    let wake = Wake::new(&env, settle, move |env| {
        let batch: Vec<_> = std::iter::from_fn(|| receiver.0.pop()).take(MAX_BATCH).collect();
        if batch.len() == MAX_BATCH {
            again.get().map(Wake::call);
        }
        // `Port::poll` may have taken the results already.
        let results = Results::new(env, batch.into_iter());
        if results.is_empty() { Err(Error::from_reason("spurious wake-up")) } else { Ok(results) }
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
        self.run_as(number, future, |result| Value(convert(result)))
    }

    /// Like [`Port::run`], for an outcome in any form.
    pub fn run_as<T: Send + 'static, O: Outcome>(
        &self,
        number: f64,
        future: impl Future<Output = Result<T>> + Send + 'static,
        convert: impl FnOnce(T) -> O + Send + 'static,
    ) -> Attempt {
        // The future takes kilobytes, and would otherwise be copied at every step into its task.
        let work = bridge::catch_panic(Box::pin(future));
        let (call, event_loop) = (self.call(number), EVENT_LOOP.with_borrow(Weak::upgrade));
        Attempt(bridge::begin(event_loop.as_deref(), work, move |result| call.settle_as(move || result.map(convert))))
    }

    /// Reads the servers' replies, and returns the results of the calls that they complete.
    pub fn poll(&self, event_loop: &EventLoop) -> impl ExactSizeIterator<Item = Settlement> {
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
        self.settle_as(|| value().map(Value));
    }

    fn settle_as<O: Outcome>(self, outcome: impl FnOnce() -> Result<O> + Send + 'static) {
        self.queue.push(settlement(self.number, outcome));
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
