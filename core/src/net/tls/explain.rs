//! Explains why a certificate is rejected. Nothing here can make a certificate acceptable.

use super::x509::{check_validity, common_name, has_extension, is_ca, is_v1};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{AlertDescription, CertificateError, Error, OtherError};
use std::net::IpAddr;
use std::sync::Arc;
use std::{fmt, io};
use x509_cert::der::{DateTime, Decode};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::{Certificate, TbsCertificate};

/// Which CAs the client trusts.
pub(super) enum Trust {
    CaFile,
    System,
    /// There is no `ca_file`, and the system has no CAs.
    Nothing,
}

/// Why a certificate is rejected.
#[derive(Debug)]
struct Rejection {
    /// The words that follow "the certificate of HOST".
    reason: String,
    /// Whether the certificate may be valid for another name of the server.
    is_name_mismatch: bool,
}

impl Rejection {
    fn of(error: &io::Error) -> Option<&Rejection> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(other))) => other.downcast_ref(),
            _ => None,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate {}", self.reason)
    }
}

impl std::error::Error for Rejection {}

/// Describes a handshake error that a certificate caused, which is not retryable. Returns `None` for any other error.
pub(crate) fn describe_certificate_error(error: &io::Error, host: &str) -> Option<String> {
    if let Some(Rejection { reason, .. }) = Rejection::of(error) {
        return Some(format!("the certificate of {host} {reason}"));
    }
    match error.get_ref()?.downcast_ref()? {
        Error::InvalidCertificate(e) => Some(format!("the certificate of {host} cannot be used: {e}")),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            Some(format!("{host} requires a client certificate: set client_cert and client_key"))
        }
        Error::AlertReceived(
            alert @ (AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA),
        ) => Some(format!("{host} rejected the certificate in client_cert ({alert:?})")),
        _ => None,
    }
}

/// Whether the server has sent the alert `handshake_failure`. A Java server does that if a client certificate is missing.
#[cfg(feature = "_stores")]
pub(crate) fn is_handshake_failure(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|it| it.downcast_ref()),
        Some(Error::AlertReceived(AlertDescription::HandshakeFailure))
    )
}

/// Whether a handshake failed because the certificate is for another host name.
pub(crate) fn is_name_mismatch(error: &io::Error) -> bool {
    Rejection::of(error).is_some_and(|rejection| rejection.is_name_mismatch)
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Error {
        CertificateError::Other(OtherError(Arc::new(rejection))).into()
    }
}

/// The error for a host that a CA may not vouch for. It counts as a name mismatch, because another name of the server may be permitted.
pub(super) fn outside_constraints() -> Error {
    let reason = "is for other hosts: the name constraints of its CA do not permit this one".to_owned();
    Rejection { reason, is_name_mismatch: true }.into()
}

/// The error for a certificate that webpki cannot check against the name constraints of its issuer.
pub(super) fn constrained_issuer() -> Error {
    let reason = "is X.509 v1 or marked as a CA, which a CA with name constraints cannot issue to a server";
    let reason = format!("{reason}: reissue it with basicConstraints=CA:FALSE and a subjectAltName");
    Rejection { reason, is_name_mismatch: false }.into()
}

/// Replaces an error about the certificate `server` with its cause, and advice on how to fix it.
pub(super) fn with_advice(error: Error, server: &CertificateDer, trust: Trust) -> Error {
    match &error {
        Error::InvalidCertificate(CertificateError::Other(OtherError(ours))) if ours.is::<Rejection>() => error,
        Error::InvalidCertificate(error) => {
            let is_name_mismatch =
                matches!(error, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. });
            Rejection { reason: reason(error, server, trust), is_name_mismatch }.into()
        }
        _ => error,
    }
}

fn reason(error: &CertificateError, server: &CertificateDer, trust: Trust) -> String {
    let certificate = Certificate::from_der(server).ok();
    let tbs = certificate.as_ref().map(Certificate::tbs_certificate);
    // webpki does not report which certificate of the chain has the wrong dates.
    let culprit = |now: UnixTime| match tbs.is_some_and(|tbs| check_validity(tbs, now).is_ok()) {
        true => "depends on an intermediate CA certificate that ",
        false => "",
    };
    match error {
        CertificateError::ExpiredContext { time, not_after } => {
            format!("{}has expired: it was valid until {}", culprit(*time), format_date(*not_after))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            format!("{}is not valid until {}: check this machine's clock", culprit(*time), format_date(*not_before))
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            let names = tbs.map(host_names).unwrap_or_default();
            let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
            let advice = "use a name from its subjectAltName, without a final dot, or pass this certificate as ca_file";
            format!("is for {names}: {advice}")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not a server certificate: its extendedKeyUsage lacks serverAuth".to_owned()
        }
        // rustls has no variant for this error of webpki, which also reports it for a dirName or URI constraint that is met.
        CertificateError::Other(other) if other.to_string() == "NameConstraintViolation" => {
            let advice = "reissue it with only names that they permit, or pass this certificate as ca_file";
            format!("is rejected by the name constraints of its CA: {advice}")
        }
        // The last two mean that the signer has the name of a trusted CA, but not its key.
        CertificateError::Other(_)
        | CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            let is_self_signed = tbs.is_some_and(|tbs| tbs.issuer() == tbs.subject());
            let issuer = tbs.map_or("an unknown CA".to_owned(), |tbs| format!("{:?}", tbs.issuer().to_string()));
            let signed = if is_self_signed { "self-signed".to_owned() } else { format!("signed by {issuer}") };
            let advice = match trust {
                Trust::CaFile if tbs.is_some_and(|tbs| is_v1(tbs) || is_ca(tbs)) && !is_self_signed => {
                    ", and ca_file contains neither it nor its CA: for a certificate that is X.509 v1 or marked as a CA, add even an intermediate CA"
                }
                Trust::CaFile => ", and ca_file contains neither it nor its CA",
                _ if is_self_signed => ": if you trust it, pass it as ca_file",
                Trust::Nothing => {
                    ", and this machine has no CA certificates: install them (ca-certificates), or set ca_file"
                }
                Trust::System => ", which this machine does not trust: pass that CA's certificate as ca_file",
            };
            format!("is {signed}{advice}")
        }
        e => format!("cannot be used: {e}"),
    }
}

fn format_date(time: UnixTime) -> String {
    let date = DateTime::from_unix_duration(std::time::Duration::from_secs(time.as_secs()));
    date.map_or_else(|_| "a date that is out of range".to_owned(), |date| date.to_string())
}

/// Returns the hosts that the certificate is for, with unprintable characters escaped.
fn host_names(tbs: &TbsCertificate) -> Vec<String> {
    if !has_extension::<SubjectAltName>(tbs) {
        return common_name(tbs).map(|name| name.escape_debug().to_string()).into_iter().collect();
    }
    let Ok(Some((_, names))) = tbs.get_extension::<SubjectAltName>() else { return Vec::new() };
    let text = |name: &GeneralName| match name {
        GeneralName::DnsName(name) => Some(name.as_str().escape_debug().to_string()),
        GeneralName::IpAddress(ip) => match ip.as_bytes().len() {
            4 => <[u8; 4]>::try_from(ip.as_bytes()).ok().map(|ip| IpAddr::from(ip).to_string()),
            _ => <[u8; 16]>::try_from(ip.as_bytes()).ok().map(|ip| IpAddr::from(ip).to_string()),
        },
        _ => None,
    };
    names.0.iter().filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificate_errors_are_described() {
        let describe =
            |error: Error| describe_certificate_error(&io::Error::new(io::ErrorKind::InvalidData, error), "h");
        let ours = Rejection { reason: "has expired".to_owned(), is_name_mismatch: false };
        assert_eq!(describe(ours.into()).unwrap(), "the certificate of h has expired");
        assert!(describe(CertificateError::Revoked.into()).unwrap().starts_with("the certificate of h cannot be used"));
        assert!(describe(Error::AlertReceived(AlertDescription::CertificateRequired)).unwrap().contains("client_cert"));
        assert!(describe(Error::AlertReceived(AlertDescription::UnknownCA)).unwrap().contains("client_cert"));
        // These are not certificate errors: plain text instead of TLS, a server that is shutting down, and no connection.
        assert!(describe(Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)).is_none());
        assert!(describe(Error::AlertReceived(AlertDescription::InternalError)).is_none());
        assert!(describe_certificate_error(&io::ErrorKind::ConnectionRefused.into(), "h").is_none());
    }
}
