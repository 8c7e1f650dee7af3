//! The in-process backend `memory://NAME`, and its fault injection.

use quorlock::atomic::Kind;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, MemoryServer, Outcome, Rate, Value};
use quorlock_tests::{eventually, ms, options_for_ttl, run};

fn server_and_client(name: &str) -> (MemoryServer, Client) {
    let server = MemoryServer::new(name).unwrap();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    (server, client)
}

#[test]
fn clients_with_the_same_url_share_their_locks() {
    let ((_, client), (_, separate)) = (server_and_client("shared"), server_and_client("separate"));
    let other = Client::with_options(" MEMORY://Shared/\n", options_for_ttl(ms(2000))).unwrap();
    let lease = client.lock("a").label("me").acquire().unwrap();
    assert!(separate.lock("a").try_acquire().unwrap().is_some());
    assert!(other.lock("a").try_acquire().unwrap().is_none());
    let waiter = std::thread::spawn(move || other.lock("a").wait(ms(20_000)).acquire().unwrap().fence());
    eventually("it waits", || client.inspect("a").unwrap().waiters == 1);
    assert!(lease.release().unwrap());
    assert!(waiter.join().unwrap() > lease.fence());
}

#[test]
fn expire_ends_the_lease_and_frees_the_lock_immediately() {
    let server = MemoryServer::new("memory://expire").unwrap();
    let (prefix, restart_guard, confirm_replicas) = (Some("shop:".to_owned()), Some(true), Some(2));
    let options = ClientOptions { prefix, restart_guard, confirm_replicas, ..options_for_ttl(ms(2000)) };
    let client = Client::with_options(server.url(), options).unwrap();
    let (spared, elsewhere) =
        (client.lock("b").acquire().unwrap(), server_and_client("elsewhere").1.lock("a").acquire().unwrap());
    for lock in [client.lock("a"), client.semaphore("a", 1).unwrap().permit(), client.rw_lock("a").unwrap().write()] {
        let lease = lock.acquire().unwrap();
        server.expire("a").unwrap();
        assert!(lease.ensure_held().unwrap_err().message().contains("lease expired after"));
        assert!(lock.try_acquire().unwrap().unwrap().fence() > lease.fence());
    }
    spared.confirm().and(elsewhere.confirm()).unwrap();
    server.reset().unwrap();
    assert!(!spared.held() && elsewhere.held() && !client.inspect("b").unwrap().held);
}

#[test]
fn a_quorum_tolerates_one_frozen_server_but_not_two() {
    let servers = ["q1", "q2", "q3"].map(|name| MemoryServer::new(name).unwrap());
    let client = Client::with_options(servers.each_ref().map(MemoryServer::url), options_for_ttl(ms(1000))).unwrap();
    servers[0].freeze().unwrap();
    let lease = client.lock("a").ttl(ms(60_000)).acquire().unwrap();
    servers[1].freeze().unwrap();
    assert_eq!(client.lock("b").try_acquire().unwrap_err().kind(), ErrorKind::Unavailable);
    servers.iter().for_each(|server| server.thaw().unwrap());
    assert!(client.lock("b").wait(ms(20_000)).acquire().is_ok());
    servers[0].expire("a").unwrap();
    lease.confirm().unwrap();
    // The client restores the lock on a server that lacks it, so two must lose it simultaneously.
    for step in [MemoryServer::freeze, |server: &MemoryServer| server.expire("a"), MemoryServer::thaw] {
        servers[1..].iter().for_each(|server| step(server).unwrap());
    }
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
}

#[test]
fn moving_the_clock_expires_locks_and_refills_rate_limits() {
    let (server, client) = server_and_client("clock");
    let limit = client.rate_limit("a", Rate { limit: 1, per: ms(3_600_000), burst: None, batch: None }).unwrap();
    let lease = client.lock("a").ttl(ms(600_000)).acquire().unwrap();
    assert!(limit.take(1).unwrap().allowed && !limit.take(1).unwrap().allowed);
    server.clock_forward(ms(3_600_000)).unwrap();
    assert!(limit.take(1).unwrap().allowed && lease.held());
    server.clock_back(ms(7_200_000)).unwrap();
    assert!(client.lock("a").try_acquire().unwrap().unwrap().fence() > lease.fence());
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
}

#[test]
fn a_call_whose_reply_is_dropped_is_applied() {
    let (server, client) = server_and_client("answers");
    let atomic = quorlock::Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap().atomic();
    server.drop_answers(2).unwrap();
    let set = run(atomic.compare_and_set("n", None, Some(b"1"), None));
    assert_eq!(set.unwrap_err().outcome(), Some(Outcome::Unknown));
    assert_eq!(run(atomic.increment_if_at_most("n", 1, 9)).unwrap_err().outcome(), Some(Outcome::Unknown));
    assert_eq!(run(atomic.increment_if_at_most("n", 1, 9)).unwrap(), Some(3));
    server.drop_answers(1).unwrap();
    assert!(client.lock("a").try_acquire().unwrap().is_some(), "the acquire is resent");
}

#[test]
fn atomic_updates_work() {
    let atomic = quorlock::Client::with_options("memory://values", options_for_ttl(ms(2000))).unwrap().atomic();
    run(async {
        let transaction = atomic.begin(["n"], Default::default())?;
        for disturbed in [true, false] {
            transaction.attempt().await?;
            assert_eq!(atomic.compare_and_set("n", None, Some(b"1"), None).await?, disturbed);
            transaction.queue(&[b"incr", b"n"])?;
            transaction.queue(&[b"EXPIRE", b"n", b"500"])?;
            assert_eq!(transaction.commit().await?, !disturbed);
        }
        assert!(atomic.compare_and_set("n", Some(b"2"), Some(b"3"), None).await?);
        let left = atomic.fenced_update(&["n"], 1, "return redis.call('ttl', KEYS[1])", &[]).await?;
        assert!(matches!(left, Value::Integer(400..=500)), "{left:?}");
        assert!(atomic.compare_and_set("n", Some(b"3"), None, None).await?);
        for kind in Kind::ALL {
            let new = atomic.replace(kind.name(), kind, None)?;
            new.add(vec![b"1".to_vec(), b"2".to_vec()]).await?;
            assert!(new.commit().await? > 0);
        }
        for (script, why) in
            [("redis.call('XLEN', 'n')", "XLEN"), ("return cjson", "cjson"), ("(", "compiling"), ("os.exit()", "'os'")]
        {
            let error = atomic.fenced_update(&["n"], 1, script, &[]).await.unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }
        Ok::<_, quorlock::Error>(())
    })
    .unwrap();
}

#[test]
fn invalid_names_and_arguments_are_rejected() {
    for name in ["a b", "redis://:hunter2@host", "a?db=1", &"a".repeat(1025)] {
        for error in [MemoryServer::new(name).unwrap_err(), Client::new(format!("memory://{name}")).unwrap_err()] {
            assert!(error.kind() == ErrorKind::Invalid && !error.to_string().contains("hunter2"), "{error}");
        }
    }
    assert!(Client::new(["memory://a", "memory://A"]).unwrap_err().message().contains("twice"));
    let server = MemoryServer::new("wrong").unwrap();
    assert!(server.expire("").unwrap_err().message().starts_with("name = "));
    assert!(server.clock_back(ms(u64::MAX)).unwrap_err().message().starts_with("by = "));
}
