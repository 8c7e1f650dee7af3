//! The state and shutdown of a JavaScript environment. The state exists once, even if a development server reloads the package.
//!
//! An environment has one thread, so the state is thread-local. A later environment may reuse that thread.

use crate::error::Failure;
use napi::Env;
use napi_derive::napi;
use quorlock::{Client, bridge};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

static EXITING: AtomicBool = AtomicBool::new(false);
/// The clients of environments that have ended during the exit.
static LEFT_TO_EXIT: Mutex<Vec<Client>> = Mutex::new(Vec::new());

thread_local! {
    /// The clients of this environment, once it has loaded the package.
    static CLIENTS: RefCell<Option<Vec<Weak<Client>>>> = const { RefCell::new(None) };
    static ENDED: Cell<bool> = const { Cell::new(false) };
}

/// Sets up this environment's state, unless it exists. Returns whether it did. `on_end` runs after the last JavaScript.
pub fn start(env: Env, on_end: fn()) -> napi::Result<bool> {
    let first = CLIENTS.with_borrow(Option::is_none);
    if first {
        CLIENTS.set(Some(Vec::new()));
        ENDED.set(false);
        // Node.js aborts if its descriptors are closed.
        bridge::trust_descriptors();
        let to_close = Rc::<RefCell<Vec<Client>>>::default();
        // This is finalized after all handles, which need their client to undo what they have begun.
        env.set_instance_data(to_close.clone(), (), |context| {
            // The exit of the process releases later still, except on Windows.
            if !exiting() || cfg!(windows) {
                bridge::close_clients(&context.value.take(), bridge::EXIT_BUDGET);
            } else {
                LEFT_TO_EXIT.lock().unwrap_or_else(PoisonError::into_inner).extend(context.value.take());
            }
        })?;
        // This runs after the last JavaScript, `exit` listeners included, and before the handles are dropped.
        env.add_env_cleanup_hook((), move |()| {
            to_close.replace(clients());
            CLIENTS.set(None);
            ENDED.set(true);
            on_end();
        })?;
    }
    Ok(first)
}

/// Whether this thread's environment has ended. If not, a handle can only be dropped by the garbage collector.
pub fn has_ended() -> bool {
    ENDED.get()
}

/// Adds a client to those of this environment.
pub fn register(client: Client) -> Rc<Client> {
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

/// Sets whether the calls that start from now on come from code that holds a lease.
#[napi(catch_unwind)]
pub fn as_holder(holder: bool) {
    HOLDER.set(holder);
}

/// Returns the current caller's blocks for `Lock::inside`. In Node it only matters whether there is one.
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

/// Records that the main thread has begun to exit. Worker threads that end from now on were cut short, and keep their leases.
#[napi(catch_unwind)]
pub fn begin_exit() {
    bridge::begin_exit(None);
    EXITING.store(true, Ordering::Release);
}

/// Records that a main environment has started. If an earlier one has "exited" in this process, as under `deno run --watch`, closes its clients.
#[napi(catch_unwind)]
pub fn begin_main() {
    if EXITING.swap(false, Ordering::AcqRel) {
        let clients = std::mem::take(&mut *LEFT_TO_EXIT.lock().unwrap_or_else(PoisonError::into_inner));
        bridge::close_clients(&clients, bridge::EXIT_BUDGET);
    }
}

/// Does what the core does at `exit`, which Node on Windows does not run.
#[napi(catch_unwind)]
pub fn release_at_exit() {
    bridge::at_end();
}

/// Whether the process is exiting.
pub fn exiting() -> bool {
    EXITING.load(Ordering::Acquire)
}

/// Returns the clients of this environment.
pub fn clients() -> Vec<Client> {
    CLIENTS.with_borrow(|clients| {
        clients.iter().flatten().filter_map(Weak::upgrade).map(|client| (*client).clone()).collect()
    })
}
