//! Encrypts a password with the server's RSA key. The key is parsed here, because the parser of `mysql_common` panics on a malformed one.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mysql_common::crypto::rsa::{GetRandom, Pkcs1OaepPadding, PublicKey};
use mysql_common::num_bigint::BigUint;
use std::ops::RangeInclusive;

/// The upper bounds limit the time that encryption takes.
const MODULUS_BITS: RangeInclusive<u64> = 512..=16384;
const EXPONENT_BITS: RangeInclusive<u64> = 2..=64;
/// What OAEP with SHA-1 adds to a message.
const PADDING_BYTES: usize = 42;
/// DER tags.
const INTEGER: u8 = 2;
const BIT_STRING: u8 = 3;
const SEQUENCE: u8 = 0x30;

/// Returns the ciphertext, or the reason why there is none.
pub(super) fn encrypt(password: &[u8], pem: &[u8]) -> Result<Vec<u8>, &'static str> {
    let key = parse(pem).ok_or("the server's RSA public key is not valid: connect with TLS")?;
    if password.len() + PADDING_BYTES > key.num_octets() {
        return Err("the password is too long for the server's RSA key: connect with TLS");
    }
    Ok(key.encrypt_block(password, Pkcs1OaepPadding::new(GetRandom)))
}

/// Accepts both `PUBLIC KEY` and `RSA PUBLIC KEY`.
fn parse(pem: &[u8]) -> Option<PublicKey> {
    let body = str::from_utf8(pem).ok()?.split("-----").nth(2)?;
    let der = STANDARD.decode(body.split_ascii_whitespace().collect::<String>()).ok()?;
    let (mut numbers, _) = element(SEQUENCE, &der)?;
    if let Some((_algorithm, rest)) = element(SEQUENCE, numbers) {
        (numbers, _) = element(SEQUENCE, element(BIT_STRING, rest)?.0.strip_prefix(&[0])?)?;
    }
    let (modulus, rest) = element(INTEGER, numbers)?;
    let (modulus, exponent) = (BigUint::from_bytes_be(modulus), BigUint::from_bytes_be(element(INTEGER, rest)?.0));
    let is_usable = MODULUS_BITS.contains(&modulus.bits()) && EXPONENT_BITS.contains(&exponent.bits());
    is_usable.then(|| PublicKey::new(modulus, exponent))
}

/// Returns the content of the DER element at the start of `der`, and the bytes after it.
fn element(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (u16::from(*length), rest),
        [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
        _ => return None,
    };
    rest.split_at_checked(length.into())
}
