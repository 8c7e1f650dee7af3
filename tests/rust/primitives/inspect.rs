//! `inspect`, and the client registrations from which it identifies a holder.

use crate::support::locks::{hold, registrations, wait_until_connected};
use crate::support::{client_of, options_with_timeout};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Holder};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, queue_length, wait_until_held_on_all};
use std::time::{Duration, SystemTime};

#[test]
fn inspect_reports_the_holder() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        let [inspector, holding] = std::array::from_fn(|_| client_of(&servers));
        let before = SystemTime::now();
        let nobody = inspector.inspect("a").unwrap();
        assert!(!nobody.held && nobody.remaining.is_zero() && nobody.holder.is_none(), "{nobody:?}");
        assert_eq!((nobody.waiters, nobody.fence), (0, None));

        let lease = hold(&holding, "a");
        let info = inspector.inspect("a").unwrap();
        assert!(info.held && info.remaining > ms(10_000) && info.remaining <= ms(20_000), "{info:?}");
        assert_eq!((info.waiters, info.fence), (0, Some(lease.fence())));
        let holder = info.holder.clone().unwrap();
        assert_eq!(holder.pid, Some(std::process::id()));
        assert_eq!(holder.language.as_deref(), Some("rust"));
        assert_eq!(holder.version.as_deref(), Some(quorlock::VERSION));
        assert_eq!(
            holder.host.as_deref().unwrap(),
            std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim()
        );
        assert_eq!(holder.label, None);
        let since = holder.since.unwrap();
        assert!(since + ms(1) > before && since <= SystemTime::now(), "{since:?}");

        // The owner token is secret. On a quorum, any one server may not have it yet.
        let token = servers.iter().find_map(|server| server.get("lock:{a}")).unwrap();
        assert!(!format!("{info:?}").contains(token.split('.').next_back().unwrap()), "{info:?}");

        assert!(lease.release().unwrap());
        let released = inspector.inspect("a").unwrap();
        assert!(!released.held && released.remaining.is_zero() && released.holder.is_none(), "{released:?}");
        assert_eq!(released.fence, info.fence, "it is remembered");
    }
}

#[test]
fn inspect_reports_the_label_and_the_number_of_waiters() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        let [inspector, holding] = std::array::from_fn(|_| client_of(&servers));
        let lease = holding.lock("a").label("nightly ✓").acquire().unwrap();
        wait_until_held_on_all(&servers, "a");
        let waiters: Vec<_> = (0..3)
            .map(|_| {
                let lock = inspector.lock("a").wait(ms(20_000));
                std::thread::spawn(move || lock.acquire().unwrap().release().unwrap())
            })
            .collect();
        eventually("they wait", || servers.iter().all(|server| queue_length(server, "a") == 3));
        let info = inspector.inspect("a").unwrap();
        assert_eq!(info.waiters, 3);
        assert_eq!(info.holder.unwrap().label.as_deref(), Some("nightly ✓"));
        assert!(lease.release().unwrap());
        assert!(waiters.into_iter().all(|waiter| waiter.join().unwrap()));
        eventually("the queues are empty", || servers.iter().all(|server| queue_length(server, "a") == 0));
        eventually("nobody holds it", || !inspector.inspect("a").unwrap().held);
        assert_eq!(inspector.inspect("a").unwrap().waiters, 0);
    }
}

#[test]
fn inspect_reports_a_foreign_or_unregistered_holder_as_unknown() {
    let server = Server::start();
    let options = || ClientOptions { exact_keys: Some(true), ..options_for_ttl(ms(2000)) };
    let client = Client::with_options(server.url(), options()).unwrap();
    // Locks of other libraries: with a TTL, without one, and with a token that resembles ours.
    for (token, ttl) in [("secret-of-another", Some("9000")), ("secret-of-another", None), (&"a".repeat(73), None)] {
        server.cmd(&["SET", "report", token]);
        if let Some(ttl) = ttl {
            server.cmd(&["PEXPIRE", "report", ttl]);
        }
        let info = client.inspect("report").unwrap();
        assert!(info.held, "{info:?}");
        assert_eq!(info.holder, Some(Holder::default()), "its holder is unknown");
        assert_eq!(info.fence, None);
        match ttl {
            Some(_) => assert!(info.remaining > ms(5000) && info.remaining <= ms(9000), "{info:?}"),
            None => assert_eq!(info.remaining, quorlock::MAX_DURATION),
        }
        assert!(!format!("{info:?}").contains(token), "{info:?}");
    }
    // A quorlock client whose registration was deleted.
    server.cmd(&["DEL", "report"]);
    let other = Client::with_options(server.url(), ClientOptions { label: Some("known".into()), ..options() }).unwrap();
    let lease = hold(&other, "report");
    for key in registrations(&server) {
        server.cmd(&["DEL", &key]);
    }
    let holder = client.inspect("report").unwrap().holder.unwrap();
    assert_eq!(holder, Holder { label: Some("known".into()), ..Holder::default() });
    assert!(lease.release().unwrap());
}

#[test]
fn inspect_and_break_reject_wrong_key_types_and_invalid_names() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        let client = client_of(&servers);
        for (key, what) in [("lock:{a}", "lock"), ("lock:{a}:fence", "fence"), ("lock:{a}:queue", "queue")] {
            for server in &servers {
                server.cmd(&["DEL", "lock:{a}", "lock:{a}:fence", "lock:{a}:queue"]);
                server.cmd(&["HSET", key, "field", "value"]);
            }
            let mut errors = vec![client.inspect("a").unwrap_err()];
            // A break reads the queue only if there is a lock to hand off.
            if what != "queue" {
                errors.push(client.break_lock("a").unwrap_err());
            }
            for error in errors {
                assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
                let text = error.to_string();
                assert!(text.contains(key) && text.contains(&format!("a hash, not a {what}")), "{text}");
                assert_eq!((error.name(), error.servers().len()), (Some("a"), n));
            }
            assert!(servers.iter().all(|server| server.cmd(&["HGET", key, "field"]) == "value"));
        }
        let mut monitor = servers[0].monitor();
        for name in ["", "}a", "{a}:fence", &"x".repeat(1025)] {
            assert_eq!(client.inspect(name).unwrap_err().kind(), ErrorKind::Invalid, "{name}");
            assert_eq!(client.break_lock(name).unwrap_err().kind(), ErrorKind::Invalid, "{name}");
        }
        assert_eq!(monitor.count(), 0);
        client.close(ms(0)).unwrap();
        assert_eq!(client.inspect("a").unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(client.break_lock("a").unwrap_err().kind(), ErrorKind::Closed);
    }
}

#[test]
fn a_quorum_is_inspected_by_majority() {
    let servers = Server::several::<3>();
    let [inspector, holding] = std::array::from_fn(|_| client_of(&servers));
    let lease = hold(&holding, "a");
    wait_until_held_on_all(&servers, "a");
    let is_whole = |holder: Holder| holder.pid == Some(std::process::id());

    // First one server is down. Then it has a different owner than the other two.
    servers[0].kill();
    let info = inspector.inspect("a").unwrap();
    assert!(info.held && is_whole(info.holder.unwrap()));
    assert_eq!(info.fence, Some(lease.fence()));
    // Otherwise the holder would restore its lock on the servers that are changed below.
    lease.as_async().abandon();
    servers[0].start_empty();
    servers[0].cmd(&["SET", "lock:{a}", "another", "PX", "20000"]);
    wait_until_connected(&inspector);
    let info = inspector.inspect("a").unwrap();
    assert!(info.held && is_whole(info.holder.clone().unwrap()), "{info:?}");

    // The majority decides: of 20 s, 7 s and no lock, the result is 7 s.
    servers[1].cmd(&["PEXPIRE", "lock:{a}", "7000"]);
    let info = inspector.inspect("a").unwrap();
    assert!(info.remaining > ms(2000) && info.remaining <= ms(7000), "{info:?}");

    // With three owners, or with one owner on only one server, nobody holds the lock.
    servers[1].cmd(&["SET", "lock:{a}", "a third", "PX", "20000"]);
    let info = inspector.inspect("a").unwrap();
    assert!(!info.held && info.holder.is_none() && info.remaining.is_zero(), "{info:?}");
    assert_eq!(info.fence, Some(lease.fence()), "the largest");
    servers[0].cmd(&["DEL", "lock:{a}"]);
    servers[1].cmd(&["DEL", "lock:{a}"]);
    assert!(!inspector.inspect("a").unwrap().held);

    servers[0].kill();
    servers[1].kill();
    let error = inspector.inspect("a").unwrap_err();
    assert_eq!((error.kind(), error.name()), (ErrorKind::Unavailable, Some("a")), "{error}");
    assert_eq!(error.servers().len(), 3);
}

#[test]
fn a_client_is_registered_while_it_is_open() {
    let servers = Server::several::<2>();
    let options =
        ClientOptions { language: Some("cobol"), prefix: Some("my:".into()), ..options_with_timeout(ms(8000)) };
    let client = Client::with_options(servers.each_ref().map(Server::url), options).unwrap();
    assert_eq!(servers[0].keys("*"), [""; 0], "it is not connected yet");
    let lease = hold(&client, "a");
    let uuid = servers[0].get("my:{a}").unwrap().split_once('.').unwrap().0.to_owned();
    let key = format!("my:client:{uuid}");
    for server in &servers {
        let text = server.get(&key).unwrap();
        let lines: Vec<_> = text.lines().map(|line| line.split_once('=').unwrap()).collect();
        assert_eq!(
            lines.iter().map(|line| line.0).collect::<Vec<_>>(),
            ["host", "pid", "language", "version", "since"]
        );
        assert_eq!((lines[1].1, lines[2].1), (std::process::id().to_string().as_str(), "cobol"));
        assert_eq!(lines[3].1, quorlock::VERSION);
        let since = Duration::from_millis(lines[4].1.parse().unwrap());
        assert!(since <= SystemTime::UNIX_EPOCH.elapsed().unwrap());
        let day = 24 * 3600 * 1000;
        assert!((day..=day + day / 24).contains(&server.pttl(&key)), "{}", server.pttl(&key));
        assert!(!text.contains(server.get("my:{a}").unwrap().split_once('.').unwrap().1));

        // The registration is written on each new connection, not on each call.
        server.cmd(&["DEL", &key]);
    }
    lease.confirm().unwrap();
    assert!(!servers[0].exists(&key));
    for server in &servers {
        assert!(server.kill_clients() >= 1);
        eventually("it is registered again", || lease.confirm().is_ok() && server.exists(&key));
    }
    assert!(lease.release().unwrap());
    client.close(ms(0)).unwrap();
    for server in &servers {
        assert_eq!(server.keys("*"), ["my:client:servers:2", "my:{a}:fence"]);
    }
}

#[test]
fn a_client_that_is_dropped_is_no_longer_registered() {
    let server = Server::start();
    let client = client_of(std::slice::from_ref(&server));
    assert!(hold(&client, "a").release().unwrap());
    assert_eq!(registrations(&server).len(), 1);
    drop(client);
    eventually("it has left", || registrations(&server).is_empty());
}

#[test]
fn a_client_that_closes_while_its_connection_is_down_is_no_longer_registered() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        for _ in 0..5 {
            let client = client_of(&servers);
            assert!(hold(&client, "a").release().unwrap());
            wait_until_connected(&client);
            for server in &servers {
                assert_eq!(registrations(server).len(), 1);
                assert!(server.kill_clients() >= 1);
            }
            client.close(ms(0)).unwrap();
            for server in &servers {
                assert_eq!(registrations(server), [""; 0]);
            }
        }
    }
}

#[test]
fn a_client_works_without_the_permission_to_register() {
    let server = Server::start();
    // The user may only access keys that start with `lock:{`.
    server.cmd(&["ACL", "SETUSER", "app", "on", ">secret", "~lock:{*", "resetchannels", "&lock:*", "+@all"]);
    let url = server.url().replace("redis://", "redis://app:secret@");
    let [a, b] = std::array::from_fn(|_| Client::with_options(&url, options_for_ttl(ms(2000))).unwrap());
    let lease = a.lock("a").label("kept").acquire().unwrap();
    let info = b.inspect("a").unwrap();
    assert!(info.held);
    assert_eq!(info.holder, Some(Holder { label: Some("kept".into()), ..Holder::default() }));
    assert!(lease.release().unwrap());
    assert_eq!(registrations(&server), [""; 0]);
    a.close(ms(0)).unwrap();
}
