//! The TLS configuration: which CAs to trust, and the client's own certificate.

use super::verify::Verifier;
use crate::error::{Error, ErrorKind, Result};
use crate::net::url::{DatabaseKind, Location, TlsMode};
use crate::options::{ClientSettings, Pem};
use rustls::Error::InconsistentKeys;
#[cfg(not(feature = "tls-ring"))]
use rustls::crypto::aws_lc_rs as crypto;
#[cfg(feature = "tls-ring")]
use rustls::crypto::ring as crypto;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;
use tokio_rustls::TlsConnector;

/// The TLS configuration as it was when the client was created.
pub(crate) struct TlsConfig {
    pub(super) sources: Sources,
    pub(super) connector: TlsConnector,
    /// See [`Sources::read_files`].
    pub(super) contents: Vec<Option<String>>,
}

/// What a connector is built from.
pub(super) struct Sources {
    ca_file: Option<Pem>,
    /// The client's certificate and key.
    identity: Option<(Pem, Pem)>,
    /// The CA, certificate and key that are files, and so can change.
    files: Vec<Pem>,
    is_mysql: bool,
    mode: TlsMode,
    verifies: bool,
}

impl TlsConfig {
    /// Trusts the system's CAs, or only those in `ca_file`. Verifies nothing if `verifies` is false, or TLS to `location` is optional.
    ///
    /// # Errors
    /// Invalid, naming the option that cannot be read or used.
    pub(crate) fn new(settings: &ClientSettings, location: &Location, verifies: bool) -> Result<TlsConfig> {
        let (is_mysql, mode) = match location {
            Location::Database(url) => (url.kind == DatabaseKind::MySql, url.tls),
            _ => (false, TlsMode::VerifyFull),
        };
        let ca_file = settings.ca_file.as_ref().filter(|_| verifies);
        let options = [ca_file, settings.client_cert.as_ref(), settings.client_key.as_ref()];
        let sources = |[ca_file, certificate, key]: [Option<Pem>; 3]| Sources {
            ca_file,
            identity: certificate.zip(key),
            files: options.iter().flatten().filter_map(|pem| pem.file()).collect(),
            is_mysql,
            mode,
            verifies,
        };
        // Errors show the paths as they were given. Reloads use absolute ones, because a daemon changes its directory.
        let as_given = sources(options.map(Option::<&Pem>::cloned));
        let (contents, connector) = (as_given.read_files(), as_given.connector()?);
        let sources = sources(options.map(|pem| pem.map(|pem| pem.file().unwrap_or_else(|| pem.clone()))));
        Ok(TlsConfig { sources, connector, contents })
    }
}

impl Sources {
    /// Returns the content of each file, or `None` for one that cannot be read.
    pub(super) fn read_files(&self) -> Vec<Option<String>> {
        self.files.iter().map(|file| file.read().ok()).collect()
    }

    pub(super) fn connector(&self) -> Result<TlsConnector> {
        let provider = Arc::new(crypto::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = match &self.ca_file {
            Some(file) => {
                let trusted = certificates("ca_file", file)?;
                let verifier =
                    Verifier::from_ca_file(trusted, algorithms).map_err(|e| Error::invalid("ca_file", file, e))?;
                if self.is_mysql && self.mode == TlsMode::Require { verifier.with_auto_generated() } else { verifier }
            }
            None if !self.verifies || self.mode < TlsMode::Require => Verifier::accept_any(algorithms),
            #[cfg(feature = "mysql")]
            None if self.is_mysql => Verifier::system(algorithms).with_mozilla_roots(),
            None => Verifier::system(algorithms),
        };
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| Error::new(ErrorKind::Internal, format!("TLS: {e}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match &self.identity {
            Some((cert, key)) => {
                let chain = certificates("client_cert", cert)?;
                config.with_client_auth_cert(chain, private_key(key)?).map_err(|e| match e {
                    InconsistentKeys(_) => Error::invalid("client_cert", cert, "does not match client_key"),
                    e => Error::invalid("client_cert", cert, e),
                })?
            }
            None => config.with_no_client_auth(),
        };
        Ok(Arc::new(config).into())
    }
}

fn certificates(parameter: &str, pem: &Pem) -> Result<Vec<CertificateDer<'static>>> {
    let invalid = |reason: &str| Error::invalid(parameter, pem, reason);
    let content = pem.read().map_err(|reason| invalid(&reason))?;
    match CertificateDer::pem_slice_iter(content.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(invalid("contains no PEM certificate (-----BEGIN CERTIFICATE-----)")),
        result => result.map_err(|e| invalid(&format!("cannot be read: {e}"))),
    }
}

fn private_key(pem: &Pem) -> Result<PrivateKeyDer<'static>> {
    let invalid = |reason: &str| Error::invalid("client_key", pem, reason);
    let content = pem.read().map_err(|reason| invalid(&reason))?;
    if content.contains("ENCRYPTED") {
        let advice = "decrypt it with: openssl pkey -in KEY -out PLAIN";
        return Err(invalid(&format!("is protected by a passphrase, which is not supported; {advice}")));
    }
    PrivateKeyDer::from_pem_slice(content.as_bytes()).map_err(|e| match e {
        pem::Error::NoItemsFound => invalid("contains no PEM private key (-----BEGIN PRIVATE KEY-----)"),
        e => invalid(&format!("cannot be read: {e}")),
    })
}
