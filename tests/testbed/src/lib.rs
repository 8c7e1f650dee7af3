//! Real servers and faulty connections for tests.
//!
//! [`Server`] is a redis-server on a free port that can be frozen, killed and restarted. [`Proxy`] delays, cuts, drops
//! or refuses a client's traffic. [`Sentinels`] and [`Cluster`] run failovers and move slots. [`Monitor`] records what
//! clients send. Everything stops when it is dropped, or when the process ends. The program `quorlock-testbed` offers
//! the same to tests in other languages; `tests/testbed/README.md` has its protocol.
//!
//! All calls block, and panic on any unexpected result. The clients under test have their own threads.

mod acl;
mod cluster;
mod events;
mod fake;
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
pub use fake::fake_server;
pub use lock_steps::LockStep;
pub use monitor::{Monitor, RecordedCommand, Source};
pub use port::{Port, closed_address};
pub use process::{PipedProcess, Process, boot_time, die_with_parent, eventually, eventually_after, sigterm_receiver};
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

/// Returns the number of waiters in the queue of the lock `name`.
pub fn queue_length(server: &Server, name: &str) -> i64 {
    server.cmd(&["ZCARD", &format!("lock:{{{name}}}:queue")]).as_i64().expect("a number")
}

/// Waits until all servers have the lock `name`. An acquire returns after a majority, and a waiter could get the rest.
pub fn wait_until_held_on_all(servers: &[Server], name: &str) {
    let key = format!("lock:{{{name}}}");
    eventually("all servers have it", || servers.iter().all(|server| server.exists(&key)));
}

/// Returns the lock keys on a server, except for fences and client registrations.
pub fn leftover_keys(server: &Server) -> Vec<String> {
    let mut keys = server.keys("lock:*");
    keys.retain(|key| !key.ends_with(":fence") && !key.starts_with("lock:client:"));
    keys
}

/// Runs an asynchronous test.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test)
}

/// Returns client options with the longest `server_timeout` that this TTL allows, up to a second. On a loaded machine,
/// even a healthy server may exceed the default of 50 ms.
pub fn options_for_ttl(ttl: std::time::Duration) -> quorlock::ClientOptions {
    quorlock::ClientOptions { server_timeout: Some((ttl / 2).min(ms(1000))), ..Default::default() }
}

/// Runs a test's `body` in a new process, so that it has its own limits, threads and descriptors. `body` gets the URL
/// of a server.
pub fn in_subprocess(body: impl FnOnce(&str)) {
    const CHILD: &str = "QUORLOCK_SUBPROCESS_URL";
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
