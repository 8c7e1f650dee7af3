//! A cluster behind one URL: to a lock it is one server, whatever happens to its nodes and slots.

use quorlock::atomic::TransactionOptions;
use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, ErrorKind, LockOptions};
use quorlock_tests::{Cluster, Server, eventually, ms, patient};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

fn client(url: &str) -> Client {
    Client::with_options(url, patient(ms(2000))).unwrap()
}

fn key(name: &str) -> String {
    format!("lock:{{{name}}}")
}

/// How often calls were sent elsewhere.
fn redirects(cluster: &Cluster) -> i64 {
    let count = |node: &Server| {
        let stats = node.cmd(&["INFO", "errorstats"]);
        let line = stats.as_str().unwrap().lines().find_map(|line| line.strip_prefix("errorstat_MOVED:count="));
        line.map_or(0, |count| count.parse().unwrap())
    };
    cluster.0.iter().map(count).sum()
}

#[test]
fn a_plain_url_leads_to_the_whole_cluster() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    let before = redirects(&cluster);
    let mut owners = BTreeSet::new();
    for i in 0..60 {
        let name = format!("n{i}");
        let lease = client.lock(&name).wait(ms(0)).acquire().unwrap();
        let owner = cluster.owner(&name);
        assert!(owner.exists(&key(&name)));
        owners.insert(owner.address());
        assert!(lease.release().unwrap());
        assert!(!owner.exists(&key(&name)));
    }
    assert_eq!(owners.len(), 3);
    // The table is read in the background, after the first of them. The client's registration is tried on each connection.
    assert!(redirects(&cluster) - before < 20, "{} redirects", redirects(&cluster) - before);
    let connections: usize = cluster.0.iter().map(|node| node.clients().len()).sum();
    assert!(connections <= 3 + 6, "{connections} connections: three of the client's, and those of the cluster itself");
}

#[test]
fn o30_all_keys_of_a_name_are_in_one_slot() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    for name in ["job", "{job}", "x{y}z", "a b", "ü", "a}b"] {
        let lease = client.lock(name).label("who").wait(ms(0)).acquire().unwrap();
        lease.extend(None).unwrap();
        assert_eq!(client.inspect(name).unwrap().holder.unwrap().label.as_deref(), Some("who"));
        assert!(lease.release().unwrap(), "{name}");
    }
    let info = || client.inspect("job").unwrap();
    let lease = client.lock("job").acquire().unwrap();
    eventually("the cluster knows who the client is", || info().holder.unwrap().pid == Some(std::process::id()));
    drop(lease);
    client.close(ms(0)).unwrap();
    let registered = || cluster.0.iter().flat_map(|node| node.keys("lock:client:*")).count();
    eventually("it is not registered any more", || registered() == 0);
}

#[test]
fn several_urls_of_one_cluster_are_no_quorum() {
    let cluster = Cluster::start(3, 0, &[]);
    let error = Client::with_options(cluster.urls(), patient(ms(2000))).unwrap().lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("write its nodes in one URL, redis://a,b,c"), "{error}");
}

/// All nodes in one URL.
fn together(urls: &[String]) -> String {
    let hosts: Vec<_> = urls.iter().map(|url| url.trim_start_matches("redis://")).collect();
    format!("redis://{}", hosts.join(","))
}

#[test]
fn one_url_may_name_several_nodes() {
    let cluster = Cluster::start(3, 0, &[]);
    let mut urls = cluster.urls();
    // Nobody is there.
    urls.insert(0, "redis://127.0.0.1:1".to_owned());
    for url in [together(&urls), together(&urls).replace("redis://", "redis+cluster://")] {
        let client = client(&url);
        for name in ["a", "b", "c", "d"] {
            assert!(client.lock(name).wait(ms(0)).acquire().unwrap().release().unwrap());
        }
    }
    let alone = [Server::start().url(), Server::start().url()];
    let error =
        client(&together(&[Server::start().url(), alone[0].clone()])).lock("a").ttl(ms(2000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "both are gone: {error}");
    let servers: [Server; 2] = Server::several();
    let error = client(&together(&servers.each_ref().map(Server::url))).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("a quorum is a list of URLs"), "{error}");
}

#[test]
fn a_cluster_has_only_one_database() {
    let cluster = Cluster::start(1, 0, &[]);
    let error = client(&format!("{}/5", cluster.url())).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    // Valkey 9 can have more.
    let says = ["a cluster has only database 0", "database 5: DB index is out of range"];
    assert!(says.iter().any(|says| error.to_string().contains(says)), "{error}");
}

#[test]
fn a_ping_asks_every_node() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    let ping = || client.ping(ms(5000)).unwrap().remove(0);
    assert!(ping().answer.is_ok());
    assert_eq!(ping().role, Some("primary"));
    cluster.0[2].freeze();
    let answer = client.ping(ms(500)).unwrap().remove(0).answer.unwrap_err();
    assert!(answer.contains(&cluster.0[2].address().to_string()), "{answer}");
    cluster.0[2].thaw();
    eventually("it answers again", || ping().answer.is_ok());
}

#[test]
fn several_locks_at_once_in_one_slot_or_in_several() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    // So the slots are known.
    client.lock("a").acquire().unwrap().release().unwrap();
    for names in [["{order 42}:a", "{order 42}:b", "{order 42}:c"], ["a", "b", "c"]] {
        let lease = client.lock_all(names, LockOptions::default()).unwrap().acquire().unwrap();
        for name in names {
            assert!(client.lock(name).try_acquire().unwrap().is_none(), "{name}");
        }
        assert!(lease.release().unwrap());
    }
}

/// A client by each node.
fn clients(cluster: &Cluster) -> [Client; 3] {
    std::array::from_fn(|i| client(&cluster.0[i].url()))
}

/// Waiters of three clients, each of which gets the lock `turns` times; gives the longest time without a grant,
/// and how many releases had no answer in time.
fn hand_over(
    clients: &[Client; 3],
    name: &str,
    turns: usize,
    meanwhile: impl Fn(&AtomicBool) + Sync,
) -> (Duration, usize) {
    let (holding, over, unanswered) = (AtomicI64::new(0), AtomicBool::new(false), AtomicUsize::new(0));
    let (fences, last) = (Mutex::new(Vec::new()), Mutex::new((Instant::now(), Duration::ZERO)));
    std::thread::scope(|scope| {
        let work = |client: &Client| {
            for _ in 0..turns {
                let lease = client.lock(name).wait(ms(30_000)).acquire().unwrap();
                assert_eq!(holding.fetch_add(1, Ordering::SeqCst), 0, "two hold it");
                fences.lock().unwrap().push(lease.fence());
                {
                    let mut last = last.lock().unwrap();
                    *last = (Instant::now(), last.1.max(last.0.elapsed()));
                }
                holding.fetch_sub(1, Ordering::SeqCst);
                match lease.release() {
                    Ok(released) => assert!(released),
                    // It goes on in the background.
                    Err(error) => {
                        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                        unanswered.fetch_add(1, Ordering::SeqCst);
                    }
                }
            }
        };
        let workers: Vec<_> = clients.iter().map(|client| scope.spawn(move || work(client))).collect();
        let other = scope.spawn(|| meanwhile(&over));
        let ended: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        over.store(true, Ordering::SeqCst);
        other.join().unwrap();
        ended.into_iter().for_each(|ended| ended.unwrap());
    });
    assert!(fences.into_inner().unwrap().is_sorted(), "fences rise");
    (last.into_inner().unwrap().1, unanswered.into_inner())
}

#[test]
fn waiters_that_came_by_different_nodes_are_served_in_turn() {
    let cluster = Cluster::start(3, 0, &[]);
    let (mut monitors, turns) = (Vec::new(), 100);
    let (clients, holder) = (clients(&cluster), client(&cluster.url()));
    // They wait for something on every node, so each message reaches them three times.
    let held = ["a", "b", "c"].map(|name| holder.lock(name).ttl(ms(60_000)).acquire().unwrap());
    assert_eq!(
        held.each_ref().map(|lease| cluster.owner(lease.name()).address()).iter().collect::<BTreeSet<_>>().len(),
        3
    );
    std::thread::scope(|scope| {
        for (client, lease) in clients.iter().flat_map(|client| held.iter().map(move |lease| (client, lease))) {
            scope.spawn(move || client.lock(lease.name()).wait(ms(60_000)).acquire().unwrap().release().unwrap());
        }
        eventually("all wait", || held.iter().all(|lease| holder.inspect(lease.name()).unwrap().waiters == 3));
        monitors.extend(cluster.0.iter().map(Server::monitor));
        let (_, unanswered) = hand_over(&clients, "job", turns, |_| {});
        assert_eq!(unanswered, 0);
        assert!(held.iter().all(|lease| lease.release().unwrap()));
    });
    let count = |command: &str| -> usize {
        let is = |seen: &&quorlock_tests::Seen| seen.args[0].eq_ignore_ascii_case(command);
        monitors.iter_mut().map(|monitor| monitor.seen().iter().filter(is).count()).sum()
    };
    let mut count = count;
    let scripts = count("EVALSHA") + count("EVAL");
    // A try, a claim and a release; a message that came twice would be answered by a release more.
    assert!(scripts <= 3 * turns * 3 + 60, "{scripts} calls for {} hand-overs", 3 * turns);
}

#[test]
fn a_slot_may_move_under_those_who_wait() {
    let cluster = Cluster::start(3, 0, &[]);
    let moves = AtomicUsize::new(0);
    let (longest, _) = hand_over(&clients(&cluster), "job", 100, |over| {
        while !over.load(Ordering::SeqCst) || moves.load(Ordering::SeqCst) == 0 {
            cluster.move_slot("lock:{job}");
            moves.fetch_add(1, Ordering::SeqCst);
            std::thread::sleep(ms(300));
        }
    });
    assert!(longest < ms(10_000), "{longest:?} without a grant, {moves:?} moves");
}

#[test]
fn who_waits_before_the_slots_are_known_is_served_in_turn() {
    let cluster = Cluster::start(3, 0, &[]);
    let names: Vec<_> = (0..12).map(|i| format!("n{i}")).collect();
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            // By this name no node knows itself.
            let client = client(&cluster.url().replace("127.0.0.1", "localhost"));
            for name in &names {
                let client = client.clone();
                scope.spawn(move || {
                    for _ in 0..2 {
                        let lease = client.lock(name).ttl(ms(60_000)).wait(ms(90_000)).acquire().unwrap();
                        std::thread::sleep(ms(20));
                        assert!(lease.release().unwrap());
                    }
                });
            }
        }
    });
    assert!(began.elapsed() < ms(30_000), "{:?}", began.elapsed());
}

#[test]
fn who_waits_notices_a_slot_that_went_and_came_back() {
    let cluster = Cluster::start(3, 0, &[]);
    released_where_nobody_listens(&cluster, &cluster.url(), || cluster.move_slot("lock:{job}"));
}

#[test]
fn who_waits_asks_again_at_the_new_owner_without_knowing_the_epoch() {
    let cluster = Cluster::start(3, 0, &[]);
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-cluster", "+cluster|slots"]);
    }
    released_where_nobody_listens(&cluster, &cluster.url().replace("redis://", "redis://me:pw@"), || ());
}

/// Two wait, their slot moves, and the lock is released there. Whatever happens `then`, both get it long before its TTL.
fn released_where_nobody_listens(cluster: &Cluster, url: &str, then: impl FnOnce()) {
    let clients: [Client; 3] = std::array::from_fn(|_| client(url));
    let [holder, others @ ..] = &clients;
    let lease = holder.lock("job").ttl(ms(60_000)).acquire().unwrap();
    std::thread::scope(|scope| {
        let waits = others.each_ref().map(|other| {
            scope.spawn(|| {
                let lease = other.lock("job").ttl(ms(60_000)).wait(ms(90_000)).acquire().unwrap();
                let got = Instant::now();
                assert!(lease.release().unwrap());
                got
            })
        });
        eventually("both wait", || holder.inspect("job").unwrap().waiters == 2);
        cluster.move_slot("lock:{job}");
        // Nobody is heard where it is now: both are taken for dead.
        lease.release().unwrap();
        then();
        let released = Instant::now();
        for wait in waits {
            let waited = wait.join().unwrap() - released;
            assert!(waited < ms(20_000), "{waited:?}");
        }
    });
}

#[test]
fn a_lease_outlives_a_slot_that_takes_long_to_move() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    let hold = |name: &str| client.lock(name).ttl(ms(2000));
    let (plain, labelled) = (hold("a{x}").acquire().unwrap(), hold("b{x}").label("who").acquire().unwrap());
    let shared = [client.rw_lock("c{x}").unwrap().read(), client.semaphore("d{x}", 2).unwrap().permit()]
        .map(|lock| lock.ttl(ms(2000)).acquire().unwrap());
    cluster.open_slot("{x}");
    let (moved, began) = (AtomicBool::new(false), Instant::now());
    while began.elapsed() < ms(3 * 2000) {
        assert!(plain.held() && labelled.held(), "after {:?}", began.elapsed());
        assert!(shared.iter().all(|lease| lease.held()), "a reader and a permit, after {:?}", began.elapsed());
        if began.elapsed() > ms(2000) && !moved.swap(true, Ordering::Relaxed) {
            // Some keys are here, and some are there: those of one lock together, as `redis-cli` mostly has it.
            cluster.move_keys("{x}", 100);
        }
        std::thread::sleep(ms(20));
    }
    let released = (plain.release(), labelled.release());
    cluster.close_slot("{x}");
    eventually("both are free", || {
        !cluster.owner("{x}").exists("lock:a{x}") && !cluster.owner("{x}").exists("lock:b{x}")
    });
    drop(released);
}

#[test]
fn no_call_gets_the_answer_of_another_while_slots_move() {
    let cluster = Cluster::start(3, 0, &[]);
    let (client, over) = (client(&cluster.url()), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let over = &over;
        for task in 0..16 {
            cluster.cmd(&["SET", &format!("{{t{task}}}"), "0"]);
            let atomic = client.atomic();
            scope.spawn(move || {
                let (key, mut value) = (format!("{{t{task}}}"), 0);
                while !over.load(Ordering::Relaxed) {
                    match atomic.increment_if_at_most(&key, 1, i64::MAX) {
                        Ok(now) => {
                            value += 1;
                            assert_eq!(now, Some(value), "{key}");
                        }
                        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
                    }
                }
                assert!(value > 0);
            });
        }
        for round in 0..24 {
            cluster.move_slot(&format!("{{t{}}}", round % 16));
        }
        over.store(true, Ordering::Relaxed);
    });
}

#[test]
fn no_call_slips_between_asking_and_the_call_that_it_is_for() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = quorlock::Client::with_options(cluster.url(), patient(ms(2000))).unwrap();
    cluster.cmd(&["SET", "{x}", "0"]);
    quorlock_tests::run(async {
        client.ping(ms(5000)).await.unwrap();
        cluster.open_slot("{x}");
        cluster.move_keys("{x}", 100);
        let (atomic, before) = (client.atomic(), redirects(&cluster));
        let calls = (0..64).map(|_| atomic.increment_if_at_most("{x}", 1, 64));
        assert_eq!(futures_util::future::try_join_all(calls).await.unwrap().into_iter().max(), Some(Some(64)));
        assert_eq!(redirects(&cluster), before, "none was sent back");
    });
}

#[test]
fn a_transaction_follows_its_keys() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    let atomic = client.atomic();
    for round in 1..=3 {
        let first = AtomicBool::new(true);
        let done = atomic.transaction(["{s}n"], TransactionOptions::default(), |tx| {
            let n = tx.get("{s}n")?.map_or(0, |n| String::from_utf8(n).unwrap().parse().unwrap());
            if first.swap(false, Ordering::Relaxed) {
                cluster.move_slot("{s}");
            }
            tx.queue(&[b"SET", b"{s}n", (n + 1).to_string().as_bytes()])?;
            Ok::<i32, quorlock::Error>(n + 1)
        });
        assert_eq!(done.unwrap(), round);
    }
}

#[test]
fn what_a_transaction_writes_in_another_slot_is_no_conflict() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    let written = client.atomic().transaction(["{s}n"], TransactionOptions::default(), |tx| {
        tx.queue(&[b"SET", b"a", b"1"])?;
        tx.queue(&[b"SET", b"b", b"1"])
    });
    let error = written.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("give them a common hash tag"), "{error}");
}

#[test]
fn a_ping_tells_that_the_cluster_is_down() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(&cluster.url());
    client.ping(ms(5000)).unwrap();
    cluster.0[1].cmd(&["CLUSTER", "DELSLOTS", "7000"]);
    let answer = || client.ping(ms(5000)).unwrap().remove(0).answer;
    eventually("it is told", || answer().is_err_and(|why| why.contains("the cluster is down")));
}

/// Locks on the shard of `{x}`, held and waited for.
fn held(client: &Client, count: usize) -> Vec<Lease> {
    (0..count).map(|i| client.lock(format!("{i}{{x}}")).ttl(ms(10_000)).acquire().unwrap()).collect()
}

#[test]
fn a_planned_failover_costs_no_lock() {
    let cluster = Cluster::start(2, 1, &[]);
    let (holder, waiter) = (client(&cluster.url()), client(&cluster.url()));
    let leases = held(&holder, 20);
    std::thread::scope(|scope| {
        let waits: Vec<_> = leases
            .iter()
            .map(|lease| scope.spawn(|| waiter.lock(lease.name()).wait(ms(30_000)).acquire().unwrap().fence()))
            .collect();
        eventually("all wait", || leases.iter().all(|lease| holder.inspect(lease.name()).unwrap().waiters == 1));
        cluster.failover("{x}");
        for lease in &leases {
            lease.confirm().unwrap();
        }
        let began = Instant::now();
        let fences: Vec<_> = leases.iter().map(|lease| (lease.fence(), lease.release().unwrap()).0).collect();
        for (wait, fence) in waits.into_iter().zip(fences) {
            assert!(wait.join().unwrap() > fence);
        }
        assert!(began.elapsed() < ms(10_000), "{:?}", began.elapsed());
    });
}

#[test]
fn a_lock_that_a_failover_has_lost_comes_back() {
    let cluster = Cluster::start(3, 1, &[]);
    let (holder, rival) = (client(&cluster.url()), client(&cluster.url()));
    // Both know the shards, and have a connection there.
    for client in [&holder, &rival] {
        client.lock("warm{x}").acquire().unwrap().release().unwrap();
        client.ping(ms(5000)).unwrap();
    }
    cluster.cut_replica("{x}");
    let lease = holder.lock("{x}").ttl(ms(20_000)).acquire().unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| rival.lock("{x}").wait(ms(60_000)).acquire().unwrap().fence());
        eventually("it waits", || holder.inspect("{x}").unwrap().waiters == 1);
        cluster.kill_owner("{x}");
        eventually("the lock is back", || cluster.owner("{x}").exists("lock:{x}"));
        lease.confirm().unwrap();
        assert!(!waiting.is_finished());
        let fence = lease.fence();
        assert!(lease.release().unwrap());
        assert!(waiting.join().unwrap() > fence);
    });
}

#[test]
fn with_the_restart_guard_a_replica_that_was_promoted_gives_no_new_locks_for_a_while() {
    let cluster = Cluster::start(3, 1, &[]);
    let guarded = || {
        let options = ClientOptions { restart_guard: Some(true), max_ttl: Some(ms(4000)), ..patient(ms(2000)) };
        Client::with_options(cluster.url(), options).unwrap()
    };
    let take = |client: &Client, name: &str| client.lock(name).ttl(ms(3000)).wait(ms(30_000)).acquire().unwrap();
    let holder = guarded();
    let lease = take(&holder, "{x}");
    cluster.failover("{x}");
    let promoted = Instant::now();
    // Who was there, and who comes only now.
    for client in [&holder, &guarded()] {
        let error = client.lock("free{x}").ttl(ms(3000)).wait(ms(0)).acquire().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("(restart_guard)"), "{error}");
    }
    assert!(take(&guarded(), "free{x}").held());
    // Seconds are counted as whole ones.
    assert!(promoted.elapsed() > ms(4000), "{:?}", promoted.elapsed());
    assert!(lease.confirm().is_ok() && lease.release().unwrap());
}

#[test]
fn who_may_not_ask_for_the_slots_learns_them_one_by_one() {
    let cluster = Cluster::start(3, 1, &[]);
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-cluster", "-info"]);
    }
    let client = client(&cluster.url().replace("redis://", "redis://me:pw@"));
    let take = |name: &str| client.lock(name).wait(ms(20_000)).acquire().unwrap().release().unwrap();
    assert!(["a", "b", "c", "d", "e", "f"].into_iter().all(take));
    let before = redirects(&cluster);
    assert!(["a", "b", "c", "d", "e", "f"].into_iter().all(take));
    assert_eq!(redirects(&cluster), before, "they are known");
    // Its URL leads to the first node.
    let elsewhere = (0..).map(|i| format!("n{i}")).find(|name| cluster.owner(name).url() != cluster.url()).unwrap();
    take(&elsewhere);
    cluster.kill_owner(&elsewhere);
    assert!(take(&elsewhere));
}

/// Where commands are sent elsewhere, and nobody is. Gives its URL, and how many it gets.
fn misleading() -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, count) = (format!("redis://{}", listener.local_addr().unwrap()), Arc::new(AtomicUsize::new(0)));
    let counted = count.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let counted = counted.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 1 << 14];
                while let Ok(length @ 1..) = stream.read(&mut bytes) {
                    let said = String::from_utf8_lossy(&bytes[..length]).into_owned();
                    for command in said.split("\r\n*").map(|command| command.trim_start_matches('*')) {
                        let name = command.split("\r\n").nth(2).unwrap_or_default().to_ascii_uppercase();
                        let answer = match &*name {
                            "HELLO" | "INFO" => "-ERR unknown command\r\n",
                            "CLIENT" => "+OK\r\n",
                            _ => {
                                counted.fetch_add(1, Ordering::Relaxed);
                                "-MOVED 1 127.0.0.1:1\r\n"
                            }
                        };
                        if stream.write_all(answer.as_bytes()).is_err() {
                            return;
                        }
                    }
                }
            });
        }
    });
    (url, count)
}

#[test]
fn o31_a_redirect_to_nowhere_is_no_storm() {
    let (url, count) = misleading();
    let client = Client::with_options(url, ClientOptions::default()).unwrap();
    let error = client.lock("a").wait(ms(2000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("127.0.0.1:1: "), "{error}");
    assert!(count.load(Ordering::Relaxed) <= 40, "{count:?} commands");
}
