//! The Redlock quorum: majorities, failing minorities, and writes that arrive late.

use crate::support::locks::try_once;
use crate::support::scripts::script_source;
use crate::support::{HANG_LIMIT, client_with_long_timeout, timed, urls};
use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Server, eventually, ms, options_for_ttl};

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
        assert!(took < HANG_LIMIT, "{took:?}");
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
            assert!(took < HANG_LIMIT, "{bad}: {took:?}");
        }
        eventually("the lock is free", || [&one, &two].iter().all(|server| !server.exists("lock:{a}")));
    }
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
