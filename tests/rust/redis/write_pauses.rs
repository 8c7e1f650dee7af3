//! Under `CLIENT PAUSE WRITE`, a server completes handshakes but answers no script.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Cluster, Server, as_lock_user, eventually, ms};
use std::time::Instant;

/// `server` has the locks with the hash tag `{x}`.
fn assert_calls_time_out(url: &str, server: &Server) {
    let client = Client::new(url).unwrap();
    let lease = client.lock("{x}held").wait(ms(10_000)).acquire().unwrap();
    let mut monitor = server.monitor();
    let paused = Instant::now();
    server.cmd(&["CLIENT", "PAUSE", "60000", "WRITE"]);
    let calls: [&dyn Fn() -> quorlock::Error; 2] =
        [&|| client.lock("{x}free").try_acquire().unwrap_err(), &|| lease.release().unwrap_err()];
    for call in calls {
        let (began, error) = (Instant::now(), call());
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(began.elapsed() < ms(1900), "{:?}: {error}", began.elapsed());
    }
    let connections =
        monitor.commands().iter().filter(|seen| seen.args[0].eq_ignore_ascii_case("HELLO")).count() as u64;
    assert!(connections <= 1 + paused.elapsed().as_secs() / 3, "{connections} in {:?}", paused.elapsed());

    server.cmd(&["CLIENT", "UNPAUSE"]);
    for name in ["{x}held", "{x}free"] {
        eventually("the lock is free", || client.lock(name).try_acquire().is_ok_and(|lease| lease.is_some()));
    }
}

#[test]
fn an_atomic_update_waits_out_a_short_pause() {
    let server = Server::start();
    let (client, mut monitor) = (Client::new(server.url()).unwrap(), server.monitor());
    // On a loaded machine, the pause may outlast the timeout.
    eventually("an update succeeds", || {
        server.cmd(&["SET", "stock", "100"]);
        client.ping(ms(10_000)).unwrap();
        monitor.clear();
        server.cmd(&["CLIENT", "PAUSE", "60000", "WRITE"]);
        let result = std::thread::scope(|threads| {
            let update = threads.spawn(|| client.atomic().decrement_if_at_least("stock", 1, 0));
            eventually("it tries another connection", || monitor.commands().iter().any(|seen| seen.args[0] == "HELLO"));
            std::thread::sleep(ms(50));
            server.cmd(&["CLIENT", "UNPAUSE"]);
            update.join().unwrap()
        });
        result.inspect_err(|error| assert!(error.to_string().contains("no answer"), "{error}")).is_ok()
    });
}

mod timing {
    use super::*;

    #[test]
    fn calls_to_a_paused_server_time_out_without_a_stream_of_connections() {
        let server = Server::start();
        server.add_lock_user(&[]);
        assert_calls_time_out(&as_lock_user(&server.url()), &server);
    }

    #[test]
    fn calls_to_a_paused_cluster_node_time_out_without_a_stream_of_connections() {
        let cluster = Cluster::start(2, 0, &[]);
        // One of the nodes would redirect a probe that has a key.
        let node = cluster.owner("{x}");
        if node.address() == cluster.owner("lock:boot:probe").address() {
            cluster.move_slot("lock:boot:probe");
        }
        assert_calls_time_out(&node.url(), node);
    }
}
