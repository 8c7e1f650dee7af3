//! Helpers that build a queue of waiters, on one server or on a quorum.

use crate::support::{HANG_LIMIT, LONG, WORKER, options_with_timeout};
use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, IntoUrls};
use quorlock_tests::{
    Monitor, PipedProcess, Proxy, Server, Source, eventually, ms, options_for_ttl, wait_until_held_on_all,
};
use std::thread::JoinHandle;
use std::time::Instant;

/// Runs a test concurrently on one server and on a quorum of three.
pub fn on_one_and_on_three(test: impl Fn(&[Server]) + Sync) {
    std::thread::scope(|scope| {
        scope.spawn(|| test(&Server::several::<1>()));
        scope.spawn(|| test(&Server::several::<3>()));
    });
}

/// Returns a client whose claim window outlasts any test, so a handoff to a dead waiter makes the test fail.
pub fn client_with_long_window(urls: Vec<String>) -> Client {
    Client::with_options(urls, ClientOptions { claim_window: Some(LONG), ..options_for_ttl(ms(2000)) }).unwrap()
}

/// Returns the options of a client that fails no request and misses no handoff while a loaded machine stalls. Its TTL must be [`LONG`].
pub fn stall_proof_options() -> ClientOptions {
    ClientOptions { claim_window: Some(LONG), ..options_with_timeout(LONG / 2) }
}

pub fn stall_proof_client(urls: impl IntoUrls) -> Client {
    Client::with_options(urls, stall_proof_options()).unwrap()
}

/// Returns the tokens that wait for the lock `name`. A holder that has restored its lock on a server stays queued there until it releases.
fn waiting_tokens(server: &Server, name: &str) -> Vec<String> {
    // With `exact_keys`, the name itself is the lock's key.
    let infix = if server.exists(name) { ":fence" } else { "" };
    let queue = server.cmd(&["ZRANGE", &format!("lock:{{{name}}}{infix}:queue"), "0", "-1"]);
    let holder = server.cmd(&["MGET", &format!("lock:{{{name}}}")]);
    let waiting = queue.as_array().expect("a list").iter().filter(|token| **token != holder[0]);
    waiting.map(|token| token.as_str().expect("a token").to_owned()).collect()
}

/// Waits until the lock `name` has `count` waiters on every server.
#[track_caller]
pub fn eventually_waiting(servers: &[Server], name: &str, count: i64) {
    let has_count = |server| waiting_tokens(server, name).len() as i64 == count;
    eventually(&format!("{count} are queued"), || servers.iter().all(has_count));
}

/// Acquires the lock, and waits until every server has it.
pub fn hold_on_all(servers: &[Server], client: &Client, name: &str) -> Lease {
    let lease = client.lock(name).ttl(LONG).acquire().unwrap();
    wait_until_held_on_all(servers, name);
    lease
}

/// Starts a waiter on a new thread, and waits until the queue has `place` entries. The thread returns the lease and
/// when it was granted.
pub fn queue_up(servers: &[Server], client: &Client, name: &str, place: i64) -> JoinHandle<(Lease, Instant)> {
    let lock = client.lock(name).ttl(LONG).wait(ms(20_000));
    let waiter = std::thread::spawn(move || {
        let lease = lock.acquire().unwrap();
        (lease, Instant::now())
    });
    eventually_waiting(servers, name, place);
    waiter
}

/// Returns the token of the waiter at index `place` in the queue of `a`.
pub fn token_at(server: &Server, place: usize) -> String {
    waiting_tokens(server, "a").into_iter().nth(place).expect("somebody waits")
}

/// Returns how many messages of this kind were published to the waiter with `token`: `granted`, or `look` if it is to check the lock.
pub fn messages(monitor: &mut Monitor, kind: &str, token: &str) -> usize {
    let start = format!("{kind} {token}");
    monitor.commands().iter().filter(|seen| seen.args[0] == "PUBLISH" && seen.args[2].starts_with(&start)).count()
}

/// Releases the lock `a`, and returns the lease of `waiter`, which is at index `place` in the queue. Asserts that the release
/// itself granted the lock to that waiter, and not a later poll.
pub fn hand_off(servers: &[Server], held: &Lease, place: usize, waiter: JoinHandle<(Lease, Instant)>) -> Lease {
    let next = token_at(&servers[0], place);
    let holders: Vec<_> = servers.iter().filter_map(|server| server.get("lock:{a}")).collect();
    let mut monitors: Vec<_> = servers.iter().map(Server::monitor).collect();
    let released = Instant::now();
    assert!(held.release().unwrap());
    let (lease, at) = waiter.join().unwrap();
    assert!(at < released + HANG_LIMIT, "{:?}", at - released);
    let granted_by_release = |monitor: &mut Monitor| {
        monitor.commands().chunk_by(|_, seen| seen.source != Source::Client).any(|script| {
            script[0].args.iter().any(|arg| holders.contains(arg))
                && script
                    .iter()
                    .any(|seen| seen.args[0] == "PUBLISH" && seen.args[2].contains(&format!("granted {next}")))
        })
    };
    assert!(monitors.iter_mut().any(granted_by_release), "{:?}", monitors[0].commands());
    lease
}

/// Starts a waiter for the lock `a` in a new process, and waits until the queue has `place` entries.
pub fn queue_up_process(servers: &[Server], urls: Vec<String>, place: i64) -> PipedProcess {
    let worker = PipedProcess::start(WORKER, &[&urls.join(","), "hold", "a", "ttl=1000", "wait=20000"]);
    eventually_waiting(servers, "a", place);
    worker
}

/// Reads a worker's line `acquired T FENCE`, and returns the fence.
pub fn fence_of(worker: &mut PipedProcess) -> u64 {
    let line = worker.read_line().expect("it acquires");
    line.strip_prefix("acquired ").and_then(|rest| rest.split(' ').nth(1)?.parse().ok()).expect("a fence")
}

/// Waits until the client of the waiter at index `place` in the queue of `a` has `count` subscriptions on each server.
pub fn eventually_listening(servers: &[Server], place: usize, count: i64) {
    eventually("the servers have the subscriptions", || {
        servers.iter().all(|server| {
            let channel = format!("lock:wake:{}", &token_at(server, place)[..32]);
            server.cmd(&["PUBSUB", "NUMSUB", &channel])[1] == count
        })
    });
}

/// Deletes the lock on every server, as an administrator might.
pub fn delete_lock(servers: &[Server], name: &str) {
    servers.iter().for_each(|server| drop(server.cmd(&["DEL", &format!("lock:{{{name}}}")])));
}

/// Starts a proxy for each server, and returns them with their URLs.
pub fn start_proxies(servers: &[Server]) -> (Vec<Proxy>, Vec<String>) {
    let proxies: Vec<_> = servers.iter().map(Server::proxy).collect();
    let urls = proxies.iter().map(Proxy::url).collect();
    (proxies, urls)
}
