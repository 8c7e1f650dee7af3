//! Test certificates, and servers that use them.

use quorlock_tests::Server;
use std::path::PathBuf;
use std::process::Command;

/// The fastest kind of key to generate.
pub const EC: [&str; 5] = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"];
pub const RSA: [&str; 3] = ["-newkey", "rsa:2048", "-nodes"];
pub const LEAF: &str = "basicConstraints=critical,CA:FALSE";

/// Certificates made with the openssl command, in a temporary folder.
pub struct Certificates(PathBuf);

impl Certificates {
    /// Creates a CA, and certificates that it has signed for a server on `localhost` and for a client.
    pub fn make(name: &str) -> Certificates {
        let folder = std::env::temp_dir().join(format!("quorlock-tls-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let certificates = Certificates(folder);
        certificates.own("ca", &RSA, &["-subj", "/CN=test authority"]);
        for (who, name) in [("server", "localhost"), ("client", "worker")] {
            let alternative = format!("subjectAltName=DNS:{name}");
            let subject = format!("/CN={name}");
            certificates.signed(who, &EC, &["-subj", &subject, "-addext", &alternative, "-addext", LEAF]);
        }
        certificates
    }

    fn openssl(&self, args: &[&str]) {
        let out = Command::new("openssl").args(args).current_dir(&self.0).output().expect("openssl is installed");
        assert!(out.status.success(), "{args:?}: {}", String::from_utf8_lossy(&out.stderr));
    }

    /// Creates a self-signed certificate.
    pub fn own(&self, who: &str, key: &[&str], args: &[&str]) {
        let (key_file, file) = (format!("{who}.key"), format!("{who}.pem"));
        self.openssl(&[&["req", "-x509", "-days", "2", "-keyout", &key_file, "-out", &file], key, args].concat());
    }

    /// Creates a certificate that the CA has signed.
    pub fn signed(&self, who: &str, key: &[&str], args: &[&str]) {
        self.own(who, key, &[&["-CA", "ca.pem", "-CAkey", "ca.key"], args].concat());
    }

    /// Creates a certificate the way Redis's own script does: signed by `authority`, without extensions, with the name
    /// only in the subject.
    pub fn requested(&self, who: &str, authority: &str, key: &[&str], subject: &str, days: &str) {
        let (key_file, file) = (format!("{who}.key"), format!("{who}.pem"));
        self.openssl(&[&["req", "-subj", subject, "-keyout", &key_file, "-out", "request"], key].concat());
        let (ca, ca_key) = (format!("{authority}.pem"), format!("{authority}.key"));
        let args = ["x509", "-req", "-in", "request", "-days", days, "-CAcreateserial", "-out", &file];
        self.openssl(&[&args[..], &["-CA", &ca, "-CAkey", &ca_key]].concat());
    }

    /// Has the CA sign the self-signed certificate `original`, and waits until the result has expired.
    pub fn expired(&self, who: &str, original: &str) {
        let (from, to) = (format!("{original}.pem"), format!("{who}.pem"));
        self.openssl(&["x509", "-in", &from, "-days", "0", "-CA", "ca.pem", "-CAkey", "ca.key", "-out", &to]);
        // It is valid for the current second. With negative days, it would end before it begins, which is another error.
        std::thread::sleep(std::time::Duration::from_millis(1100));
    }

    pub fn file(&self, name: &str) -> String {
        self.0.join(name).to_str().unwrap().to_owned()
    }

    pub fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap()
    }

    /// Calls `start` with the arguments for a TLS port that presents `who`'s certificate. Also returns that port.
    pub fn start<T>(&self, who: &str, args: &[&str], start: impl FnOnce(&[&str]) -> T) -> (T, u16) {
        let reserved = quorlock_tests::Port::reserve();
        let port = reserved.address.port();
        let port_ = port.to_string();
        let (cert, key, ca) = (self.file(&format!("{who}.pem")), self.file(&format!("{who}.key")), self.file("ca.pem"));
        let tls = ["--tls-port", &port_, "--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
        (start(&[&tls[..], args].concat()), port)
    }

    pub fn server_of(&self, who: &str, args: &[&str]) -> (Server, u16) {
        self.start(who, args, Server::with_args)
    }

    pub fn server(&self, ask_client: &str) -> (Server, u16) {
        self.server_of("server", &["--tls-auth-clients", ask_client])
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
