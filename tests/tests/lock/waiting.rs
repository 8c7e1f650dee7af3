//! Waiting for a lock: timeouts, what a wait costs, and what it leaves behind.

use crate::support::crowd::{assert_no_overlap, crowd, leases};
use crate::support::waiters::{eventually_waiting, hold_on_all, holder_process, on_one_and_on_three, queue_up_process};
use crate::support::{LONG, SOON, assert_no_keys_remain, client, urls};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Wait};
use quorlock_tests::{PipedProcess, Server, Source, eventually, leftover_keys, ms, options_for_ttl, queue_length};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

#[test]
fn a_wait_ends_at_its_timeout_or_at_the_release() {
    for servers in [1, 5] {
        let servers: Vec<Server> = (0..servers).map(|_| Server::start()).collect();
        let urls: Vec<String> = servers.iter().map(Server::url).collect();
        let [a, b, c] = std::array::from_fn(|_| Client::with_options(&urls[..], options_for_ttl(ms(2000))).unwrap());
        let held = a.lock("a").acquire().unwrap();
        let begin = Instant::now();
        std::thread::scope(|scope| {
            let long_wait = scope.spawn(|| {
                let lease = b.lock("a").wait(LONG).acquire().unwrap();
                (begin.elapsed(), lease.release().unwrap())
            });
            let short_wait = scope.spawn(|| {
                let error = c.lock("a").wait(ms(1000)).acquire().err().unwrap();
                (begin.elapsed(), error)
            });
            let (took, error) = short_wait.join().unwrap();
            assert_eq!(error.kind(), ErrorKind::Busy, "{error}");
            assert!(took >= ms(1000) && took < ms(1000) + SOON, "{took:?}");
            assert!(error.attempts() >= 1 && error.elapsed() >= ms(995), "{error}");
            std::thread::sleep(ms(1500).saturating_sub(begin.elapsed()));
            held.release().unwrap();
            let (took, released) = long_wait.join().unwrap();
            assert!(took >= ms(1500) && took < ms(1500) + SOON, "{} servers: {took:?}", servers.len());
            assert!(released);
        });
    }
}

/// The kind matters, because callers back off after `Unavailable` but retry after `Busy`.
#[test]
fn a_timeout_between_two_replies_reports_busy() {
    let server = Server::start();
    let proxy = server.proxy();
    let [a, b] = [server.url(), proxy.url()].map(|url| Client::with_options(url, options_for_ttl(ms(5000))).unwrap());
    let _held = a.lock("a").acquire().unwrap();
    assert!(b.lock("a").try_acquire().unwrap().is_none());
    proxy.delay(ms(200));
    // The first reply takes 400 ms, and so does the reply to entering the queue.
    let error = b.lock("a").wait(ms(700)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Busy, "{error}");
}

#[test]
fn a_waiter_that_timed_out_sends_nothing_more() {
    let server = Server::start();
    let holder = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let waiter = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let held = holder.lock("a").acquire().unwrap();
    assert_eq!(waiter.lock("a").wait(ms(300)).acquire().err().unwrap().kind(), ErrorKind::Busy);
    eventually("it has left the queue", || queue_length(&server, "a") == 0);
    let mut monitor = server.monitor();
    assert!(held.release().unwrap());
    std::thread::sleep(ms(2000));
    assert_eq!(leftover_keys(&server), [""; 0]);
    // Only the release is sent, perhaps twice because of EVAL.
    let commands: Vec<_> = monitor.commands().iter().filter(|seen| seen.source == Source::Client).collect();
    assert!(
        commands.len() <= 2 && commands.iter().all(|seen| seen.args.iter().any(|arg| arg == "lock:{a}")),
        "{commands:?}"
    );
}

#[test]
fn a_wait_that_ends_leaves_no_queue_entry_or_key() {
    on_one_and_on_three(|servers| {
        let holder = client(urls(servers));
        let held = hold_on_all(servers, &holder, "a");
        let ends: [fn(&Client); 3] = [|_| {}, Client::interrupt, |client| client.close(ms(0)).unwrap()];
        for (end, kind) in ends.into_iter().zip([ErrorKind::Busy, ErrorKind::Cancelled, ErrorKind::Closed]) {
            let waiter = client(urls(servers));
            let lock = waiter.lock("a").wait(if kind == ErrorKind::Busy { ms(500) } else { ms(20_000) });
            let wait = std::thread::spawn(move || lock.acquire().err().unwrap().kind());
            eventually_waiting(servers, "a", 1);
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
fn the_queue_expires_when_all_clients_have_died() {
    on_one_and_on_three(|servers| {
        let mut workers = vec![holder_process(servers)];
        workers.extend((1..=2).map(|place| queue_up_process(servers, urls(servers), place)));
        workers.iter_mut().for_each(|worker| worker.process.kill());
        let killed = Instant::now();
        // PROTOCOL: what is left of the lock's TTL, and 5 s.
        assert!(servers.iter().all(|server| (1..=6000).contains(&server.pttl("lock:{a}:queue"))));
        eventually("the lock is gone", || servers.iter().all(|server| !server.exists("lock:{a}")));
        assert!(killed.elapsed() < ms(1000) + SOON);
        assert_no_keys_remain(servers);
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
    assert!(begin.elapsed() < SOON, "{:?}", begin.elapsed());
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
            assert!(ended.elapsed() < ms(5000) + SOON, "a subscription is left");
            std::thread::sleep(ms(50));
        }
        for server in &servers {
            assert_eq!(leftover_keys(server), [""; 0]);
            assert_eq!(server.keys("lock:*:fence").len(), 20);
        }
    }
}
