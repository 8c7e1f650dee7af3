//! The subset of protobuf that etcd's messages need: varints and bytes. The `etcd-client` crate would require `protoc` to build quorlock.

/// An encoded message.
#[derive(Clone, Default)]
pub(super) struct Message(pub Vec<u8>);

impl Message {
    pub(super) fn with_number(self, field: u64, number: u64) -> Message {
        self.varint(field << 3).varint(number)
    }

    pub(super) fn with(self, field: u64, bytes: impl AsRef<[u8]>) -> Message {
        let mut message = self.varint(field << 3 | 2).varint(bytes.as_ref().len() as u64);
        message.0.extend(bytes.as_ref());
        message
    }

    fn varint(mut self, mut number: u64) -> Message {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
        self
    }

    /// Returns 0 if the field is missing.
    pub(super) fn number(&self, field: u64) -> u64 {
        self.values(field).next().map_or(0, |(number, _)| number)
    }

    /// Returns a nested message or a string, which is empty if the field is missing.
    pub(super) fn message(&self, field: u64) -> Message {
        self.messages(field).next().unwrap_or_default()
    }

    pub(super) fn messages(&self, field: u64) -> impl Iterator<Item = Message> {
        self.values(field).map(|(_, bytes)| Message(bytes.to_vec()))
    }

    fn values(&self, field: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let mut rest = &self.0[..];
        let all = std::iter::from_fn(move || {
            let tag = varint(&mut rest)?;
            let (number, length) = match tag & 7 {
                0 => (varint(&mut rest)?, 0),
                1 => (0, 8),
                2 => (0, usize::try_from(varint(&mut rest)?).ok()?),
                5 => (0, 4),
                _ => return None,
            };
            Some((tag >> 3, (number, rest.split_off(..length)?)))
        });
        all.filter(move |(number, _)| *number == field).map(|(_, value)| value)
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().position(|byte| *byte < 0x80)?;
    Some(rest.split_off(..=last)?.iter().rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn fields_round_trip_despite_trailing_garbage(number: u64, bytes: Vec<u8>, garbage: Vec<u8>) {
            let mut message = Message::default().with(64, &bytes).with_number(1, number);
            message.0.extend(&garbage);
            assert_eq!((message.number(1), message.message(64).0), (number, bytes));
            assert!(message.messages(2).count() <= garbage.len());
        }
    }
}
