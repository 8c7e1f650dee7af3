//! Clients and leases in a forked child.

use crate::support::locks::tokens;
use crate::support::{HANG_LIMIT, WORKER};
use quorlock_tests::{PipedProcess, Server};
use std::collections::HashSet;
use std::time::Instant;

#[test]
fn a_client_created_before_a_fork_works_in_the_child() {
    for servers in [1, 3] {
        let servers: Vec<Server> = (0..servers).map(|_| Server::start()).collect();
        let urls: Vec<String> = servers.iter().map(Server::url).collect();
        let mut worker = PipedProcess::start(WORKER, &[&urls.join(","), "fork", "a", "3", "5"]);
        let begin = Instant::now();
        assert!(worker.read_line().unwrap().starts_with("acquired "));
        for _ in 0..3 {
            let child = worker.read_line().unwrap();
            assert!(child.starts_with("child ") && child.ends_with(" times=5"), "{child}");
        }
        assert!(worker.read_line().unwrap().ends_with(" true"), "the parent still works");
        assert!(begin.elapsed() < HANG_LIMIT);
        assert!(worker.finish());
    }
}

#[test]
fn a_child_neither_releases_nor_renews_its_parents_lock() {
    let server = Server::start();
    let mut monitor = server.monitor();
    let mut worker = PipedProcess::start(WORKER, &[&server.url(), "fork", "a", "2", "1"]);
    assert!(worker.read_line().unwrap().starts_with("acquired "));
    for _ in 0..2 {
        let child = worker.read_line().unwrap();
        assert!(child.contains(" held=false release=closed "), "{child}");
    }
    // The worker prints `true` only if the key still had its token after both children had exited.
    assert!(worker.read_line().unwrap().ends_with(" true"));
    assert!(worker.finish());
    let about = monitor.commands().iter().filter(|seen| seen.args.iter().any(|arg| arg == "lock:{a}"));
    let by_clients = about.filter(|seen| seen.source == quorlock_tests::Source::Client).count();
    assert!(by_clients <= 4, "acquire and release, each at most sent twice (EVALSHA, EVAL): {by_clients}");
}

mod slow {
    use super::*;

    #[test]
    fn forked_children_have_unique_owner_tokens() {
        let server = Server::start();
        let mut monitor = server.monitor();
        let mut worker = PipedProcess::start(WORKER, &[&server.url(), "fork", "a", "50", "40"]);
        while worker.read_line().is_some() {}
        assert!(worker.finish());
        let tokens = tokens(&mut monitor);
        assert_eq!(tokens.len(), 1 + 50 * 40);
        assert!(tokens.values().all(|locks| locks.len() == 1), "one token, one lock");
        let ids: HashSet<_> = tokens.keys().map(|token| token.split_once('.').unwrap().0).collect();
        assert_eq!(ids.len(), 1 + 50, "each process is a client instance of its own");
    }
}
