//! One worker process. It acquires leases in a loop, and prints when each was held.
//!
//! Each line is `EVENT T THING FROM DETAIL`. Times are microseconds since boot, and FROM is when the call started. The
//! events are `wait`, `ended` (without a grant), `in` (the lease is held; FROM is since when, and DETAIL is the fence)
//! and `out`. Jobs add `ours`, and `keeping`, `kept` and `found` with the result.

use crate::{KEEP, PERMITS, Rng, TTL, now};
use quorlock::{Begun, Client, Error, ErrorKind, Lease, Lock, LockOptions, RunOnceOptions, Wait};
use quorlock_tests::{ms, options_for_ttl, sigterm_receiver};
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
pub async fn run(urls: &str, what: &str, me: &str, seed: u64) {
    let options = quorlock::ClientOptions { ttl: Some(TTL), ..options_for_ttl(TTL) };
    let client = Client::with_options(urls.split(',').collect::<Vec<_>>(), options).expect("make the client");
    let mut worker = Worker { client: &client, me, rng: Rng(seed), bodies: 0 };
    let mut stop = sigterm_receiver();
    tokio::select! {
        () = worker.work(what) => {}
        _ = stop.recv() => {}
    }
    client.close(TTL).await.expect("close");
}

struct Worker<'a> {
    client: &'a Client,
    me: &'a str,
    rng: Rng,
    bodies: u32,
}

fn report(event: &str, thing: &str, from: u64, detail: impl std::fmt::Display) {
    println!("{event} {} {thing} {from} {detail}", now());
}

impl Worker<'_> {
    async fn work(&mut self, what: &str) {
        let shared = self.client.rw_lock("data").expect("a name");
        loop {
            match what {
                "jobs" => self.job().await,
                "cheat" => self.cheat().await,
                // A semaphore needs a single server.
                _ => match self.rng.below(if what == "all" { 9 } else { 6 }) {
                    0 | 1 => self.share("writer", shared.write()).await,
                    2..6 => self.share("reader", shared.read()).await,
                    _ => {
                        let pool = self.client.semaphore("pool", PERMITS as u32).expect("one server");
                        self.share("permit", pool.permit()).await;
                    }
                },
            }
        }
    }

    async fn share(&mut self, thing: &str, lock: Lock) {
        let timeout = if self.rng.below(5) == 0 { ms(self.rng.below(100)) } else { ms(600_000) };
        let began = now();
        report("wait", thing, began, "");
        // The timeout drops the acquire's future.
        match tokio::time::timeout(timeout, lock.acquire()).await {
            Ok(Ok(lease)) => {
                self.body(thing, &lease).await;
                self.release(&lease).await;
            }
            Ok(Err(error)) if error.kind() != ErrorKind::Unavailable => panic!("{error}"),
            _ => report("ended", thing, began, ""),
        }
    }

    /// Reports repeatedly that the lease is held, for as long as it is.
    async fn body(&mut self, thing: &str, lease: &Lease) {
        let (from, end) = (now(), now() + self.rng.below(20_000));
        loop {
            // The clock is read first, so the lease was held at that time even if this process is then frozen.
            let at = now();
            if !lease.held() {
                return report("out", thing, from, "lost");
            }
            println!("in {at} {thing} {from} {}", lease.fence());
            if at >= end {
                return;
            }
            tokio::time::sleep(ms(2)).await;
        }
    }

    async fn release(&self, lease: &Lease) {
        match lease.release().await {
            Err(error) if !matches!(error.kind(), ErrorKind::Lost | ErrorKind::Unavailable) => panic!("{error}"),
            _ => {}
        }
    }

    async fn job(&mut self) {
        let name = format!("job-{}", self.rng.below(100));
        let lock = LockOptions { wait: Some(Wait::Forever), ..LockOptions::default() };
        let job =
            self.client.run_once(&name, KEEP, RunOnceOptions { lock, ..RunOnceOptions::default() }).expect("options");
        let began = now();
        report("wait", &name, began, "");
        match job.begin().await {
            Ok(Begun::Done(result)) => {
                let result = String::from_utf8(result.expect("every job has a result")).expect("UTF-8");
                report("found", &name, began, result);
            }
            Ok(Begun::Ours(lease)) => {
                report("ours", &name, began, "");
                self.body(&name, &lease).await;
                // One in ten fails.
                if self.rng.below(10) == 0 {
                    return self.release(&lease).await;
                }
                self.bodies += 1;
                let result = format!("{}.{}", self.me, self.bodies);
                let keeping = now();
                report("keeping", &name, keeping, &result);
                match job.finish(&lease, Some(result.as_bytes())).await {
                    Ok(()) => report("kept", &name, keeping, &result),
                    Err(error) => self.must_be_temporary(&error),
                }
            }
            Err(error) => {
                self.must_be_temporary(&error);
                report("ended", &name, began, "");
            }
        }
        tokio::time::sleep(ms(self.rng.below(25))).await;
    }

    fn must_be_temporary(&self, error: &Error) {
        assert!(matches!(error.kind(), ErrorKind::Lost | ErrorKind::Unavailable), "{error}");
    }

    /// Violates every invariant, to test the checks.
    async fn cheat(&mut self) {
        let from = now();
        report("wait", "permit", 0, "");
        for thing in ["writer", "reader", "permit", "permit", "permit", "job-1"] {
            println!("in {from} {thing} {from} 1");
            println!("in {} {thing} {from} 1", from + 1_000_000);
        }
        println!("kept {from} job-1 {from} x");
        println!("ours {} job-1 {} ", from + 2, from + 1);
        println!("found {from} job-1 {from} never-given");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
