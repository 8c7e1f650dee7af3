//! A fixed `confirm_replicas`: a lock is granted only when that many replicas have it.

use crate::support::HANG_LIMIT;
use futures_util::future::join_all;
use quorlock::blocking::{Client, Lock};
use quorlock::bridge::{PlainLock, block_on};
use quorlock::{
    Begun, ClientOptions, ElectionOptions, Error, ErrorKind, LockOptions, LostReason, Outcome, Rate, RunOnceOptions,
    Wait,
};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::time::{Duration, Instant};

const NOT_REPLICATED: &str = "granted, but only 0 of 1 replicas have it";

/// Starts a primary and a replica, and returns them with a client that needs the replica's confirmation.
fn confirmed(server_timeout: Duration) -> (Server, Server, Client) {
    let primary = Server::start();
    let replica = primary.replica();
    let client = client(&primary.url(), server_timeout);
    (primary, replica, client)
}

fn client(url: &str, server_timeout: Duration) -> Client {
    let options = ClientOptions {
        confirm_replicas: Some(1),
        server_timeout: Some(server_timeout),
        wait: Some(Wait::For(ms(20_000))),
        ..Default::default()
    };
    Client::with_options(url, options).unwrap()
}

/// Asserts that the attempt never succeeds, and that it reports the missing replica. Under load, the primary may time
/// out first, and the next attempt may find the lock that this left behind.
fn assert_not_replicated<T>(what: &str, mut attempt: impl FnMut() -> Result<T, Error>) {
    eventually(what, || {
        let error = attempt().err().unwrap_or_else(|| panic!("{what}: the replica cannot have it"));
        assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Busy), "{what}: {error}");
        let reported = error.servers().first().is_some_and(|server| server.cause == NOT_REPLICATED);
        reported && error.outcome() == Some(Outcome::Unknown)
    });
}

/// The shared connection still leads to the old primary, while the one for the confirmation leads to the new one.
#[test]
fn the_replicas_of_a_new_primary_confirm_nothing_that_the_old_one_grants() {
    let (old, (new, _replica, rival)) = (Server::start(), confirmed(ms(2000)));
    let address = old.proxy();
    let client = client(&address.url(), ms(2000));
    assert!(client.ping(ms(5000)).unwrap()[0].answer.is_ok());
    address.route_to(&new);
    let _held = rival.lock("a").acquire().unwrap();
    let error = client.lock("a").wait(ms(0)).acquire().unwrap_err();
    assert_eq!(error.servers()[0].cause, "granted, but the primary changed");
}

#[test]
fn every_kind_of_lock_waits_for_the_replicas() {
    let (primary, replica, long_timeout) = confirmed(ms(5000));
    let client = client(&primary.url(), ms(500));
    let given = long_timeout.lock("given").acquire().unwrap().export().unwrap();
    let held = long_timeout.lock("held").acquire().unwrap();
    let job = long_timeout.run_once("job", ms(60_000), RunOnceOptions::default()).unwrap();
    let Begun::Ours(begun) = block_on(job.as_ref().begin()).unwrap() else { panic!("it has not run") };
    replica.freeze();
    let book = client.rw_lock("book").unwrap();
    let locks: [(&str, Lock); 5] = [
        ("several", client.lock_all(["x", "y"], LockOptions::default()).unwrap()),
        ("a permit", client.semaphore("pool", 2).unwrap().permit()),
        ("a reader", book.read()),
        ("a writer", book.write()),
        ("a label", client.lock("b").label("me")),
    ];
    for (what, lock) in &locks {
        assert_not_replicated(what, || lock.clone().wait(ms(0)).acquire());
    }
    let once = LockOptions { wait: Some(Wait::For(Duration::ZERO)), ..Default::default() };
    let election = client.election("chief", ElectionOptions { lock: once, ..Default::default() }).unwrap();
    assert_not_replicated("a leader", || election.campaign());
    assert_not_replicated("an extension", || held.extend(None));
    assert_not_replicated("a break", || client.break_lock("broken"));
    assert_eq!(client.adopt(&given).unwrap_err().kind(), ErrorKind::Unavailable);

    let error = client.atomic().compare_and_set("k", None, Some(b"1"), None).unwrap_err();
    assert_eq!((error.outcome(), primary.exists("k")), (Some(Outcome::NotApplied), false));

    // Operations that need no replica still work.
    held.confirm().unwrap();
    let rate = Rate { limit: 1, per: ms(3_600_000), ..Default::default() };
    assert!(long_timeout.rate_limit("calls", rate).unwrap().take(1).unwrap().allowed);
    assert!(held.release().unwrap());

    let finishing = std::thread::spawn(move || {
        block_on(job.as_ref().finish(&begun, Some(b"done"))).map(|()| job.result().unwrap())
    });
    eventually("the primary has the result", || primary.exists("lock:{job}:result"));
    assert!(!finishing.is_finished());
    replica.thaw();
    assert_eq!(finishing.join().unwrap().unwrap(), Some(Some(b"done".to_vec())));
    eventually("nothing else is left", || {
        leftover_keys(&primary) == ["lock:{calls}:rate", "lock:{calls}:rate:label", "lock:{job}:result"]
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_extension_of_a_drop_in_waits_for_the_replicas_and_its_release_does_not() {
    let primary = Server::start();
    let replica = primary.replica();
    let options = ClientOptions { confirm_replicas: Some(1), server_timeout: Some(ms(2000)), ..Default::default() };
    let client = quorlock::Client::with_options(primary.url(), options).unwrap();
    let lock = |name| PlainLock::new(&client, vec![name], Some(Wait::For(Duration::ZERO)), ms(100)).unwrap();
    let (chosen, forever) = (lock("chosen"), lock("forever"));
    let token = || b"mine".to_vec();
    chosen.acquire(Some(token()), Some(ms(60_000))).await.unwrap().keep();
    forever.acquire(Some(token()), None).await.unwrap().keep();
    for key in ["lock:{chosen}", "lock:{forever}"] {
        assert_eq!(replica.get(key).as_deref(), Some("mine"));
    }
    assert_eq!(replica.cmd(&["PTTL", "lock:{forever}"]), -1);
    chosen.extend(token(), ms(90_000)).await.unwrap();

    replica.freeze();
    // Each retry finds the TTL that the last attempt has set.
    let error = chosen.clone().tolerating(ms(3000)).extend(token(), ms(120_000)).await.unwrap_err();
    assert_eq!((error.kind(), &*error.servers()[0].cause), (ErrorKind::Unavailable, NOT_REPLICATED));
    chosen.release_chosen(token(), None).await.unwrap();
}

/// Without `confirm_replicas`, the lease could start at the handoff, before any request.
#[test]
fn a_handoff_waits_for_the_replicas() {
    let (primary, replica, client) = confirmed(ms(1000));
    let held = client.lock("a").acquire().unwrap();
    let waiting = std::thread::spawn({
        let client = client.clone();
        move || client.lock("a").acquire().unwrap().fence()
    });
    eventually("it waits", || quorlock_tests::queue_length(&primary, "a") == 1);
    let owner = primary.get("lock:{a}");
    replica.freeze();
    assert!(held.release().unwrap());
    eventually("the lock is handed off", || primary.exists("lock:{a}") && primary.get("lock:{a}") != owner);
    let mut monitor = primary.monitor();
    eventually("it retries the confirmation", || {
        monitor.commands().iter().filter(|seen| seen.args[0] == "WAIT").count() > 1
    });
    assert!(!waiting.is_finished());
    replica.thaw();
    assert!(waiting.join().unwrap() > held.fence());
}

#[test]
fn a_replica_that_takes_over_has_all_locks() {
    let (primary, replica, client) = confirmed(ms(1000));
    let leases: Vec<_> = (0..50).map(|n| client.lock(format!("a{n}")).acquire().unwrap()).collect();
    primary.kill();
    replica.cmd(&["REPLICAOF", "NO", "ONE"]);
    for lease in &leases {
        assert_eq!(replica.get(&format!("lock:{{{}}}:fence", lease.name())), Some(lease.fence().to_string()));
        assert!(replica.exists(&format!("lock:{{{}}}", lease.name())));
    }
}

#[test]
fn a_primary_that_has_lost_its_replica_grants_no_lock() {
    let (_primary, replica, client) = confirmed(ms(1000));
    replica.cmd(&["REPLICAOF", "NO", "ONE"]);
    assert_not_replicated("a lock", || client.lock("a").wait(ms(0)).acquire());
}

#[test]
fn other_calls_do_not_wait_for_a_replica() {
    let (primary, replica, client) = confirmed(ms(10_000));
    client.lock("a").acquire().unwrap().release().unwrap();
    replica.freeze();
    let acquiring = std::thread::spawn({
        let client = client.clone();
        move || client.lock("a").acquire().map(drop)
    });
    eventually("it waits for the replica", || primary.exists("lock:{a}"));
    let limit = client.rate_limit("calls", Rate { limit: 20, per: ms(3_600_000), ..Default::default() }).unwrap();
    for _ in 0..20 {
        assert!(limit.take(1).unwrap().allowed);
    }
    assert!(!acquiring.is_finished());
    replica.thaw();
    acquiring.join().unwrap().unwrap();
}

#[test]
fn a_lease_survives_a_short_outage_of_the_replica() {
    let (primary, replica, client) = confirmed(ms(500));
    let lease = client.lock("a").ttl(ms(9000)).acquire().unwrap();
    replica.freeze();
    let mut monitor = primary.monitor();
    eventually("the renewal is retried", || {
        monitor.commands().iter().filter(|seen| seen.args[0] == "WAIT").count() > 2
    });
    // The primary has extended the lock, but the holder does not rely on that.
    assert!(lease.remaining() < ms(6000), "{:?}", lease.remaining());
    replica.thaw();
    eventually("it is renewed", || lease.remaining() > ms(6000));
    replica.freeze();
    assert_eq!(lease.wait_lost(Some(ms(20_000))).unwrap(), Some(LostReason::Expired));
    eventually("nothing is left", || leftover_keys(&primary).is_empty());
}

#[test]
fn a_thousand_concurrent_acquires_are_all_replicated() {
    let (primary, replica, _) = confirmed(ms(1000));
    let options = ClientOptions { confirm_replicas: Some(1), ..options_for_ttl(ms(10_000)) };
    let client = quorlock::Client::with_options(primary.url(), options).unwrap();
    quorlock_tests::run(async {
        let locks = (0..1000).map(|n| client.lock(format!("a{n}")));
        let leases = join_all(locks.map(|lock| async move { lock.acquire().await.unwrap() })).await;
        assert_eq!(replica.keys("lock:{a*}").len(), 1000);
        drop(leases);
    });
}

#[test]
fn confirming_needs_the_permission_for_wait() {
    let (primary, replica, _) = confirmed(ms(1000));
    primary.add_lock_user(&["-wait"]);
    let url = primary.url().replace("//", "//locks:secret@");
    let error = client(&url, ms(1000)).lock("a").acquire().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Refused);
    assert!(error.to_string().contains("replication was not confirmed: NOPERM"), "{error}");
    eventually("nothing is left", || leftover_keys(&primary).is_empty());
    primary.cmd(&["ACL", "SETUSER", "locks", "+wait"]);
    assert!(client(&url, ms(1000)).lock("a").acquire().unwrap().release().unwrap());
    drop(replica);
}

#[test]
fn confirm_replicas_is_rejected_on_a_quorum() {
    let options = ClientOptions { confirm_replicas: Some(1), ..Default::default() };
    let error = Client::with_options(["redis://a", "redis://b", "redis://c"], options).err().unwrap();
    assert_eq!(error.to_string(), "confirm_replicas = 1: cannot be used with a quorum, whose servers have no replicas");
}

#[test]
fn a_replica_that_is_70_ms_away_confirms_a_lock() {
    let (primary, replica) = (Server::start(), Server::start());
    primary.cmd(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    let far = primary.proxy();
    far.delay(ms(35));
    replica.cmd(&["REPLICAOF", "127.0.0.1", &far.address().port().to_string()]);
    eventually("the replica acknowledges writes", || {
        primary.cmd(&["SET", "copied", ""]);
        primary.cmd(&["WAIT", "1", "200"]) == 1 && replica.exists("copied")
    });
    let client = |server_timeout| {
        let options = ClientOptions { confirm_replicas: Some(1), server_timeout, ..Default::default() };
        Client::with_options(primary.url(), options).unwrap()
    };
    let lease = client(None).lock("a").wait(ms(10_000)).acquire().unwrap();
    assert!(replica.exists("lock:{a}") && lease.held());

    // A client that is paused past its timeout still accepts a confirmation, so the replica must not send one.
    replica.freeze();
    let impatient = client(Some(ms(50)));
    assert_not_replicated("a lock", || impatient.lock("b").wait(ms(0)).acquire());

    let error = client(None).lock("c").try_acquire().unwrap_err();
    assert!(error.to_string().contains("raise server_timeout"), "{error}");
}

mod every_version {
    use super::*;

    /// On some servers, WAIT counts a replica that has nothing, unless its connection has written before.
    #[test]
    fn a_lock_that_no_replica_has_is_not_granted() {
        let (primary, replica, client) = confirmed(ms(1000));
        let lease = client.lock("a").acquire().unwrap();
        assert!(replica.exists("lock:{a}"));
        assert!(lease.release().unwrap());
        replica.freeze();
        for _ in 0..3 {
            let began = Instant::now();
            assert_not_replicated("a lock", || client.lock("a").wait(ms(0)).acquire());
            assert!(began.elapsed() < HANG_LIMIT, "{:?}", began.elapsed());
            eventually("nothing is left", || leftover_keys(&primary).is_empty());
        }
        replica.thaw();
        assert!(client.lock("a").acquire().unwrap().release().unwrap());
    }
}
