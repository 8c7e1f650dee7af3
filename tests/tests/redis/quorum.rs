//! The Redlock quorum: majorities, failing minorities, and writes that arrive late.

use crate::support::locks::try_once;
use crate::support::scripts::script_source;
use crate::support::{SOON, client_with_long_timeout, client_with_timeout, timed, urls};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Wait};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, queue_length, wait_until_held_on_all};
use std::thread::JoinHandle;
use std::time::Instant;

#[test]
fn exactly_a_majority_is_needed_for_every_number_of_servers() {
    let servers = Server::several::<7>();
    for (n, spare) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (6, 2), (7, 3)] {
        let asked = &servers[..n];
        let (up, down) = asked.split_at(n - spare);
        down.iter().for_each(Server::kill);
        let client = client_with_long_timeout(urls(asked));
        let lease = try_once(&client).unwrap_or_else(|error| panic!("{n} servers without {spare}: {error}"));
        assert!(lease.release().unwrap());
        eventually("the lock is free", || up.iter().all(|server| !server.exists("lock:{a}")));

        up[0].kill();
        let (result, took) = timed(|| try_once(&client));
        let error = result.err().unwrap_or_else(|| panic!("{n} servers without {}", spare + 1));
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert_eq!(error.servers().len(), n, "{error}");
        assert!(took < SOON, "{took:?}");
        eventually("no key is left", || up[1..].iter().all(|server| !server.exists("lock:{a}")));
        up[..1].iter().chain(down).for_each(Server::start_empty);
    }
    assert_eq!(Client::new(Vec::<String>::new()).err().unwrap().kind(), ErrorKind::Invalid);
    let twice = [servers[0].url(), servers[1].url(), servers[0].url()];
    assert_eq!(Client::new(twice).err().unwrap().kind(), ErrorKind::Invalid);
}

#[test]
fn one_bad_server_is_one_missing_vote() {
    let [one, two, refusing, read_only] = Server::several::<4>();
    refusing.kill();
    read_only.make_read_only();
    let locked = Server::with_args(&["--requirepass", "right"]);
    let wrong_password = locked.url().replace("redis://", "redis://:wrong@");
    let bad = [refusing.url(), "redis://no-such-host.invalid:6379".to_owned(), wrong_password, read_only.url()];
    for bad in bad {
        let client = client_with_long_timeout([one.url(), two.url(), bad.clone()]);
        client.ping(ms(5000)).unwrap();
        let (lease, acquiring) = timed(|| try_once(&client).unwrap_or_else(|error| panic!("{bad}: {error}")));
        let (extended, extending) = timed(|| lease.extend(None));
        let (released, releasing) = timed(|| lease.release());
        assert!(extended.is_ok() && released.unwrap(), "{bad}");
        for took in [acquiring, extending, releasing] {
            assert!(took < SOON, "{bad}: {took:?}");
        }
        eventually("the lock is free", || [&one, &two].iter().all(|server| !server.exists("lock:{a}")));
    }
}

#[test]
fn a_frozen_minority_does_not_slow_calls_down() {
    let (servers, timeout) = (Server::several::<5>(), SOON);
    let client = client_with_timeout(urls(&servers), timeout);
    client.ping(ms(5000)).unwrap();
    servers[3..].iter().for_each(Server::freeze);
    // The calls continue after the frozen servers have timed out.
    let (began, mut rounds) = (Instant::now(), Vec::new());
    while rounds.len() < 100 || began.elapsed() < timeout + ms(500) {
        let (lease, acquire) = timed(|| client.lock("a").wait(ms(20_000)).acquire().unwrap());
        let extend = timed(|| lease.extend(None).unwrap()).1;
        let release = timed(|| assert!(lease.release().unwrap())).1;
        rounds.push([acquire, extend, release]);
        std::thread::sleep(ms(20));
    }
    let timed_out = rounds.iter().flatten().filter(|took| **took >= timeout).count();
    assert_eq!(timed_out, 0, "calls have waited for the frozen servers");
    // Load makes some calls slower, but a pause for the minority would be in the fastest one too.
    let fastest = [0, 1, 2].map(|call| rounds.iter().map(|round| round[call]).min().unwrap());
    assert!(fastest.iter().all(|took| *took < ms(20)), "{fastest:?}");

    servers[2].freeze();
    for _ in 0..2 {
        let (result, took) = timed(|| try_once(&client));
        let error = result.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(took < 2 * timeout, "the timeouts add up: {took:?}");
    }
}

#[test]
fn a_frozen_server_and_a_dead_one_both_count_as_unavailable() {
    let servers = Server::several::<3>();
    let [_, silent, dead] = &servers;
    // The server timeout is half a second.
    let [holder, client] =
        std::array::from_fn(|_| Client::with_options(urls(&servers), options_for_ttl(ms(1000))).unwrap());
    let _held = ["a", "b"].map(|name| holder.lock(name).ttl(ms(60_000)).acquire().unwrap());
    ["a", "b"].iter().for_each(|name| wait_until_held_on_all(&servers, name));
    let wait = |name: &str, limit: Wait| {
        let lock = client.lock(name).ttl(ms(1000)).wait(limit);
        let waiter = std::thread::spawn(move || timed(|| lock.acquire().err().unwrap()));
        eventually("it is queued", || servers.iter().all(|server| queue_length(server, name) == 1));
        waiter
    };
    let waits = [wait("a", Wait::For(ms(4000))), wait("b", Wait::Forever)];
    silent.freeze();
    dead.kill();
    let down = Instant::now();
    eventually("both end", || waits.iter().all(JoinHandle::is_finished));
    let [(limited, took), (unlimited, _)] = waits.map(|wait| wait.join().unwrap());
    // The wait without a timeout ends too. It polls within a second, gets no reply for half a second, and reports the
    // outage one TTL later.
    assert!(took >= ms(4000) && took < ms(4000) + SOON, "{took:?}");
    assert!(down.elapsed() < ms(4000) + SOON, "{:?}", down.elapsed());
    // This acquire starts when the servers are already down.
    let (error, took) = timed(|| client.lock("c").wait(ms(500)).acquire().err().unwrap());
    assert!(took < ms(500) + SOON, "{took:?}");
    for error in [limited, unlimited, error] {
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    }
    silent.thaw();
    assert!(client.lock("c").wait(ms(5000)).acquire().unwrap().release().unwrap());
    silent.freeze();
    dead.start_empty();
    let error = client.lock("c").wait(ms(500)).acquire().unwrap_err();
    assert_eq!(
        error.kind(),
        ErrorKind::Unavailable,
        "a server that has just restarted does not make up for the silent one"
    );
    silent.thaw();
    assert!(client.lock("c").wait(ms(5000)).acquire().unwrap().release().unwrap());
}

#[test]
fn a_failed_attempt_leaves_no_lock_on_a_minority() {
    let servers = Server::several::<5>();
    for server in &servers[..3] {
        server.cmd(&["SET", "lock:{a}", "theirs", "PX", "60000"]);
    }
    let client = Client::with_options(urls(&servers), options_for_ttl(ms(2000))).unwrap();
    assert_eq!(try_once(&client).err().unwrap().kind(), ErrorKind::Busy);
    let (_, took) =
        timed(|| eventually("nothing is left", || servers[3..].iter().all(|server| !server.exists("lock:{a}"))));
    assert!(took < SOON, "{took:?}");

    servers[4].freeze();
    assert_eq!(try_once(&client).err().unwrap().kind(), ErrorKind::Busy);
    std::thread::sleep(ms(300));
    servers[4].thaw();
    // The write may never have been sent. If it was, the reply to a PING comes after it.
    eventually("the thawed server answers", || client.ping(ms(1000)).unwrap()[4].answer.is_ok());
    let (_, took) =
        timed(|| eventually("nothing is left", || servers[3..].iter().all(|server| !server.exists("lock:{a}"))));
    assert!(took < SOON, "{took:?}");
    assert!(servers[..3].iter().all(|server| server.get("lock:{a}").as_deref() == Some("theirs")));
}

#[test]
fn a_release_does_not_overtake_its_acquire() {
    let servers = Server::several::<3>();
    let slow = servers[2].proxy();
    let client =
        Client::with_options([servers[0].url(), servers[1].url(), slow.url()], options_for_ttl(ms(2000))).unwrap();
    client.ping(ms(1000)).unwrap();
    // The slow server has the release script cached, but the acquire must be sent twice.
    servers[2].cmd(&["SCRIPT", "LOAD", &script_source("release.lua")]);
    slow.delay(ms(15));
    let lease = try_once(&client).unwrap();
    assert!(lease.release().unwrap());
    let mut monitor = servers[2].monitor();
    // A PING is answered after everything sent before it, so the second one comes after any resent request.
    for _ in 0..2 {
        eventually("the slow server answers", || client.ping(ms(1000)).unwrap()[2].answer.is_ok());
    }
    assert!(!servers[2].exists("lock:{a}"), "left behind: {:?}", monitor.commands());
}

#[test]
fn an_acquire_that_the_server_executes_late_is_undone() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    // The script is cached, so the late command is executed instead of failing with NOSCRIPT.
    assert!(try_once(&client).unwrap().release().unwrap());
    server.cmd(&["FLUSHALL"]);
    server.freeze();
    let (result, took) = timed(|| client.lock("a").ttl(ms(60_000)).wait(ms(0)).acquire());
    let error = result.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(took >= ms(995) && took < ms(1000) + SOON, "{took:?}");
    std::thread::sleep(ms(300));
    server.thaw();
    eventually("the late write has happened", || server.exists("lock:{a}:fence"));
    let (_, took) = timed(|| eventually("it is undone", || !server.exists("lock:{a}")));
    assert!(took < SOON, "{took:?}");
}

#[test]
fn a_renewal_restores_the_lock_on_a_restarted_server() {
    let servers = Server::several::<3>();
    // No renewal succeeds while the second server is down, so its restart must fit into the TTL.
    let client = Client::with_options(urls(&servers), options_for_ttl(ms(3000))).unwrap();
    let lease = client.lock("a").ttl(ms(3000)).acquire().unwrap();
    // The acquire returned after a majority, so the slowest server may get the lock a little later.
    eventually("all have it", || servers.iter().all(|server| server.exists("lock:{a}")));
    let token = servers[0].get("lock:{a}");
    for restarted in [&servers[2], &servers[1], &servers[0]] {
        restarted.kill();
        restarted.start_empty();
        eventually("the lock is restored", || restarted.get("lock:{a}") == token);
    }
    assert!(lease.as_async().held());
    assert_eq!(lease.as_async().lost_reason(), None);
    servers[2].cmd(&["SET", "lock:{a}", "theirs", "PX", "60000"]);
    lease.extend(None).unwrap();
    assert_eq!(lease.wait_lost(Some(ms(900))).unwrap(), None);
    assert_eq!(servers[2].get("lock:{a}").as_deref(), Some("theirs"), "another owner's token is left alone");
    assert!(lease.release().unwrap());
    assert_eq!(servers[2].get("lock:{a}").as_deref(), Some("theirs"));
}
