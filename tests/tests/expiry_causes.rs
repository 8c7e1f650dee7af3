//! A lease that expires names the cause, in its error and in one warning.

use quorlock::ErrorKind;
use quorlock::blocking::{Client, Lease};
use quorlock::log::Level;
use quorlock_tests::{Server, as_lock_user, events, eventually, ms};

fn acquire(servers: &[Server], name: &str) -> Lease {
    events("name", name);
    servers.iter().for_each(|server| server.add_lock_user(&[]));
    let client = Client::new(servers.iter().map(|server| as_lock_user(&server.url())).collect::<Vec<_>>()).unwrap();
    client.lock(name).ttl(ms(2000)).wait(ms(10_000)).acquire().unwrap()
}

/// Waits for the loss, and returns the error's text and the warning's.
fn reports(lease: &Lease, name: &str) -> [String; 2] {
    eventually("the lease expires", || !lease.held());
    let error = lease.ensure_held().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    let warnings = || events("name", name).into_iter().filter(|event| event.level == Level::Warn).collect::<Vec<_>>();
    eventually("the loss is logged", || !warnings().is_empty());
    let [warning] = &warnings()[..] else { panic!("{:?}", warnings()) };
    [error.to_string(), warning.to_string()]
}

fn assert_rejection_is_named(count: usize, code: &str, change: &[&str]) {
    let (servers, name) =
        (Vec::from_iter((0..count).map(|_| Server::start())), format!("rejected {count} {}", change[0]));
    let lease = acquire(&servers, &name);
    servers.iter().for_each(|server| _ = server.cmd(change));
    for text in reports(&lease, &name) {
        assert!(servers.iter().any(|server| text.contains(&format!("{}: {code}", server.address()))), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}

#[test]
fn a_missing_permission_is_named() {
    assert_rejection_is_named(1, "NOPERM", &["ACL", "SETUSER", "locks", "-@scripting"]);
}

#[test]
fn missing_replicas_are_named() {
    assert_rejection_is_named(1, "NOREPLICAS", &["CONFIG", "SET", "min-replicas-to-write", "1"]);
}

#[test]
fn a_quorum_names_the_cause_on_each_server() {
    assert_rejection_is_named(3, "NOPERM", &["ACL", "SETUSER", "locks", "-@scripting"]);
}

#[test]
fn a_silent_server_is_named() {
    let servers = [Server::start()];
    let lease = acquire(&servers, "unanswered");
    servers[0].freeze();
    for text in reports(&lease, "unanswered") {
        assert!(text.contains("no answer"), "{text}");
    }
}

#[test]
fn a_failure_is_forgotten_once_an_extension_succeeds() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let lease = client.lock("a").renew(false).wait(ms(10_000)).acquire().unwrap();
    server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    lease.extend(Some(ms(60_000))).unwrap_err();
    server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    lease.extend(Some(ms(1000))).unwrap();
    eventually("the lease expires", || !lease.held());
    assert_eq!(lease.ensure_held().unwrap_err().to_string(), r#"lease on "a" expired after 1 s (ttl=1s, renew=false)"#);
}
