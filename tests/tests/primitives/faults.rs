//! Semaphores, readers-writer locks, several locks at once, elections and jobs that run once, while holders die or stand
//! still, servers fail, and waits are cancelled.

use quorlock::{
    Begun, Client, ClientOptions, ElectionOptions, ErrorKind, Lease, Lock, LockOptions, LostReason, RunOnceOptions,
};
use quorlock_tests::{Dialogue, Server, all_have, eventually, left, ms, patient, run, waiting};
use std::time::{Duration, Instant};

const WORKER: &str = env!("CARGO_BIN_EXE_quorlock-worker");
const HOUR: Duration = Duration::from_secs(3600);
/// Of leases that are not to end while a test lasts.
const LONG: Duration = ms(30_000);

fn client_with(urls: Vec<String>, ttl: Duration) -> Client {
    Client::with_options(urls, ClientOptions { ttl: Some(ttl), ..patient(ttl) }).unwrap()
}

fn client(servers: &[Server], ttl: Duration) -> Client {
    client_with(urls(servers), ttl)
}

fn urls(servers: &[Server]) -> Vec<String> {
    servers.iter().map(Server::url).collect()
}

/// Two that exclude each other: a holder, as `quorlock-worker` takes it, and somebody else.
struct Pair {
    holder: &'static str,
    other: fn(&Client) -> Lock,
    /// What the key of the queue has before its end.
    queue: &'static str,
}

const PERMITS: Pair =
    Pair { holder: "permits:1", other: |client| client.semaphore("a", 1).unwrap().permit(), queue: "{a}:semaphore" };
const PAIRS: [Pair; 4] = [
    Pair { holder: "reader", other: |client| client.rw_lock("a").unwrap().write(), queue: "{a}:rw" },
    Pair { holder: "writer", other: |client| client.rw_lock("a").unwrap().read(), queue: "{a}:rw" },
    Pair { holder: "writer", other: |client| client.rw_lock("a").unwrap().write(), queue: "{a}:rw" },
    Pair { holder: "all", other: |client| client.lock_all(["b", "a"], LockOptions::default()).unwrap(), queue: "{a}" },
];

impl Pair {
    /// Runs a test for each pair, each with servers of its own, side by side.
    fn each(test: impl Fn(&Pair, &[Server]) + Sync) {
        std::thread::scope(|scope| {
            let test = &test;
            scope.spawn(move || test(&PERMITS, &Server::several::<1>()));
            for pair in &PAIRS {
                scope.spawn(move || test(pair, &Server::several::<1>()));
                scope.spawn(move || test(pair, &Server::several::<3>()));
            }
        });
    }

    /// A process that holds it.
    fn hold(&self, servers: &[Server], ttl: Duration) -> Dialogue {
        let (ttl, kind) = (format!("ttl={}", ttl.as_millis()), format!("as={}", self.holder));
        let mut holder = Dialogue::start(WORKER, &[&urls(servers).join(","), "hold", "a", &ttl, &kind]);
        assert!(holder.hear().unwrap().starts_with("acquired "));
        holder
    }

    /// Lets the holder extend until every server has it: a majority was enough to begin with.
    fn everywhere(&self, holder: &mut Dialogue, servers: &[Server]) {
        let key = format!("lock:{}", self.queue);
        eventually("every server has it", || {
            holder.say("extend 30000");
            assert!(!holder.hear().unwrap().ends_with(" lost"));
            servers.iter().all(|server| server.exists(&key))
        });
    }

    /// How many wait, where most do.
    fn waiting(&self, servers: &[Server]) -> i64 {
        let count = |server: &Server| server.cmd(&["ZCARD", &format!("lock:{}:queue", self.queue)]).as_i64().unwrap();
        servers.iter().map(count).max().unwrap()
    }
}

fn nothing_is_left(servers: &[Server]) {
    eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
}

// The holder.

#[test]
fn a_holder_that_is_killed_makes_room_at_its_ttl() {
    Pair::each(|pair, servers| {
        let mut holder = pair.hold(servers, ms(1000));
        run(async {
            let lock = (pair.other)(&client(servers, LONG));
            assert!(lock.try_acquire().await.unwrap().is_none());
            let next = tokio::spawn(async move { lock.acquire().await });
            eventually("it waits", || pair.waiting(servers) == 1);
            holder.process.kill();
            let killed = Instant::now();
            let next = next.await.unwrap().unwrap();
            assert!(killed.elapsed() < ms(5000), "{} on {}: {:?}", pair.holder, servers.len(), killed.elapsed());
            next.confirm().await.unwrap();
            next.release().await.unwrap();
        });
        nothing_is_left(servers);
    });
}

#[test]
fn a_holder_that_stands_still_past_its_ttl_is_told_lost_and_hurts_nobody() {
    Pair::each(|pair, servers| {
        let mut holder = pair.hold(servers, ms(1000));
        run(async {
            holder.process.freeze();
            let next = (pair.other)(&client(servers, LONG)).acquire().await.unwrap();
            holder.process.thaw();
            // What it does late: its release, and whatever its keeper sends.
            holder.say("release");
            let mut told = [holder.hear().unwrap(), holder.hear().unwrap()];
            told.sort();
            assert!(told[0].starts_with("lost ") && told[1].ends_with(" lost"), "{told:?}");
            next.confirm().await.unwrap();
            next.extend(None).await.unwrap();
            assert!(next.release().await.unwrap());
        });
        assert!(holder.finish());
        nothing_is_left(servers);
    });
}

#[test]
fn of_several_permits_only_the_dead_ones_return() {
    let servers = Server::several::<1>();
    let hold = |_| {
        let args = [&urls(&servers)[0], "hold", "a", "ttl=1000", "as=permits:3"];
        let mut holder = Dialogue::start(WORKER, &args);
        assert!(holder.hear().unwrap().starts_with("acquired "));
        holder
    };
    let [mut dead, frozen, mut alive] = std::array::from_fn(hold);
    run(async {
        let permit = client(&servers, LONG).semaphore("a", 3).unwrap().permit();
        dead.process.kill();
        frozen.process.freeze();
        let [first, second] = [permit.acquire().await.unwrap(), permit.acquire().await.unwrap()];
        assert!(second.fence() > first.fence());
        assert!(permit.try_acquire().await.unwrap().is_none(), "the third is held by who is alive");
        frozen.process.thaw();
        alive.say("release");
        assert!(alive.hear().unwrap().ends_with(" true"));
        first.confirm().await.unwrap();
        second.confirm().await.unwrap();
    });
    nothing_is_left(&servers);
}

// The servers.

#[test]
fn what_is_held_outlives_lost_scripts_lost_connections_and_a_restart_with_data() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = [Server::with_args(&["--appendonly", "yes", "--appendfsync", "always"])];
                let mut holder = pair.hold(&servers, LONG);
                let lock = (pair.other)(&client(&servers, LONG));
                run(async {
                    let next = tokio::spawn(async move { lock.acquire().await });
                    eventually("it waits", || pair.waiting(&servers) == 1);
                    servers[0].cmd(&["SCRIPT", "FLUSH"]);
                    servers[0].kill_clients();
                    eventually("it waits again", || pair.waiting(&servers) == 1);
                    servers[0].kill();
                    servers[0].start_with_data();
                    eventually("the holder goes on", || {
                        holder.say("extend 30000");
                        !holder.hear().unwrap().ends_with(" unavailable")
                    });
                    assert!(!next.is_finished());
                    holder.say("release");
                    assert!(holder.hear().unwrap().ends_with(" true"));
                    next.await.unwrap().unwrap().release().await.unwrap();
                });
                nothing_is_left(&servers);
            });
        }
    });
}

#[test]
fn an_empty_restart_of_the_only_server_takes_nothing_from_its_holder() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = Server::several::<1>();
                let mut holder = pair.hold(&servers, LONG);
                servers[0].kill();
                servers[0].start_empty();
                pair.everywhere(&mut holder, &servers);
                let lock = (pair.other)(&client(&servers, LONG));
                run(async {
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.say("release");
                    assert!(holder.hear().unwrap().ends_with(" true"));
                    lock.acquire().await.unwrap().release().await.unwrap();
                });
                nothing_is_left(&servers);
            });
        }
    });
}

#[test]
fn an_empty_restart_takes_no_permit_from_any_of_several_holders() {
    let servers = Server::several::<1>();
    let three = Pair { holder: "permits:3", other: |client| client.semaphore("a", 3).unwrap().permit(), ..PERMITS };
    let mut holders = [0; 3].map(|_| three.hold(&servers, LONG));
    // The last one restores its permit first.
    holders[..2].iter().for_each(|holder| holder.process.freeze());
    servers[0].kill();
    servers[0].start_empty();
    for (holder, count) in holders.iter_mut().rev().zip(1..) {
        holder.process.thaw();
        eventually("it is restored", || servers[0].cmd(&["ZCARD", "lock:{a}:semaphore"]) == count);
    }
    for holder in &mut holders {
        holder.say("release");
        assert!(holder.hear().unwrap().ends_with(" true"));
    }
    nothing_is_left(&servers);
}

#[test]
fn a_quorum_bears_one_server_that_hangs_or_has_lost_everything() {
    std::thread::scope(|scope| {
        for pair in &PAIRS {
            scope.spawn(move || {
                let servers = Server::several::<3>();
                let mut holder = pair.hold(&servers, LONG);
                pair.everywhere(&mut holder, &servers);
                let lock = (pair.other)(&client(&servers, LONG));
                run(async {
                    servers[0].freeze();
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.say("extend 30000");
                    assert!(!holder.hear().unwrap().ends_with(" unavailable"));
                    servers[0].kill();
                    servers[0].start_empty();
                    // The next extension restores it.
                    pair.everywhere(&mut holder, &servers);
                    servers[1].freeze();
                    let lock = (pair.other)(&client(&servers, LONG));
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.say("release");
                    assert!(holder.hear().unwrap().ends_with(" true"));
                    let error = lock.try_acquire().await.unwrap_err();
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "the restart guard needs all three servers");
                    servers[1].thaw();
                    lock.acquire().await.unwrap().release().await.unwrap();
                });
                nothing_is_left(&servers);
            });
        }
    });
}

#[test]
fn a_server_that_hangs_for_longer_than_the_ttl_ends_what_was_held() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = Server::several::<1>();
                let mut holder = pair.hold(&servers, ms(1000));
                servers[0].freeze();
                assert!(holder.hear().unwrap().ends_with(" expired"));
                servers[0].thaw();
                drop(run((pair.other)(&client(&servers, LONG)).acquire()).unwrap());
                nothing_is_left(&servers);
            });
        }
    });
}

// Waits that are cancelled.

#[test]
fn waits_that_are_dropped_at_any_moment_leave_neither_a_place_nor_a_holder() {
    Pair::each(|pair, servers| {
        run(async {
            let clients = [client(servers, LONG), client(servers, LONG)];
            let tasks = (0..6).map(|task: u64| {
                let lock = (pair.other)(&clients[task as usize % 2]);
                tokio::spawn(async move {
                    for turn in 0..40 {
                        // Some get it, and drop it at once.
                        let patience = Duration::from_micros((task * 7919 + turn * 104_729) % 4000);
                        let _ = tokio::time::timeout(patience, lock.acquire()).await;
                    }
                })
            });
            for task in tasks.collect::<Vec<_>>() {
                task.await.unwrap();
            }
            nothing_is_left(servers);
            (pair.other)(&clients[0]).acquire().await.unwrap().release().await.unwrap();
        });
    });
}

// Single faults.

/// Or its machine was switched off: for minutes the server does not know.
#[test]
fn a_writer_that_stands_still_while_it_waits_does_not_keep_readers_out() {
    let servers = Server::several::<1>();
    let lock = client(&servers, LONG).rw_lock("a").unwrap();
    run(async {
        let reader = lock.read().acquire().await.unwrap();
        let url = servers[0].url();
        let mut writer = Dialogue::start(WORKER, &[&url, "hold", "a", "ttl=30000", "as=writer"]);
        eventually("it waits", || servers[0].cmd(&["ZCARD", "lock:{a}:rw:queue"]).as_i64() == Some(1));
        assert!(lock.read().wait(ms(2000)).acquire().await.is_err(), "those who come later stand behind it");
        writer.process.freeze();
        let other = lock.read().wait(ms(20_000)).acquire().await.unwrap();
        writer.process.thaw();
        eventually("it has its place again", || servers[0].cmd(&["ZCARD", "lock:{a}:rw:queue"]).as_i64() == Some(1));
        assert!(lock.read().try_acquire().await.unwrap().is_none());
        reader.release().await.unwrap();
        other.release().await.unwrap();
        assert!(writer.hear().unwrap().starts_with("acquired "));
        writer.say("release");
        assert!(writer.hear().unwrap().ends_with(" true"));
    });
    nothing_is_left(&servers);
}

/// Or a server that is short of memory has dropped it.
#[test]
fn permits_outlive_the_loss_of_their_fence() {
    let servers = Server::several::<1>();
    run(async {
        let permit = client(&servers, LONG).semaphore("a", 2).unwrap().permit();
        let [first, second] = [permit.acquire().await.unwrap(), permit.acquire().await.unwrap()];
        servers[0].cmd(&["DEL", "lock:{a}:semaphore:fence"]);
        first.extend(None).await.unwrap();
        second.extend(None).await.unwrap();
        first.release().await.unwrap();
        assert!(permit.acquire().await.unwrap().fence() > second.fence());
    });
}

#[test]
fn after_max_hold_the_lock_delay_counts_though_the_lease_is_released() {
    let servers = Server::several::<1>();
    run(async {
        let delay = ms(1500);
        let lock = LockOptions { max_hold: Some(ms(2000)), ..LockOptions::default() };
        let options = ElectionOptions { lock, lock_delay: Some(delay) };
        let lease = client(&servers, ms(2000)).election("a", options.clone()).unwrap().campaign().await.unwrap();
        assert_eq!(lease.lost().await, LostReason::MaxHold);
        let lost = Instant::now();
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
        let _next = client(&servers, ms(2000)).election("a", options).unwrap().campaign().await.unwrap();
        assert!(lost.elapsed() >= delay, "{:?}", lost.elapsed());
    });
}

#[test]
fn who_resigns_while_the_server_cannot_be_reached_keeps_nobody_waiting_for_the_lock_delay() {
    let servers = Server::several::<1>();
    let proxy = servers[0].proxy();
    run(async {
        let options = ElectionOptions { lock_delay: Some(LONG), ..ElectionOptions::default() };
        let leader = client_with(vec![proxy.url()], ms(1000));
        let lease = leader.election("a", options.clone()).unwrap().campaign().await.unwrap();
        proxy.refuse();
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Unavailable);
        // Longer than the TTL, for which the release of any other lock would be tried.
        tokio::time::sleep(ms(1500)).await;
        assert!(servers[0].exists("lock:{a}"));
        proxy.pass();
        eventually("it is free", || !servers[0].exists("lock:{a}"));
    });
}

#[test]
fn a_result_that_was_kept_is_no_loss_though_the_lease_ends_meanwhile() {
    let servers = Server::several::<1>();
    run(async {
        let lock = LockOptions { renew: Some(false), ..LockOptions::default() };
        let options = RunOnceOptions { lock, retry_after: Some(LONG), ..RunOnceOptions::default() };
        let slow = ClientOptions { ttl: Some(ms(4000)), server_timeout: Some(ms(2000)), ..ClientOptions::default() };
        let client = Client::with_options(servers[0].url(), slow).unwrap();
        let job = client.run_once("a", HOUR, options).unwrap();
        let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("it has not run") };
        while lease.remaining() > ms(1000) {
            tokio::time::sleep(ms(10)).await;
        }
        let left = lease.remaining();
        servers[0].freeze();
        let (finished, ()) = tokio::join!(job.finish(&lease, Some(b"done")), async {
            tokio::time::sleep(left + ms(10)).await;
            servers[0].thaw();
        });
        finished.unwrap();
        assert_eq!(job.result().await.unwrap(), Some(Some(b"done".to_vec())));
        eventually("who waits for it need not wait on", || !servers[0].exists("lock:{a}"));
    });
}

#[test]
fn who_waits_for_a_job_gets_its_result_however_long_it_counts_as_running() {
    for keep in [HOUR, ms(3000)] {
        let servers = Server::several::<1>();
        run(async {
            let options = RunOnceOptions { at_least_for: Some(LONG), ..RunOnceOptions::default() };
            let [a, b] = [client(&servers, LONG), client(&servers, LONG)];
            let [a, b] = [a, b].map(|client| client.run_once("a", keep, options.clone()).unwrap());
            let Begun::Ours(lease) = a.begin().await.unwrap() else { panic!("it has not run") };
            let waits = tokio::spawn(async move { b.begin().await });
            eventually("it waits", || waiting(&servers[0], "a") == 1);
            a.finish(&lease, Some(b"done")).await.unwrap();
            let Begun::Done(result) = tokio::time::timeout(ms(10_000), waits).await.expect("at once").unwrap().unwrap()
            else {
                panic!("it ran again");
            };
            assert_eq!(result.as_deref(), Some(&b"done"[..]));
        });
    }
}

#[test]
fn several_locks_are_taken_anew_if_one_is_lost_while_another_is_waited_for() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (client(&servers, ms(1500)), client(&servers, LONG));
            let held = b.lock("b").acquire().await.unwrap();
            all_have(&servers, "b");
            let lock = a.lock_all(["a", "b"], LockOptions::default()).unwrap();
            let all = tokio::spawn(async move { lock.acquire().await });
            eventually("it waits", || servers.iter().all(|server| waiting(server, "b") == 1));
            b.break_lock("a").await.unwrap();
            eventually("it has lost the first", || a.stats().lost.taken == 1);
            held.release().await.unwrap();
            let all: Lease = all.await.unwrap().unwrap();
            all.confirm().await.unwrap();
            assert!(b.lock("a").try_acquire().await.unwrap().is_none());
        });
    }
}

#[test]
fn a_watch_that_is_given_up_in_the_wrong_moment_tells_the_leader_the_next_time() {
    let servers = Server::several::<1>();
    run(async {
        let election = client(&servers, LONG).election("a", ElectionOptions::default()).unwrap();
        let watch = election.watch();
        assert_eq!(watch.next().await.unwrap(), None);
        let lease = election.campaign().await.unwrap();
        {
            let mut next = Box::pin(watch.next());
            assert!(tokio::time::timeout(Duration::ZERO, &mut next).await.is_err());
            // It looks once a second. What it has seen is not asked for any more.
            tokio::time::sleep(ms(1500)).await;
        }
        let leader = tokio::time::timeout(ms(10_000), watch.next()).await.expect("it tells").unwrap();
        assert_eq!(leader.unwrap().fence, Some(lease.fence()));
    });
}
