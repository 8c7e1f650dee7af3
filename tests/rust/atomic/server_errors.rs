//! Atomic updates that the server rejects change nothing, and report that.

use crate::atomic::support::{OPERATIONS, assert_error, block_on, data, reset_data};
use crate::support::async_client;
use quorlock::atomic::{Kind, TransactionOptions};
use quorlock::{ErrorKind, Outcome};
use quorlock_tests::Server;

#[test]
fn flushed_scripts_are_sent_again() {
    let server = Server::start();
    let client = async_client(server.url());
    for (operation, call) in OPERATIONS {
        reset_data(&server);
        server.cmd(&["SCRIPT", "FLUSH"]);
        let before = data(&server);
        block_on(call(client.atomic())).unwrap_or_else(|e| panic!("{operation}: {e}"));
        assert_ne!(data(&server), before, "{operation}");
    }
}

#[test]
fn nothing_changes_on_a_server_that_is_out_of_memory() {
    let server = Server::start();
    let client = async_client(server.url());
    for (operation, call) in OPERATIONS {
        reset_data(&server);
        let before = data(&server);
        server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Unavailable, Outcome::NotApplied, "OOM");
        assert_eq!(data(&server), before, "{operation}");
        server.cmd(&["CONFIG", "SET", "maxmemory", "0"]);
        block_on(call(client.atomic())).unwrap_or_else(|e| panic!("{operation}: {e}"));
    }
    // Operations that free memory still work.
    reset_data(&server);
    server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
    block_on(async {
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
fn nothing_changes_on_a_replica() {
    let server = Server::start();
    let client = async_client(server.url());
    for (operation, call) in OPERATIONS {
        server.cmd(&["REPLICAOF", "NO", "ONE"]);
        reset_data(&server);
        let before = data(&server);
        server.make_read_only();
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Unavailable, Outcome::NotApplied, "READONLY");
        assert_eq!(data(&server), before, "{operation}");
    }
}

#[test]
fn nothing_changes_on_a_server_with_too_few_replicas() {
    let server = Server::start();
    let client = async_client(server.url());
    for (operation, call) in OPERATIONS {
        reset_data(&server);
        let before = data(&server);
        server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Unavailable, Outcome::NotApplied, "NOREPLICAS");
        assert_eq!(data(&server), before, "{operation}");
        server.cmd(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    }
}

#[test]
fn nothing_changes_without_permission_for_the_key() {
    let server = Server::start();
    reset_data(&server);
    server.cmd(&["ACL", "SETUSER", "app", "on", ">pw", "~other*", "+@all"]);
    let client = async_client(server.url().replace("redis://", "redis://app:pw@"));
    let before = data(&server);
    for (operation, call) in OPERATIONS {
        let error = block_on(call(client.atomic())).unwrap_err();
        assert_error(operation, &error, ErrorKind::Refused, Outcome::NotApplied, "");
        assert_eq!(data(&server), before, "{operation}");
    }
}

/// The user lacks one command at a time. An operation must not start what it cannot finish.
#[test]
fn a_missing_command_permission_is_noticed_before_anything_changes() {
    let server = Server::start();
    let commands = "append command decrby del discard eval evalsha exec get incr incrby multi persist pexpire pttl rename set \
                    strlen type unlink unwatch watch";
    let mut refused = 0;
    for command in commands.split_whitespace() {
        for (operation, call) in OPERATIONS {
            for ttl in [false, true] {
                reset_data(&server);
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
                let client = async_client(server.url().replace("redis://", "redis://app:pw@"));
                match block_on(call(client.atomic())) {
                    Ok(()) => assert_ne!(data(&server), before, "{operation} without {command}"),
                    Err(error) => {
                        refused += 1;
                        let without = format!("{operation} without {command}");
                        // The library cannot know what the caller's script did before it failed.
                        let own = (operation, command) == ("fenced update", "incr");
                        let outcome = if own { Outcome::Unknown } else { Outcome::NotApplied };
                        assert_error(&without, &error, ErrorKind::Refused, outcome, "");
                        assert!(own || data(&server) == before, "{without}");
                        assert_eq!(server.pttl("k") > 0, ttl, "{without}");
                    }
                }
                for shadow in server.keys("*shadow*") {
                    // It may just have been deleted.
                    assert_ne!(server.pttl(&shadow), -1, "{operation} without {command} leaves {shadow}");
                }
            }
        }
    }
    assert!(refused > 50, "{refused}");
}

#[test]
fn losing_the_permission_for_multi_before_the_commit_reports_a_partial_write() {
    let server = Server::start();
    reset_data(&server);
    server.cmd(&["ACL", "SETUSER", "app", "on", ">pw", "~*", "&*", "+@all"]);
    let client = async_client(server.url().replace("redis://", "redis://app:pw@"));
    block_on(async {
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        server.cmd(&["ACL", "SETUSER", "app", "-multi"]);
        assert_error("commit", &tx.commit().await.unwrap_err(), ErrorKind::Refused, Outcome::Partly, "multi");
    });
}
