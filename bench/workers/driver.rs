//! Engine for Rust workers (protocol: ../README.md), included by their main.rs with `#[path]`.
//!
//! A worker implements [`Adapter`] and calls [`main`]. Commands run on the runtime that it passes, with one task per waiter.

use serde_json::{Value, json};
use std::future::Future;
use std::io::{BufRead, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// The interface to one lock library. Errors are strings.
pub trait Adapter: Clone + Send + Sync + 'static {
    /// A lock that is held.
    type Held: Send + 'static;
    /// Acquires the lock, with the library's own way of waiting.
    fn acquire(&self, key: &str, ttl_ms: u64) -> impl Future<Output = Result<Self::Held, String>> + Send;
    /// Releases the lock, and returns the library's result.
    fn release(&self, key: &str, held: Self::Held) -> impl Future<Output = Result<String, String>> + Send;
    /// Acquires the lock with automatic renewal, runs the work, and releases the lock.
    fn watched(&self, key: &str, ttl_ms: u64, work: Work) -> impl Future<Output = Result<String, String>> + Send;
}

pub fn now() -> i64 {
    let mut t = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut t) };
    t.tv_sec * 1_000_000_000 + t.tv_nsec
}

fn cpu_us() -> i64 {
    let mut r: libc::rusage = unsafe { std::mem::zeroed() };
    unsafe { libc::getrusage(libc::RUSAGE_SELF, &mut r) };
    (r.ru_utime.tv_sec + r.ru_stime.tv_sec) * 1_000_000 + r.ru_utime.tv_usec + r.ru_stime.tv_usec
}

fn out(v: Value) {
    let mut o = std::io::stdout().lock();
    writeln!(o, "{v}").unwrap();
    o.flush().unwrap();
}

async fn sleep_until(ns: i64) {
    let d = ns - now();
    if d > 0 {
        tokio::time::sleep(Duration::from_nanos(d as u64)).await;
    }
}

/// The protected work of the lock-lost test.
pub struct Work {
    ms: i64,
    times: Arc<Mutex<WorkTimes>>,
}

#[derive(Default, Clone, Copy)]
struct WorkTimes {
    lost: Option<i64>,
    end: Option<i64>,
}

impl Work {
    /// Polls `lost` every 2 ms. Being dropped before it finishes also counts as a loss notification.
    pub async fn run(self, lost: impl Fn() -> bool) {
        struct Dropped(Arc<Mutex<WorkTimes>>);
        impl Drop for Dropped {
            fn drop(&mut self) {
                let mut t = self.0.lock().unwrap();
                if t.end.is_none() {
                    t.lost.get_or_insert_with(now);
                }
            }
        }
        let times = Dropped(self.times);
        out(json!({"event": "held", "t": now()}));
        let end = now() + self.ms * 1_000_000;
        while now() < end {
            if lost() {
                times.0.lock().unwrap().lost.get_or_insert_with(now);
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        times.0.lock().unwrap().end = Some(now());
    }
}

async fn pairs<A: Adapter>(a: &A, c: &Value) -> Value {
    let (n, tasks) = (c["n"].as_i64().unwrap(), c["tasks"].as_i64().unwrap());
    let end = now() + c["max_ms"].as_i64().unwrap_or(600_000) * 1_000_000;
    let ttl = c["ttl_ms"].as_u64().unwrap();
    let (t0, c0) = (now(), cpu_us());
    let mut hs = vec![];
    for i in 0..tasks {
        let (a, key) = (a.clone(), format!("{}:{i}", c["key"].as_str().unwrap()));
        hs.push(tokio::spawn(async move {
            let (mut lat, mut errs) = (vec![], vec![]);
            for _ in 0..(n / tasks).max(1) {
                let t = now();
                if t > end {
                    break;
                }
                let r = match a.acquire(&key, ttl).await {
                    Ok(h) => a.release(&key, h).await,
                    Err(e) => Err(e),
                };
                let us = (now() - t) as f64 / 1000.0;
                match r {
                    Ok(_) => lat.push(us),
                    Err(e) => errs.push(json!([us, e])),
                }
            }
            (lat, errs)
        }));
    }
    let (mut lat, mut errs) = (vec![], vec![]);
    for h in hs {
        let (l, e) = h.await.unwrap();
        lat.extend(l);
        errs.extend(e);
    }
    json!({"lat_us": lat, "errors": errs, "wall_us": (now() - t0) as f64 / 1000.0, "cpu_us": cpu_us() - c0})
}

async fn contend<A: Adapter>(a: &A, c: &Value) -> Value {
    let key = c["key"].as_str().unwrap().to_string();
    let ttl = c["ttl_ms"].as_u64().unwrap();
    let hold = Duration::from_micros(c["hold_us"].as_u64().unwrap());
    let start = c["start_ns"].as_i64().unwrap();
    let is_loop = c["mode"] == "loop";
    let end = start + c["duration_ms"].as_i64().unwrap_or(0) * 1_000_000;
    let stagger = c["stagger_us"].as_i64().unwrap() * 1000;
    let log = Arc::new(Mutex::new((vec![], vec![])));
    let c0 = cpu_us();
    let mut hs = vec![];
    let mut ids: Vec<(i64, Option<i64>)> =
        c["ids"].as_array().unwrap().iter().map(|v| (v.as_i64().unwrap(), None)).collect();
    if let Some(g) = c["gate_ns"].as_i64() {
        ids.insert(0, (-1, Some(g)));
    }
    for (i, until) in ids {
        let (a, key, log) = (a.clone(), key.clone(), log.clone());
        hs.push(tokio::spawn(async move {
            if until.is_none() {
                sleep_until(start + i * stagger).await;
            }
            loop {
                let t0 = now();
                let r = a.acquire(&key, ttl).await;
                let t1 = now();
                match r {
                    Err(e) => log.lock().unwrap().1.push(json!([i, t0, t1, e])),
                    Ok(h) => {
                        if let Some(u) = until {
                            sleep_until(u).await;
                        } else if !hold.is_zero() && (!is_loop || t1 < end) {
                            tokio::time::sleep(hold).await;
                        }
                        let t2 = now();
                        let r = a.release(&key, h).await;
                        let mut l = log.lock().unwrap();
                        if let Err(e) = r {
                            l.1.push(json!([i, t2, now(), format!("release: {e}")]));
                        }
                        l.0.push(json!([i, t0, t1, t2, now()]));
                    }
                }
                if until.is_some() || !is_loop || now() >= end {
                    break;
                }
            }
        }));
    }
    for h in hs {
        h.await.unwrap();
    }
    let l = log.lock().unwrap();
    json!({"grants": l.0, "fails": l.1, "cpu_us": cpu_us() - c0})
}

async fn watched<A: Adapter>(a: &A, c: &Value) -> Value {
    let times = Arc::new(Mutex::new(WorkTimes::default()));
    let work = Work { ms: c["work_ms"].as_i64().unwrap(), times: times.clone() };
    let release = a.watched(c["key"].as_str().unwrap(), c["ttl_ms"].as_u64().unwrap(), work).await;
    let (done, t) = (now(), *times.lock().unwrap());
    let release = release.unwrap_or_else(|e| format!("Err({e})"));
    json!({"lost_ns": t.lost, "end_ns": t.end.unwrap_or(done), "release": release, "done_ns": done})
}

/// The locks that `hold` has acquired, with their keys. Each list belongs to one task.
type HeldLocks<A> = Vec<Vec<(String, <A as Adapter>::Held)>>;

async fn hold<A: Adapter>(a: &A, c: &Value, held: &mut HeldLocks<A>) -> Value {
    const TASKS: usize = 64;
    let (n, ttl) = (c["n"].as_u64().unwrap() as usize, c["ttl_ms"].as_u64().unwrap());
    let mut tasks = JoinSet::new();
    for first in 0..TASKS.min(n) {
        let (a, prefix) = (a.clone(), c["key"].as_str().unwrap().to_owned());
        tasks.spawn(async move {
            let mut locks = Vec::new();
            for key in (first..n).step_by(TASKS).map(|i| format!("{prefix}:{i}")) {
                let lock = a.acquire(&key, ttl).await.unwrap();
                locks.push((key, lock));
            }
            locks
        });
    }
    held.extend(tasks.join_all().await);
    json!({"process_cpu_us": cpu_us()})
}

async fn release_held<A: Adapter>(a: &A, held: HeldLocks<A>) -> Value {
    let mut tasks = JoinSet::new();
    for locks in held {
        let a = a.clone();
        tasks.spawn(async move {
            let mut errors = Vec::new();
            for (key, lock) in locks {
                errors.extend(a.release(&key, lock).await.err());
            }
            errors
        });
    }
    json!({"errors": tasks.join_all().await.concat()})
}

/// The configuration from the harness.
pub fn config() -> Value {
    serde_json::from_str(&std::env::args().nth(1).expect("usage: worker CONFIG")).expect("CONFIG is JSON")
}

/// The servers of the configuration.
pub fn urls(cfg: &Value) -> Vec<String> {
    cfg["ports"].as_array().unwrap().iter().map(|p| format!("redis://127.0.0.1:{p}/")).collect()
}

/// Reports that it is ready, then serves commands until the end of input. `other` handles those specific to this worker.
pub fn main(
    rt: tokio::runtime::Runtime,
    adapter: impl Adapter,
    info: &str,
    other: impl Fn(&tokio::runtime::Runtime, &Value) -> Option<Value>,
) {
    out(json!({"event": "ready", "info": info}));
    let mut held = Vec::new();
    for line in std::io::stdin().lock().lines() {
        let c: Value = serde_json::from_str(&line.unwrap()).unwrap();
        out(match c["cmd"].as_str().unwrap() {
            "pairs" => rt.block_on(pairs(&adapter, &c)),
            "contend" => rt.block_on(contend(&adapter, &c)),
            "watched" => rt.block_on(watched(&adapter, &c)),
            "hold" => rt.block_on(hold(&adapter, &c, &mut held)),
            "release_held" => rt.block_on(release_held(&adapter, std::mem::take(&mut held))),
            _ => other(&rt, &c).unwrap_or_else(|| panic!("unknown command {c}")),
        });
    }
}
