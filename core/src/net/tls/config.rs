//! The TLS configuration: which CAs to trust, and the client's own certificate.

use super::verify::Trust;
use crate::error::{Error, ErrorKind, Result};
use crate::net::url::{Kind, Location, TlsMode};
use crate::options::{ClientSettings, Pem};
#[cfg(not(feature = "tls-ring"))]
use rustls::crypto::aws_lc_rs as crypto;
#[cfg(feature = "tls-ring")]
use rustls::crypto::ring as crypto;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;

/// The TLS configuration as it was when the client was created.
pub(crate) struct TlsConfig {
    pub(super) sources: Sources,
    pub(super) connector: tokio_rustls::TlsConnector,
    /// See [`Sources::read_files`].
    pub(super) contents: Vec<Option<String>>,
}

/// What a connector is built from.
pub(super) struct Sources {
    ca_file: Option<Pem>,
    /// The client's certificate and key.
    identity: Option<(Pem, Pem)>,
    /// Those of the three that are files.
    files: Vec<Pem>,
    is_mysql: bool,
    mode: TlsMode,
    verifies: bool,
}

impl TlsConfig {
    /// Trusts the system's CAs, or only those in `ca_file`. Verifies nothing if `verifies` is false, or TLS to `place` is optional.
    ///
    /// # Errors
    /// Invalid, naming the option that cannot be read or used.
    pub(crate) fn new(settings: &ClientSettings, place: &Location, verifies: bool) -> Result<TlsConfig> {
        let (is_mysql, mode) = match place {
            Location::Store(url) => (url.kind == Kind::MySql, url.tls),
            _ => (false, TlsMode::VerifyFull),
        };
        let given = [
            settings.ca_file.as_ref().filter(|_| verifies),
            settings.client_cert.as_ref(),
            settings.client_key.as_ref(),
        ];
        let sources = |[ca_file, certificate, key]: [Option<Pem>; 3]| Sources {
            ca_file,
            identity: certificate.zip(key),
            files: given.iter().flatten().filter_map(|pem| pem.file()).collect(),
            is_mysql,
            mode,
            verifies,
        };
        // Errors show the paths as they were given. Reloads use absolute ones, because a daemon changes its directory.
        let as_given = sources(given.map(Option::<&Pem>::cloned));
        let (contents, connector) = (as_given.read_files(), as_given.connector()?);
        let sources = sources(given.map(|pem| pem.map(|pem| pem.file().unwrap_or_else(|| pem.clone()))));
        Ok(TlsConfig { sources, connector, contents })
    }
}

impl Sources {
    /// Returns the content of each file, or `None` for one that cannot be read.
    pub(super) fn read_files(&self) -> Vec<Option<String>> {
        self.files.iter().map(|file| file.read().ok()).collect()
    }

    pub(super) fn connector(&self) -> Result<tokio_rustls::TlsConnector> {
        let provider = Arc::new(crypto::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let trust = match &self.ca_file {
            Some(file) => {
                let given = certificates("ca_file", file)?;
                let trust = Trust::these(given, algorithms).map_err(|e| invalid("ca_file", file, e))?;
                if self.is_mysql && self.mode == TlsMode::Require { trust.with_auto_generated() } else { trust }
            }
            None if !self.verifies || self.mode < TlsMode::Require => Trust::anyone(algorithms),
            #[cfg(feature = "mysql")]
            None if self.is_mysql => Trust::system(algorithms).with_mozilla_roots(),
            None => Trust::system(algorithms),
        };
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| Error::new(ErrorKind::Internal, format!("TLS: {e}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        let config = match &self.identity {
            Some((cert, key)) => {
                let chain = certificates("client_cert", cert)?;
                let key = private_key("client_key", key)?;
                config.with_client_auth_cert(chain, key).map_err(|e| match e {
                    rustls::Error::InconsistentKeys(_) => invalid("client_cert", cert, "does not match client_key"),
                    e => invalid("client_cert", cert, e),
                })?
            }
            None => config.with_no_client_auth(),
        };
        Ok(Arc::new(config).into())
    }
}

fn certificates(parameter: &str, given: &Pem) -> Result<Vec<CertificateDer<'static>>> {
    let pem = given.read().map_err(|why| invalid(parameter, given, why))?;
    let certs = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<std::result::Result<Vec<_>, _>>();
    let certs = certs.map_err(|e| invalid(parameter, given, format!("cannot be read: {e}")))?;
    if certs.is_empty() {
        return Err(invalid(parameter, given, "contains no PEM certificate (-----BEGIN CERTIFICATE-----)"));
    }
    Ok(certs)
}

fn private_key(parameter: &str, given: &Pem) -> Result<PrivateKeyDer<'static>> {
    let pem = given.read().map_err(|why| invalid(parameter, given, why))?;
    if pem.contains("ENCRYPTED") {
        let why =
            "is protected by a passphrase, which is not supported; decrypt it with: openssl pkey -in KEY -out PLAIN";
        return Err(invalid(parameter, given, why));
    }
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| match e {
        rustls::pki_types::pem::Error::NoItemsFound => {
            invalid(parameter, given, "contains no PEM private key (-----BEGIN PRIVATE KEY-----)")
        }
        e => invalid(parameter, given, format!("cannot be read: {e}")),
    })
}

fn invalid(parameter: &str, given: &Pem, why: impl std::fmt::Display) -> Error {
    Error::invalid(parameter, given, why)
}
