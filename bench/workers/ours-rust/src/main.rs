//! Rust worker for quorlock, called from a runtime of its own, as a user's program would.

#[path = "../../driver.rs"]
mod driver;
mod features;
mod verbs;

use driver::{Adapter, Work};
use quorlock::{Client, ClientOptions, Error, Lease, Wait};
use std::cell::RefCell;
use std::time::Duration;

#[derive(Clone)]
struct Ours(Client);

fn text(e: Error) -> String {
    format!("{}: {e}", e.kind().name())
}

impl Adapter for Ours {
    type Held = Lease;

    async fn acquire(&self, key: &str, ttl_ms: u64) -> Result<Lease, String> {
        self.0.lock(key).ttl(Duration::from_millis(ttl_ms)).acquire().await.map_err(text)
    }

    async fn release(&self, _key: &str, lease: Lease) -> Result<String, String> {
        lease.release().await.map(|first| first.to_string()).map_err(text)
    }

    async fn watched(&self, key: &str, ttl_ms: u64, work: Work) -> Result<String, String> {
        let lease = self.acquire(key, ttl_ms).await?;
        work.run(|| lease.lost_reason().is_some()).await;
        self.release(key, lease).await
    }
}

fn main() {
    let cfg = driver::config();
    let options = ClientOptions {
        // Only the test `quorum-faults` names a client, and it makes a single attempt. The others wait without a timeout, which is the
        // default.
        wait: cfg["client"].is_string().then_some(Wait::For(Duration::ZERO)),
        server_timeout: cfg["server_timeout_ms"].as_u64().map(Duration::from_millis),
        ..Default::default()
    };
    let ours = Ours(Client::with_options(driver::urls(&cfg), options.clone()).expect("the harness gives good options"));
    let rt = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    if cfg["unattached"] != true {
        rt.block_on(async { quorlock::attach_runtime() });
    }
    let client = ours.0.clone();
    let info = format!("quorlock {}, redis-rs 1.8.1, tokio 1.54.1", quorlock::VERSION);
    let features = RefCell::new(features::Features::default());
    driver::main(rt, ours, &info, |rt, command| match command["cmd"].as_str()? {
        "verbs" => Some(verbs::run(rt, &client, &driver::urls(&cfg)[0], command["n"].as_u64()? as usize)),
        "setup" => Some(features.borrow_mut().set_up(command, &options)),
        "calls" => Some(features.borrow().calls(rt, command)),
        _ => None,
    });
}
