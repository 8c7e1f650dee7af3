//! Two threads start each pair of operations at varying offsets, on a new client and on a used one.
//!
//! The simulation has one thread, so it cannot see these races.

use crate::support::{HANG_LIMIT, client_with_long_timeout};
use quorlock::blocking::{Client, Lease};
use quorlock::{ErrorKind, Wait};
use quorlock_tests::{Server, eventually, ms, options_for_ttl};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Short, because the locks that nobody frees must expire. A lease that a busy machine loses does not fail the test.
const TTL: Duration = ms(1000);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Operation {
    Acquire,
    /// An acquire of a lock that another client holds.
    Queue,
    Release,
    Extend,
    Export,
    Drain,
    Close,
}

use Operation::*;

const OPERATIONS: [Operation; 7] = [Acquire, Queue, Release, Extend, Export, Drain, Close];

struct Trial {
    name: String,
    client: Client,
    /// The lease on which both threads of a used client work. On a new client, each thread acquires one first.
    shared: Option<Arc<Lease>>,
    /// They stay alive, so that no drop releases a lock.
    leases: Mutex<Vec<Arc<Lease>>>,
    /// The rival's lease on the lock of `Queue`.
    busy: Lease,
    started: AtomicUsize,
}

impl Trial {
    fn new(server: &Server, rival: &Client, name: String, is_used: bool) -> Trial {
        let client = Client::with_options(server.url(), options_for_ttl(TTL)).unwrap();
        let busy = rival.lock(format!("{name} busy")).acquire().unwrap();
        let mut trial = Trial { name, client, shared: None, leases: Mutex::default(), busy, started: 0.into() };
        while is_used && trial.shared.is_none() {
            trial.shared = trial.acquire("shared").ok();
        }
        trial
    }

    fn acquire(&self, lock: &str) -> quorlock::Result<Arc<Lease>> {
        let lock = self.client.lock(format!("{} {lock}", self.name)).ttl(TTL).wait(Wait::Forever);
        lock.acquire().map(Arc::new).inspect(|lease| self.leases.lock().unwrap().push(lease.clone()))
    }

    fn run(&self, operation: Operation, thread: &str, delay: Duration) {
        self.started.fetch_add(1, Ordering::SeqCst);
        while self.started.load(Ordering::SeqCst) < 2 {
            std::thread::yield_now();
        }
        let start = Instant::now();
        while start.elapsed() < delay {}
        let lease = || self.shared.clone().map_or_else(|| self.acquire(thread), Ok);
        let result = match operation {
            Acquire => self.acquire(thread).map(drop),
            Queue => self.acquire("busy").map(|lease| drop(lease.release())),
            Release => lease().and_then(|lease| lease.release()).map(drop),
            Extend => lease().and_then(|lease| lease.extend(None)).map(drop),
            Export => lease().and_then(|lease| lease.export()).map(drop),
            Drain => self.client.close(ms(5)),
            Close => self.client.close(Duration::ZERO),
        };
        if let Err(error) = result {
            let is_expected = matches!(error.kind(), ErrorKind::Closed | ErrorKind::Lost | ErrorKind::Unavailable);
            assert!(is_expected, "{}: {error}", self.name);
        }
    }

    /// Runs both operations, and ends all leases that are left. A negative offset delays the first operation.
    fn race(self: &Arc<Self>, first: Operation, second: Operation, offset_us: i64) {
        let start = |operation, thread: &'static str, delay_us: i64| {
            let (trial, delay) = (self.clone(), Duration::from_micros(delay_us.max(0) as u64));
            std::thread::spawn(move || trial.run(operation, thread, delay))
        };
        let threads = [start(first, "first", -offset_us), start(second, "second", offset_us)];
        let closes = [first, second].iter().any(|operation| matches!(operation, Drain | Close));
        if !closes {
            self.busy.release().unwrap();
        }
        eventually(&format!("{}: both calls end", self.name), || threads.iter().all(|thread| thread.is_finished()));
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        if closes {
            let late = self.acquire("late").map(drop).map_err(|error| error.kind());
            assert_eq!(late, Err(ErrorKind::Closed), "{}: a closed client grants nothing", self.name);
            self.busy.release().unwrap();
        }
        for lease in self.leases.lock().unwrap().iter().filter(|lease| lease.held()) {
            assert!(!closes, "{}: a closed client holds {}", self.name, lease.name());
            let _ = lease.release();
        }
    }

    fn assert_nothing_is_renewed(&self, rival: &Client) {
        for lock in ["shared", "first", "second", "busy"] {
            let lease = rival.lock(format!("{} {lock}", self.name)).wait(HANG_LIMIT).acquire();
            drop(lease.unwrap_or_else(|error| panic!("{lock} is renewed without a holder: {error}")));
        }
    }
}

fn race_all_pairs(is_used: bool, offsets_us: &[i64]) {
    /// How many clients stay connected while their locks expire.
    const BATCH: usize = 100;
    let server = Server::start();
    let rival = client_with_long_timeout(server.url());
    let mut trials = std::collections::VecDeque::new();
    for (index, &first) in OPERATIONS.iter().enumerate() {
        for &second in &OPERATIONS[index..] {
            for (number, &offset) in offsets_us.iter().enumerate() {
                let name = format!("{first:?} and {second:?} at {offset} us ({number})");
                let trial = Arc::new(Trial::new(&server, &rival, name, is_used));
                trial.race(first, second, offset);
                trials.push_back(trial);
                if trials.len() > BATCH {
                    trials.pop_front().unwrap().assert_nothing_is_renewed(&rival);
                }
            }
        }
    }
    trials.iter().for_each(|trial| trial.assert_nothing_is_renewed(&rival));
}

const FEW_OFFSETS_US: [i64; 5] = [-200, 0, 30, 200, 1000];

#[test]
fn any_two_operations_can_race_on_a_new_client() {
    race_all_pairs(false, &FEW_OFFSETS_US);
}

#[test]
fn any_two_operations_can_race_on_a_used_client() {
    race_all_pairs(true, &FEW_OFFSETS_US);
}

mod slow {
    use super::*;

    /// From 0 to 5 ms in both directions, and most of them short.
    fn many_offsets_us() -> Vec<i64> {
        (-25..=50).map(|step: i64| 2 * step * step.abs()).collect()
    }

    #[test]
    fn any_two_operations_can_race_on_a_new_client_at_many_offsets() {
        race_all_pairs(false, &many_offsets_us());
    }

    #[test]
    fn any_two_operations_can_race_on_a_used_client_at_many_offsets() {
        race_all_pairs(true, &many_offsets_us());
    }
}
