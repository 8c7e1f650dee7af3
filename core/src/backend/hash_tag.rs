//! Hash tags and hash slots of Redis Cluster.

/// The part of a key that Redis Cluster hashes instead of the whole: between its first `{` and the next `}`.
pub(crate) fn hash_tag(key: &str) -> Option<&str> {
    let (tag, _) = key.split_once('{')?.1.split_once('}')?;
    Some(tag).filter(|tag| !tag.is_empty())
}

/// The key's hash tag, or the whole key if it has none.
fn hashed_part(key: &[u8]) -> &[u8] {
    let after_brace = key.iter().position(|byte| *byte == b'{').map(|at| &key[at + 1..]);
    let tag = after_brace.and_then(|rest| Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]));
    tag.filter(|tag| !tag.is_empty()).unwrap_or(key)
}

/// Returns the key's slot in a cluster.
pub(crate) fn hash_slot(key: impl AsRef<[u8]>) -> u16 {
    crc16(hashed_part(key.as_ref())) % 16384
}

/// Whether a sharding proxy may keep these keys on different servers.
pub(crate) fn spans_shards<'a>(mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
    keys.next().map(hashed_part).is_some_and(|first| keys.any(|key| hashed_part(key) != first))
}

const POLYNOMIAL: u16 = 0x1021;

fn crc16(bytes: &[u8]) -> u16 {
    let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ POLYNOMIAL };
    bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift))
}

/// Returns a short alphanumeric hash tag in this slot. Stored keys contain it, so the result must never change.
pub(crate) fn tag_in_slot(slot: u16) -> String {
    key_in_slot("", slot)
}

/// Extends `prefix`, which has no braces, to a key in this slot. It has no hash tag, so no client takes it for a lock.
pub(crate) fn key_in_slot(prefix: &str, slot: u16) -> String {
    // Running the CRC backwards gives the two bytes that lead from any start to the slot. Try starts until both are alphanumeric.
    let unshift = |crc: u16, _| if crc & 1 == 0 { crc >> 1 } else { ((crc ^ POLYNOMIAL) >> 1) | 0x8000 };
    let target = (0..16).fold(slot, unshift);
    let complete = |start: String| {
        let end = (crc16(start.as_bytes()) ^ target).to_be_bytes();
        end.iter().all(u8::is_ascii_alphanumeric).then(|| start.chars().chain(end.map(char::from)).collect())
    };
    (0..u32::MAX).map(|start| format!("{prefix}{start}")).find_map(complete).expect("every slot has a tag")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_redis_cluster() {
        // From the specification of Redis Cluster, and from CLUSTER KEYSLOT.
        assert_eq!(hash_slot("123456789"), 0x31C3);
        assert_eq!(hash_slot("foo"), 12182);
        assert_eq!(hash_slot("{foo}bar"), 12182);
        assert_eq!(hash_slot("{}foo"), 9500);
    }

    #[test]
    fn every_slot_has_a_tag() {
        for slot in 0..16384 {
            assert_eq!(hash_slot(format!("a{{{}}}", tag_in_slot(slot))), slot);
            assert_eq!(hash_slot(key_in_slot("lock:ü:", slot)), slot);
        }
    }
}
