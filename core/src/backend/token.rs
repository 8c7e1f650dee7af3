//! Owner tokens: secret, fresh for each attempt, from the operating system's generator.

use crate::backend::keys::Keys;
use crate::runtime::rng::Rng;

/// Replaces the first random bytes for a lock with `exact_keys`, so that `queue.lua` can tell its waiters from those of its twin.
const EXACT: [u8; 4] = [0xe8, 0xac, 0x7e, 0x8a];
/// The client part of a token that belongs to nobody.
pub(crate) const NO_CLIENT: &str = "00000000000000000000000000000000";

/// `CLIENT.40 hex characters`: 20 random bytes behind the client instance, by which a script finds a waiter's channel; and
/// what its owner may do, if it is no lock.
pub(crate) fn fresh(rng: &dyn Rng, client: &uuid::Uuid, keys: &Keys) -> String {
    let mut bytes = [0; 20];
    rng.fill(&mut bytes);
    if keys.default_keys.is_some() {
        bytes[..EXACT.len()].copy_from_slice(&EXACT);
    }
    let mut token = String::with_capacity(73);
    token.push_str(client.simple().encode_lower(&mut [0; 32]));
    token.push('.');
    for b in bytes {
        for digit in [b >> 4, b & 15] {
            token.push(char::from(b"0123456789abcdef"[usize::from(digit)]));
        }
    }
    keys.mode.mark(&mut token);
    token
}

/// Whether this client has made it.
pub(crate) fn is_of(token: &[u8], client: &uuid::Uuid) -> bool {
    token.starts_with(client.simple().encode_lower(&mut [0; 32]).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::rng::SystemRng;

    #[test]
    fn tokens_are_long_and_differ() {
        let client = uuid::Uuid::new_v4();
        let keys = crate::backend::keys::of("a", &crate::ClientOptions::default().resolve().unwrap()).unwrap();
        let a = fresh(&SystemRng, &client, &keys);
        assert_eq!(a.len(), 32 + 1 + 40);
        assert!(a.starts_with(&client.simple().to_string()));
        assert_ne!(a, fresh(&SystemRng, &client, &keys));
        assert!((0.0..1.0).contains(&SystemRng.unit()));
    }
}
