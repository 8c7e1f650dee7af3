//! Waiting for a lock: timeouts, what a wait costs, and what it leaves behind.

use crate::support::crowd::{assert_no_overlap, crowd, leases};
use crate::support::waiters::{hold_on_all, on_one_and_on_three, stall_proof_client};
use crate::support::{HANG_LIMIT, LONG, urls};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Wait};
use quorlock_tests::{PipedProcess, Server, Source, eventually, leftover_keys, ms, options_for_ttl, queue_length};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

#[test]
fn a_wait_that_ends_leaves_no_queue_entry_or_key() {
    on_one_and_on_three(|servers| {
        let holder = stall_proof_client(urls(servers));
        let held = hold_on_all(servers, &holder, "a");
        let ends: [fn(&Client); 3] = [|_| {}, Client::interrupt, |client| client.close(ms(0)).unwrap()];
        for (end, kind) in ends.into_iter().zip([ErrorKind::Busy, ErrorKind::Cancelled, ErrorKind::Closed]) {
            let waiter = stall_proof_client(urls(servers));
            waiter.ping(HANG_LIMIT).unwrap();
            // Polling the queue would miss an entry whose wait ends while this thread is stalled.
            let mut monitors: Vec<_> = servers.iter().map(Server::monitor).collect();
            let lock = waiter.lock("a").wait(if kind == ErrorKind::Busy { ms(3000) } else { ms(20_000) });
            let wait = std::thread::spawn(move || lock.acquire().err().unwrap().kind());
            for monitor in &mut monitors {
                eventually("it has entered the queue", || monitor.commands().iter().any(|seen| seen.args[0] == "ZADD"));
            }
            end(&waiter);
            assert_eq!(wait.join().unwrap(), kind);
            eventually("it has left", || {
                servers.iter().all(|server| server.keys("lock:{*") == ["lock:{a}", "lock:{a}:fence"])
            });
        }
        assert!(held.release().unwrap());
        eventually("only the fence is left", || {
            servers.iter().all(|server| server.keys("lock:{*") == ["lock:{a}:fence"])
        });
    });
}

#[test]
fn a_waiter_suspended_past_its_timeout_still_gets_a_free_lock() {
    let server = Server::start();
    let client = quorlock::blocking::Client::with_options(server.url(), options_for_ttl(ms(4000))).unwrap();
    let held = client.lock("a").acquire().unwrap();
    let mut waiter =
        PipedProcess::start(env!("CARGO_BIN_EXE_quorlock-worker"), &[&server.url(), "hold", "a", "wait=2000"]);
    eventually("it waits", || queue_length(&server, "a") == 1);
    waiter.process.freeze();
    held.release().unwrap();
    std::thread::sleep(ms(2200));
    waiter.process.thaw();
    let line = waiter.read_line().unwrap();
    assert!(line.starts_with("acquired"), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_share_the_connections_of_their_client() {
    let server = Server::start();
    let [client, others] =
        std::array::from_fn(|_| quorlock::Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let mut names: Vec<String> = (0..500).map(|number| format!("b{number}")).collect();
    let mut blocking = Vec::new();
    for name in &names {
        blocking.push(others.lock(name).acquire().await.unwrap());
    }
    let others_connections = server.clients().len();
    let held = client.lock("a").acquire().await.unwrap();
    names.extend(std::iter::repeat_n("a".to_owned(), 50));
    let mut waits = JoinSet::new();
    for name in &names {
        let lock = client.lock(name);
        waits.spawn(async move { lock.acquire().await?.release().await });
    }
    eventually("all are queued", || names.iter().all(|name| queue_length(&server, name) > 0));
    eventually("all are queued", || queue_length(&server, "a") == 50);
    let connections = server.clients().len() - others_connections;
    assert!(connections <= 3, "{connections}");
    // Counting the test's own connection, there is room for one more.
    let full = (server.clients().len() + 2).to_string();
    server.cmd(&["CONFIG", "SET", "maxclients", &full]);
    let begin = Instant::now();
    assert!(held.release().await.unwrap());
    assert!(begin.elapsed() < HANG_LIMIT, "{:?}", begin.elapsed());
    for lease in blocking {
        assert!(lease.release().await.unwrap());
    }
    while let Some(released) = waits.join_next().await {
        assert!(released.unwrap().unwrap());
    }
    assert_eq!(server.clients().len() - others_connections, connections);
    assert_eq!(leftover_keys(&server), [""; 0]);
}

#[test]
fn a_hundred_waiters_cost_four_commands_each_and_sleep_until_their_turn() {
    const BODY: Duration = ms(30);
    for (processes, each) in [(1, 100), (10, 10)] {
        let server = Server::start();
        let holder = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
        // This loads all scripts into the server's cache.
        let first = holder.lock("a").acquire().unwrap();
        let second = holder.lock("a");
        let second = std::thread::spawn(move || second.acquire().unwrap().release());
        eventually("it is queued", || queue_length(&server, "a") == 1);
        assert!(first.release().unwrap() && second.join().unwrap().unwrap());

        let held = holder.lock("a").acquire().unwrap();
        let mut workers: Vec<_> =
            (0..processes).map(|_| crowd(&server.url(), "a", each, &["body=30", "ttl=30000", "wait=60000"])).collect();
        let mut monitor = server.monitor();
        workers.iter_mut().for_each(|worker| worker.send_line("go"));
        eventually("all are queued", || queue_length(&server, "a") == 100);
        let sleeps = |workers: &[PipedProcess]| workers.iter().map(|worker| worker.process.sleeps()).sum::<u64>();
        workers.iter().for_each(|worker| eventually("it sleeps", || worker.process.is_asleep()));
        let (sleeps_before, begin) = (sleeps(&workers), Instant::now());
        std::thread::sleep(ms(1000));
        let wakeups = sleeps(&workers).saturating_sub(sleeps_before) as f64 / begin.elapsed().as_secs_f64();
        assert!(wakeups < 100.0 * processes as f64, "{wakeups} wake-ups a second in {processes} processes");

        let (sleeps_before, begin) = (sleeps(&workers), Instant::now());
        assert!(held.release().unwrap());
        let leases = leases(&mut workers, each);
        let took = begin.elapsed();
        // The waiters sleep until their handoff. One handoff takes 10 to 15 wake-ups.
        let wakeups = sleeps(&workers).saturating_sub(sleeps_before);
        assert!(wakeups < 100 * 30, "{wakeups} wake-ups in {took:?}");
        assert_no_overlap(&leases);
        // Waiters that had to poll would take a second each.
        assert!(took >= 100 * BODY && took < 100 * BODY + LONG, "{took:?}");
        let commands = monitor.commands().iter().filter(|seen| seen.source == Source::Client).count();
        // In addition, the first waiter polls once a second.
        let polls = took.as_secs() as usize + 2;
        assert!(commands <= 4 * 100 + polls, "{commands} commands");
        assert_eq!(leftover_keys(&server), [""; 0]);
    }
}

mod slow {
    use super::*;

    #[test]
    fn finished_waits_leave_no_keys_or_subscriptions() {
        let servers = Server::several::<4>();
        let [urls @ .., single] = servers.each_ref().map(Server::url);
        let clients = [vec![single], urls.to_vec()].map(|urls| {
            std::array::from_fn::<_, 2, _>(|_| Client::with_options(&urls[..], options_for_ttl(ms(2000))).unwrap())
        });
        std::thread::scope(|scope| {
            for [holder, waiter] in &clients {
                for number in 0..20 {
                    scope.spawn(move || {
                        let name = format!("a{number}");
                        let held = holder.lock(&name).acquire().unwrap();
                        // The first wait times out, and the second succeeds.
                        let error = waiter.lock(&name).wait(ms(300)).acquire().err().unwrap();
                        assert_eq!(error.kind(), ErrorKind::Busy);
                        let lock = waiter.lock(&name).wait(Wait::Forever);
                        let next = std::thread::spawn(move || lock.acquire().unwrap().release().unwrap());
                        std::thread::sleep(ms(100));
                        assert!(held.release().unwrap() && next.join().unwrap());
                    });
                }
            }
        });
        let ended = Instant::now();
        let listening = || servers.iter().any(|server| server.cmd(&["PUBSUB", "CHANNELS"]) != json!([]));
        while listening() {
            assert!(ended.elapsed() < ms(5000) + HANG_LIMIT, "a subscription is left");
            std::thread::sleep(ms(50));
        }
        for server in &servers {
            assert_eq!(leftover_keys(server), [""; 0]);
            assert_eq!(server.keys("lock:*:fence").len(), 20);
        }
    }
}
