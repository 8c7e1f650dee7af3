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
use napi::bindgen_prelude::{FnArgs, Function, Null, ToNapiValue};
use napi::{Env, Error, JsValue, sys};
use napi_derive::napi;
use quorlock::bridge::{EventLoop, Task};
use quorlock::{ErrorKind, Result};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex, PoisonError};

/// The arguments of the JavaScript function `settle`: the call's number and how it ended.
pub type Settled = FnArgs<(f64, Option<Failure>, Option<sys::napi_value>)>;

/// An undelivered result. The JavaScript value is created later, because only the environment's own thread may do that.
pub type Settlement = Box<dyn FnOnce(&Env) -> napi::Result<Settled> + Send>;
type Queue = Arc<Mutex<VecDeque<Settlement>>>;

thread_local! {
    /// This environment's loop, if it polls the servers itself.
    static EVENT_LOOP: RefCell<Weak<EventLoop>> = const { RefCell::new(Weak::new()) };
    /// Set during [`Port::poll`]: that port's queue, and the results that bypass it.
    static POLLED: RefCell<Option<(Queue, Vec<Settlement>)>> = const { RefCell::new(None) };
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
        discard(&self.0);
    }
}

/// Delivers results to one JavaScript environment.
#[napi]
#[derive(Clone)]
pub struct Port {
    queue: Queue,
    wake: Arc<Wake>,
}

/// Creates the environment's port. `settle(call, failure, value)` is called once for each call that was started on it.
#[napi(catch_unwind)]
pub fn open_port(env: Env, settle: Function<Settled, ()>) -> napi::Result<Port> {
    let queue = Queue::default();
    let results = Results(queue.clone());
    let wake = Wake::new(&env, settle, move |env| {
        let settlement = lock(&results.0).pop_front().ok_or_else(|| Error::from_reason("spurious wake-up"))?;
        settlement(env)
    })?;
    Ok(Port { queue, wake: Arc::new(wake) })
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
        Attempt(quorlock::bridge::begin(event_loop.as_deref(), future, move |result| {
            call.settle(move || result.map(convert))
        }))
    }

    /// Reads the servers' replies, and returns the results of the calls that they complete.
    pub fn poll(&self, event_loop: &EventLoop) -> Vec<Settlement> {
        POLLED.set(Some((self.queue.clone(), Vec::new())));
        event_loop.hear();
        POLLED.take().map(|(_, results)| results).unwrap_or_default()
    }

    /// Returns the call that JavaScript knows as `number`.
    pub fn call(&self, number: f64) -> Call {
        Call { number, port: Some(self.clone()) }
    }

    fn send<V: ToNapiValue>(&self, call: f64, value: impl FnOnce() -> Result<V> + Send + 'static) {
        let settlement: Settlement = Box::new(move |env| {
            Ok(match value() {
                Ok(value) => (call, None, Some(value.into_unknown(env)?.raw())),
                Err(error) => (call, Some(error.into()), None),
            }
            .into())
        });
        // A result must not overtake one that is already queued.
        let can_skip_queue = |(queue, _): &(Queue, _)| Arc::ptr_eq(queue, &self.queue) && lock(queue).is_empty();
        if POLLED.try_with(|polled| polled.borrow().as_ref().is_some_and(can_skip_queue)).unwrap_or(false) {
            POLLED.with_borrow_mut(|polled| polled.as_mut().map(|(_, results)| results.push(settlement)));
            return;
        }
        lock(&self.queue).push_back(settlement);
        if !self.wake.call() {
            discard(&self.queue); // the environment is gone
        }
    }
}

/// A pending call. It is settled exactly once, because an unsettled promise hangs forever.
pub struct Call {
    number: f64,
    port: Option<Port>,
}

impl Call {
    /// Settles the call. Any thread may do this.
    pub fn settle<V: ToNapiValue>(mut self, value: impl FnOnce() -> Result<V> + Send + 'static) {
        if let Some(port) = self.port.take() {
            port.send(self.number, value);
        }
    }
}

impl Drop for Call {
    /// Either the future panicked, or the call was cancelled, in which case JavaScript ignores its number.
    fn drop(&mut self) {
        if let Some(port) = self.port.take() {
            let panicked = || quorlock::Error::new(ErrorKind::Internal, "the call panicked: please report this");
            port.send(self.number, move || Err::<Null, _>(panicked()));
        }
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

/// Empties the queue. The results are dropped after unlocking it, because a drop may do more work.
fn discard(queue: &Queue) {
    let unclaimed = std::mem::take(&mut *lock(queue));
    drop(unclaimed);
}

/// Nothing panics while holding the mutex, so a poisoned queue is still consistent.
fn lock(queue: &Queue) -> std::sync::MutexGuard<'_, VecDeque<Settlement>> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
