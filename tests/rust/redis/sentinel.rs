//! Redis Sentinel: finding the primary, and leaving the old one after a failover.

use crate::support::{client, client_with_long_timeout};
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{Error, ErrorKind, Outcome};
use quorlock_tests::{Sentinels, Server, events, eventually, eventually_after, ms};
use std::time::Instant;

/// Starts a primary, its replica, and three sentinels.
fn watched() -> (Server, Server, Sentinels) {
    let primary = Server::start();
    let replica = primary.replica();
    let sentinels = Sentinels::watch(&primary, 3, &[]);
    (primary, replica, sentinels)
}

/// Asserts that the acquire is refused long before its timeout, and returns the message.
fn refusal_message(url: &str) -> String {
    let began = Instant::now();
    let error = client(url).lock("a").wait(ms(20_000)).acquire().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(began.elapsed() < ms(10_000), "{:?}", began.elapsed());
    assert!(!format!("{error} {error:?}").contains("geheim"), "{error}");
    error.to_string()
}

/// Asserts that the client moves to `new` within 2 s of a failover, and then sends nothing to `old`, which would still
/// accept writes.
fn assert_client_moves(client: &Client, old: &Server, new: &Server) {
    let message = Instant::now();
    eventually("it writes to the new primary", || {
        // A request that is in flight during the move may fail.
        let _ = client.atomic().compare_and_set("moved", None, Some(b"yes"), None);
        new.exists("moved")
    });
    assert!(message.elapsed() < ms(2000 + 1000), "{:?}", message.elapsed());
    let mut monitor = old.monitor();
    for _ in 0..20 {
        client.lock("work").wait(ms(10_000)).acquire().unwrap().release().unwrap();
    }
    let ours = |command: &String| ["EVAL", "EVALSHA", "SET", "DEL"].contains(&&*command.to_uppercase());
    let written: Vec<_> = monitor.commands().iter().filter(|seen| ours(&seen.args[0])).collect();
    assert!(written.is_empty(), "{written:?}");
}

#[test]
fn a_sentinel_that_does_not_know_the_primary_has_no_vote() {
    let server = Server::start();
    let sentinels = [(); 3].map(|()| Sentinels::watch(&server, 1, &[]));
    for blank in &sentinels[1..] {
        blank.0[0].cmd(&["SENTINEL", "REMOVE", "mymaster"]);
    }
    let url = format!("redis+sentinel://{}/mymaster", sentinels.each_ref().map(Sentinels::hosts).join(","));
    assert!(client(&url).lock("a").wait(ms(10_000)).acquire().unwrap().release().unwrap());
    sentinels[2].0[0].kill();
    assert!(client(&url).lock("a").wait(ms(10_000)).acquire().unwrap().release().unwrap());
}

#[test]
fn sentinels_are_learned_from_the_one_in_the_url() {
    let server = Server::start();
    let sentinels = Sentinels::watch(&server, 3, &[]);
    let client = client(format!("redis+sentinel://{}/mymaster", sentinels.0[0].address()));
    let lease = client.lock("a").wait(ms(10_000)).acquire().unwrap();
    sentinels.0[0].kill();
    server.kill_clients();
    assert!(client.lock("b").wait(ms(10_000)).acquire().unwrap().release().unwrap());
    assert!(lease.release().unwrap());
}

#[test]
fn misconfigured_sentinel_urls_are_explained() {
    let server = Server::start();
    let sentinels = Sentinels::watch(&server, 1, &[]);
    let sentinel = sentinels.hosts();
    let message = refusal_message(&format!("redis+sentinel://{sentinel}/other"));
    assert!(message.contains("the sentinels know no primary called \"other\""), "{message}");
    let message = refusal_message(&format!("redis+sentinel://{}/mymaster", server.address()));
    assert!(message.contains("is not a sentinel"), "{message}");
    let message = refusal_message(&format!("redis://{sentinel}"));
    assert!(message.contains("the server is a sentinel: write redis+sentinel://…/NAME"), "{message}");
    let status = Client::new(format!("redis://{sentinel}")).unwrap().ping(ms(5000)).unwrap().remove(0);
    assert_eq!(status.answer.unwrap_err(), "the server is a sentinel: write redis+sentinel://…/NAME");

    let client = client(sentinels.url());
    sentinels.0[0].kill();
    let error = client.lock("a").wait(ms(500)).acquire().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    let message = error.to_string();
    assert!(message.contains(&format!("mymaster ({sentinel})")), "{message}");
    assert!(message.contains(&format!("{sentinel}: connection refused")), "{message}");
    assert_eq!(
        client.stats().servers.iter().map(|server| &*server.address).collect::<Vec<_>>(),
        [format!("mymaster ({sentinel})")]
    );
}

#[test]
fn a_sentinel_without_a_password_gets_one_failed_login_until_it_has_one() {
    let server = Server::start();
    let sentinels = Sentinels::watch(&server, 1, &[]);
    let (sentinel, user) = (&sentinels.0[0], ["ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all"]);
    server.cmd(&user);
    let client = client_with_long_timeout(format!("redis+sentinel://app:secret@{}/mymaster", sentinels.hosts()));
    let reconnect = || {
        server.kill_clients();
        client.lock("a").wait(ms(20_000)).acquire().unwrap().release().unwrap();
    };
    reconnect();
    sentinel.cmd(&["ACL", "LOG", "RESET"]);
    reconnect();
    assert!(sentinel.cmd(&["ACL", "LOG"]).as_array().unwrap().is_empty());
    sentinel.cmd(&user);
    sentinel.cmd(&["ACL", "SETUSER", "default", "off"]);
    reconnect();
}

#[test]
fn sentinels_that_do_not_report_failovers_are_used_with_one_warning() {
    let server = Server::start();
    let sentinels = Sentinels::watch(&server, 1, &[]);
    let port = server.address().port().to_string();
    sentinels.0[0].cmd(&["SENTINEL", "MONITOR", "restricted", "127.0.0.1", &port, "1"]);
    let permissions = ["-sentinel", "+sentinel|get-master-addr-by-name"];
    sentinels.0[0].cmd(&[&["ACL", "SETUSER", "default"][..], &permissions].concat());
    assert!(events("primary", "restricted").is_empty());
    let client = client(format!("redis+sentinel://{}/restricted", sentinels.hosts()));
    for _ in 0..2 {
        client.lock("a").wait(ms(10_000)).acquire().unwrap().release().unwrap();
        server.kill_clients();
    }
    let warnings = events("primary", "restricted");
    assert!(warnings.len() == 1 && warnings[0].message.ends_with("allow SENTINEL MASTER"), "{}", warnings.len());
}

mod every_version {
    use super::*;

    #[test]
    fn servers_and_sentinels_can_have_separate_passwords() {
        let server = Server::with_args(&["--requirepass", "geheim"]);
        server.cmd(&["ACL", "SETUSER", "me", "on", ">geheim1", "~*", "&*", "+@all"]);
        let open = Sentinels::watch(&server, 1, &[]);
        let closed = Sentinels::watch(&server, 1, &["--requirepass", "geheim2"]);
        let takes = |url: &str| {
            let lease = client(url).lock("a").wait(ms(5000)).acquire().unwrap_or_else(|e| panic!("{url}: {e}"));
            assert!(lease.release().unwrap());
        };
        let (open, closed) = (open.hosts(), closed.hosts());
        takes(&format!("redis+sentinel://:geheim@{open}/mymaster"));
        takes(&format!("redis+sentinel://me:geheim1@{open}/mymaster/1"));
        takes(&format!("redis+sentinel://me:geheim1@{open}/mymaster?sentinel_pass=geheim3"));
        takes(&format!("redis+sentinel://me:geheim1@{closed}/mymaster?sentinel_pass=geheim2"));
        takes(&format!("redis://:geheim2@{closed}?master_name=mymaster&username=me&password=geheim1"));
        for url in
            [format!("redis+sentinel://me:geheim1@{closed}/mymaster"), format!("redis+sentinel://{closed}/mymaster")]
        {
            let message = refusal_message(&url);
            assert!(message.contains("sentinel_user") && message.contains(&closed), "{message}");
        }
        let message = refusal_message(&format!("redis+sentinel://:geheim4@{open}/mymaster"));
        assert!(message.contains(&format!("{}: wrong user or password", server.address())), "{message}");
    }
}

mod slow {
    use super::*;

    /// Returns for how many milliseconds each sentinel has named the primary.
    fn named_for(sentinels: &Sentinels) -> Vec<u64> {
        let age = |sentinel: &Server| {
            let details = sentinel.cmd(&["SENTINEL", "MASTER", "mymaster"]);
            let mut fields = details.as_array().unwrap().chunks(2);
            fields.find(|field| field[0] == "role-reported-time").unwrap()[1].as_str().unwrap().parse().unwrap()
        };
        sentinels.0.iter().map(age).collect()
    }

    #[test]
    fn a_new_client_does_not_get_a_lock_that_the_old_primary_has_granted() {
        let (old, new, sentinels) = watched();
        // The replica misses the grant, as it does between its promotion and the clients' move.
        new.cmd(&["CONFIG", "SET", "masterauth", "wrong"]);
        old.cmd(&["CLIENT", "KILL", "TYPE", "replica"]);
        let holder = client(sentinels.url());
        let lease = holder.lock("a").acquire().unwrap();
        assert!(!new.exists("lock:{a}"));
        sentinels.failover();
        let rival = client(sentinels.url());
        eventually("the lock is busy on the new primary", || {
            rival.lock("a").wait(ms(0)).acquire().expect_err("two holders").kind() == ErrorKind::Busy
        });
        assert!(lease.release().unwrap());
    }

    /// The old primary grants locks for as long as any client stays there, so a short TTL must not shorten the wait.
    #[test]
    fn no_client_acquires_on_a_new_primary_within_4_s_of_its_announcement() {
        let (_old, new, sentinels) = watched();
        let running = client(sentinels.url());
        running.lock("a").acquire().unwrap().release().unwrap();
        sentinels.failover();
        eventually("the running client has moved", || {
            let _ = running.atomic().compare_and_set("moved", None, Some(b"yes"), None);
            new.exists("moved")
        });
        std::thread::scope(|scope| {
            for (name, client) in [("running", running), ("new", client(sentinels.url()))] {
                let sentinels = &sentinels;
                scope.spawn(move || {
                    let _lease = client.lock(name).ttl(ms(2000)).wait(ms(20_000)).acquire().unwrap();
                    let ages = named_for(sentinels);
                    assert!(ages.iter().any(|age| *age >= 3990), "the {name} client: {ages:?}");
                });
            }
        });
    }

    /// A client that has not moved yet could acquire the lock as soon as it expires on the old primary.
    #[test]
    fn a_lease_that_expires_on_the_old_primary_while_clients_move_is_lost() {
        let [old, new] = Server::several::<2>();
        let sentinels = Sentinels::watch(&old, 1, &[]);
        // Without SENTINEL MASTER, the 2 s count from when this client notices the move, so they always outlast the short lease.
        let acl = "ACL SETUSER app on >secret +@all -sentinel +sentinel|get-master-addr-by-name";
        sentinels.0[0].cmd(&acl.split(' ').collect::<Vec<_>>());
        let client = client(format!("{}?sentinel_user=app&sentinel_pass=secret", sentinels.url()));
        let long = client.lock("long").acquire().unwrap();
        let short = client.lock("short").ttl(ms(2000)).acquire().unwrap();
        sentinels.0[0].cmd(&["SENTINEL", "REMOVE", "mymaster"]);
        sentinels.0[0].cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &new.address().port().to_string(), "1"]);
        eventually("the short lease is lost", || !short.held());
        eventually("the long lease is restored", || new.exists("lock:{long}"));
        long.extend(None).unwrap();
        assert!(long.release().unwrap());
    }

    #[test]
    fn a_client_that_cannot_reach_the_sentinels_stops_granting_locks_when_the_replica_is_promoted() {
        let old = Server::start();
        let new = old.replica();
        let sentinels = Sentinels::watch(&old, 1, &[]);
        let link = sentinels.0[0].proxy();
        let server = format!("mymaster ({})", link.address());
        assert!(events("server", &server).is_empty());
        let blind = client_with_long_timeout(format!("redis+sentinel://{}/mymaster", link.address()));
        let lease = blind.lock("a").wait(ms(20_000)).acquire().unwrap();
        link.refuse();
        link.cut();
        let is_warning = |message: &str| message.starts_with("cannot reach the sentinels");
        let has_warned = || events("server", &server).iter().any(|event| is_warning(&event.message));
        eventually_after(ms(12_000), "it warns", has_warned);
        lease.extend(None).unwrap();
        sentinels.failover();
        assert!(new.exists("lock:{a}"));
        for error in [lease.extend(None).unwrap_err(), blind.lock("b").wait(ms(0)).acquire().unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        }
    }

    #[test]
    fn one_sentinel_that_was_reset_delays_no_new_client() {
        let (_old, _new, sentinels) = watched();
        sentinels.failover();
        eventually("the grace period is over", || named_for(&sentinels).iter().all(|age| *age > 4000));
        sentinels.0[0].cmd(&["SENTINEL", "RESET", "mymaster"]);
        // The answer that shows the reset to be no failover comes last.
        let last = sentinels.0[2].proxy();
        last.delay(ms(10));
        let hosts = [sentinels.0[0].address(), sentinels.0[1].address(), last.address()].map(|it| it.to_string());
        let client = client_with_long_timeout(format!("redis+sentinel://{}/mymaster", hosts.join(",")));
        client.lock("a").wait(ms(0)).acquire().unwrap().release().unwrap();
    }

    #[test]
    fn an_earlier_failover_delays_no_client() {
        let (_old, _new, sentinels) = watched();
        sentinels.failover();
        eventually("the grace period is over", || named_for(&sentinels).iter().all(|age| *age > 4000));
        let client = client(sentinels.url());
        client.ping(ms(10_000)).unwrap();
        client.lock("a").wait(ms(0)).acquire().unwrap().release().unwrap();

        // As after a restart, the sentinels count from zero again.
        for sentinel in &sentinels.0 {
            sentinel.cmd(&["SENTINEL", "RESET", "mymaster"]);
        }
        eventually("the client has polled them since", || {
            client.lock("a").wait(ms(0)).acquire().unwrap().release().unwrap();
            named_for(&sentinels).iter().all(|age| *age > 2000)
        });
    }

    /// The first sentinel was partitioned while the others chose a new primary.
    #[test]
    fn a_minority_of_sentinels_is_not_followed() {
        let [old, new] = Server::several::<2>();
        let sentinels = [&old, &new, &new].map(|server| Sentinels::watch(server, 1, &[]));
        let hosts = sentinels.each_ref().map(Sentinels::hosts).join(",");
        for _ in 0..10 {
            let client = client(format!("redis+sentinel://{hosts}/mymaster"));
            client.lock("a").wait(ms(5000)).acquire().unwrap().release().unwrap();
        }
        assert!(new.exists("lock:{a}:fence") && !old.exists("lock:{a}:fence"));
        // One sentinel is enough if the others are down or frozen.
        sentinels[0].0[0].kill();
        sentinels[1].0[0].freeze();
        let client = client(format!("redis+sentinel://{hosts}/mymaster"));
        assert!(client.lock("b").wait(ms(5000)).acquire().unwrap().release().unwrap());
        assert!(new.exists("lock:{b}:fence"));
    }

    #[test]
    fn a_stale_sentinel_does_not_win_while_the_others_are_slow() {
        let [old, new] = Server::several::<2>();
        let sentinels = [&old, &new, &new].map(|server| Sentinels::watch(server, 1, &[]));
        let hosts = sentinels.each_ref().map(Sentinels::hosts).join(",");
        let client = client(format!("redis+sentinel://{hosts}/mymaster"));
        sentinels[1..].iter().for_each(|slow| slow.0[0].freeze());
        eventually("the slow ones have timed out", || {
            client
                .lock("a")
                .wait(ms(100))
                .acquire()
                .unwrap_err()
                .to_string()
                .contains("the sentinels report no primary")
        });
        sentinels[1..].iter().for_each(|slow| slow.0[0].thaw());
        let _lease = client.lock("a").wait(ms(20_000)).acquire().unwrap();
        assert!(new.exists("lock:{a}") && old.keys("*").is_empty());
    }

    #[test]
    fn a_connection_to_a_sentinel_that_hangs_is_replaced() {
        let [old, new] = Server::several::<2>();
        let sentinels = Sentinels::watch(&old, 1, &[]);
        let (sentinel, proxy) = (&sentinels.0[0], sentinels.0[0].proxy());
        let client = client(format!("redis+sentinel://{}/mymaster", proxy.address()));
        client.lock("a").wait(ms(10_000)).acquire().unwrap().release().unwrap();
        proxy.swallow();
        sentinel.cmd(&["SENTINEL", "REMOVE", "mymaster"]);
        sentinel.cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &new.address().port().to_string(), "1"]);
        eventually("the client has moved", || !new.keys("lock:client:[0-9a-f]*").is_empty());
    }
}

mod timing {
    use super::*;

    #[test]
    fn after_a_failover_nobody_writes_to_the_old_primary() {
        let (old, new, sentinels) = watched();
        let client = client(sentinels.url());
        let lease = client.lock("held").acquire().unwrap();
        sentinels.failover();
        assert_client_moves(&client, &old, &new);
        lease.confirm().unwrap();
        assert!(lease.release().unwrap());
    }

    #[test]
    fn a_client_leaves_a_replaced_primary_that_thaws() {
        let (old, new, sentinels) = watched();
        let [busy, idle] = [client(sentinels.url()), client(sentinels.url())];
        for client in [&busy, &idle] {
            client.lock("a").wait(ms(2000)).acquire().unwrap().release().unwrap();
        }
        old.freeze();
        sentinels.wait_for_primary(&new);
        old.thaw();
        assert_client_moves(&busy, &old, &new);
        let lease = idle.lock("b").acquire().unwrap();
        assert!(new.exists("lock:{b}") && !old.exists("lock:{b}"));
        assert!(lease.release().unwrap());
    }

    /// A transaction has its own connection, on which the old primary would accept the commit.
    #[test]
    fn a_transaction_does_not_commit_on_the_old_primary() {
        let (old, new, sentinels) = watched();
        let client = client(sentinels.url());
        let increment = |meanwhile: &dyn Fn()| -> Result<(), Error> {
            client.atomic().transaction(["k"], TransactionOptions::default(), |tx| {
                tx.get("k")?;
                meanwhile();
                tx.queue(&[b"INCR", b"k"])
            })
        };
        let failed = increment(&|| {
            sentinels.failover();
            assert_client_moves(&client, &old, &new);
        });
        assert_eq!(failed.unwrap_err().outcome(), Some(Outcome::NotApplied));
        increment(&|| ()).unwrap();
        assert_eq!((new.get("k").as_deref(), old.get("k")), (Some("1"), None));
    }
}
