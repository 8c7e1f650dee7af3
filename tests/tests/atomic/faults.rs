//! Atomic updates when servers refuse, restart, hang and hang up: the caller learns whether it happened, and it never
//! happens twice.

use quorlock::atomic::{Atomic, Kind, TransactionOptions};
use quorlock::{Client, ClientOptions, Error, ErrorKind, Outcome, Result};
use quorlock_tests::{Server, eventually, ms, patient};
use std::pin::Pin;

/// A verb that changes `k`, from `10` to something else, or `k2`.
type Verb = fn(Atomic) -> Pin<Box<dyn Future<Output = Result<()>>>>;

const VERBS: [(&str, Verb); 9] = [
    ("compare and set", |atomic| {
        Box::pin(
            async move { atomic.compare_and_set("k", Some(b"10"), Some(b"11"), None).await.map(|done| assert!(done)) },
        )
    }),
    ("make", |atomic| {
        Box::pin(async move { atomic.compare_and_set("new", None, Some(b"11"), None).await.map(|done| assert!(done)) })
    }),
    ("decrement", |atomic| {
        Box::pin(async move { atomic.decrement_if_at_least("k", 1, 0).await.map(|left| assert_eq!(left, Some(9))) })
    }),
    ("increment", |atomic| {
        Box::pin(async move { atomic.increment_if_at_most("k", 1, 99).await.map(|now| assert_eq!(now, Some(11))) })
    }),
    ("transfer", |atomic| {
        Box::pin(async move { atomic.transfer("k", "k2", 1).await.map(|moved| assert!(moved.is_some())) })
    }),
    ("transaction", |atomic| {
        Box::pin(async move {
            let tx = atomic.transaction(["k"], TransactionOptions::default(), |tx| async move {
                assert_eq!(tx.get("k").await?.as_deref(), Some(&b"10"[..]));
                tx.queue(&[b"INCR", b"k"])?;
                tx.queue(&[b"INCR", b"k2"])
            });
            tx.await
        })
    }),
    ("replace", |atomic| {
        Box::pin(async move {
            let new = atomic.replace("k", Kind::String, None)?;
            new.add(vec![b"12".to_vec()]).await?;
            new.commit().await.map(|size| assert_eq!(size, 2))
        })
    }),
    ("fenced set", |atomic| Box::pin(async move { atomic.fenced_set("k", b"13", 5, None).await })),
    ("fenced update", |atomic| {
        Box::pin(async move {
            let update = atomic.fenced_update(&["k"], 5, "return redis.call('INCR', KEYS[1])", &[]).await?;
            assert_eq!(update.as_integer(), Some(11));
            Ok(())
        })
    }),
];

fn client(url: String) -> Client {
    Client::with_options(url, patient(ms(2000))).unwrap()
}

/// For calls that get no answer. Those before them need theirs, also on a busy machine.
fn quick(url: String) -> Client {
    Client::with_options(url, ClientOptions { server_timeout: Some(ms(300)), ..Default::default() }).unwrap()
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

/// Has the client find out what the server knows and has, so that the next call is the write itself.
fn warm(server: &Server, client: &Client, call: Verb) {
    eventually("it is answered in time", || {
        // Behind whatever came too late.
        let _ = run(client.ping(ms(5000)));
        begin(server);
        run(call(client.atomic())).is_ok()
    });
    begin(server);
}

fn begin(server: &Server) {
    server.cmd(&["FLUSHALL"]);
    server.cmd(&["MSET", "k", "10", "k2", "10"]);
}

/// What the server holds, without what expires by itself: clients' registrations and shadows.
fn data(server: &Server) -> Vec<(String, Option<String>)> {
    let mut keys = server.keys("*");
    keys.retain(|key| !key.starts_with("lock:client:") && !key.contains("shadow"));
    keys.sort();
    keys.into_iter().map(|key| (key.clone(), server.get(&key))).collect()
}

fn expect(verb: &str, error: &Error, kind: ErrorKind, outcome: Outcome, cause: &str) {
    assert_eq!((error.kind(), error.outcome()), (kind, Some(outcome)), "{verb}: {error}");
    assert!(error.to_string().contains(cause), "{verb}: {error}");
}

#[test]
fn scripts_that_the_server_has_forgotten_are_sent_again() {
    let server = Server::start();
    let client = client(server.url());
    for (verb, call) in VERBS {
        begin(&server);
        server.cmd(&["SCRIPT", "FLUSH"]);
        let before = data(&server);
        run(call(client.atomic())).unwrap_or_else(|e| panic!("{verb}: {e}"));
        assert_ne!(data(&server), before, "{verb}");
    }
}

#[test]
fn o59_out_of_memory_changes_nothing() {
    let server = Server::start();
    let client = client(server.url());
    for (verb, call) in VERBS {
        begin(&server);
        let before = data(&server);
        server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Unavailable, Outcome::NotApplied, "OOM");
        assert_eq!(data(&server), before, "{verb}");
        server.cmd(&["CONFIG", "SET", "maxmemory", "0"]);
        run(call(client.atomic())).unwrap_or_else(|e| panic!("{verb}: {e}"));
    }
    // What frees memory works without.
    begin(&server);
    server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
    run(async {
        let atomic = client.atomic();
        assert!(atomic.compare_and_set("k", Some(b"10"), None, None).await.unwrap());
        assert_eq!(
            atomic.replace("k2", Kind::Set, None).unwrap().commit().await.unwrap_err().kind(),
            ErrorKind::Refused
        );
        assert_eq!(atomic.replace("k2", Kind::String, None).unwrap().commit().await.unwrap(), 0);
    });
    assert_eq!(data(&server), []);
}

#[test]
fn a_replica_changes_nothing() {
    let server = Server::start();
    let client = client(server.url());
    for (verb, call) in VERBS {
        server.cmd(&["REPLICAOF", "NO", "ONE"]);
        begin(&server);
        let before = data(&server);
        server.cmd(&["REPLICAOF", "127.0.0.1", "1"]);
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Unavailable, Outcome::NotApplied, "READONLY");
        assert_eq!(data(&server), before, "{verb}");
    }
}

#[test]
fn a_server_with_too_few_replicas_changes_nothing() {
    let server = Server::start();
    let client = client(server.url());
    for (verb, call) in VERBS {
        begin(&server);
        let before = data(&server);
        server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Unavailable, Outcome::NotApplied, "NOREPLICAS");
        assert_eq!(data(&server), before, "{verb}");
        server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    }
}

#[test]
fn who_has_no_right_changes_nothing() {
    let server = Server::start();
    begin(&server);
    server.cmd(&["ACL", "SETUSER", "app", "on", ">pw", "~other*", "+@all"]);
    let client = client(server.url().replace("redis://", "redis://app:pw@"));
    let before = data(&server);
    for (verb, call) in VERBS {
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Refused, Outcome::NotApplied, "");
        assert_eq!(data(&server), before, "{verb}");
    }
}

/// A user who may do all but one thing: what a verb could not finish, it must not begin.
#[test]
fn a_right_that_is_missing_is_noticed_before_anything_changes() {
    let server = Server::start();
    let commands = "append command decrby del discard eval evalsha exec get incr incrby multi persist pexpire pttl rename set \
                    strlen type unlink unwatch watch";
    let mut refused = 0;
    for command in commands.split_whitespace() {
        for (verb, call) in VERBS {
            for ttl in [false, true] {
                begin(&server);
                if ttl {
                    server.cmd(&["PEXPIRE", "k", "100000"]);
                }
                let before = data(&server);
                server.cmd(&[
                    "ACL",
                    "SETUSER",
                    "app",
                    "reset",
                    "on",
                    ">pw",
                    "~*",
                    "&*",
                    "+@all",
                    &format!("-{command}"),
                ]);
                let client = client(server.url().replace("redis://", "redis://app:pw@"));
                match run(call(client.atomic())) {
                    Ok(()) => assert_ne!(data(&server), before, "{verb} without {command}"),
                    Err(error) => {
                        refused += 1;
                        let without = format!("{verb} without {command}");
                        // What the caller's own script has done before is not known.
                        let own = (verb, command) == ("fenced update", "incr");
                        let outcome = if own { Outcome::Unknown } else { Outcome::NotApplied };
                        expect(&without, &error, ErrorKind::Refused, outcome, "");
                        assert!(own || data(&server) == before, "{without}");
                        assert_eq!(server.pttl("k") > 0, ttl, "{without}");
                    }
                }
                for shadow in server.keys("*shadow*") {
                    // It may just have been deleted.
                    assert_ne!(server.pttl(&shadow), -1, "{verb} without {command} leaves {shadow}");
                }
            }
        }
    }
    assert!(refused > 50, "{refused}");
}

#[test]
fn multi_that_is_forbidden_in_between_is_told_as_it_is() {
    let server = Server::start();
    begin(&server);
    server.cmd(&["ACL", "SETUSER", "app", "on", ">pw", "~*", "&*", "+@all"]);
    let client = client(server.url().replace("redis://", "redis://app:pw@"));
    run(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        server.cmd(&["ACL", "SETUSER", "app", "-multi"]);
        expect("commit", &tx.commit().await.unwrap_err(), ErrorKind::Refused, Outcome::Partly, "multi");
    });
}

#[test]
fn a_server_that_is_gone_was_not_reached() {
    let server = Server::start();
    let client = client(server.url());
    for (verb, call) in VERBS {
        begin(&server);
        run(client.ping(ms(5000))).unwrap();
        server.kill();
        eventually("its loss is noticed", || run(client.ping(ms(5000))).unwrap()[0].answer.is_err());
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Unavailable, Outcome::NotApplied, "refused");
        server.start_empty();
        eventually("it is back", || run(client.ping(ms(5000))).unwrap()[0].answer.is_ok());
        begin(&server);
        run(call(client.atomic())).unwrap_or_else(|e| panic!("{verb}: {e}"));
    }
}

#[test]
fn a_server_that_is_full_was_not_reached() {
    let server = Server::start();
    begin(&server);
    let limit = (server.clients().len() + 1).to_string();
    server.cmd(&["CONFIG", "SET", "maxclients", &limit]);
    for (verb, call) in VERBS {
        // What it says as it hangs up may be lost.
        let client = client(server.url());
        let error = run(call(client.atomic())).unwrap_err();
        expect(verb, &error, ErrorKind::Unavailable, Outcome::NotApplied, "");
    }
}

#[test]
fn a_large_value_has_the_time_that_it_takes() {
    /// A loaded machine may need more than 10 ms for a small command, too.
    async fn soon(attempt: impl AsyncFn() -> Result<bool>) {
        for _ in 0..20 {
            if attempt().await.is_ok_and(|done| done) {
                return;
            }
        }
        panic!("failed each time");
    }
    let server = Server::start();
    let hasty = ClientOptions { server_timeout: Some(ms(10)), ..Default::default() };
    let atomic = Client::with_options(server.url(), hasty).unwrap().atomic();
    // This no machine passes on within 10 ms.
    let large = &vec![b'x'; 32 << 20];
    run(soon(async || {
        begin(&server);
        atomic.compare_and_set("k", Some(b"10"), Some(large), None).await
    }));
    run(soon(async || {
        let transaction = atomic.begin(["k"], TransactionOptions::default())?;
        transaction.attempt().await?;
        transaction.queue(&[b"SET", b"k", large])?;
        transaction.commit().await
    }));
}

/// A connection that has rested for 20 round trips is tried with a PING, and the call is never sent. This makes them 400 ms.
fn distant(server: &Server) -> quorlock_tests::Proxy {
    let proxy = server.proxy();
    proxy.delay(ms(10));
    proxy
}

#[test]
fn a_server_that_hangs_may_have_done_it() {
    let server = Server::start();
    for (verb, call) in VERBS {
        let proxy = distant(&server);
        let client = quick(proxy.url());
        warm(&server, &client, call);
        let before = data(&server);
        server.freeze();
        let error = run(call(client.atomic())).unwrap_err();
        // What comes before the write is known not to be one.
        let early = ["transaction", "replace"].contains(&verb);
        let outcome = if early { Outcome::NotApplied } else { Outcome::Unknown };
        expect(verb, &error, ErrorKind::Unavailable, outcome, "");
        server.thaw();
        if early {
            server.cmd(&["PING"]);
            assert_eq!(data(&server), before, "{verb}");
        } else {
            eventually("it happens late", || data(&server) != before);
        }
    }
}

#[test]
fn what_happened_without_a_reply_is_unknown_and_happens_once() {
    let server = Server::start();
    for (verb, call) in VERBS {
        // These take several calls: below.
        if ["transaction", "replace"].contains(&verb) {
            continue;
        }
        begin(&server);
        let before = data(&server);
        run(call(client(server.url()).atomic())).unwrap();
        let after = data(&server);
        for hangs_up in [false, true] {
            let proxy = distant(&server);
            let client = if hangs_up { client(proxy.url()) } else { quick(proxy.url()) };
            warm(&server, &client, call);
            proxy.mute();
            let calling = std::thread::spawn({
                let atomic = client.atomic();
                move || run(call(atomic))
            });
            if hangs_up {
                eventually("it happens", || data(&server) != before);
                proxy.cut();
            }
            let error = calling.join().unwrap().unwrap_err();
            let cause = if hangs_up { "connection lost" } else { "no answer within" };
            expect(verb, &error, ErrorKind::Unavailable, Outcome::Unknown, cause);
            eventually("it happened", || data(&server) == after);
            // Nor is it sent again where the next call goes.
            proxy.cut();
            eventually("it is reached again", || run(client.ping(ms(5000))).unwrap()[0].answer.is_ok());
            assert_eq!(data(&server), after, "{verb}");
        }
    }
}

/// The connection breaks at any byte of what goes out or comes back. An own client each time, since one whose connections
/// keep breaking makes pauses.
#[test]
fn a_connection_that_breaks_at_any_byte_leaves_all_or_nothing() {
    const STEP: usize = 7;
    let server = Server::start();
    for (verb, call) in VERBS {
        let try_with = |requests, replies| {
            let proxy = server.proxy();
            let client = client(proxy.url());
            warm(&server, &client, call);
            proxy.cut_after(requests, replies);
            let result = run(call(client.atomic()));
            let left = proxy.left();
            drop((client, proxy));
            // What was on its way has come to its end then.
            eventually("its connections are closed", || server.clients().is_empty());
            for shadow in server.keys("*shadow*") {
                assert!(server.pttl(&shadow) > 0, "{verb}");
            }
            (result, left, data(&server))
        };
        begin(&server);
        let before = data(&server);
        let (result, left, after) = try_with(usize::MAX, usize::MAX);
        result.unwrap_or_else(|e| panic!("{verb}: {e}"));
        let (requests, replies) = (usize::MAX - left.0, usize::MAX - left.1);
        let mut unknown = 0;
        let cuts = (0..requests).step_by(STEP).map(|k| (k, usize::MAX));
        // A whole request without a whole reply has been carried out.
        for (requests, replies) in cuts.chain((0..replies).step_by(2).map(|k| (usize::MAX, k))) {
            let (result, _, data) = try_with(requests, replies);
            let at = format!("{verb}, cut after {requests}, {replies}");
            match result {
                Ok(()) => assert_eq!(data, after, "{at}"),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{at}: {error}");
                    match error.outcome() {
                        Some(Outcome::NotApplied) => assert_eq!(data, before, "{at}: {error}"),
                        Some(Outcome::Unknown) => {
                            assert!([&before, &after].contains(&&data), "{at}: {error}: {data:?}");
                            unknown += usize::from(data == after);
                        }
                        other => panic!("{at}: {other:?}"),
                    }
                }
            }
        }
        assert!(unknown > 0, "{verb}: it never happened without a reply");
    }
}

/// A transaction whose connection is lost after so many of its steps.
#[test]
fn a_transaction_that_loses_its_connection_knows_at_which_step() {
    let server = Server::start();
    let (began, read, queued) = (1, 2, 3);
    for lost_after in [began, read, queued] {
        begin(&server);
        let proxy = server.proxy();
        let client = quick(proxy.url());
        run(client.ping(ms(5000))).unwrap();
        let result: Result<bool> = run(async {
            let lose = |step| {
                if lost_after == step {
                    proxy.mute();
                }
            };
            let tx = client.atomic().begin(["k"], TransactionOptions::default())?;
            tx.attempt().await?;
            lose(began);
            tx.get("k").await?;
            lose(read);
            tx.queue(&[b"INCR", b"k"])?;
            lose(queued);
            tx.commit().await
        });
        let error = result.unwrap_err();
        let outcome = if lost_after < read { Outcome::NotApplied } else { Outcome::Unknown };
        expect(&lost_after.to_string(), &error, ErrorKind::Unavailable, outcome, "");
        if lost_after < read {
            assert_eq!(server.get("k").as_deref(), Some("10"));
        } else {
            eventually("it happened once", || server.get("k").as_deref() == Some("11"));
        }
    }
}

#[test]
fn a_transaction_whose_connection_was_killed_while_idle_begins_on_a_new_one() {
    let server = Server::start();
    begin(&server);
    let client = client(server.url());
    run(async {
        let atomic = client.atomic();
        for turn in 1..=5 {
            let add = atomic.transaction(["n"], TransactionOptions::default(), |tx| async move {
                tx.get("n").await?;
                tx.queue(&[b"INCR", b"n"])
            });
            add.await.unwrap();
            assert_eq!(server.get("n"), Some(turn.to_string()));
            server.kill_clients();
            eventually("it is reached again", || run_here(client.ping(ms(5000))));
        }
    });
}

#[test]
fn a_connection_that_breaks_while_a_body_runs_was_not_written_to() {
    let server = Server::start();
    begin(&server);
    let client = client(server.url());
    run(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        server.kill_clients();
        eventually("it is reached again", || run_here(client.ping(ms(5000))));
        let error = tx.commit().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert_eq!(server.get("k").as_deref(), Some("10"));
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        assert!(tx.commit().await.unwrap());
    });
}

#[test]
fn who_waits_for_a_silent_server_hears_that_it_is_silent() {
    let server = Server::start();
    begin(&server);
    let client = client(server.url());
    run(client.ping(ms(5000))).unwrap();
    server.freeze();
    run(async {
        let brief = TransactionOptions { wait: Some(ms(100)), ..Default::default() };
        let error = client.atomic().begin(["k"], brief).unwrap().attempt().await.unwrap_err();
        expect("attempt", &error, ErrorKind::Unavailable, Outcome::NotApplied, "no connection within");
    });
}

/// Inside a runtime.
fn run_here(ping: impl Future<Output = Result<Vec<quorlock::ServerStatus>>> + Send) -> bool {
    std::thread::scope(|scope| scope.spawn(|| run(ping).unwrap()[0].answer.is_ok()).join().unwrap())
}

#[test]
fn a_replacement_that_loses_its_connection_leaves_the_old_value_and_a_shadow_that_runs_out() {
    let server = Server::start();
    begin(&server);
    let proxy = server.proxy();
    let client = quick(proxy.url());
    run(async {
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        new.add(vec![b"1".to_vec()]).await.unwrap();
        proxy.mute_at(":shadow:");
        let error = new.add(vec![b"2".to_vec()]).await.unwrap_err();
        expect("add", &error, ErrorKind::Unavailable, Outcome::NotApplied, "no answer within");
        assert_eq!(new.commit().await.unwrap_err().kind(), ErrorKind::Closed, "a part is not swapped in");
        assert_eq!(server.get("k").as_deref(), Some("10"));
        // Its writer dies here.
        std::mem::forget(new);
    });
    let shadows = server.keys("*shadow*");
    assert_eq!(shadows.len(), 1);
    let left = server.pttl(&shadows[0]);
    assert!(left > 0 && left <= 60_000, "{left}");

    // The swap without a reply.
    let proxy = server.proxy();
    let client = quick(proxy.url());
    warm(&server, &client, VERBS[6].1);
    run(async {
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        new.add(vec![b"12".to_vec()]).await.unwrap();
        proxy.mute_at(":nothing");
        let error = new.commit().await.unwrap_err();
        expect("commit", &error, ErrorKind::Unavailable, Outcome::Unknown, "no answer within");
        proxy.cut();
        assert_eq!(new.commit().await.unwrap_err().kind(), ErrorKind::Closed, "it is over");
    });
    eventually("it happened", || server.get("k").as_deref() == Some("12"));
}

#[test]
fn what_is_closed_or_forked_says_so() {
    let server = Server::start();
    begin(&server);
    let client = client(server.url());
    run(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        let new = client.atomic().replace("k", Kind::String, None).unwrap();
        client.close(ms(0)).await.unwrap();
        for error in [
            tx.queue(&[b"INCR", b"k"]).unwrap_err(),
            tx.commit().await.unwrap_err(),
            new.add(vec![]).await.unwrap_err(),
            client.atomic().compare_and_set("k", None, Some(b"1"), None).await.unwrap_err(),
            client.atomic().begin(["k"], TransactionOptions::default()).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
        }
        // What it watched with is not left behind.
        drop(tx);
        eventually("its connections are closed", || server.clients().is_empty());
    });
}
