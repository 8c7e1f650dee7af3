//! Users with restricted ACLs, and commands that managed services disable.

use crate::redis::support::{assert_refused_immediately, spawn_waiter, warnings};
use crate::support::locks::registrations;
use crate::support::waiters::{hold_on_all, queue_up, stall_proof_client, stall_proof_options};
use crate::support::{HANG_LIMIT, client, urls};
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Wait};
use quorlock_tests::{
    Server, Source, eventually, leftover_keys, ms, options_for_ttl, queue_length, wait_until_held_on_all,
};
use std::time::{Duration, Instant};

const WITHOUT_INFO: &str = "cannot detect restarts of the server";

/// Creates the user `app` with these ACL rules.
fn add_app_user(server: &Server, rules: &[&str]) {
    server.cmd(&[&["ACL", "SETUSER", "app", "reset", "on", ">pw"], rules].concat());
}

/// The URL for the user `app`.
fn as_app(server: &Server) -> String {
    server.url().replace("redis://", "redis://app:pw@")
}

fn locks_work(server: &Server, url: &str, missing: &str) {
    assert_eq!(warnings(url), [""; 0]);
    let [holder, waiter] = std::array::from_fn(|_| stall_proof_client(url));
    let held = holder.lock("a").acquire().unwrap();
    held.extend(None).unwrap();
    let wait = spawn_waiter(&waiter, "a");
    // Without HELLO there are no messages, and no queue.
    let polls = missing == "hello";
    if !polls {
        eventually("it is queued", || queue_length(server, "a") == 1);
    }
    assert!(held.release().unwrap());
    let (lease, _) = wait.join().unwrap();
    assert!(lease.release().expect(missing));
    assert!(holder.ping(HANG_LIMIT).unwrap()[0].answer.is_ok(), "without {missing}");
    quorlock_tests::run(async {
        let client = quorlock::Client::with_options(url, stall_proof_options()).unwrap();
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.read(&[b"GET", b"k"]).await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        assert!(tx.commit().await.unwrap(), "without {missing}");
    });
    let mut warnings = warnings(url);
    // A stall during the TCP handshake causes this one, before any command is sent.
    warnings.retain(|warning| !warning.ends_with("no connection within 1000 ms"));
    let is_expected = |warning: &String| match missing {
        "hello" => warning.contains("RESP3"),
        "info" => warning.starts_with(WITHOUT_INFO),
        _ => false,
    };
    assert!(warnings.iter().all(is_expected), "without {missing}: {warnings:?}");
}

#[test]
fn permission_for_the_channels_of_the_prefix_is_enough() {
    let all_but_dangerous = ["+@all", "-@dangerous"].as_slice();
    let smallest = [
        "-@all +eval +evalsha +get +set +del +exists +type +pttl +pexpire +time +ping".split(' '),
        "+zadd +zrem +zrange +zscore +zrank +publish +subscribe +unsubscribe +pubsub|numsub".split(' '),
    ];
    let smallest: Vec<_> = smallest.into_iter().flatten().collect();
    for permissions in [all_but_dangerous, &smallest] {
        let server = Server::start();
        add_app_user(&server, &[&["~lock:*", "resetchannels", "&lock:*"], permissions].concat());
        assert_eq!(warnings(&server.url()), [""; 0]);
        let [holder, waiter] = std::array::from_fn(|_| client(as_app(&server)));
        let held = holder.lock("a").label("me").acquire().unwrap();
        let wait = spawn_waiter(&waiter, "a");
        eventually("it is queued", || queue_length(&server, "a") == 1);
        let mut monitor = server.monitor();
        assert!(held.release().unwrap());
        let (lease, _) = wait.join().unwrap();
        // The waiter was notified and did not poll: there is only the release and the claim, each perhaps resent with
        // EVAL.
        assert!(monitor.count() <= 4, "{:?}", monitor.commands());
        assert!(lease.release().unwrap());
        // Neither user may run INFO, and each client says so once.
        let logged = warnings(&server.url());
        assert!(logged.len() == 2 && logged.iter().all(|warning| warning.starts_with(WITHOUT_INFO)), "{logged:?}");
        assert_eq!(leftover_keys(&server), [""; 0]);
    }
}

#[test]
fn waiters_poll_without_channel_permissions() {
    for count in [1, 3] {
        let servers: Vec<Server> = (0..count).map(|_| Server::start()).collect();
        let mut warned = 0;
        for server in &servers {
            add_app_user(server, &["~lock:*", "resetchannels", "+@all", "-@dangerous", "+info"]);
            assert_eq!(warnings(&server.url()), [""; 0]);
        }
        let urls: Vec<String> = servers.iter().map(as_app).collect();
        let [holder, waiter] =
            std::array::from_fn(|_| Client::with_options(&urls[..], options_for_ttl(ms(2000))).unwrap());
        for round in 0..2 {
            let held = holder.lock("a").acquire().unwrap();
            held.extend(None).unwrap();
            let wait = spawn_waiter(&waiter, "a");
            std::thread::sleep(ms(500));
            let released = Instant::now();
            assert!(held.release().unwrap());
            let (lease, at) = wait.join().unwrap();
            assert!(at < released + HANG_LIMIT, "{count} servers, round {round}: {:?}", at - released);
            assert!(lease.release().unwrap());
        }
        for server in &servers {
            let warnings = warnings(&server.url());
            assert!(warnings.iter().all(|warning| warning.contains("cannot subscribe")), "{warnings:?}");
            assert!(
                warnings.iter().all(|warning| warning.contains("channel")),
                "it names the missing permission: {warnings:?}"
            );
            warned += warnings.len();
            eventually("nothing is left", || leftover_keys(server).is_empty());
        }
        assert_eq!(warned, 1, "{count} servers");
    }
}

#[test]
fn a_holder_without_channel_permissions_still_frees_the_lock() {
    let server = Server::start();
    add_app_user(&server, &["~lock:*", "resetchannels", "+@all", "-@dangerous"]);
    let [holder, waiter] = [as_app(&server), server.url()].map(client);
    let held = holder.lock("a").acquire().unwrap();
    let wait = spawn_waiter(&waiter, "a");
    eventually("it is queued", || queue_length(&server, "a") == 1);
    // The holder cannot notify the waiter, but the first waiter polls once a second.
    let released = Instant::now();
    assert!(held.release().unwrap());
    let (lease, at) = wait.join().unwrap();
    assert!(at < released + HANG_LIMIT, "{:?}", at - released);
    assert!(lease.release().unwrap());
    assert_eq!(leftover_keys(&server), [""; 0]);
}

#[test]
fn waiters_keep_their_order_without_the_permission_to_publish() {
    let servers = Server::several::<1>();
    let server = &servers[0];
    let (holder, others) = (client(urls(&servers)), client(urls(&servers)));
    let held = hold_on_all(&servers, &holder, "a");
    let first = queue_up(&servers, &others, "a", 1);
    let second = queue_up(&servers, &others, "a", 2);
    server.cmd(&["ACL", "SETUSER", "default", "-publish"]);
    let mut monitor = server.monitor();
    let released = Instant::now();
    assert!(held.release().unwrap());
    let (lease, at) = first.join().unwrap();
    assert!(at < released + HANG_LIMIT, "the first waiter polls once a second: {:?}", at - released);
    let fence = lease.fence();
    assert!(lease.release().unwrap());
    let commands = monitor.commands().iter().filter(|seen| seen.source == Source::Client).count();
    assert!(commands < 20, "{commands} commands");
    server.cmd(&["ACL", "SETUSER", "default", "+publish"]);
    server.cmd(&["PEXPIRE", "lock:{a}", "1"]);
    drop(holder.lock("a").wait(ms(0)).acquire());
    assert!(second.join().unwrap().0.fence() > fence);
}

#[test]
fn a_polling_writer_is_not_starved_by_readers() {
    let server = Server::start();
    add_app_user(&server, &["~lock:*", "resetchannels", "+@all", "-@dangerous"]);
    let client = || quorlock::Client::with_options(as_app(&server), options_for_ttl(ms(2000))).unwrap();
    let over = &std::sync::atomic::AtomicBool::new(false);
    quorlock_tests::run(async {
        // At least one of these readers holds the lock at any time.
        let read = |client: quorlock::Client, work: Duration| async move {
            let lock = client.rw_lock("a").unwrap().read();
            while !over.load(std::sync::atomic::Ordering::Relaxed) {
                let lease = lock.clone().acquire().await.unwrap();
                tokio::time::sleep(work).await;
                lease.release().await.unwrap();
            }
        };
        let write = async {
            let client = client();
            for _ in 0..3 {
                let lease = client.rw_lock("a").unwrap().write().wait(ms(20_000)).acquire().await;
                assert!(lease.expect("the readers admit the writer").release().await.unwrap());
            }
            over.store(true, std::sync::atomic::Ordering::Relaxed);
        };
        let all =
            async { tokio::join!(read(client(), ms(70)), read(client(), ms(110)), read(client(), ms(170)), write) };
        tokio::time::timeout(ms(60_000), all).await.expect("it ends");
    });
}

#[test]
fn a_missing_script_permission_is_named_and_nothing_is_written() {
    let server = Server::start();
    for (missing, named) in [("-evalsha", "evalsha"), ("-eval", "eval")] {
        add_app_user(&server, &["~lock:*", "resetchannels", "+@all", "-@dangerous", missing]);
        server.cmd(&["SCRIPT", "FLUSH"]);
        let client = client(as_app(&server));
        for wait in [Wait::For(ms(0)), Wait::For(ms(20_000)), Wait::Forever] {
            let begin = Instant::now();
            let error = client.lock("a").wait(wait).acquire().err().unwrap();
            assert!(begin.elapsed() < HANG_LIMIT, "{missing}: {:?}", begin.elapsed());
            assert_eq!(error.kind(), ErrorKind::Refused, "{missing}: {error}");
            assert!(error.to_string().contains(named), "{missing}: {error}");
            assert!(!error.to_string().contains("pw"), "{error}");
        }
        assert_eq!(server.keys("*{a}*"), [""; 0], "{missing}");
    }
}

#[test]
fn a_disabled_command_that_locks_need_is_named() {
    for (command, text) in [("TIME", "command called from"), ("EVAL", "unknown command")] {
        let mut off = vec!["--rename-command", command, ""];
        if command == "EVAL" {
            off.extend(["--rename-command", "EVALSHA", ""]);
        }
        let server = Server::with_args(&off);
        assert_refused_immediately(server.url(), text);
    }
}

mod every_version {
    use super::*;

    #[test]
    fn the_permissions_in_the_manual_are_enough() {
        let servers = Server::several::<3>();
        for server in &servers {
            server.add_lock_user(&[]);
            // Redis 7.0 does not know this subcommand, and does not need it.
            let _ = server.try_cmd(&["ACL", "SETUSER", "locks", "+client|setinfo"]);
            server.cmd(&["ACL", "LOG", "RESET"]);
        }
        for n in [1, 3] {
            let urls: Vec<_> =
                servers[..n].iter().map(|s| s.url().replace("redis://", "redis://locks:secret@")).collect();
            let [a, b] = std::array::from_fn(|_| Client::with_options(&urls[..], options_for_ttl(ms(2000))).unwrap());
            let lease = a.lock("a").label("rights").acquire().unwrap();
            wait_until_held_on_all(&servers[..n], "a");
            let lock = b.lock("a").label("rights").wait(ms(10_000));
            let waiter = std::thread::spawn(move || lock.acquire().unwrap());
            eventually("it waits", || servers[..n].iter().all(|server| queue_length(server, "a") == 1));
            let info = a.inspect("a").unwrap();
            assert_eq!((info.waiters, info.holder.unwrap().pid), (1, Some(std::process::id())));
            let broken = a.break_lock("a").unwrap();
            let next = waiter.join().unwrap();
            assert!(lease.fence() < broken && broken < next.fence());
            next.extend(None).unwrap();
            next.confirm().unwrap();
            assert!(next.release().unwrap());
            assert!(lease.release().is_err());
            a.close(ms(0)).unwrap();
            b.close(ms(0)).unwrap();
        }
        for server in &servers {
            assert_eq!(
                server.cmd(&["ACL", "LOG"]).as_array().map(Vec::len),
                Some(0),
                "{}",
                server.cmd(&["ACL", "LOG"])
            );
            assert!(registrations(server).is_empty());
        }
    }

    /// Managed services disable these commands, for everyone or for the user that they provide.
    #[test]
    fn locks_work_without_the_commands_that_managed_services_disable() {
        let commands = "acl client cluster command config evalsha hello info pubsub role script select wait";
        std::thread::scope(|scope| {
            for command in commands.split(' ') {
                let server = Server::with_args(&["--rename-command", command, ""]);
                scope.spawn(move || locks_work(&server, &server.url(), command));
                // If the server has EVALSHA, the user needs the permission for it.
                if command != "evalsha" {
                    let server = Server::start();
                    add_app_user(&server, &["~*", "&*", "+@all", &format!("-{command}")]);
                    scope.spawn(move || locks_work(&server, &as_app(&server), command));
                }
            }
        });
    }
}
