//! Servers that are reachable but cannot grant locks: read-only, out of memory, or loading their data.

use crate::redis::support::spawn_waiter;
use crate::support::waiters::hand_off;
use crate::support::{HANG_LIMIT, WORKER, client, client_with_long_timeout};
use quorlock::ErrorKind;
use quorlock_tests::{PipedProcess, Server, eventually, leftover_keys, ms, queue_length};
use std::time::Instant;

/// Returns how many commands the server has received from quorlock, including rejected ones.
fn commands(server: &Server) -> u64 {
    let info = server.cmd(&["INFO", "commandstats"]);
    let of_line = |line: &str| {
        let (name, fields) = line.strip_prefix("cmdstat_")?.split_once(':')?;
        let field =
            |name: &str| fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
        let ours = ["eval", "evalsha", "subscribe", "unsubscribe", "hello", "ping"].contains(&name);
        ours.then(|| field("calls").unwrap_or(0) + field("rejected_calls").unwrap_or(0))
    };
    info.as_str().unwrap().lines().filter_map(of_line).sum()
}

/// Starts a process with ten waiters for the lock `a`, which another owner holds for two more seconds.
fn ten_waiters(server: &Server) -> PipedProcess {
    let mut worker = PipedProcess::start(WORKER, &[&server.url(), "crowd", "a", "10", "ttl=2000", "wait=60000"]);
    assert!(worker.read_line().unwrap().starts_with("ready "));
    server.cmd(&["SET", "lock:{a}", "another", "PX", "2000"]);
    worker.send_line("go");
    eventually("all are queued", || queue_length(server, "a") == 10);
    worker
}

/// Asserts that the waiters send few commands and sleep between them while the server rejects them.
fn assert_backing_off(server: &Server, worker: &PipedProcess, what: &str) {
    let (commands_before, sleeps_before, begin) = (commands(server), worker.process.sleeps(), Instant::now());
    std::thread::sleep(ms(2000));
    let asked = (commands(server) - commands_before) as f64 / begin.elapsed().as_secs_f64();
    assert!(asked <= 10.0 * 20.0, "{what}: {asked} commands a second");
    let wakeups = worker.process.sleeps().saturating_sub(sleeps_before) as f64 / begin.elapsed().as_secs_f64();
    assert!(wakeups <= 10.0 * 80.0, "{what}: {wakeups} wake-ups a second");
    eventually("the waiters sleep", || worker.process.is_asleep());
}

/// Asserts that the ten waiters are served sooner than one poll for each would allow.
fn assert_served_soon(mut worker: PipedProcess, what: &str) {
    let begin = Instant::now();
    for _ in 0..10 {
        let line = worker.read_line().expect("it is served");
        assert!(line.starts_with("served "), "{what}: {line}");
    }
    assert!(begin.elapsed() < ms(6000), "{what}: {:?}", begin.elapsed());
}

/// Restarts the server from a snapshot, and returns while it is still loading.
fn restart_loading(server: &Server) {
    server.cmd(&["SAVE"]);
    server.kill();
    server.start_with_data();
    assert!(server.try_cmd(&["GET", "a"]).unwrap().unwrap_err().starts_with("LOADING"));
}

/// Starts a server whose data takes about four seconds to load.
fn slow_to_load() -> Server {
    // A loading server sleeps after each key, and answers clients after every N bytes. Before Redis 7, N is 2 MB. Each sleep
    // lasts longer on a loaded machine, so there must be few keys between two answers.
    let (interval, size): (&[&str], _) = match Server::is_redis_6() {
        true => (&[], "600000"),
        false => (&["--loading-process-events-interval-bytes", "1024"], "1024"),
    };
    let server = Server::with_args(&[&["--key-load-delay", "25000", "--rdbcompression", "no"], interval].concat());
    server.cmd(&["DEBUG", "POPULATE", "160", "key", size]);
    server
}

fn loaded(server: &Server) -> Instant {
    eventually("it has loaded", || server.try_cmd(&["GET", "a"]).unwrap().is_ok());
    Instant::now()
}

/// The restart makes the holder check its lock, and that check fails until the data is loaded.
#[test]
fn a_holder_without_renewal_backs_off_while_the_server_is_loading() {
    let server = slow_to_load();
    let mut holder = PipedProcess::start(WORKER, &[&server.url(), "hold", "a", "ttl=60000", "renew=off"]);
    assert!(holder.read_line().unwrap().starts_with("acquired "));
    // The snapshot lacks the lock.
    server.cmd(&["DEL", "lock:{a}", "lock:{a}:fence"]);
    restart_loading(&server);
    let (before, begin) = (commands(&server), Instant::now());
    loaded(&server);
    // It retries five times a second. The rest is for connecting and restoring.
    let sent = commands(&server) - before;
    assert!(sent <= 10 * begin.elapsed().as_secs() + 20, "{sent} commands in {:?}", begin.elapsed());
    eventually("the holder has restored the lock", || server.exists("lock:{a}"));
}

#[test]
fn an_acquire_waits_for_a_loading_server() {
    let server = slow_to_load();
    restart_loading(&server);
    let begin = Instant::now();
    let [waiter, other] = std::array::from_fn(|_| client(server.url()));
    let wait = spawn_waiter(&waiter, "a");
    // A wait that ignored its timeout would get the lock.
    let error = other.lock("a").wait(ms(1500)).acquire().err().unwrap();
    assert!(begin.elapsed() >= ms(1500), "{:?}", begin.elapsed());
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("LOADING"), "{error}");
    let loaded = loaded(&server);
    let (lease, at) = wait.join().unwrap();
    // The grace period for holders begins now.
    assert!(at < loaded + HANG_LIMIT, "{:?}", at - loaded);
    assert!(lease.release().unwrap());
}

#[test]
fn a_quorum_tolerates_one_loading_server() {
    let [one, two] = Server::several::<2>();
    let loading = slow_to_load();
    restart_loading(&loading);
    let urls = [&one, &two, &loading].map(Server::url);
    let client = client_with_long_timeout(urls);
    client.ping(ms(5000)).unwrap();
    let lease = client.lock("a").wait(ms(0)).acquire().unwrap();
    assert!(loading.try_cmd(&["GET", "a"]).unwrap().is_err(), "the acquire did not wait for the data");
    assert!(lease.release().unwrap());
}

#[test]
fn a_server_that_is_out_of_memory_reports_it_and_keeps_existing_leases() {
    let server = Server::start();
    let [client, other] = std::array::from_fn(|_| client(server.url()));
    let held = client.lock("a").ttl(ms(2000)).acquire().unwrap();
    let wait = spawn_waiter(&other, "a");
    eventually("it is queued", || queue_length(&server, "a") == 1);
    server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
    let begin = Instant::now();
    let error = other.lock("b").wait(ms(0)).acquire().err().unwrap();
    assert!(begin.elapsed() < HANG_LIMIT, "{:?}", begin.elapsed());
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("OOM"), "{error}");
    assert_eq!(server.keys("lock:{b}*"), [""; 0]);
    // The lease outlives its TTL of 2 s, so renewals work.
    assert_eq!(held.wait_lost(Some(ms(3000))).unwrap(), None);
    // A script that has deleted a key may write despite `maxmemory`, so even the handoff works.
    let lease = hand_off(std::slice::from_ref(&server), &held, 0, wait);
    assert!(lease.release().unwrap());
    assert!(!server.exists("lock:{a}"));
    let failures = || other.stats().servers[0].failures;
    let (before, wait) = (failures(), spawn_waiter(&other, "b"));
    eventually("the waiter's backoff has reached its maximum", || failures() >= before + 10);
    server.cmd(&["CONFIG", "SET", "maxmemory", "0"]);
    let begin = Instant::now();
    let (lease, at) = wait.join().unwrap();
    assert!(at < begin + HANG_LIMIT, "{:?}", at - begin);
    assert!(lease.release().unwrap());
    eventually("nothing is left", || leftover_keys(&server).is_empty());
}

mod timing {
    use super::*;

    #[test]
    fn waiters_back_off_while_the_server_is_read_only_or_out_of_memory() {
        type Set = fn(&Server);
        let read_only: [Set; 2] = [Server::make_read_only, |server| drop(server.cmd(&["REPLICAOF", "NO", "ONE"]))];
        let out_of_memory: [Set; 2] = [
            |server| drop(server.cmd(&["CONFIG", "SET", "maxmemory", "1"])),
            |server| drop(server.cmd(&["CONFIG", "SET", "maxmemory", "0"])),
        ];
        std::thread::scope(|scope| {
            for (what, [begin, end]) in [("read-only", read_only), ("out of memory", out_of_memory)] {
                scope.spawn(move || {
                    let server = Server::start();
                    let worker = ten_waiters(&server);
                    begin(&server);
                    // Each waiter tries in turn once the lock has expired.
                    eventually("it has expired", || server.get("lock:{a}").is_none());
                    std::thread::sleep(ms(500));
                    assert_backing_off(&server, &worker, what);
                    end(&server);
                    assert_served_soon(worker, what);
                    eventually("nothing is left", || leftover_keys(&server).is_empty());
                });
            }
        });
    }

    #[test]
    fn waiters_back_off_while_the_server_is_loading() {
        let server = slow_to_load();
        let worker = ten_waiters(&server);
        restart_loading(&server);
        assert_backing_off(&server, &worker, "loading");
        loaded(&server);
        assert_served_soon(worker, "loading");
        eventually("nothing is left", || leftover_keys(&server).is_empty());
    }
}
