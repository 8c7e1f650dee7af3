//! Leases that expire: when the holder notices, and which cause its error and its one warning report.

use crate::support::crowd::crowd;
use crate::support::{HANG_LIMIT, WORKER};
use quorlock::blocking::{Client, Lease};
use quorlock::log::Level;
use quorlock::{ErrorKind, LostReason, MemoryServer};
use quorlock_tests::{
    Monitor, PipedProcess, RecordedCommand, Server, Source, as_lock_user, boot_time, events, eventually, in_subprocess,
    leftover_keys, ms, options_for_ttl, wait_until_held_on_all,
};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Expires these locks now. A real server's clock cannot be set, so the test of a clock jump uses `memory://`.
fn expire(server: &Server, names: &[&str]) {
    for name in names {
        server.cmd(&["PEXPIRE", &format!("lock:{{{name}}}"), "1"]);
        eventually("it has expired", || !server.exists(&format!("lock:{{{name}}}")));
    }
}

fn take(client: &Client, name: &str, ttl: Duration, renew: bool) -> Lease {
    client.lock(name).ttl(ttl).renew(renew).acquire().unwrap()
}

/// Blocks the thread that runs the timers, as a loaded machine can, until the result is dropped. Blocking calls still get their replies.
fn stall_timers() -> mpsc::Sender<()> {
    let ((resume, resumed), (stall, stalled)) = (mpsc::channel(), mpsc::channel());
    let block = async move {
        stall.send(()).unwrap();
        let _ = resumed.recv_timeout(ms(10_000));
    };
    let _task = quorlock::bridge::spawn(async { drop(tokio::spawn(block)) }, drop);
    stalled.recv().unwrap();
    resume
}

/// Returns the clients' commands that mention `key`.
fn commands_for<'m>(monitor: &'m mut Monitor, key: &str) -> Vec<&'m RecordedCommand> {
    let of_clients = monitor.commands().iter().filter(|seen| seen.source == Source::Client);
    of_clients.filter(|seen| seen.args.iter().any(|arg| arg == key)).collect()
}

fn acquire(servers: &[Server], name: &str) -> Lease {
    events("name", name);
    servers.iter().for_each(|server| server.add_lock_user(&[]));
    let client = Client::new(servers.iter().map(|server| as_lock_user(&server.url())).collect::<Vec<_>>()).unwrap();
    client.lock(name).ttl(ms(2000)).wait(ms(10_000)).acquire().unwrap()
}

/// Waits for the loss, and returns the error's text and the warning's.
fn reports(lease: &Lease, name: &str) -> [String; 2] {
    eventually("the lease expires", || !lease.held());
    let error = lease.ensure_held().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    let warnings = || events("name", name).into_iter().filter(|event| event.level == Level::Warn).collect::<Vec<_>>();
    eventually("the loss is logged", || !warnings().is_empty());
    let [warning] = &warnings()[..] else { panic!("{:?}", warnings()) };
    [error.to_string(), warning.to_string()]
}

fn assert_rejection_is_named(count: usize, code: &str, change: &[&str]) {
    let (servers, name) =
        (Vec::from_iter((0..count).map(|_| Server::start())), format!("rejected {count} {}", change[0]));
    let lease = acquire(&servers, &name);
    servers.iter().for_each(|server| _ = server.cmd(change));
    for text in reports(&lease, &name) {
        assert!(servers.iter().any(|server| text.contains(&format!("{}: {code}", server.address()))), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}

#[test]
fn a_process_suspended_past_its_ttl_reports_the_loss_on_resume() {
    let server = Server::start();
    // A request that timed out or was in flight at the freeze would be undone with a release. This TTL leaves time for neither.
    let mut worker = PipedProcess::start(WORKER, &[&server.url(), "hold", "a", "ttl=9000", "server_timeout=4000"]);
    assert!(worker.read_line().unwrap().starts_with("acquired "));
    worker.process.freeze();
    let mut monitor = server.monitor();
    std::thread::sleep(ms(9600));
    worker.send_line("remaining");
    let woken = boot_time();
    worker.process.thaw();
    let mut lines = [worker.read_line().unwrap(), worker.read_line().unwrap()];
    lines.sort();
    let [lost, remaining] = lines.each_ref().map(|line| line.split(' ').collect::<Vec<_>>());
    assert_eq!((lost[0], lost[2]), ("lost", "expired"));
    let reported = Duration::from_millis(lost[1].parse().unwrap());
    assert!(reported < woken + HANG_LIMIT, "reported after {:?}", reported - woken);
    assert_eq!((remaining[0], remaining[2]), ("remaining", "0"));
    assert_eq!(commands_for(&mut monitor, "lock:{a}"), Vec::<&RecordedCommand>::new(), "nothing is sent for it");
    worker.send_line("release");
    assert!(worker.read_line().unwrap().ends_with(" lost"));
    assert!(worker.finish());
}

#[test]
fn a_reply_after_the_deadline_does_not_report_an_expired_lock_as_taken() {
    in_subprocess(|_| {
        let server = Server::start();
        let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
        for (lock, reason) in [
            (client.lock("a").ttl(ms(2000)), LostReason::Expired),
            (client.lock("b").max_hold(ms(2000)).ttl(ms(60_000)), LostReason::MaxHold),
        ] {
            let lease = lock.wait(ms(10_000)).acquire().unwrap();
            let _timers = stall_timers();
            server.freeze();
            let error = std::thread::scope(|scope| {
                scope.spawn(|| {
                    std::thread::sleep(ms(2100));
                    server.thaw();
                });
                lease.confirm().unwrap_err()
            });
            assert_eq!(lease.lost_reason(), Some(reason), "{error}");
        }
    });
}

#[test]
fn the_locks_of_a_killed_process_are_free_after_their_ttl() {
    let server = Server::start();
    let mut worker = crowd(&server.url(), "a#", 20, &["body=60000", "ttl=1000"]);
    worker.send_line("go");
    let held = || leftover_keys(&server).len();
    eventually("it holds all", || held() == 20);
    worker.process.kill();
    assert!(leftover_keys(&server).iter().all(|key| server.pttl(key) <= 1000));
    eventually("all are free", || held() == 0);
}

#[test]
fn every_key_has_a_ttl_whenever_the_client_is_killed() {
    let server = Server::start();
    // This script returns all keys with their PTTL, atomically.
    let look = "local r = {} for _, k in ipairs(redis.call('KEYS', '*')) do r[#r+1] = k; r[#r+1] = redis.call('PTTL', k) end return r";
    let check = || {
        let found = server.cmd(&["EVAL", look, "0"]);
        for pair in found.as_array().unwrap().chunks(2) {
            let (key, pttl) = (pair[0].as_str().unwrap(), pair[1].as_i64().unwrap());
            // 0 means that the key expires in this millisecond.
            assert!(pttl >= 0, "{key} has no expiry");
            let long = key.ends_with(":fence") || key.starts_with("lock:client:");
            assert!(pttl <= 2000 || long, "{key} lives for {pttl} ms");
        }
    };
    for round in 0..60 {
        let mut worker = PipedProcess::start(WORKER, &[&server.url(), "loop", &format!("a{}", round % 8), "ttl=2000"]);
        worker.read_line().expect("it began");
        let end = Instant::now() + Duration::from_micros(round * 337);
        while Instant::now() < end {
            check();
        }
        worker.process.kill();
        check();
    }
    eventually("no lock is left", || leftover_keys(&server).is_empty());
}

#[test]
fn one_early_expiry_makes_the_client_check_all_its_leases() {
    let server = Server::start();
    let [client, other] =
        std::array::from_fn(|_| Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let soon = take(&client, "soon", ms(3000), true);
    let late = take(&client, "late", ms(600_000), true);
    let unrenewed = take(&client, "unrenewed", ms(600_000), false);
    let spared = take(&client, "spared", ms(600_000), true);
    expire(&server, &["soon", "late", "unrenewed"]);
    let second = take(&other, "late", ms(600_000), true);
    assert!(second.fence() > late.fence());
    // "late" would be renewed after 200 s.
    eventually("every holder notices", || ![&soon, &late, &unrenewed].iter().any(|lease| lease.held()));
    assert_eq!(late.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(second.held() && second.release().unwrap());
    assert!(spared.held() && spared.release().unwrap());
}

#[test]
fn a_quorum_lease_survives_an_early_expiry_on_one_server_but_not_on_two() {
    let servers = Server::several::<3>();
    let urls: Vec<String> = servers.iter().map(Server::url).collect();
    let client = Client::with_options(&urls[..], options_for_ttl(ms(2000))).unwrap();
    let lease = take(&client, "a", ms(3000), true);
    wait_until_held_on_all(&servers, "a");
    expire(&servers[0], &["a"]);
    eventually("a renewal restores the lock", || servers[0].exists("lock:{a}"));
    assert!(lease.held());
    for server in &servers[..2] {
        server.cmd(&["DEL", "lock:{a}"]);
    }
    eventually("the holder notices", || !lease.held());
    assert_eq!(lease.as_async().lost_reason(), Some(LostReason::Taken), "a renewal noticed it before the deadline");
    let next = take(&client, "a", ms(3000), true);
    assert!(next.fence() > lease.fence());
}

#[test]
fn a_server_clock_jump_ends_only_the_leases_that_it_passes() {
    let server = MemoryServer::new("clock-forward").unwrap();
    let [client, other] =
        std::array::from_fn(|_| Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let passed = [(3000, true), (600_000, true), (600_001, false)]
        .map(|(ttl, renew)| take(&client, &ttl.to_string(), ms(ttl), renew));
    let spared = take(&client, "spared", ms(7_200_000), true);
    server.clock_forward(ms(3_600_000)).unwrap();
    assert!(take(&other, "600000", ms(600_000), true).fence() > passed[1].fence());
    eventually("every holder notices", || !passed.iter().any(Lease::held));
    assert!(spared.held() && spared.release().unwrap());
}

#[test]
fn an_expired_lease_reports_a_missing_permission() {
    assert_rejection_is_named(1, "NOPERM", &["ACL", "SETUSER", "locks", "-@scripting"]);
}

#[test]
fn an_expired_lease_reports_missing_replicas() {
    assert_rejection_is_named(1, "NOREPLICAS", &["CONFIG", "SET", "min-replicas-to-write", "1"]);
}

#[test]
fn an_expired_quorum_lease_reports_the_cause_on_each_server() {
    assert_rejection_is_named(3, "NOPERM", &["ACL", "SETUSER", "locks", "-@scripting"]);
}

#[test]
fn an_expired_lease_reports_an_unresponsive_server() {
    let servers = [Server::start()];
    let lease = acquire(&servers, "unanswered");
    servers[0].freeze();
    for text in reports(&lease, "unanswered") {
        assert!(text.contains("no answer"), "{text}");
    }
}

#[test]
fn a_renewal_failure_is_forgotten_once_an_extension_succeeds() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let lease = client.lock("a").renew(false).wait(ms(10_000)).acquire().unwrap();
    server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    lease.extend(Some(ms(60_000))).unwrap_err();
    server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    lease.extend(Some(ms(1000))).unwrap();
    eventually("the lease expires", || !lease.held());
    assert_eq!(lease.ensure_held().unwrap_err().to_string(), r#"lease on "a" expired after 1 s (ttl=1s, renew=false)"#);
}
