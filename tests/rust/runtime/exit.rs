//! The end of a process. A normal exit releases its leases, and a signal does so only after an opt-in.

use crate::support::assert_fastest_is_about;
use quorlock::blocking::Client;
use quorlock_tests::{Server, eventually, in_subprocess, ms, options_for_ttl, queue_length};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

const OPT_IN: &str = "QUORLOCK_RELEASE_ON_SIGNAL";

/// Starts a process that holds the lock `name` with a TTL of 30 s, and is busy with something until it is killed.
fn holder(server: &Server, name: &str, busy_with: &str, opt_in: &str) -> Child {
    // A process that a script starts in the background would ignore SIGINT.
    let mut holder = Command::new("env")
        .args(["--default-signal", env!("CARGO_BIN_EXE_quorlock-worker")])
        .args([&server.url(), "end", name, "by signal", busy_with])
        .env(OPT_IN, opt_in)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    acquired(&mut holder);
    holder
}

fn acquired(holder: &mut Child) {
    let mut output = String::new();
    BufReader::new(holder.stdout.take().unwrap()).read_line(&mut output).unwrap();
    assert!(output.starts_with("acquired"), "{output}");
}

#[test]
fn a_normal_exit_releases_all_leases() {
    let server = Server::start();
    for how in ["drop", "exit", "forget"] {
        for _ in 0..10 {
            let worker = env!("CARGO_BIN_EXE_quorlock-worker");
            let ended = Command::new(worker).args([&server.url(), "end", "a", how]).output().unwrap();
            assert!(ended.status.success() && ended.stderr.is_empty(), "{how}: {ended:?}");
            assert!(!server.exists("lock:{a}"), "{how}");
        }
    }
}

#[test]
fn a_signal_leaves_the_lease_to_its_ttl() {
    let server = Server::start();
    for (signal, off) in [(Signal::TERM, ""), (Signal::INT, "0"), (Signal::HUP, " Off\n")] {
        let name = signal.as_raw().to_string();
        let mut holder = holder(&server, &name, "nothing", off);
        kill_process(Pid::from_child(&holder), signal).unwrap();
        assert_eq!(holder.wait().unwrap().signal(), Some(signal.as_raw()));
        assert!(server.pttl(&format!("lock:{{{name}}}")) > 10_000, "{signal:?}");
    }
}

#[test]
fn with_the_opt_in_a_signal_frees_the_lock() {
    let server = Server::start();
    for (signal, on) in [(Signal::TERM, "1"), (Signal::INT, "true"), (Signal::HUP, " Yes\n")] {
        for busy_with in ["a wait", "short calls", "work", "nothing"] {
            let name = format!("{signal:?} {busy_with}");
            let mut holder = holder(&server, &name, busy_with, on);
            eventually("it waits", || busy_with != "a wait" || queue_length(&server, &name) == 1);
            kill_process(Pid::from_child(&holder), signal).unwrap();
            assert_eq!(
                holder.wait().unwrap().signal(),
                Some(signal.as_raw()),
                "{name}: the signal still kills the process"
            );
            assert!(server.pttl(&format!("lock:{{{name}}}")) <= 600 && queue_length(&server, &name) == 0, "{name}");
        }
    }
    eventually("all are free", || quorlock_tests::leftover_keys(&server).is_empty());
}

#[test]
fn a_bad_value_of_the_opt_in_is_refused_by_name() {
    let worker = env!("CARGO_BIN_EXE_quorlock-worker");
    let ended = Command::new(worker).args(["memory://a", "end", "a", "drop"]).env(OPT_IN, "always").output().unwrap();
    let output = String::from_utf8_lossy(&ended.stderr);
    assert!(output.contains("Invalid") && output.contains(OPT_IN) && output.contains("always"), "{output}");
}

#[test]
fn signal_dispositions_stay_as_they_are_and_our_threads_block_all_signals() {
    fn mask(thread: &std::path::Path, kind: &str) -> u64 {
        let status = std::fs::read_to_string(thread.join("status")).unwrap();
        u64::from_str_radix(status.lines().find_map(|line| line.strip_prefix(kind)).unwrap().trim(), 16).unwrap()
    }
    let dispositions = || ["SigCgt:", "SigIgn:"].map(|kind| mask("/proc/self".as_ref(), kind));
    in_subprocess(|url| {
        let before = dispositions();
        let client = Client::with_options(url, options_for_ttl(ms(2000))).unwrap();
        let lease = client.lock("a").acquire().unwrap();
        lease.as_async().on_lost(Some(Box::new(drop)));
        client.lock("b").acquire().unwrap().as_async().abandon();
        assert_eq!(dispositions(), before);

        let ours = || -> Vec<_> {
            let threads = std::fs::read_dir("/proc/self/task").unwrap().map(|thread| thread.unwrap().path());
            threads
                .filter(|thread| std::fs::read(thread.join("comm")).is_ok_and(|name| name == b"quorlock\n"))
                .collect()
        };
        eventually("the executor, callback and log threads run", || ours().len() == 3);
        let unblockable = 1 << (libc::SIGKILL - 1) | 1 << (libc::SIGSTOP - 1);
        assert!(ours().iter().all(|thread| (mask(thread, "SigBlk:") | unblockable) & 0x7fff_ffff == 0x7fff_ffff));

        quorlock::release_on_signal().unwrap();
        assert_ne!(dispositions()[0] & 1 << (libc::SIGTERM - 1), 0);
    });
}

#[test]
fn a_dropped_client_disconnects_although_a_lease_was_abandoned() {
    let server = Server::start();
    let before = server.clients().len();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    client.lock("a").ttl(ms(60_000)).acquire().unwrap().as_async().abandon();
    drop(client);
    eventually("its connection is closed", || server.clients().len() == before);
    assert!(server.pttl("lock:{a}") > 30_000);
}

/// Only eight of them reconnect at a time. On a loaded machine, that takes longer than a real exit waits.
#[test]
fn the_exit_releases_the_abandoned_leases_of_many_dropped_clients() {
    in_subprocess(|url| {
        let count_locks = || {
            let keys = Command::new("redis-cli").args(["-u", url, "KEYS", "lock:{job*}"]).output().unwrap();
            String::from_utf8_lossy(&keys.stdout).split_whitespace().count()
        };
        for number in 0..12 {
            let client = Client::with_options(url, options_for_ttl(ms(2000))).unwrap();
            client.lock(format!("job{number}")).ttl(ms(60_000)).acquire().unwrap().as_async().abandon();
        }
        assert_eq!(count_locks(), 12);
        quorlock::bridge::close_all(ms(30_000));
        assert_eq!(count_locks(), 0);
    });
}

#[test]
fn an_ignored_signal_stays_ignored() {
    let server = Server::start();
    let mut holder = Command::new("sh")
        .args(["-c", "trap '' HUP; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_quorlock-worker")])
        .args([&server.url(), "end", "a", "by signal", "nothing"])
        .env(OPT_IN, "1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    acquired(&mut holder);
    kill_process(Pid::from_child(&holder), Signal::HUP).unwrap();
    kill_process(Pid::from_child(&holder), Signal::TERM).unwrap();
    assert_eq!(holder.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    eventually("the lock is free", || !server.exists("lock:{a}"));
}

mod timing {
    use super::*;

    #[test]
    fn a_frozen_server_does_not_delay_the_exit() {
        let server = Server::start();
        let measured = ["a", "b", "c"].map(|name| {
            let mut holder = holder(&server, name, "work", "1");
            server.freeze();
            let asked = Instant::now();
            kill_process(Pid::from_child(&holder), Signal::TERM).unwrap();
            assert!(holder.wait().unwrap().signal().is_some());
            let took = asked.elapsed();
            server.thaw();
            took
        });
        assert_fastest_is_about(ms(300), &measured);
    }
}
