//! Real servers and faulty links for tests.
//!
//! [`Server`] is a redis-server that starts on a free port, freezes, dies and comes back. [`Proxy`] stands between it
//! and a client: it delays, cuts, swallows, refuses. [`Sentinels`] replace a server by its replica; the slots of a [`Cluster`] move.
//! [`Monitor`] tells what clients have sent. Everything that these start ends when they are dropped, and with the process. The
//! command `quorlock-testbed` gives all of it to tests in other languages; [`words`] is the syntax that it shares with the
//! conformance scenarios.
//!
//! All calls block and panic on surprise: they are for tests, and the clients under test have threads of their own.

mod acl;
mod cluster;
mod events;
mod lock_steps;
mod monitor;
mod port;
mod process;
mod proxy;
mod resp;
mod sentinels;
mod server;
mod store;
pub mod words;

pub use acl::as_lock_user;
pub use cluster::Cluster;
pub use events::events;
pub use lock_steps::LockStep;
pub use monitor::{Monitor, Seen, Source};
pub use port::Port;
pub use process::{Dialogue, Process, boot_time, die_with_parent, eventually, terminated};
pub use proxy::Proxy;
pub use resp::{Connection, Reply};
pub use sentinels::Sentinels;
pub use server::Server;
pub use store::Store;

/// The folder of the conformance scenarios.
pub const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/conformance");

/// Milliseconds.
pub const fn ms(count: u64) -> std::time::Duration {
    std::time::Duration::from_millis(count)
}

/// How many waiters stand in the queue of the lock `name`.
pub fn waiting(server: &Server, name: &str) -> i64 {
    server.cmd(&["ZCARD", &format!("lock:{{{name}}}:queue")]).as_i64().expect("a number")
}

/// Waits until all servers have the lock `name`: a majority is enough for a lease, and a waiter may be given the rest.
pub fn all_have(servers: &[Server], name: &str) {
    let key = format!("lock:{{{name}}}");
    eventually("all servers have it", || servers.iter().all(|server| server.exists(&key)));
}

/// What is left of locks on a server: all but fences and the registrations of clients.
pub fn left(server: &Server) -> Vec<String> {
    let mut keys = server.keys("lock:*");
    keys.retain(|key| !key.ends_with(":fence") && !key.starts_with("lock:client:"));
    keys
}

/// Runs an asynchronous test.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test)
}

/// Options of a client whose limit for one server is as long as locks with this TTL allow, at most a second: on a
/// loaded machine even a server that is well may take longer than the usual 50 ms to answer.
pub fn patient(ttl: std::time::Duration) -> quorlock::ClientOptions {
    quorlock::ClientOptions { server_timeout: Some((ttl / 2).min(ms(1000))), ..Default::default() }
}

/// Runs the `body` of a test in a process of its own, whose limits, threads and descriptors are its own affair. It gets the URL of a server.
pub fn apart(body: impl FnOnce(&str)) {
    const CHILD: &str = "QUORLOCK_APART";
    if let Ok(url) = std::env::var(CHILD) {
        return body(&url);
    }
    let (server, thread) = (Server::start(), std::thread::current());
    let test = thread.name().expect("a test's thread has its name");
    let mut child = std::process::Command::new("timeout");
    child.arg("120").arg(std::env::current_exe().expect("this program")).args([test, "--exact", "--nocapture"]);
    let ended = child.env(CHILD, server.url()).output().expect("it starts");
    let passed = ended.status.success() && String::from_utf8_lossy(&ended.stdout).contains(" 1 passed");
    assert!(passed, "{}: {}", ended.status, String::from_utf8_lossy(&ended.stderr));
}
