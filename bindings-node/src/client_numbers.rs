//! The numbers by which JavaScript refers to its clients in the most frequent calls.

use crate::handles::Handles;
use crate::port::Port;
use quorlock::Client;
use std::rc::Rc;

thread_local! {
    static CLIENTS: Handles<(Rc<Client>, Port)> = const { Handles::new() };
}

pub fn assign(client: Rc<Client>, port: Port) -> u32 {
    CLIENTS.with(|clients| clients.insert((client, port)))
}

/// Returns the client that has this number, and its port. The number is valid as long as the client's handle lives.
pub fn numbered(number: u32) -> (Rc<Client>, Port) {
    CLIENTS.with(|clients| clients.with(number, |entry| entry.clone()))
}

pub fn free(number: u32) {
    CLIENTS.with(|clients| clients.remove(number));
}

/// Frees the numbers of an environment that has ended.
pub fn free_all() {
    CLIENTS.with(Handles::clear);
}
