//! From a URL to a connection: what servers say on the way, and what their owners have switched off.

use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, Error, ErrorKind};
use quorlock_tests::{Server, eventually, ms, patient, run};
use std::io::Write;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

fn client(url: impl AsRef<str>) -> Client {
    Client::with_options(url.as_ref(), patient(ms(2000))).unwrap()
}

/// Why a lock that is free is not given within this time.
fn refusal(url: impl AsRef<str>, wait: Duration) -> Error {
    client(url).lock("a").wait(wait).acquire().err().unwrap()
}

/// That no retry helps is told long before the wait is over.
fn refused_at_once(url: impl AsRef<str>, says: &str) {
    let began = Instant::now();
    let error = refusal(&url, ms(20_000));
    assert!(began.elapsed() < ms(10_000), "{:?}: {error}", began.elapsed());
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains(says), "{error}");
}

/// The address of somebody who says this to each client, and hangs up.
fn turns_away(says: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let _ = client.and_then(|mut client| client.write_all(says.as_bytes()));
        }
    });
    url
}

#[test]
fn a_server_that_is_full_says_so_and_is_waited_for() {
    let server = Server::start();
    // The testbed's own connection is one.
    server.cmd(&["CONFIG", "SET", "maxclients", "1"]);
    let error = refusal(server.url(), ms(1000));
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("max number of clients reached"), "{error}");
    let waiter = client(server.url());
    let wait = std::thread::spawn(move || waiter.lock("a").wait(ms(20_000)).acquire().unwrap().release().unwrap());
    std::thread::sleep(ms(300));
    server.cmd(&["CONFIG", "SET", "maxclients", "100"]);
    assert!(wait.join().unwrap());
}

#[test]
fn what_is_said_at_the_door_is_told() {
    let protected = "-DENIED Redis is running in protected mode because protected mode is enabled and no password is set \
                     for the default user. In this mode connections are only accepted from the loopback interface.\r\n";
    refused_at_once(turns_away(protected), "protected mode");
    let error = refusal(turns_away("HTTP/1.1 400 Bad Request\r\nServer: somebody else\r\n\r\n"), ms(1000));
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("HTTP/1.1 400 Bad Request") && !error.to_string().contains("Server"), "{error}");
}

#[test]
fn a_database_that_is_not_there_is_refused_at_once() {
    let server = Server::start();
    refused_at_once(format!("{}/99", server.url()), "database 99: DB index is out of range");
    let front = server.front_without(&["HELLO"]);
    refused_at_once(format!("{}/99", front.url()), "database 99: DB index is out of range");
    let without = Server::with_args(&["--rename-command", "SELECT", ""]);
    refused_at_once(format!("{}/1", without.url()), "database 1: unknown command");
}

#[test]
fn a_server_with_tls_is_told_from_one_without() {
    let folder = std::env::temp_dir().join(format!("quorlock-entry-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let [key, cert] = ["key", "cert"].map(|name| folder.join(name).to_str().unwrap().to_owned());
    let made = Command::new("openssl")
        .args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", &key, "-out", &cert])
        .args(["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"])
        .args(["-addext", "basicConstraints=critical,CA:FALSE"])
        .output();
    assert!(made.expect("openssl is installed").status.success());
    let reserved = quorlock_tests::Port::reserve();
    let port = reserved.address.port().to_string();
    let tls = ["--tls-port", &port, "--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-ca-cert-file", &cert];
    let server = Server::with_args(&tls);
    let options = ClientOptions { ca_file: Some(cert), ..patient(ms(2000)) };
    let without_certificate = Client::with_options(format!("rediss://localhost:{port}"), options).unwrap();
    std::fs::remove_dir_all(&folder).unwrap();

    refused_at_once(format!("redis://127.0.0.1:{port}"), "write rediss:// instead of redis://");
    refused_at_once(server.url().replace("redis://", "rediss://"), "write redis:// instead of rediss://");
    // TLS 1.3 tells a client that it needs one only after its own handshake.
    let error = without_certificate.lock("a").wait(ms(1000)).acquire().err().unwrap();
    assert!(error.to_string().to_lowercase().contains("certificate"), "{error}");
}

#[test]
fn a_password_where_the_user_belongs_is_noticed() {
    let server = Server::with_args(&["--requirepass", "geheim"]);
    let url = server.url().replace("redis://", "redis://geheim@");
    refused_at_once(&url, "redis://:PASSWORD@host");
    assert!(!refusal(&url, ms(0)).to_string().contains("geheim"));
    refused_at_once(server.url().replace("redis://", "redis://:wrong@"), "wrong user or password");
    refused_at_once(server.url(), "a password is needed");
}

#[test]
fn a_password_that_is_not_needed_does_no_harm() {
    let server = Server::start();
    let url = server.url().replace("redis://", "redis://:pw@");
    assert!(client(&url).lock("a").acquire().unwrap().release().unwrap());
    // Which has a connection of its own.
    run(async {
        let client = quorlock::Client::with_options(&url, patient(ms(2000))).unwrap();
        let tx = client.atomic().begin(["k"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        tx.queue(&[b"INCR", b"k"]).unwrap();
        assert!(tx.commit().await.unwrap());
    });
    assert_eq!(server.get("k").as_deref(), Some("1"));
}

#[test]
fn a_server_that_is_far_away_is_reached() {
    let server = Server::start();
    let proxy = server.proxy();
    proxy.delay(ms(600));
    let client = client(proxy.url());
    eventually("it answers", || client.ping(ms(5000)).unwrap()[0].answer.is_ok());
}

#[test]
fn a_command_that_locks_cannot_do_without_is_named() {
    for (command, says) in [("TIME", "command called from"), ("EVAL", "unknown command")] {
        let mut off = vec!["--rename-command", command, ""];
        if command == "EVAL" {
            off.extend(["--rename-command", "EVALSHA", ""]);
        }
        let server = Server::with_args(&off);
        refused_at_once(server.url(), says);
    }
}

#[test]
fn that_evalsha_is_off_is_found_out_once() {
    let off = ["--rename-command", "EVALSHA", ""];
    let server = Server::with_args(&off);
    let lease = client(server.url()).lock("a").acquire().unwrap();
    server.cmd(&["CONFIG", "RESETSTAT"]);
    lease.extend(None).unwrap();
    assert!(lease.release().unwrap());
    let errors = server.cmd(&["INFO", "errorstats"]);
    assert!(!errors.as_str().unwrap().contains("errorstat"), "{errors}");
}
