//! 20 processes share a semaphore, a read-write lock and run-once jobs, while they are killed, frozen and disconnected.
//!
//! `quorlock-sharing [--seconds 14] [--seed N]` runs three parts of that length: jobs (at least 10,000 calls for 100
//! jobs), permits and a read-write lock on one server, and readers and writers on three servers. First it proves that
//! each check detects a violation. `judge.rs` lists the invariants, and the records go to `target/sharing`.

mod judge;
mod worker;

use judge::{Event, Fault, MAX_OVERTAKES, Record};
use quorlock_tests::{Process, Server, boot_time, eventually, leftover_keys, ms};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const WORKERS: usize = 20;
const PERMITS: usize = 3;
const TTL: Duration = ms(1000);
/// How long the result of a job is kept.
const KEEP: Duration = ms(500);
const CALLS: usize = 10_000;
/// How long a queue lives after a waiter's last request.
const QUEUE: Duration = TTL.saturating_add(ms(5000));
/// How long a shared lock's key outlives a handoff, so that the next waiter can see that nobody claimed it.
const UNCLAIMED: Duration = ms(7000);

/// µs since boot.
fn now() -> u64 {
    boot_time().as_micros() as u64
}

/// A seeded random number generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [work, urls, what, me, seed] = &args[..]
        && work == "work"
    {
        worker::run(urls, what, me, seed.parse().expect("a number"));
        return ExitCode::SUCCESS;
    }
    let option = |name: &str| {
        let at = args.iter().position(|arg| arg == name)?;
        args.get(at + 1)?.parse::<u64>().ok()
    };
    let seconds = option("--seconds").unwrap_or(14);
    let seed = option("--seed").unwrap_or_else(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs());
    println!("sharing: {WORKERS} processes, {seconds} s for each part, seed {seed}");
    let passed = sabotage(seed)
        & part("jobs", "jobs", 1, seconds, seed)
        & part("permits, readers and writers", "all", 1, seconds, seed + 1)
        & part("readers and writers on a quorum", "data", 3, seconds, seed + 2);
    if passed {
        return ExitCode::SUCCESS;
    }
    println!("sharing: FAILED: records are in target/sharing");
    ExitCode::FAILURE
}

/// Violates each invariant, and returns whether every check noticed.
fn sabotage(seed: u64) -> bool {
    let mut run = Run::new("cheat", 1, seed);
    let server = &run.servers[0];
    let [closed, killed] = ["0", "1"].map(|digit| digit.repeat(32));
    server.cmd(&["SET", "lock:{leftovers}", "x"]);
    server.cmd(&["SET", &format!("lock:client:{killed}"), ""]);
    for (queue, client) in [("lock:{closed}:queue", &closed), ("lock:{killed}:queue", &killed)] {
        server.cmd(&["ZADD", queue, "1", client]);
        assert!(!is_queue_of_killed_clients(server, queue), "it has no TTL");
        server.cmd(&["PEXPIRE", queue, &QUEUE.as_millis().to_string()]);
        assert_eq!(is_queue_of_killed_clients(server, queue), *client == killed);
    }
    let expired = "lock:{expired}:rw";
    server.cmd(&["ZADD", expired, "1.5", &killed]);
    assert!(!has_only_expired_holders(server, expired), "it has no TTL");
    server.cmd(&["PEXPIRE", expired, &UNCLAIMED.as_millis().to_string()]);
    assert!(has_only_expired_holders(server, expired));
    server.cmd(&["ZADD", expired, "9e15", &closed]);
    assert!(!has_only_expired_holders(server, expired), "it has a holder");
    run.start("cheat");
    run.start("all");
    eventually("both workers have done enough", || {
        let record = Record { events: run.events(), faults: Vec::new(), left: Vec::new() };
        // The first and the last call may not count as overtakes.
        let cheats = record.count("found", "");
        cheats >= 2 && record.count("wait", "reader") + record.count("wait", "writer") > MAX_OVERTAKES + 2
    });
    let mut record = run.end();
    // Adds a waiter that starved while others were served.
    let (at, worker) = (record.events[0].at, usize::MAX);
    let wait = Event { worker, word: "wait".into(), at, thing: "writer".into(), from: at, detail: String::new() };
    record.events.insert(0, wait.clone());
    let last = record.events.last().expect("there are events").at;
    record.events.push(Event { word: "ended".into(), at: last + 60_000_000, ..wait });
    let unseen: Vec<_> =
        record.problems().into_iter().filter(|(_, seen)| seen.is_empty()).map(|(what, _)| what).collect();
    println!("{} sabotage is seen {unseen:?}", if unseen.is_empty() { "ok" } else { "not ok: it is not" });
    unseen.is_empty()
}

fn part(title: &str, what: &'static str, servers: usize, seconds: u64, seed: u64) -> bool {
    let mut run = Run::new(what, servers, seed);
    for _ in 0..WORKERS {
        run.start(what);
    }
    run.inject_faults(Duration::from_secs(seconds));
    let record = run.end();
    let mut passed = true;
    for (invariant, problems) in record.problems() {
        if let Some(first) = problems.first() {
            println!("not ok {invariant}: {} times, first {first}", problems.len());
            passed = false;
        }
    }
    let killed = record.faults.iter().filter(|fault| fault.to == u64::MAX).count();
    let faults = format!("{killed} kills, {} stops", record.faults.len() - killed);
    let (figures, enough) = if what == "jobs" {
        let calls = record.count("wait", "");
        let (ran, kept, found) = (record.count("ours", ""), record.count("kept", ""), record.count("found", ""));
        (format!("{calls} calls, {ran} bodies, {kept} results kept, {found} found"), calls >= CALLS && kept > 300)
    } else {
        let [reads, writes, permits] = ["reader", "writer", "permit"].map(|thing| record.grants(thing));
        let enough = reads > 50 && writes > 20 && (permits > 50) == (what == "all");
        (format!("{reads} reads, {writes} writes, {permits} permits"), enough)
    };
    println!("{} {title}: {figures}; {faults}", if passed && enough { "ok" } else { "not ok" });
    passed && enough
}

struct Run {
    servers: Vec<Server>,
    folder: PathBuf,
    rng: Rng,
    /// The running workers, with their numbers.
    workers: Vec<(usize, Process)>,
    started: usize,
    faults: Vec<Fault>,
}

impl Run {
    fn new(what: &str, servers: usize, seed: u64) -> Run {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/sharing").join(what);
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir_all(&folder).expect("make a folder for the records");
        let servers = (0..servers).map(|_| Server::start()).collect();
        Run { servers, folder, rng: Rng(seed), workers: Vec::new(), started: 0, faults: Vec::new() }
    }

    fn log(&self, worker: usize) -> PathBuf {
        self.folder.join(format!("worker-{worker}.log"))
    }

    fn start(&mut self, what: &str) {
        let urls: Vec<_> = self.servers.iter().map(Server::url).collect();
        let (number, seed) = (self.started, self.rng.below(1 << 30));
        self.started += 1;
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args(["work", &urls.join(","), what, &number.to_string(), &seed.to_string()]);
        command.stdin(Stdio::null()).stdout(File::create(self.log(number)).expect("make a record"));
        self.workers.push((number, Process::start(command).expect("start a worker")));
    }

    /// Injects random faults for this long, and until there have been enough calls.
    fn inject_faults(&mut self, time: Duration) {
        let what = self.folder.file_name().expect("it has a name").to_str().expect("ours").to_owned();
        let end = Instant::now() + time;
        let mut stopped: Vec<(Instant, usize, u64)> = Vec::new();
        let mut frozen: Option<(Instant, usize)> = None;
        let mut turn = 0;
        while Instant::now() < end || (what == "jobs" && Instant::now() < end + time * 3 && self.calls() < CALLS) {
            std::thread::sleep(ms(100 + self.rng.below(200)));
            turn += 1;
            for (number, process) in &mut self.workers {
                assert!(!process.ended(), "worker {number} exited unexpectedly");
            }
            let over = |until: &Instant| Instant::now() >= *until;
            stopped.retain(|(until, number, from)| {
                let process = self.workers.iter().find(|(worker, _)| worker == number);
                let continues = over(until) || process.is_none();
                if continues {
                    process.inspect(|(_, process)| process.thaw());
                    self.faults.push(Fault { worker: *number, from: *from, to: now() });
                }
                !continues
            });
            if let Some((until, server)) = frozen
                && over(&until)
            {
                self.servers[server].thaw();
                frozen = None;
            }
            let victim = self.rng.below(self.workers.len() as u64) as usize;
            let number = self.workers[victim].0;
            match turn % 5 {
                0 | 2 => {
                    let from = now();
                    drop(self.workers.remove(victim));
                    self.faults.push(Fault { worker: number, from, to: u64::MAX });
                    self.start(&what);
                }
                1 if stopped.iter().all(|(_, other, _)| *other != number) => {
                    let from = now();
                    self.workers[victim].1.freeze();
                    stopped.push((Instant::now() + ms(300 + self.rng.below(2000)), number, from));
                }
                // A quorum tolerates one faulty server at a time.
                3 if frozen.is_none() => {
                    let server = self.rng.below(self.servers.len() as u64) as usize;
                    self.servers[server].kill_clients();
                }
                4 if frozen.is_none() && self.servers.len() > 1 => {
                    let server = self.rng.below(self.servers.len() as u64) as usize;
                    self.servers[server].freeze();
                    frozen = Some((Instant::now() + ms(200 + self.rng.below(1000)), server));
                }
                _ => {}
            }
        }
        if let Some((_, server)) = frozen {
            self.servers[server].thaw();
        }
        for (_, number, from) in stopped {
            if let Some((_, process)) = self.workers.iter().find(|(worker, _)| *worker == number) {
                process.thaw();
                self.faults.push(Fault { worker: number, from, to: now() });
            }
        }
    }

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for worker in 0..self.started {
            let text = std::fs::read_to_string(self.log(worker)).expect("read a record");
            events.extend(text.split_inclusive('\n').filter_map(|line| Event::read(worker, line)));
        }
        // The sort is stable, so each worker's events stay in order.
        events.sort_by_key(|event| event.at);
        events
    }

    fn calls(&self) -> usize {
        self.events().iter().filter(|event| event.word == "wait").count()
    }

    /// Shuts all workers down gracefully, and returns the record.
    fn end(mut self) -> Record {
        self.workers.iter().for_each(|(_, process)| process.terminate());
        for (number, process) in &mut self.workers {
            eventually(&format!("worker {number} ends"), || process.ended());
        }
        // By then, the lease of the last killed worker has expired.
        std::thread::sleep(TTL * 2);
        let leftovers = |server| {
            leftover_keys(server)
                .into_iter()
                .filter(move |key| !key.ends_with(":result") && !is_queue_of_killed_clients(server, key))
                .filter(move |key| !has_only_expired_holders(server, key))
        };
        let left = self.servers.iter().flat_map(leftovers).collect();
        Record { events: self.events(), faults: self.faults, left }
    }
}

/// Whether this is an expiring queue that holds only killed clients, which are the only ones still registered. The next
/// handoff would remove their entries, but there may be none.
fn is_queue_of_killed_clients(server: &Server, key: &str) -> bool {
    if !key.ends_with(":queue") {
        return false;
    }
    let (places, lives) = (server.cmd(&["ZRANGE", key, "0", "-1"]), server.pttl(key));
    let mut clients = places.as_array().expect("a list").iter().map(|token| &token.as_str().expect("a string")[..32]);
    lives != -1
        && lives <= QUEUE.as_millis() as i64
        && clients.all(|client| server.exists(&format!("lock:client:{client}")))
}

/// Whether this is a shared lock that nobody holds, and that expires in time.
fn has_only_expired_holders(server: &Server, key: &str) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().to_string();
    let lives = server.pttl(key);
    (key.ends_with(":rw") || key.ends_with(":semaphore"))
        && lives != -1
        && lives <= UNCLAIMED.as_millis() as i64
        && server.cmd(&["ZCOUNT", key, &now, "+inf"]) == 0
}
