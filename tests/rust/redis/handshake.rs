//! Connecting to Redis: rejections, database numbers, passwords, and the fallback from RESP3 to RESP2.

use crate::redis::support::{acquire_error, assert_refused_immediately, spawn_waiter, warnings};
use crate::support::certificates::Certificates;
use crate::support::{HANG_LIMIT, client};
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Wait};
use quorlock_tests::{
    Server, eventually, fake_server, leftover_keys, ms, options_for_ttl, queue_length, run, wait_until_held_on_all,
};
use std::io::Write;

use std::time::Instant;

/// Starts a server that sends this to each client and disconnects. Returns its URL.
fn rejecting_server(text: &'static str) -> String {
    fake_server(|mut client| _ = client.write_all(text.as_bytes()))
}

/// Whether the only connection uses this RESP version. Before Redis 7 the server does not report it, and this is always
/// true.
fn uses_resp(server: &Server, protocol: &str) -> bool {
    eventually("there is one connection", || server.clients().len() == 1);
    let line = server.cmd(&["CLIENT", "LIST", "ID", &server.clients()[0]]);
    let mut fields = line.as_str().expect("a line").split([' ', '\n']);
    fields.find_map(|field| field.strip_prefix("resp=")).is_none_or(|version| version == protocol)
}

#[test]
fn a_server_at_maxclients_is_reported_and_retried() {
    let server = Server::start();
    // The test's own connection is the one.
    server.cmd(&["CONFIG", "SET", "maxclients", "1"]);
    let error = acquire_error(server.url(), ms(1000));
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("max number of clients reached"), "{error}");
    let rejected = || server.info_number("stats", "rejected_connections");
    let (before, waiter) = (rejected(), client(server.url()));
    let wait = std::thread::spawn(move || waiter.lock("a").wait(ms(20_000)).acquire().unwrap().release().unwrap());
    eventually("the waiter has been rejected twice", || rejected() >= before + 2);
    server.cmd(&["CONFIG", "SET", "maxclients", "100"]);
    assert!(wait.join().unwrap());
}

#[test]
fn a_rejection_on_connect_is_reported() {
    let protected = "-DENIED Redis is running in protected mode because protected mode is enabled and no password is set \
                     for the default user. In this mode connections are only accepted from the loopback interface.\r\n";
    assert_refused_immediately(rejecting_server(protected), "protected mode");
    let error = acquire_error(rejecting_server("HTTP/1.1 400 Bad Request\r\nServer: somebody else\r\n\r\n"), ms(1000));
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("HTTP/1.1 400 Bad Request") && !error.to_string().contains("Server"), "{error}");
}

#[test]
fn a_missing_database_is_refused_immediately() {
    let server = Server::start();
    assert_refused_immediately(format!("{}/99", server.url()), "database 99: DB index is out of range");
    let front = server.proxy_without(&["HELLO"]);
    assert_refused_immediately(format!("{}/99", front.url()), "database 99: DB index is out of range");
    let without = Server::with_args(&["--rename-command", "SELECT", ""]);
    assert_refused_immediately(format!("{}/1", without.url()), "database 1: unknown command");
}

#[test]
fn the_database_is_selected_on_every_connection() {
    let tcp = Server::start();
    let unix = Server::on_unix_socket(&[]);
    for (server, url) in [(&tcp, format!("{}/5", tcp.url())), (&unix, format!("{}?db=5", unix.url()))] {
        let client = Client::with_options(&url, options_for_ttl(ms(2000))).unwrap();
        let first = client.lock("a").acquire().unwrap();
        assert!(server.kill_clients() >= 1);
        let second = client.lock("b").wait(ms(5000)).acquire().unwrap();
        assert_eq!(server.cmd(&["DBSIZE"]), 0, "{url}");
        let in_five = "redis.call('SELECT', 5) return redis.call('EXISTS', 'lock:{a}', 'lock:{b}')";
        assert_eq!(server.cmd(&["EVAL", in_five, "0"]), 2, "{url}");
        assert!(first.release().unwrap() && second.release().unwrap());
    }
}

#[test]
fn a_scheme_that_does_not_match_the_servers_tls_is_explained() {
    let certificates = Certificates::make("scheme");
    let (server, port) = certificates.server("yes");
    let options = ClientOptions { ca_file: Some(certificates.file("ca.pem")), ..options_for_ttl(ms(2000)) };
    let without_certificate = Client::with_options(format!("rediss://localhost:{port}"), options).unwrap();

    assert_refused_immediately(format!("redis://127.0.0.1:{port}"), "write rediss:// instead of redis://");
    assert_refused_immediately(server.url().replace("redis://", "rediss://"), "write redis:// instead of rediss://");
    // In TLS 1.3, a client learns that it needs a certificate only after its handshake has completed.
    let error = without_certificate.lock("a").wait(ms(1000)).acquire().err().unwrap();
    assert!(error.to_string().to_lowercase().contains("certificate"), "{error}");
}

#[test]
fn a_slow_handshake_succeeds() {
    let server = Server::start();
    let proxy = server.proxy();
    proxy.delay(ms(600));
    let client = client(proxy.url());
    eventually("it answers", || client.ping(ms(5000)).unwrap()[0].answer.is_ok());
}

#[test]
fn locks_work_without_hello_and_client() {
    let server = Server::start();
    let fronts = [
        server.proxy_without(&["HELLO", "CLIENT"]),
        server.proxy_without(&["HELLO"]),
        server.proxy_without(&["CLIENT"]),
    ];
    for front in fronts {
        let client = Client::with_options(front.url(), options_for_ttl(ms(2000))).unwrap();
        let lease = client.lock("a").wait(ms(2000)).acquire().unwrap();
        lease.extend(None).unwrap();
        lease.confirm().unwrap();
        assert!(lease.release().unwrap());
        assert!(client.ping(ms(1000)).unwrap()[0].answer.is_ok());
    }
}

#[test]
fn waiters_poll_without_resp3() {
    let server = Server::start();
    let front = server.proxy_without(&["HELLO"]);
    assert_eq!(warnings(&front.url()), [""; 0]);
    let [holder, waiter] = std::array::from_fn(|_| client(front.url()));
    for _ in 0..2 {
        let held = holder.lock("a").acquire().unwrap();
        let wait = spawn_waiter(&waiter, "a");
        std::thread::sleep(ms(500));
        let released = Instant::now();
        assert!(held.release().unwrap());
        let (lease, at) = wait.join().unwrap();
        assert!(at < released + HANG_LIMIT, "{:?}", at - released);
        assert!(lease.release().unwrap());
    }
    let warnings = warnings(&front.url());
    assert!(warnings.len() == 1 && warnings[0].contains("RESP3"), "{warnings:?}");
    eventually("nothing is left", || leftover_keys(&server).is_empty());
}

#[test]
fn a_failed_handshake_does_not_disable_resp3_permanently() {
    let server = Server::start();
    for failures in [1, 2, 3] {
        let proxy = server.proxy();
        proxy.close_at("HELLO", failures);
        let waiter = client(proxy.url());
        waiter.ping(ms(5000)).unwrap();
        if failures == 3 {
            // This looks like a server without HELLO, but the next connection tries RESP3 again.
            assert!(uses_resp(&server, "2"));
            proxy.cut();
            eventually("it is connected again", || waiter.ping(ms(5000)).unwrap()[0].answer.is_ok());
        }
        assert!(uses_resp(&server, "3"), "{failures} accidents");
        let holder = client(server.url());
        let held = holder.lock("a").acquire().unwrap();
        let wait = spawn_waiter(&waiter, "a");
        eventually("it is queued", || queue_length(&server, "a") == 1);
        let mut monitor = server.monitor();
        assert!(held.release().unwrap());
        let (lease, _) = wait.join().unwrap();
        // The waiter was notified and did not poll: there is only the release and the claim, each perhaps resent with
        // EVAL.
        assert!(monitor.count() <= 4, "{:?}", monitor.commands());
        assert!(lease.release().unwrap());
        assert_eq!(warnings(&proxy.url()), [""; 0]);
        assert_eq!(leftover_keys(&server), [""; 0]);
    }
}

#[test]
fn a_waiter_gets_a_quorum_lock_with_one_server_on_resp2_and_one_down() {
    let test = |goes_down: fn(&Server), recovers: fn(&Server)| {
        let servers = Server::several::<3>();
        let front = servers[1].proxy_without(&["HELLO"]);
        let plain = servers.each_ref().map(Server::url);
        let holder = Client::with_options(&plain[..], options_for_ttl(ms(1000))).unwrap();
        let waiter = [plain[0].clone(), front.url(), plain[2].clone()];
        // In the end one server is down and another has just restarted, which the restart guard would not allow.
        let options = quorlock::ClientOptions { restart_guard: Some(false), ..options_for_ttl(ms(1000)) };
        let waiter = Client::with_options(&waiter[..], options).unwrap();
        let held = holder.lock("a").acquire().unwrap();
        wait_until_held_on_all(&servers, "a");
        let wait = spawn_waiter(&waiter, "a");
        eventually("it is queued on the servers with RESP3", || {
            [0, 2].iter().all(|&with_messages| queue_length(&servers[with_messages], "a") == 1)
        });
        goes_down(&servers[2]);
        let released = Instant::now();
        assert!(held.release().unwrap());
        // Only one server can still notify the waiter, but two can be polled. It detects a frozen server by a poll
        // (within 1 s) and its timeout (0.5 s), and then polls at least every 0.5 s.
        let (_lease, at) = wait.join().unwrap();
        assert!(at < released + HANG_LIMIT, "{:?}", at - released);
        // Without a majority, the error comes at the timeout, or after one TTL if there is none.
        servers[0].kill();
        for limit in [Wait::For(ms(1000)), Wait::Forever] {
            let begin = Instant::now();
            let error = waiter.lock("b").ttl(ms(1000)).wait(limit).acquire().err().unwrap();
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
            assert!(begin.elapsed() < HANG_LIMIT, "{:?}", begin.elapsed());
        }
        recovers(&servers[2]);
        assert!(waiter.lock("b").wait(ms(5000)).acquire().unwrap().release().unwrap());
    };
    std::thread::scope(|scope| {
        scope.spawn(|| test(Server::kill, Server::start_empty));
        scope.spawn(|| test(Server::freeze, Server::thaw));
    });
}

mod every_version {
    use super::*;

    #[test]
    fn a_misplaced_wrong_or_missing_password_is_explained() {
        let server = Server::with_args(&["--requirepass", "geheim"]);
        let url = server.url().replace("redis://", "redis://geheim@");
        assert_refused_immediately(&url, "redis://:PASSWORD@host");
        assert!(!acquire_error(&url, ms(0)).to_string().contains("geheim"));
        assert_refused_immediately(server.url().replace("redis://", "redis://:wrong@"), "wrong user or password");
        assert_refused_immediately(server.url(), "a password is needed");
    }

    #[test]
    fn an_unneeded_password_is_accepted() {
        let server = Server::start();
        let url = server.url().replace("redis://", "redis://:pw@");
        assert!(client(&url).lock("a").acquire().unwrap().release().unwrap());
        // A transaction has its own connection.
        run(async {
            let client = quorlock::Client::with_options(&url, options_for_ttl(ms(2000))).unwrap();
            let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
            tx.attempt().await.unwrap();
            tx.queue(&[b"INCR", b"k"]).unwrap();
            assert!(tx.commit().await.unwrap());
        });
        assert_eq!(server.get("k").as_deref(), Some("1"));
    }
}
