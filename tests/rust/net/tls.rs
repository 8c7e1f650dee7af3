//! TLS: private CAs, client certificates, and the errors for certificates that are rejected.

use crate::support::certificates::{Certificates, EC, LEAF, RSA};
use crate::support::{HANG_LIMIT, options_with_timeout};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Cluster, Sentinels, eventually};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// A TLS handshake can take longer than the default timeout.
fn options() -> ClientOptions {
    options_with_timeout(HANG_LIMIT)
}

fn try_with(url: &str, options: ClientOptions) -> quorlock::Result<bool> {
    let client = Client::with_options(url, options)?;
    let lease = client.lock("a").ttl(Duration::from_secs(20)).try_acquire()?.expect("nobody else holds it");
    lease.release()
}

/// Asserts that the acquire is refused long before its timeout, and returns the message.
fn refusal_message(url: &str, options: ClientOptions) -> String {
    let client = Client::with_options(url, options).unwrap();
    let began = Instant::now();
    let error =
        client.lock("a").wait(Duration::from_secs(60)).acquire().err().unwrap_or_else(|| panic!("{url} was trusted"));
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    error.to_string()
}

#[test]
fn a_private_ca_is_trusted_only_with_ca_file() {
    let certificates = Certificates::make("ca");
    let (server, port) = certificates.server("no");
    let url = format!("rediss://localhost:{port}/3");
    let ca = || Some(certificates.file("ca.pem"));
    assert!(try_with(&url, ClientOptions { ca_file: ca(), ..options() }).unwrap());
    assert_eq!(server.keys("*"), Vec::<String>::new(), "the lock was in database 3");

    // An unknown CA or a wrong host name is refused. There is no fallback to plain text.
    let message = refusal_message(&url, options());
    assert!(message.contains("\"CN=test authority\"") && message.contains("ca_file"), "{message}");
    let message = refusal_message(&format!("rediss://127.0.0.1:{port}"), ClientOptions { ca_file: ca(), ..options() });
    assert!(message.contains("the certificate of 127.0.0.1 is for localhost"), "{message}");
}

/// Sentinels report the primary by its IP address, which few certificates contain.
#[test]
fn sentinels_and_their_primary_work_over_tls() {
    let certificates = Certificates::make("sentinel");
    let (server, port) = certificates.server("no");
    let watch = |args: &[&str]| Sentinels::watch(&server, 1, args);
    let (sentinels, sentinel_port) = certificates.start("server", &["--tls-auth-clients", "no"], watch);
    let sentinel = &sentinels.0[0];
    sentinel.cmd(&["SENTINEL", "REMOVE", "mymaster"]);
    sentinel.cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &port.to_string(), "1"]);
    let url = format!("rediss+sentinel://localhost:{sentinel_port}/mymaster");
    let with = |file: &str| ClientOptions { ca_file: Some(certificates.file(file)), ..options() };
    assert!(try_with(&url, with("server.pem")).unwrap());
    assert!(try_with(&url, with("ca.pem")).unwrap(), "the certificate is for the name in the URL");

    for (who, name, is_accepted) in [("number", "IP:127.0.0.1", true), ("stranger", "DNS:elsewhere.test", false)] {
        let alternative = format!("subjectAltName={name}");
        certificates.signed(who, &EC, &["-subj", "/CN=primary", "-addext", &alternative, "-addext", LEAF]);
        let (_primary, port) = certificates.server_of(who, &["--tls-auth-clients", "no"]);
        sentinel.cmd(&["SENTINEL", "REMOVE", "mymaster"]);
        sentinel.cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &port.to_string(), "1"]);
        if is_accepted {
            assert!(try_with(&url, with("ca.pem")).unwrap());
        } else {
            let message = refusal_message(&url, with("ca.pem"));
            assert!(message.contains("is for elsewhere.test"), "{message}");
        }
    }
}

#[test]
fn a_node_announced_by_ip_address_is_verified_against_any_host_of_the_url() {
    let certificates = Certificates::make("cluster");
    let start = |args: &[&str]| Cluster::start(1, 0, args);
    let (cluster, port) = certificates.start("server", &["--tls-auth-clients", "no"], start);
    cluster.cmd(&["CONFIG", "SET", "cluster-announce-ip", "127.0.0.1"]);
    cluster.cmd(&["CONFIG", "SET", "cluster-announce-port", &port.to_string()]);
    let down = quorlock_tests::Port::reserve().address;
    let options = ClientOptions { ca_file: Some(certificates.file("ca.pem")), ..options() };
    let client = Client::with_options(format!("rediss://{down},localhost:{port}"), options).unwrap();
    let mut monitor = cluster.0[0].monitor();
    eventually("it has connected to the announced address too", || {
        assert!(client.lock("a").wait(Duration::from_secs(10)).acquire().unwrap().release().unwrap());
        monitor.commands().iter().filter(|seen| seen.args[0] == "SET" && seen.args[1].contains(":client:")).count() > 1
    });
}

#[test]
fn a_client_certificate_is_sent_from_a_file_or_a_string() {
    let certificates = Certificates::make("client");
    let (_server, port) = certificates.server("yes");
    let url = format!("rediss://localhost:{port}");
    let base = || ClientOptions { ca_file: Some(certificates.file("ca.pem")), ..options() };
    let with = |cert: String, key: Option<String>| ClientOptions { client_cert: Some(cert), client_key: key, ..base() };
    let (cert, key) = (certificates.text("client.pem"), certificates.text("client.key"));
    let both = format!("{key}\n{cert}");
    assert!(try_with(&url, with(certificates.file("client.pem"), Some(certificates.file("client.key")))).unwrap());
    // The options also accept PEM strings, in the forms that hosting dashboards provide.
    assert!(try_with(&url, with(format!(" {cert}\n"), Some(key.replace('\n', "\\n")))).unwrap());
    assert!(try_with(&url, with(both.replace('\n', "\r\n"), Some(both.replace('\n', " ")))).unwrap());
    assert!(try_with(&url, with(both, None)).unwrap());
    assert!(refusal_message(&url, base()).contains("set client_cert and client_key"));
    certificates.own("stranger", &EC, &["-subj", "/CN=worker"]);
    let stranger = with(certificates.file("stranger.pem"), Some(certificates.file("stranger.key")));
    assert!(refusal_message(&url, stranger).contains("rejected the certificate in client_cert"));

    let error = Client::with_options(&*url, with(cert, Some(certificates.text("server.key")))).err().unwrap();
    assert_eq!(
        error.message(),
        "client_cert = (not shown): does not match client_key, or does not list the client's certificate first"
    );
}

#[test]
fn one_file_may_contain_the_client_certificate_and_its_key() {
    let certificates = Certificates::make("both");
    let (_server, port) = certificates.server("yes");
    let url = format!("rediss://localhost:{port}");
    let ca_file = Some(certificates.file("ca.pem"));
    let with =
        |file| ClientOptions { ca_file: ca_file.clone(), client_cert: Some(certificates.file(file)), ..options() };
    for parts in [["client.pem", "client.key"], ["client.key", "client.pem"]] {
        std::fs::write(certificates.file("both.pem"), parts.map(|part| certificates.text(part)).concat()).unwrap();
        assert!(try_with(&url, with("both.pem")).unwrap());
    }
    let error = Client::with_options(&*url, with("client.pem")).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.message().contains("no PEM private key") && error.message().contains("set client_key"), "{error}");
}

#[test]
fn a_client_certificate_may_be_x509_v1() {
    let certificates = Certificates::make("v1-client");
    let (_server, port) = certificates.server("yes");
    let url = format!("rediss://localhost:{port}");
    let with = |cert: &str, key: &str| {
        let [ca_file, client_cert, client_key] = ["ca.pem", cert, key].map(|name| Some(certificates.file(name)));
        ClientOptions { ca_file, client_cert, client_key, ..options() }
    };
    for (who, key) in [("rsa", &RSA[..]), ("curve", &EC)] {
        certificates.requested(who, "ca", key, "/CN=worker", "2");
        assert!(try_with(&url, with(&format!("{who}.pem"), &format!("{who}.key"))).unwrap(), "{who}");
    }

    let corrupt = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    std::fs::write(certificates.file("corrupt.pem"), corrupt).unwrap();
    certificates.own("weak", &["-newkey", "rsa:1024", "-nodes"], &["-subj", "/CN=worker"]);
    for (cert, key, cause) in [
        ("curve.pem", "client.key", "does not match client_key"),
        ("corrupt.pem", "client.key", "client_cert = "),
        ("weak.pem", "weak.key", "unsupported kind: use RSA with 2048"),
    ] {
        let error = Client::with_options(&*url, with(cert, key)).err().unwrap();
        assert!(error.kind() == ErrorKind::Invalid && error.message().contains(cause), "{cert}: {error}");
    }
}

/// Java's keytool writes such keys, and ring rejects them.
#[test]
fn an_ec_key_without_its_public_part_is_refused_with_a_repair_that_works() {
    let certificates = Certificates::make("keytool");
    let convert = |from: &str, to: &str, options: &[&str]| {
        let files = ["-in", &certificates.file(from), "-out", &certificates.file(to)];
        assert!(Command::new("openssl").arg("ec").args(files).args(options).output().unwrap().status.success());
    };
    let with = |key: &str| {
        let [client_cert, client_key] = ["client.pem", key].map(|name| Some(certificates.file(name)));
        Client::with_options("rediss://localhost", ClientOptions { client_cert, client_key, ..options() })
    };
    convert("client.key", "bare.key", &["-no_public"]);
    let error = with("bare.key").err().unwrap();
    assert!(error.message().contains("keytool") && error.message().contains("openssl ec -in KEY -out NEW"), "{error}");
    convert("bare.key", "repaired.key", &[]);
    with("repaired.key").unwrap();
}

#[test]
fn an_x509_v1_server_certificate_needs_its_intermediate_ca_in_ca_file() {
    let certificates = Certificates::make("v1-chain");
    certificates.signed("middle", &EC, &["-subj", "/CN=middle"]);
    certificates.requested("chained", "middle", &EC, "/CN=localhost", "2");
    for (file, parts) in [("chained.pem", ["chained.pem", "middle.pem"]), ("all.pem", ["ca.pem", "middle.pem"])] {
        std::fs::write(certificates.file(file), parts.map(|part| certificates.text(part)).concat()).unwrap();
    }
    let (_server, port) = certificates.server_of("chained", &["--tls-auth-clients", "no"]);
    let url = format!("rediss://localhost:{port}");
    let with = |file| ClientOptions { ca_file: Some(certificates.file(file)), ..options() };
    let message = refusal_message(&url, with("ca.pem"));
    assert!(message.contains("X.509 v1") && message.contains("intermediate CA"), "{message}");
    assert!(try_with(&url, with("all.pem")).unwrap());
}

#[test]
fn verification_is_off_only_on_request_and_warns_once() {
    let certificates = Certificates::make("unverified");
    let (server, port) = certificates.server("no");
    let url = format!("rediss://127.0.0.1:{port}");
    let warnings = || {
        let events = quorlock_tests::events("server", &format!("127.0.0.1:{port}"));
        events.iter().filter(|event| event.message.contains("verification is off")).count()
    };
    assert_eq!(warnings(), 0);
    let verifying = |tls_verify| ClientOptions { tls_verify, ..options() };
    refusal_message(&url, verifying(None));
    refusal_message(&format!("{url}?ssl_cert_reqs=none"), verifying(Some(true)));
    assert_eq!(warnings(), 0);

    let client = Client::with_options(&*url, verifying(Some(false))).unwrap();
    for _ in 0..2 {
        assert!(client.lock("a").wait(Duration::from_secs(20)).acquire().unwrap().release().unwrap());
        server.kill_clients();
    }
    assert_eq!(warnings(), 1);
    for query in ["ssl_cert_reqs=none", "ssl_check_hostname=False&ssl_cert_reqs=CERT_NONE"] {
        assert!(try_with(&format!("{url}?{query}"), options()).unwrap());
    }
    assert_eq!(warnings(), 3);

    // In a quorum, the parameter applies only to its own URL.
    let (_other, other_port) = certificates.server("no");
    let urls = [format!("{url}?ssl_cert_reqs=none"), format!("rediss://127.0.0.1:{other_port}")];
    let client = Client::with_options(urls, options()).unwrap();
    eventually("only the first server is trusted", || {
        let statuses = client.ping(Duration::from_secs(5)).unwrap();
        statuses[0].answer.is_ok() && statuses[1].answer.as_ref().is_err_and(|cause| cause.contains("certificate"))
    });
}

#[test]
fn changed_certificate_files_are_used_for_the_next_connection() {
    let (old, new) = (Certificates::make("old"), Certificates::make("new"));
    let (server, port) = old.server("yes");
    let options = ClientOptions {
        ca_file: Some(old.file("ca.pem")),
        client_cert: Some(old.file("client.pem")),
        client_key: Some(old.file("client.key")),
        ..options()
    };
    let client = Client::with_options(format!("rediss://localhost:{port}"), options).unwrap();
    let lease = client.lock("a").ttl(Duration::from_secs(60)).wait(Duration::from_secs(20)).acquire().unwrap();
    let reconnects = |when: &str| {
        assert!(server.kill_clients() > 0);
        eventually(when, || lease.extend(None).is_ok());
    };
    let replace = |name: &str| std::fs::copy(new.file(name), old.file(name)).unwrap();
    std::fs::remove_file(old.file("client.key")).unwrap();
    reconnects("a file is missing");
    replace("client.key");
    reconnects("the key does not match the certificate yet");

    replace("client.pem");
    replace("ca.pem");
    // The server reads its own files again when a TLS setting changes.
    replace("server.key");
    replace("server.pem");
    server.cmd(&["CONFIG", "SET", "tls-ca-cert-file", &new.file("ca.pem")]);
    reconnects("both sides have a new CA");
    assert!(lease.release().unwrap());
}

/// These are the kinds of certificates that people commonly create for Redis.
#[test]
fn certificates_that_redis_cli_accepts_are_accepted() {
    let certificates = Certificates::make("own");
    let localhost = ["-subj", "/CN=localhost"];
    let alternative = ["-addext", "subjectAltName=DNS:localhost"];
    certificates.own("one", &RSA, &[localhost, alternative].concat());
    certificates.own("leaf", &EC, &[&localhost[..], &alternative, &["-addext", LEAF]].concat());
    certificates.own("nameless", &EC, &["-subj", "/O=shop"]);
    certificates.signed("authority", &EC, &localhost);
    certificates.requested("script", "ca", &RSA, "/O=Redis Test/CN=localhost", "2");
    certificates.requested("curve", "ca", &EC, "/O=Redis Test/CN=localhost", "2");
    // This certificate has the CA's name but not its key, and must not be trusted.
    certificates.own("forger", &RSA, &["-subj", "/CN=test authority"]);
    for (server, ca, args) in [
        ("one", "one", &[][..]),
        ("leaf", "leaf", &[]),
        ("nameless", "nameless", &[]),
        ("authority", "ca", &[]),
        ("script", "ca", &[]),
        ("script", "ca", &["--tls-protocols", "TLSv1.2"]),
        ("curve", "ca", &["--tls-protocols", "TLSv1.2"]),
        ("curve", "curve", &[]),
    ] {
        let (_server, port) = certificates.server_of(server, &[&["--tls-auth-clients", "no"], args].concat());
        let url = format!("rediss://localhost:{port}");
        let with = |file: &str| ClientOptions { ca_file: Some(certificates.file(file)), ..options() };
        assert!(try_with(&url, with(&format!("{ca}.pem"))).unwrap_or_else(|e| panic!("{server}: {e}")));
        for options in [options(), with("forger.pem"), with("client.pem")] {
            let message = refusal_message(&url, options);
            assert!(message.contains("ca_file"), "{server}: {message}");
        }
    }
}

#[test]
fn a_rejected_certificate_is_explained() {
    let certificates = Certificates::make("why");
    certificates.requested("old", "ca", &EC, "/CN=localhost", "-1");
    certificates.requested("elsewhere", "ca", &EC, "/CN=Generic-cert", "2");
    for (server, ca, message) in [
        ("old", "ca", "has expired: it was valid until 20"),
        ("old", "old", "has expired: it was valid until 20"),
        ("elsewhere", "ca", "the certificate of localhost is for Generic-cert: use a name from its subjectAltName"),
        ("client", "ca", "is for worker"),
    ] {
        let (_server, port) = certificates.server_of(server, &["--tls-auth-clients", "no"]);
        let ca_file = Some(certificates.file(&format!("{ca}.pem")));
        let all = refusal_message(&format!("rediss://localhost:{port}"), ClientOptions { ca_file, ..options() });
        assert!(all.contains(message), "{all}");
    }
}

#[test]
fn an_unusable_ca_file_is_invalid() {
    let certificates = Certificates::make("invalid");
    let missing = certificates.file("missing.pem");
    let not_pem = certificates.file("not.pem");
    std::fs::write(Path::new(&not_pem), "not a certificate").unwrap();
    for file in [missing, not_pem, certificates.file("ca.key")] {
        let options = ClientOptions { ca_file: Some(file.clone()), ..options() };
        let error = Client::with_options("rediss://localhost:1", options).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.message().contains("ca_file") && error.message().contains(&file), "{error}");
    }
}

#[test]
fn the_handshake_does_not_run_on_the_callers_small_stack() {
    quorlock_tests::in_subprocess(|_| {
        let certificates = Certificates::make("stack");
        let (_server, port) = certificates.server("no");
        let options = ClientOptions { ca_file: Some(certificates.file("ca.pem")), ..options() };
        let url = format!("rediss://localhost:{port}");
        assert!(try_with(&url, options.clone()).unwrap());
        let client = Client::with_options(url, options).unwrap();
        let small = std::thread::Builder::new().stack_size(48 * 1024);
        assert!(small.spawn(move || client.lock("a").acquire()?.release()).unwrap().join().unwrap().unwrap());
    });
}
