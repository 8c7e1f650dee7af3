//! Encrypts a password with the server's RSA key. The key is parsed here, because the parser of `mysql_common` panics on a malformed one.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mysql_common::crypto::rsa::{GetRandom, Pkcs1OaepPadding, PublicKey};
use mysql_common::num_bigint::BigUint;
use spki::SubjectPublicKeyInfoRef;
use spki::der::{Decode, asn1::UintRef};
use std::ops::RangeInclusive;

/// The upper bounds limit the time that encryption takes.
const MODULUS_BITS: RangeInclusive<u64> = 512..=16384;
const EXPONENT_BITS: RangeInclusive<u64> = 2..=64;
/// What OAEP with SHA-1 adds to a message.
const PADDING_BYTES: usize = 42;

/// Returns the ciphertext, or the reason why there is none.
pub(super) fn encrypt(password: &[u8], pem: &[u8]) -> Result<Vec<u8>, &'static str> {
    let key = parse(pem).ok_or("the server's RSA public key is not valid: connect with TLS")?;
    if password.len() + PADDING_BYTES > key.num_octets() {
        return Err("the password is too long for the server's RSA key: connect with TLS");
    }
    key.encrypt_block(password, Pkcs1OaepPadding::new(GetRandom)).map_err(|_| "the password cannot be encrypted")
}

/// Accepts both `PUBLIC KEY` and `RSA PUBLIC KEY`.
fn parse(pem: &[u8]) -> Option<PublicKey> {
    let body = str::from_utf8(pem).ok()?.split("-----").nth(2)?;
    let der = STANDARD.decode(body.split_ascii_whitespace().collect::<String>()).ok()?;
    let key = SubjectPublicKeyInfoRef::from_der(&der).map_or(&der[..], |info| info.subject_public_key.raw_bytes());
    let [modulus, exponent] = Vec::<UintRef<'_>>::from_der(key).ok()?[..] else { return None };
    let [modulus, exponent] = [modulus, exponent].map(|number| BigUint::from_bytes_be(number.as_bytes()));
    let is_usable = MODULUS_BITS.contains(&modulus.bits()) && EXPONENT_BITS.contains(&exponent.bits());
    is_usable.then(|| PublicKey::new(modulus, exponent))
}
