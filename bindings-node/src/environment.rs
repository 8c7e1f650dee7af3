//! What a JavaScript environment has once, however often it loads the package, as development servers do at each change; and its end.
//!
//! An environment has one thread, so the thread knows. After its end another one may follow there.

use napi::Env;
use napi_derive::napi;
use quorlock::{Client, bridge};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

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
        env.add_env_cleanup_hook((), |()| {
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

/// Gives back what the process holds also when this signal ends it.
#[napi(catch_unwind)]
pub fn take_over_signal(signal: i32) {
    bridge::take_over_signal(signal);
}

/// For the end of the process: closes all its clients, within the core's budget for that.
#[napi(catch_unwind)]
pub fn close_all() {
    bridge::close_all(bridge::EXIT_BUDGET);
}

/// For the end of a worker thread: closes its clients, within the same budget.
#[napi(catch_unwind)]
pub fn close_ours() {
    bridge::close_clients(&clients(), bridge::EXIT_BUDGET);
}

/// Those of this environment.
pub fn clients() -> Vec<Client> {
    CLIENTS.with_borrow(|clients| {
        clients.iter().flatten().filter_map(Weak::upgrade).map(|client| (*client).clone()).collect()
    })
}
