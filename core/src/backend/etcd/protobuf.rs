//! As much of protobuf as etcd's few messages need: numbers and bytes. The crate etcd-client would need protoc wherever quorlock is built.

/// A message, as it travels.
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

    /// 0 if it is not there.
    pub(super) fn number(&self, field: u64) -> u64 {
        self.values(field).next().map_or(0, |(number, _)| number)
    }

    /// A message or a text; empty if it is not there.
    pub(super) fn part(&self, field: u64) -> Message {
        self.parts(field).next().unwrap_or_default()
    }

    pub(super) fn parts(&self, field: u64) -> impl Iterator<Item = Message> {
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
        all.filter(move |(its, _)| *its == field).map(|(_, value)| value)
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
        fn what_is_written_is_read_whatever_follows(number: u64, bytes: Vec<u8>, nonsense: Vec<u8>) {
            let mut message = Message::default().with(64, &bytes).with_number(1, number);
            message.0.extend(&nonsense);
            assert_eq!((message.number(1), message.part(64).0), (number, bytes));
            assert!(message.parts(2).count() <= nonsense.len());
        }
    }
}
