//! The restart guard of a quorum. There is only one holder while a minority restarts or is replaced, and a new
//! deployment grants locks from the start.

use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Server, events, eventually, ms, options_for_ttl, wait_until_held_on_all};

const ROSTER: &str = "lock:client:servers:3";

fn client(urls: [String; 3], max_ttl_ms: u64) -> Client {
    let options = ClientOptions { max_ttl: Some(ms(max_ttl_ms)), ..options_for_ttl(ms(max_ttl_ms)) };
    Client::with_options(urls, options).unwrap()
}

fn wait_for_uptime(server: &Server, seconds: u32) {
    eventually("it is old enough", || server.info_number("server", "uptime_in_seconds") >= seconds.into());
}

fn wait_for_roster(witness: &Server, of: &Server) {
    let run = of.info("server", "run_id").unwrap();
    eventually("it is in the roster", || witness.get(ROSTER).is_some_and(|roster| roster.contains(&run)));
}

fn unreachable() -> Server {
    let server = Server::start();
    server.kill();
    server
}

/// Holds `a` on the first two servers, and cannot restore it there afterwards.
fn hold_and_lose_contact(servers: [&Server; 2]) -> Lease {
    let (proxies, third) = (servers.map(Server::proxy), unreachable());
    let lease =
        client([proxies[0].url(), proxies[1].url(), third.url()], 60_000).lock("a").ttl(ms(60_000)).acquire().unwrap();
    wait_for_roster(servers[0], servers[1]);
    proxies.iter().for_each(|proxy| proxy.refuse());
    proxies.iter().for_each(|proxy| proxy.cut());
    lease
}

fn assert_unavailable(client: &Client, holder: &Lease) {
    for wait in [0, 300] {
        let error = client.lock("a").wait(ms(wait)).acquire().expect_err("two clients hold the lock");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    }
    assert!(holder.held());
}

#[test]
fn a_restart_in_the_first_minute_gives_a_new_client_no_second_majority() {
    let [one, two, three] = Server::several::<3>();
    let holder = hold_and_lose_contact([&one, &two]);
    two.kill();
    two.start_empty();
    // The only server that knows of the restart answers last.
    let slow = one.proxy();
    slow.delay(ms(30));
    assert_unavailable(&client([slow.url(), two.url(), three.url()], 60_000), &holder);
}

#[test]
fn the_roster_reveals_a_restart_to_a_new_client_while_another_server_is_unreachable() {
    let [one, two, three] = Server::several::<3>();
    let earlier = client([one.url(), two.url(), three.url()], 60_000);
    earlier.ping(ms(5000)).unwrap();
    [&one, &two].into_iter().for_each(|server| wait_for_roster(&three, server));
    earlier.close(ms(0)).unwrap();
    let holder = hold_and_lose_contact([&one, &two]);
    one.kill();
    two.kill();
    two.start_empty();
    assert_unavailable(&client([one.url(), two.url(), three.url()], 60_000), &holder);
}

#[test]
fn a_restarted_majority_renews_leases_but_grants_none_while_a_server_is_down() {
    let servers = Server::several::<3>();
    let client = client(servers.each_ref().map(Server::url), 60_000);
    let hold = |name| client.lock(name).ttl(ms(60_000)).acquire().unwrap();
    let (kept, moved) = (hold("kept"), hold("moved"));
    for server in &servers[..2] {
        ["kept", "moved"].into_iter().for_each(|name| wait_until_held_on_all(&servers, name));
        server.kill();
        server.start_empty();
    }
    ["kept", "moved"].into_iter().for_each(|name| wait_until_held_on_all(&servers, name));
    servers[2].kill();
    kept.extend(None).unwrap();
    assert_eq!(client.adopt(&moved.export().unwrap()).unwrap_err().kind(), ErrorKind::Unavailable);
    eventually("the grace period is over, and the guard still holds", || {
        let error = client.lock("new").ttl(ms(2000)).try_acquire().expect_err("the third server may have the lock");
        error.servers()[..2].iter().all(|server| server.cause.contains("its vote does not count yet"))
    });
    servers[2].start_empty();
    client.lock("new").wait(ms(20_000)).acquire().unwrap().release().unwrap();
}

#[test]
fn a_rolling_restart_does_not_look_like_a_new_deployment_while_a_server_is_silent_or_rejects_the_login() {
    let [one, two, three] = Server::several::<3>();
    let locked = Server::with_args(&["--requirepass", "old"]);
    let holder = hold_and_lose_contact([&two, &three]);
    wait_for_uptime(&one, 5);
    two.kill();
    two.start_empty();
    three.freeze();
    for third in [locked.url().replace("//", "//:new@"), three.url()] {
        assert_unavailable(&client([one.url(), two.url(), third], 60_000), &holder);
    }
}

#[test]
fn a_standby_that_takes_over_an_address_is_guarded_by_old_and_new_clients() {
    let [one, two, three, standby] = Server::several::<4>();
    wait_for_uptime(&standby, 4);
    let name = two.proxy();
    let urls = || [one.url(), name.url(), three.url()];
    let old = client(urls(), 1000);
    assert!(old.ping(ms(5000)).unwrap().iter().all(|server| server.guarded.is_none()));
    [&one, &two].into_iter().for_each(|server| wait_for_roster(&three, server));
    // A client that arrives first, and has only the rosters.
    let new = client([one.url(), standby.url(), three.url()], 1000);
    assert!(new.ping(ms(5000)).is_ok() && new.ping(ms(5000)).unwrap()[1].guarded.is_some());
    name.route_to(&standby);
    name.cut();
    eventually("the old client guards it", || old.ping(ms(5000)).unwrap()[1].guarded.is_some());
    one.kill();
    // The guard ends eventually.
    new.lock("a").ttl(ms(1000)).wait(ms(20_000)).acquire().unwrap().release().unwrap();
}

#[test]
fn a_client_leaves_a_replaced_server_that_keeps_running() {
    let [one, two, three, successor] = Server::several::<4>();
    let name = three.proxy();
    let urls = || [one.url(), two.url(), name.url()];
    let old = client(urls(), 1000);
    old.ping(ms(5000)).unwrap();
    wait_for_roster(&one, &three);
    name.route_to(&successor);
    let new = client(urls(), 1000);
    new.ping(ms(5000)).unwrap();
    eventually("both are connected to the successor", || successor.keys("lock:client:[0-9a-f]*").len() == 2);
}

#[test]
fn a_handoff_does_not_bypass_the_strict_guard() {
    let server = Server::start();
    let proxy = server.proxy();
    let options = ClientOptions { restart_guard: Some(true), max_ttl: Some(ms(3000)), ..options_for_ttl(ms(3000)) };
    let book = |url| Client::with_options(url, options.clone()).unwrap().rw_lock("book").unwrap();
    let read = |url| book(url).read().ttl(ms(3000)).wait(ms(20_000)).acquire().unwrap();
    let (near, cut_off) = (read(server.url()), read(proxy.url()));
    let writer = book(server.url()).write().ttl(ms(3000)).wait(ms(20_000));
    let writing = std::thread::spawn(move || (writer.acquire().unwrap(), cut_off.held()));
    eventually("the writer waits", || server.exists("lock:{book}:rw:queue"));
    proxy.refuse();
    server.kill();
    server.start_empty();
    eventually("one reader is back, and the writer listens", || {
        server.exists("lock:{book}:rw")
            && server.cmd(&["PUBSUB", "CHANNELS"]).as_array().is_some_and(|it| !it.is_empty())
    });
    near.confirm().unwrap();
    near.release().unwrap();
    assert!(!writing.join().unwrap().1, "a writer beside a reader");
}

#[test]
fn servers_started_at_different_times_keep_working_when_the_first_guard_ends() {
    let (first, third) = (Server::start(), unreachable());
    wait_for_uptime(&first, 2);
    let second = Server::start();
    let connect = || client([first.url(), second.url(), third.url()], 5000);
    let running = connect();
    let lease = running.lock("long").ttl(ms(5000)).wait(ms(5000)).acquire().unwrap();
    eventually("only the second is guarded", || running.ping(ms(5000)).unwrap()[0].guarded.is_none());
    lease.extend(None).unwrap();
    for client in [&running, &connect()] {
        client.lock("short").ttl(ms(5000)).try_acquire().unwrap().unwrap().release().unwrap();
    }
}

#[test]
fn a_restart_from_a_snapshot_is_guarded_with_the_permissions_of_the_manual() {
    let permissions = "+eval +evalsha +get +set +del +exists +type +pttl +pexpire +time +ping +zadd +zrem +zrange +zscore +zrank +zcard \
                  +publish +subscribe +unsubscribe +pubsub|numsub +info";
    let user = format!("--user locks on >secret ~lock:* resetchannels &lock:* -@all {permissions}");
    let server = Server::with_args(&user.split_whitespace().collect::<Vec<_>>());
    // The snapshot of a server that has had a replica makes it look promoted.
    let _replica = server.replica();
    server.cmd(&["SAVE"]);
    server.kill();
    server.start_with_data();
    let [two, three] = Server::several::<2>();
    let client = client([server.url().replace("//", "//locks:secret@"), two.url(), three.url()], 60_000);
    assert!(client.ping(ms(5000)).unwrap()[0].guarded.is_some());
}

#[test]
fn each_server_that_cannot_be_guarded_is_reported() {
    let servers = Server::several::<3>();
    let fronts = servers.each_ref().map(|server| server.proxy_without(&["INFO"]));
    let warned = |url: String| {
        events("server", url.trim_start_matches("redis://"))
            .iter()
            .any(|it| it.message.contains("two clients may hold"))
    };
    assert!(!warned(fronts[0].url()));
    client(fronts.each_ref().map(|front| front.url()), 60_000).lock("a").acquire().unwrap().release().unwrap();
    eventually("all are reported", || fronts.iter().all(|front| warned(front.url())));
}

#[test]
fn a_strict_guard_waits_for_a_primary_that_is_temporarily_a_replica() {
    let [primary, other] = Server::several::<2>();
    let promoted = primary.replica();
    promoted.cmd(&["REPLICAOF", "NO", "ONE"]);
    promoted.cmd(&["REPLICAOF", "127.0.0.1", &other.address().port().to_string()]);
    let options = ClientOptions { restart_guard: Some(true), max_ttl: Some(ms(1000)), ..options_for_ttl(ms(1000)) };
    let lock = Client::with_options(promoted.url(), options).unwrap().lock("a").ttl(ms(1000));
    assert_eq!(lock.try_acquire().unwrap_err().kind(), ErrorKind::Unavailable);
    promoted.cmd(&["REPLICAOF", "NO", "ONE"]);
    lock.wait(ms(20_000)).acquire().unwrap().release().unwrap();
}
