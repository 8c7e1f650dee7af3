//! TLS: which generated certificate chains are accepted under a CA with name constraints, and which cause a rejection names.

use crate::support::certificates::{Certificates, LEAF};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Sentinels, Server};
use std::cell::Cell;
use std::time::Duration;

/// Certificates share this key, so that the server can present any of them.
const KEY: [&str; 4] = ["-new", "-key", "server.key", "-nodes"];
const HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// Name constraints, and whether they permit each of [`HOSTS`]. A subtree restricts only hosts of its own kind.
const CONSTRAINTS: [(&str, [bool; 2]); 11] = [
    ("permitted;DNS:other.test,permitted;IP:192.0.2.0/255.255.255.0", [false, false]),
    ("permitted;DNS:localhost,permitted;IP:127.0.0.0/255.0.0.0", [true, true]),
    ("permitted;DNS:other.test,permitted;DNS:LocalHost", [true, true]),
    ("permitted;DNS:host", [false, true]),
    ("permitted;DNS:.localhost", [false, true]),
    ("permitted;IP:127.0.0.2/255.255.255.254", [true, false]),
    ("permitted;IP:::/::", [true, false]),
    ("permitted;email:other.test", [true, true]),
    ("excluded;DNS:LOCALHOST,excluded;IP:10.0.0.0/255.0.0.0", [false, true]),
    ("excluded;DNS:other.test,excluded;IP:0.0.0.0/0.0.0.0", [true, false]),
    ("permitted;DNS:localhost,excluded;DNS:localhost", [false, true]),
];

#[derive(Clone, Copy)]
enum Accepted {
    Always,
    IfPermitted,
    Never,
}
use Accepted::{Always, IfPermitted, Never};

/// The certificates that the server sends, those in `ca_file`, and the outcome. `issue_cas` and `issue_servers` describe the names.
const CHAINS: [(&str, &str, Accepted); 20] = [
    // webpki alone judges a subjectAltName, so these two check the table of constraints.
    ("san-by-root", "root", IfPermitted),
    ("san-by-team team", "ca", IfPermitted),
    ("cn-by-root", "root", IfPermitted),
    ("cn-by-root", "ca root", IfPermitted),
    ("cn-by-team team", "ca", IfPermitted),
    ("cn-by-team", "team", IfPermitted),
    ("cn-by-under-root under-root", "root", IfPermitted),
    ("cn-by-under-team under-team team", "ca", IfPermitted),
    ("cn-by-team forged-team team", "ca", IfPermitted),
    // A CA presents its own certificate.
    ("root", "root", IfPermitted),
    ("team", "ca team", IfPermitted),
    ("named-team", "ca", IfPermitted),
    // Constraints that the chain does not depend on.
    ("cn-by-ca", "root ca", Always),
    ("cn-by-ca team root", "ca", Always),
    ("cn-by-team team free-team", "ca", Always),
    ("cn-by-team team", "ca free-team", Always),
    ("ca-by-ca", "root ca", Always),
    ("cn-by-root root", "root cn-by-root", Always),
    ("v1-by-root", "root", Never),
    ("ca-by-root", "root", Never),
];

struct Fixture {
    server: Server,
    port: u16,
    certificates: Certificates,
    chains: Cell<usize>,
}

impl Fixture {
    fn start(name: &str) -> Fixture {
        let certificates = Certificates::make(name);
        let (server, port) = certificates.server("no");
        Fixture { server, port, certificates, chains: Cell::new(0) }
    }

    /// The certificate is marked as a CA unless `extensions` has [`LEAF`].
    fn issue(&self, who: &str, common_name: &str, issuer: Option<&str>, extensions: &[&str]) {
        let mut args = vec!["-subj".to_owned(), format!("/CN={common_name}")];
        args.extend(
            issuer.iter().flat_map(|ca| ["-CA".into(), format!("{ca}.pem"), "-CAkey".into(), format!("{ca}.key")]),
        );
        args.extend(extensions.iter().flat_map(|extension| ["-addext".to_owned(), (*extension).to_owned()]));
        self.certificates.own(who, &KEY, &args.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// `root` and the intermediate `team` have the constraints, and each has an unconstrained CA under it.
    fn issue_cas(&self, constraints: &str) {
        self.issue("root", "root", None, &[constraints]);
        self.issue("team", "team", Some("ca"), &[constraints]);
        self.issue("under-root", "under-root", Some("root"), &[]);
        self.issue("under-team", "under-team", Some("team"), &[]);
    }

    /// Issues certificates for `host`: with only a CN, with a subjectAltName, as X.509 v1, and marked as a CA.
    fn issue_servers(&self, host: &str) {
        for issuer in ["ca", "root", "team", "under-root", "under-team"] {
            self.issue(&format!("cn-by-{issuer}"), host, Some(issuer), &[LEAF]);
        }
        let alternative = format!("subjectAltName={}:{host}", if host == "localhost" { "DNS" } else { "IP" });
        for issuer in ["root", "team"] {
            self.issue(&format!("san-by-{issuer}"), "server", Some(issuer), &[LEAF, &alternative]);
        }
        for issuer in ["ca", "root"] {
            self.issue(&format!("ca-by-{issuer}"), host, Some(issuer), &[]);
        }
        self.certificates.requested("v1-by-root", "root", &KEY, &format!("/CN={host}"), "2");
    }

    fn pem(&self, names: &str) -> String {
        names.split(' ').map(|name| self.certificates.text(&format!("{name}.pem"))).collect()
    }

    fn present(&self, chain: &str) {
        // Redis reloads only if the file's name changes.
        let file = self.certificates.file(&format!("chain-{}", self.chains.replace(self.chains.get() + 1)));
        std::fs::write(&file, self.pem(chain)).unwrap();
        self.server.cmd(&["CONFIG", "SET", "tls-cert-file", &file]);
    }

    /// Takes a lock, or returns the message of the refusal.
    fn connect(&self, url: &str, trusted: &str) -> Result<(), String> {
        let (ca_file, server_timeout) = (Some(self.pem(trusted)), Some(Duration::from_secs(10)));
        let client =
            Client::with_options(url, ClientOptions { ca_file, server_timeout, ..Default::default() }).unwrap();
        let lease = client.lock("a").wait(Duration::from_secs(60)).acquire().map_err(|error| {
            assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
            error.to_string()
        })?;
        assert!(lease.release().unwrap());
        Ok(())
    }

    fn try_chain(&self, host: &str, chain: &str, trusted: &str) -> Result<(), String> {
        self.present(chain);
        self.connect(&format!("rediss://{host}:{}", self.port), trusted)
    }
}

#[test]
fn a_ca_vouches_only_for_hosts_within_its_name_constraints() {
    let fixture = Fixture::start("constraints");
    // Both have the name and key of `team` without its constraints, but the CA has signed only the first.
    fixture.issue("free-team", "team", Some("ca"), &[]);
    fixture.issue("forger", "test authority", None, &[]);
    fixture.issue("forged-team", "team", Some("forger"), &[]);
    // A CA keeps its name and key when its constraints change, so what it has signed stays valid.
    fixture.issue_cas(&format!("nameConstraints=critical,{}", CONSTRAINTS[0].0));
    let mut wrong = Vec::new();
    for (index, host) in HOSTS.into_iter().enumerate() {
        fixture.issue_servers(host);
        for (subtrees, permits) in CONSTRAINTS {
            let constraints = format!("nameConstraints=critical,{subtrees}");
            fixture.issue_cas(&constraints);
            fixture.issue("named-team", host, Some("ca"), &[&constraints]);
            for (chain, trusted, accepted) in CHAINS {
                let expected = matches!((accepted, permits[index]), (Always, _) | (IfPermitted, true));
                match fixture.try_chain(host, chain, trusted) {
                    Ok(()) if expected => {}
                    Err(message) if !expected && message.contains("name constraints") => {}
                    outcome => wrong.push(format!("{host}, {subtrees}, [{chain}], ca_file [{trusted}]: {outcome:?}")),
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {} chains:\n{}", wrong.len(), fixture.chains.get(), wrong.join("\n"));
}

/// A sentinel announces the primary by its IP address, and the client tries the URL's host name first.
#[test]
fn name_constraints_may_permit_only_the_announced_address() {
    let fixture = Fixture::start("constraints-sentinel");
    let watch = |args: &[&str]| Sentinels::watch(&fixture.server, 1, args);
    let (sentinels, port) = fixture.certificates.start("server", &["--tls-auth-clients", "no"], watch);
    sentinels.0[0].cmd(&["SENTINEL", "REMOVE", "mymaster"]);
    sentinels.0[0].cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &fixture.port.to_string(), "1"]);
    for (network, expected) in [("127.0.0.0", true), ("10.0.0.0", false)] {
        let constraints = format!("nameConstraints=permitted;DNS:other.test,permitted;IP:{network}/255.0.0.0");
        fixture.issue("root", "root", None, &[&constraints]);
        fixture.present("root");
        let outcome = fixture.connect(&format!("rediss+sentinel://localhost:{port}/mymaster"), "ca root");
        assert_eq!(outcome.is_ok(), expected, "{outcome:?}");
    }
}

#[test]
fn a_rejection_names_the_certificate_that_is_at_fault() {
    let fixture = Fixture::start("fault");
    fixture.issue_cas("nameConstraints=permitted;DNS:localhost");
    fixture.issue_servers("localhost");
    fixture.issue("ca-by-team", "localhost", Some("team"), &[]);
    fixture.issue("for-clients", "localhost", Some("ca"), &["extendedKeyUsage=clientAuth"]);
    for (who, common_name, extensions) in [("old-team", "team", &[][..]), ("old-server", "localhost", &[LEAF])] {
        fixture.issue("unsigned", common_name, None, extensions);
        fixture.certificates.expired(who, "unsigned");
    }
    for (chain, trusted, cause) in [
        (
            "cn-by-team old-team",
            "ca",
            "depends on an intermediate CA certificate that has expired: it was valid until 20",
        ),
        ("san-by-team old-team", "ca", "depends on an intermediate CA certificate that has expired"),
        ("old-server", "ca", "the certificate of localhost has expired"),
        ("v1-by-root", "root", "is X.509 v1 or marked as a CA, which a CA with name constraints cannot issue"),
        ("ca-by-root", "root", "is X.509 v1 or marked as a CA, which a CA with name constraints cannot issue"),
        ("ca-by-team team", "ca", "add even an intermediate CA"),
        ("for-clients", "ca", "lacks serverAuth"),
    ] {
        let message = fixture.try_chain("localhost", chain, trusted).unwrap_err();
        assert!(message.contains(cause), "{chain}: {message}");
    }
}

#[test]
fn every_certificate_in_ca_file_is_an_issuer() {
    let fixture = Fixture::start("issuers");
    fixture.issue("issuer", "issuer", None, &[]);
    fixture.issue("middle", "middle", Some("issuer"), &[]);
    fixture.issue("leaf", "localhost", Some("middle"), &[LEAF]);
    fixture.certificates.expired("expired", "issuer");
    fixture.issue("no-ca", "issuer", None, &[LEAF]);
    fixture.issue("no-signing", "issuer", None, &["keyUsage=critical,digitalSignature"]);
    fixture.issue("no-intermediates", "issuer", None, &["basicConstraints=critical,CA:TRUE,pathlen:0"]);
    fixture.issue("constrained", "constrained", None, &["nameConstraints=critical,permitted;DNS:other.test"]);
    fixture.issue("listed", "issuer", Some("constrained"), &[]);
    for trusted in ["expired", "no-ca", "no-signing", "no-intermediates", "constrained listed"] {
        assert_eq!(fixture.try_chain("localhost", "leaf middle", trusted), Ok(()), "{trusted}");
    }
}

/// Each certificate names the host and meets its CA's constraints, so only pinning it helps.
#[test]
fn a_certificate_that_webpki_cannot_match_is_accepted_as_its_rejection_advises() {
    // The DER of `permitted;dirName` with the empty name, which permits every subject.
    const ANY_DIRECTORY: &str = "nameConstraints=DER:30:08:a0:06:30:04:a4:02:30:00";
    let fixture = Fixture::start("pinned");
    for (constraints, names, cause) in [
        (None, "DNS:localhost.", "without a final dot"),
        (Some(ANY_DIRECTORY), "DNS:localhost", "name constraints"),
        (
            Some("nameConstraints=permitted;URI:.shop.test"),
            "DNS:localhost,URI:spiffe://db.shop.test/a",
            "name constraints",
        ),
    ] {
        fixture.issue("root", "root", None, constraints.as_slice());
        fixture.issue("leaf", "localhost", Some("root"), &[LEAF, &format!("subjectAltName={names}")]);
        let message = fixture.try_chain("localhost", "leaf", "root").unwrap_err();
        assert!(message.contains(cause) && message.contains("or pass this certificate as ca_file"), "{message}");
        assert_eq!(fixture.try_chain("localhost", "leaf", "leaf"), Ok(()), "{constraints:?}, {names}");
    }
}
