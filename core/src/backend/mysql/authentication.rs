//! The authentication plugins of MySQL and MariaDB.
//!
//! Without verified TLS, an impostor gets the cleartext password from `caching_sha2_password` and `sha256_password`,
//! over TLS or by sending its own RSA key. `mysql_clear_password` is refused unless TLS is required or the connection
//! is a Unix socket. The other plugins send only a hash or a signature.

use super::errors::MAYBE_UNKNOWN_USER;
use super::rsa;
use super::wire::{Error, Wire, malformed};
use ed25519_dalek::{Signer, SigningKey};
use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
use mysql_common::auth::plugins::client_ed25519::ClientEd25519;
use mysql_common::auth::plugins::mysql_native_password::scramble_native;
use mysql_common::auth::plugins::{ChallengeResponsePlugin, Context};
use mysql_common::packets::parse_parsec_salt;

/// A login takes a few packets for each plugin of the account.
const MAX_PACKETS: usize = 32;
/// PBKDF2 blocks the thread that renews leases. MariaDB's default is 1024.
const MAX_PARSEC_ITERATIONS: u32 = 1 << 20;
/// Packets of `caching_sha2_password`.
const FAST_AUTH_SUCCEEDED: &[u8] = &[1, 3];
const FULL_AUTH_NEEDED: &[u8] = &[1, 4];
const CACHING_SHA2_REQUEST_KEY: u8 = 2;
const SHA256_REQUEST_KEY: u8 = 1;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Plugin {
    Native,
    CachingSha2,
    Sha256,
    Cleartext,
    Ed25519,
    Parsec,
}

impl Plugin {
    pub(super) fn from_name(name: &[u8]) -> Option<Plugin> {
        Some(match name {
            b"mysql_native_password" => Plugin::Native,
            b"caching_sha2_password" => Plugin::CachingSha2,
            b"sha256_password" => Plugin::Sha256,
            b"mysql_clear_password" => Plugin::Cleartext,
            b"client_ed25519" => Plugin::Ed25519,
            b"parsec" => Plugin::Parsec,
            _ => return None,
        })
    }
}

pub(super) struct Authentication<'a> {
    pub password: &'a [u8],
    pub plugin: Plugin,
    /// The server's challenge, which may be followed by a zero.
    pub nonce: Vec<u8>,
    pub uses_tls: bool,
    pub requires_tls: bool,
    pub is_socket: bool,
    pub may_request_key: bool,
}

impl Authentication<'_> {
    /// Returns the first packet of the current plugin.
    pub(super) fn start(&self) -> Result<Vec<u8>, Error> {
        Ok(match self.plugin {
            Plugin::Native => scramble_native(self.nonce::<20>()?, self.password).map(Vec::from).unwrap_or_default(),
            Plugin::CachingSha2 => {
                scramble_sha256(self.nonce::<20>()?, self.password).map(Vec::from).unwrap_or_default()
            }
            // Unlike `caching_sha2_password`, this plugin expects RSA on a Unix socket.
            Plugin::Sha256 if self.uses_tls || self.password.is_empty() => self.terminated_password(),
            Plugin::Sha256 => self.request_key(SHA256_REQUEST_KEY)?,
            Plugin::Cleartext if self.requires_tls || self.is_socket => self.terminated_password(),
            Plugin::Cleartext => {
                let cause = "the server asks for the password in clear text";
                return Err(Error::Refused(format!(
                    "{cause}: {MAYBE_UNKNOWN_USER}; if it does, write sslmode=require"
                )));
            }
            Plugin::Ed25519 => {
                let response = ClientEd25519::default().run(self, self.nonce::<32>()?).map_err(|_| malformed())?;
                response.data().unwrap_or_default().into()
            }
            // An empty packet asks for the salt.
            Plugin::Parsec => Vec::new(),
        })
    }

    /// Responds to the server until it accepts the login.
    pub(super) async fn finish(&mut self, wire: &mut Wire) -> Result<(), Error> {
        for _ in 0..MAX_PACKETS {
            let response = match (&wire.receive().await?[..], self.plugin) {
                ([0, ..], _) => return Ok(()),
                ([0xfe], _) => return Err(unsupported(b"mysql_old_password")),
                ([0xfe, request @ ..], _) => {
                    let (name, nonce) = split_at_nul(request).ok_or_else(malformed)?;
                    (self.plugin, self.nonce) =
                        (Plugin::from_name(name).ok_or_else(|| unsupported(name))?, nonce.into());
                    self.start()?
                }
                ([1, salt @ ..] | salt, Plugin::Parsec) => self.sign_with_salt(salt)?,
                (FAST_AUTH_SUCCEEDED, Plugin::CachingSha2) => continue,
                (FULL_AUTH_NEEDED, Plugin::CachingSha2) if self.uses_tls || self.is_socket => {
                    self.terminated_password()
                }
                (FULL_AUTH_NEEDED, Plugin::CachingSha2) => self.request_key(CACHING_SHA2_REQUEST_KEY)?,
                ([1, public_key @ ..], Plugin::CachingSha2 | Plugin::Sha256) if self.may_request_key => {
                    self.encrypted_password(public_key)?
                }
                _ => return Err(malformed()),
            };
            wire.send(&response).await?;
        }
        Err(malformed())
    }

    fn request_key(&self, request: u8) -> Result<Vec<u8>, Error> {
        let cause = "without TLS, the login needs the server's RSA key, but the URL has allowPublicKeyRetrieval=false: write \
            sslmode=require, or remove that parameter";
        if self.may_request_key { Ok(vec![request]) } else { Err(Error::Refused(cause.into())) }
    }

    fn nonce<const N: usize>(&self) -> Result<&[u8; N], Error> {
        self.nonce.first_chunk().ok_or_else(malformed)
    }

    fn terminated_password(&self) -> Vec<u8> {
        [self.password, &[0]].concat()
    }

    fn encrypted_password(&self, public_key: &[u8]) -> Result<Vec<u8>, Error> {
        let masks = self.nonce::<20>()?.iter().cycle();
        let masked: Vec<_> = self.terminated_password().iter().zip(masks).map(|(byte, mask)| byte ^ mask).collect();
        rsa::encrypt(&masked, public_key).map_err(|cause| Error::Refused(cause.into()))
    }

    fn sign_with_salt(&self, packet: &[u8]) -> Result<Vec<u8>, Error> {
        let [_algorithm, factor, salt @ ..] = parse_parsec_salt(packet).ok_or_else(malformed)?;
        let iterations = 1024 << factor;
        if iterations > MAX_PARSEC_ITERATIONS {
            let cause = format!("the parsec password has {iterations} iterations: use at most {MAX_PARSEC_ITERATIONS}");
            return Err(Error::Refused(cause));
        }
        let key = pbkdf2::pbkdf2_hmac_array::<sha2::Sha512, 32>(self.password, salt, iterations);
        let mut own_nonce = [0; 32];
        getrandom::fill(&mut own_nonce).map_err(|cause| Error::Refused(format!("no random numbers: {cause}")))?;
        let signature = SigningKey::from_bytes(&key).sign(&[*self.nonce::<32>()?, own_nonce].concat());
        Ok([&own_nonce[..], &signature.to_bytes()].concat())
    }
}

impl Context for &Authentication<'_> {
    fn pass(&self) -> &[u8] {
        self.password
    }

    fn is_ipc_transport(&self) -> bool {
        self.is_socket
    }

    fn is_tls_transport(&self) -> bool {
        self.uses_tls
    }

    fn scramble(&self) -> &[u8] {
        &self.nonce
    }

    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}

fn unsupported(plugin: &[u8]) -> Error {
    let name: String = String::from_utf8_lossy(plugin).chars().take(64).collect();
    Error::Refused(format!(
        "the authentication plugin {name:?} is not supported: {MAYBE_UNKNOWN_USER}; if it does, use caching_sha2_password, \
         sha256_password, mysql_native_password, ed25519 or parsec"
    ))
}

/// Returns a NUL-terminated string and the bytes after it.
pub(super) fn split_at_nul(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    parts.next().zip(parts.next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ed25519_dalek::{Signature, Verifier};

    #[test]
    fn a_parsec_response_signs_both_nonces_with_the_derived_key() {
        // PBKDF2-HMAC-SHA512 of "secret" with 18 bytes of 7 and 16,384 iterations, from Python's hashlib.
        const KEY: [u8; 32] = [
            164, 91, 220, 45, 48, 28, 14, 180, 151, 85, 89, 214, 224, 6, 160, 146, 187, 139, 169, 204, 172, 27, 7, 146,
            77, 103, 232, 157, 12, 73, 229, 134,
        ];
        let login = Authentication {
            password: b"secret",
            plugin: Plugin::Parsec,
            nonce: vec![9; 32],
            uses_tls: false,
            requires_tls: false,
            is_socket: false,
            may_request_key: false,
        };
        let Ok(response) = login.sign_with_salt(&[b"P\x04", &[7; 18][..]].concat()) else { panic!("refused") };
        let (own_nonce, signature) = response.split_at(32);
        let signature = Signature::from_slice(signature).unwrap();
        SigningKey::from_bytes(&KEY).verifying_key().verify(&[&[9; 32], own_nonce].concat(), &signature).unwrap();
    }
}
