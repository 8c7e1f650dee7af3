//! The names that a server's certificate may be for.
//!
//! Sentinels and cluster nodes announce servers by IP address, while certificates are mostly issued for the host names that clients have
//! in their URL. So a server that is addressed by IP may present a certificate for that address or for one of those names.

use crate::net::url::Location;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub(super) struct CertificateNames {
    /// The host names of the URL through which this server was found.
    url_names: Vec<String>,
    /// The index of the candidate that last matched.
    matched: AtomicUsize,
}

impl CertificateNames {
    /// Returns the names for a server that was found through `from`.
    pub(super) fn inherit(&self, from: &Location) -> CertificateNames {
        let hosts = from.hosts().into_iter().filter_map(|location| match location {
            Location::Tcp { host, tls: true, .. } if host.parse::<IpAddr>().is_err() => Some(host),
            _ => None,
        });
        let mut url_names = self.url_names.clone();
        for host in hosts {
            if !url_names.contains(host) {
                url_names.push(host.clone());
            }
        }
        CertificateNames { url_names, matched: AtomicUsize::new(0) }
    }

    /// Returns the names to try for this host, each with its index, beginning with the one that last matched.
    pub(super) fn candidates<'a>(&'a self, host: &'a str) -> Vec<(usize, &'a str)> {
        let url_names = if host.parse::<IpAddr>().is_ok() { &self.url_names[..] } else { &[] };
        let mut candidates: Vec<_> = url_names.iter().map(String::as_str).chain([host]).enumerate().collect();
        let first = self.matched.load(Ordering::Relaxed) % candidates.len();
        candidates.rotate_left(first);
        candidates
    }

    /// Remembers that the server's certificate is for this candidate.
    pub(super) fn note_match(&self, index: usize) {
        self.matched.store(index, Ordering::Relaxed);
    }
}
