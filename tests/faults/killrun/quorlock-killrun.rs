//! The Rust worker of the kill run. It acquires the lock and writes to the protected resource in a loop, until SIGTERM.
//!
//! Arguments: the lock's URLs (separated by spaces), the port of the protected resource, the lock's name, this worker's
//! name, a seed, the TTL and `server_timeout` in ms. tests/faults/killrun/run.py reads the events that it prints.

use quorlock::{Client, ClientOptions, ErrorKind, Lease, LockOptions, Wait};
use quorlock_tests::{Connection, ms, sigterm_receiver};
use std::time::{Duration, SystemTime};
use tokio::sync::mpsc::Receiver;
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let [urls, port, name, me, seed, ttl, server_timeout] = args[..] else { panic!("seven arguments") };
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let options = ClientOptions {
        ttl: Some(ms(number(ttl))),
        server_timeout: Some(ms(number(server_timeout))),
        ..ClientOptions::default()
    };
    let address = format!("127.0.0.1:{port}").parse().expect("a port");
    let mut worker = Worker {
        client: Client::with_options(urls.split(' ').collect::<Vec<_>>(), options).expect("make the client"),
        name,
        store: Connection::open(address, None, None).expect("reach the store"),
        rng: number(seed),
        stop: sigterm_receiver(),
        stopping: false,
    };
    let mut bodies = 0;
    while !worker.stopping {
        if let Some(lease) = worker.acquire().await {
            bodies += 1;
            worker.work(lease, &format!("{me}.{bodies}")).await;
        }
    }
    worker.client.close(Duration::ZERO).await.expect("close");
}

struct Worker<'a> {
    client: Client,
    name: &'a str,
    store: Connection,
    rng: u64,
    stop: Receiver<()>,
    stopping: bool,
}

impl Worker<'_> {
    /// A random number generator that is the same in every language.
    fn pick(&mut self, below: u64) -> u64 {
        self.rng = self.rng * 48271 % 2147483647;
        self.rng % below
    }

    async fn acquire(&mut self) -> Option<Lease> {
        let (mut cancel_after, mut wait) = (Duration::MAX, Wait::Forever);
        match self.pick(10) {
            0..2 => cancel_after = ms(1 + self.pick(300)),
            2 => wait = Wait::For(ms(1 + self.pick(200))),
            3..6 => wait = Wait::For(ms(5000)),
            _ => {}
        }
        report("wait", "");
        let options = LockOptions { wait: Some(wait), ..LockOptions::default() };
        let lock = self.client.lock_with(self.name, options).expect("options");
        let taken = tokio::select! {
            taken = lock.acquire() => taken,
            // This branch drops the acquire's future.
            () = sleep(cancel_after) => {
                report("ended", "cancelled");
                return None;
            }
            _ = self.stop.recv() => {
                self.stopping = true;
                report("ended", "cancelled");
                return None;
            }
        };
        match taken {
            Ok(lease) => Some(lease),
            Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::Unavailable) => {
                report("ended", error.kind().name());
                None
            }
            Err(error) => panic!("{error}"),
        }
    }

    async fn work(&mut self, lease: Lease, body: &str) {
        report("granted", lease.fence());
        let mut value = self.act(body, lease.fence(), None);
        if value >= 0 {
            sleep(ms(5 + self.pick(46))).await;
            value = self.act(body, lease.fence(), Some(value + 1));
        }
        if value < 0 {
            report("refused", if lease.held() { "held" } else { "lost" });
        }
        match lease.release().await {
            Ok(_) => report("released", ""),
            Err(error) if matches!(error.kind(), ErrorKind::Lost | ErrorKind::Unavailable) => {
                report("unreleased", error.kind().name());
            }
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the value of the protected resource, or -1 if it rejects the fence.
    fn act(&mut self, body: &str, fence: u64, value: Option<i64>) -> i64 {
        let words = ["FCALL", "act", "0", body, &fence.to_string()].map(str::to_owned);
        let words: Vec<_> = words.into_iter().chain(value.map(|value| value.to_string())).collect();
        let reply = self.store.call(&words).expect("an answer of the store").expect("the store knows its function");
        reply.as_i64().expect("a number")
    }
}

fn report(event: &str, detail: impl std::fmt::Display) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("a clock");
    println!("{event} {:.6} {detail}", now.as_secs_f64());
}
