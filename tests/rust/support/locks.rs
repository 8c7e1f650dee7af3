//! Helpers that connect, acquire locks, and read what a client has stored.

use crate::support::LONG;
use quorlock::blocking::{Client, Lease};
use quorlock_tests::{Monitor, Server, eventually, ms, options_for_ttl};
use std::collections::{HashMap, HashSet};

/// Returns each owner token that clients sent, with the keys for which it was sent.
pub fn tokens(monitor: &mut Monitor) -> HashMap<String, HashSet<String>> {
    let mut tokens: HashMap<String, HashSet<String>> = HashMap::new();
    for seen in monitor.commands() {
        let is_token = |arg: &&String| {
            let hex = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
            arg.split_once('.')
                .is_some_and(|(id, secret)| id.len() == 32 && hex(id) && secret.len() >= 40 && hex(secret))
        };
        let sent: Vec<_> = seen.args.iter().filter(is_token).collect();
        let locks = seen.args.iter().filter(|arg| arg.starts_with("lock:{") && arg.ends_with('}'));
        // A shared request has one token for each lock, in the same order. Any other has one token for all.
        for (token, lock) in sent.iter().cycle().zip(locks) {
            tokens.entry(token.to_string()).or_default().insert(lock.clone());
        }
    }
    tokens
}

pub fn try_once(client: &Client) -> quorlock::Result<Lease> {
    client.lock("a").ttl(LONG).wait(ms(0)).acquire()
}

pub fn hold(client: &Client, name: &str) -> Lease {
    client.lock(name).ttl(ms(20_000)).wait(ms(0)).acquire().unwrap()
}

/// Waits until the client is connected to every server.
pub fn wait_until_connected(client: &Client) {
    eventually("all servers are reachable", || {
        client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok())
    });
}

/// Returns the keys of the client registrations.
pub fn registrations(server: &Server) -> Vec<String> {
    server.keys("lock:client:[0-9a-f]*")
}

pub fn connected_client(urls: &[String]) -> Client {
    let client = Client::with_options(urls, options_for_ttl(ms(30_000))).unwrap();
    client.ping(ms(5000)).unwrap();
    client
}
