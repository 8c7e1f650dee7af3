//! What a JavaScript environment has once, however often it loads the package, as development servers do at each change; and its end.
//!
//! An environment has one thread, so the thread knows. After its end another one may follow there.

use crate::error::Failure;
use napi::Env;
use napi_derive::napi;
use quorlock::{Client, bridge};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicBool, Ordering};

static EXITING: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The clients of this environment, once it has loaded the package.
    static CLIENTS: RefCell<Option<Vec<Weak<Client>>>> = const { RefCell::new(None) };
    static OVER: Cell<bool> = const { Cell::new(false) };
}

/// Whether this is the first time that the environment loads the package.
#[napi(catch_unwind)]
pub fn first_load(env: Env) -> napi::Result<bool> {
    let first = CLIENTS.with_borrow(Option::is_none);
    if first {
        CLIENTS.set(Some(Vec::new()));
        OVER.set(false);
        let to_close = Rc::<RefCell<Vec<Client>>>::default();
        // This is finalized after all handles, which need their client to undo what they have begun.
        env.set_instance_data(to_close.clone(), (), |context| {
            // The exit of the process releases later still, except on Windows.
            if !exiting() || cfg!(windows) {
                bridge::close_clients(&context.value.take(), bridge::EXIT_BUDGET);
            }
        })?;
        // This runs after the last JavaScript, `exit` listeners included, and before the handles are dropped.
        env.add_env_cleanup_hook((), move |()| {
            to_close.replace(clients());
            CLIENTS.set(None);
            OVER.set(true);
        })?;
    }
    Ok(first)
}

/// Whether what is dropped on this thread is dropped because its environment has ended, and not by the garbage collector.
pub fn over() -> bool {
    OVER.get()
}

/// A client of this environment.
pub fn own(client: Client) -> Rc<Client> {
    let client = Rc::new(client);
    CLIENTS.with_borrow_mut(|clients| {
        let clients = clients.get_or_insert_default();
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Rc::downgrade(&client));
    });
    client
}

thread_local! {
    static HOLDER: Cell<bool> = const { Cell::new(false) };
}

/// Says whether the calls that are started now come from code that holds a lease.
#[napi(catch_unwind)]
pub fn as_holder(holder: bool) {
    HOLDER.set(holder);
}

/// The blocks of code that the caller of the moment is in, as far as they matter here.
pub fn blocks() -> Vec<u64> {
    if HOLDER.get() { vec![bridge::SOME_BLOCK] } else { vec![] }
}

/// Lets `release_on_signal` replace Node's own handler of this signal.
#[napi(catch_unwind)]
pub fn note_default_handler(signal: i32) {
    bridge::take_over_signal(signal);
}

/// Returns the failure, if there is one.
#[napi(catch_unwind)]
pub fn release_on_signal() -> Option<Failure> {
    quorlock::release_on_signal().err().map(Into::into)
}

/// Notes that the main thread has begun to exit. Worker threads that end from now on were cut short, and keep their leases.
#[napi(catch_unwind)]
pub fn begin_exit() {
    bridge::begin_exit(None);
    EXITING.store(true, Ordering::Release);
}

/// Whether the process is exiting.
pub fn exiting() -> bool {
    EXITING.load(Ordering::Acquire)
}

/// Those of this environment.
pub fn clients() -> Vec<Client> {
    CLIENTS.with_borrow(|clients| {
        clients.iter().flatten().filter_map(Weak::upgrade).map(|client| (*client).clone()).collect()
    })
}
