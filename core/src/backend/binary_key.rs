//! Keys that are not UTF-8, which the drop-ins accept as lock names.
//!
//! The core handles keys as strings. A binary key is encoded as a string in the same cluster slot, and decoded when a command is built.

use crate::backend::hash_tag::{hash_slot, tag_in_slot};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use std::borrow::Cow;

/// Starts every encoded key. It is a Unicode noncharacter, which is reserved for internal use.
const MARK: &str = "\u{10FFFF}";

/// Returns the string that stands for `key`. A UTF-8 key stands for itself.
pub(crate) fn encode(key: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(key) {
        Ok(text) => text.into(),
        Err(_) => format!("{MARK}{{{}}}{}", tag_in_slot(hash_slot(key)), BASE64_URL_SAFE_NO_PAD.encode(key)).into(),
    }
}

/// Returns the binary key that `text` stands for, or `None` if it stands for itself.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let (_, encoded) = text.strip_prefix(MARK)?.split_once('}')?;
    BASE64_URL_SAFE_NO_PAD.decode(encoded).ok().filter(|key| encode(key) == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_key_keeps_its_bytes_and_its_slot() {
        for key in [&b"\xff"[..], b"a{\xfe }b", b"{tag}\x80", b"}\xc3"] {
            let text = encode(key);
            assert_eq!((decode(&text).as_deref(), hash_slot(&*text)), (Some(key), hash_slot(key)));
        }
        for text in ["", "ü", "\u{10FFFF}", "\u{10FFFF}{a}YQ", "\u{10FFFF}{a}_w"] {
            assert_eq!((&*encode(text.as_bytes()), decode(text)), (text, None));
        }
    }
}
