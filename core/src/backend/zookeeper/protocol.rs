//! ZooKeeper's wire format (Jute), for the few requests that locks need.

use std::sync::Arc;

pub(super) const GET_DATA: i32 = 4;
pub(super) const GET_ACL: i32 = 6;
pub(super) const SYNC: i32 = 9;
pub(super) const PING: i32 = 11;
pub(super) const GET_CHILDREN: i32 = 12;
pub(super) const MULTI: i32 = 14;
pub(super) const AUTH: i32 = 100;
pub(super) const CLOSE_SESSION: i32 = -11;
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const CHECK: i32 = 13;
const CREATE_WITH_STAT: i32 = 15;
const CREATE_CONTAINER: i32 = 19;
const ERROR: i32 = -1;

pub(super) const NO_NODE: i32 = -101;
pub(super) const BAD_VERSION: i32 = -103;
pub(super) const NODE_EXISTS: i32 = -110;
pub(super) const NOT_EMPTY: i32 = -111;
pub(super) const INVALID_ACL: i32 = -114;

pub(super) const ANY_VERSION: i32 = -1;

/// Builds a record.
#[derive(Default)]
pub(super) struct Writer(pub Vec<u8>);

impl Writer {
    pub(super) fn raw(mut self, bytes: &[u8]) -> Writer {
        self.0.extend(bytes);
        self
    }

    pub(super) fn int(self, value: i32) -> Writer {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn long(self, value: u64) -> Writer {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn flag(self, value: bool) -> Writer {
        self.raw(&[value.into()])
    }

    /// Writes a buffer or a string.
    pub(super) fn bytes(self, value: impl AsRef<[u8]>) -> Writer {
        self.int(value.as_ref().len() as i32).raw(value.as_ref())
    }
}

/// Reads a record. Each method returns `None` if the record is malformed.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    pub(super) fn int(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    pub(super) fn long(&mut self) -> Option<u64> {
        self.take().map(u64::from_be_bytes)
    }

    /// Reads a buffer. Null, which has the length -1, is read as empty.
    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.int()?.max(0) as usize;
        self.0.split_off(..length)
    }

    pub(super) fn string(&mut self) -> Option<String> {
        Some(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.int()?).map(|_| item(self)).collect()
    }

    pub(super) fn stat(&mut self) -> Option<Stat> {
        let (_created_zxid, zxid, _created_ms, modified_ms) = (self.long()?, self.long()?, self.long()?, self.long()?);
        let (version, _child_version, _acl_version, session) = (self.int()?, self.int()?, self.int()?, self.long()?);
        let (_length, children, _child_zxid) = (self.int()?, self.int()?, self.long()?);
        Some(Stat { zxid, modified_ms, version, session, children: children.max(0) as u32 })
    }
}

/// A node's metadata.
#[derive(Clone, Copy, Default)]
pub(super) struct Stat {
    /// The ID of the transaction that last wrote the node's data. IDs rise, and an election skips to the next multiple of 2^32.
    pub zxid: u64,
    /// The time of that transaction by the leader's clock.
    pub modified_ms: u64,
    pub version: i32,
    /// The owner of an ephemeral node.
    pub session: u64,
    pub children: u32,
}

/// An encoded access control list.
pub(super) type Acl = Arc<[u8]>;
/// The scheme and the ID of an ACL entry.
pub(super) type Identity = (String, String);

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Persistent = 0,
    Ephemeral = 1,
    EphemeralSequential = 3,
    /// The server deletes it some time after its last child.
    Container = 4,
}

/// A `multi` request, whose operations all succeed or all fail.
pub(super) struct Txn {
    acl: Acl,
    body: Writer,
    /// The path of each operation.
    paths: Vec<String>,
}

/// The result of a transaction that was applied.
#[derive(Default)]
pub(super) struct Applied {
    /// The paths of the new nodes, in order.
    pub created: Vec<String>,
    /// The metadata of the node that was written last with [`Txn::set`].
    pub stat: Stat,
}

/// The operation that made a transaction fail.
pub(super) struct Conflict {
    pub code: i32,
    pub path: String,
}

impl Txn {
    /// Begins a transaction whose new nodes get `acl`.
    pub(super) fn new(acl: Acl) -> Txn {
        Txn { acl, body: Writer::default(), paths: Vec::new() }
    }

    fn add(mut self, operation: i32, path: &str, rest: impl FnOnce(Writer) -> Writer) -> Txn {
        self.paths.push(path.to_owned());
        Txn { body: rest(self.body.int(operation).flag(false).int(-1).bytes(path)), ..self }
    }

    pub(super) fn create(self, path: &str, data: impl AsRef<[u8]>, kind: Kind) -> Txn {
        let acl = self.acl.clone();
        self.create_with_acl(path, data, kind, &acl)
    }

    pub(super) fn create_with_acl(self, path: &str, data: impl AsRef<[u8]>, kind: Kind, acl: &Acl) -> Txn {
        let operation = if let Kind::Container = kind { CREATE_CONTAINER } else { CREATE };
        self.add(operation, path, |body| body.bytes(data).raw(acl).int(kind as i32))
    }

    pub(super) fn set(self, path: &str, data: impl AsRef<[u8]>, version: i32) -> Txn {
        self.add(SET_DATA, path, |body| body.bytes(data).int(version))
    }

    /// Writes a persistent node that was read with this `version`, or that did not exist.
    pub(super) fn put(self, path: &str, data: impl AsRef<[u8]>, version: Option<i32>) -> Txn {
        match version {
            Some(version) => self.set(path, data, version),
            None => self.create(path, data, Kind::Persistent),
        }
    }

    pub(super) fn delete(self, path: &str, version: i32) -> Txn {
        self.add(DELETE, path, |body| body.int(version))
    }

    pub(super) fn delete_all(self, paths: &[String]) -> Txn {
        paths.iter().fold(self, |txn, path| txn.delete(path, ANY_VERSION))
    }

    /// Requires that the node exists with this version.
    pub(super) fn check(self, path: &str, version: i32) -> Txn {
        self.add(CHECK, path, |body| body.int(version))
    }

    /// Returns the request, and the function that reads its reply.
    pub(super) fn finish(self) -> (Writer, impl FnOnce(&mut Reader) -> Option<Result<Applied, Conflict>>) {
        let paths = self.paths;
        let read = move |reply: &mut Reader| {
            let mut applied = Applied::default();
            for path in paths {
                let (operation, _is_last, _code) = (reply.int()?, reply.take::<1>()?, reply.int()?);
                match operation {
                    CREATE => applied.created.push(reply.string()?),
                    CREATE_WITH_STAT | CREATE_CONTAINER => applied.created.push((reply.string()?, reply.stat()?).0),
                    SET_DATA => applied.stat = reply.stat()?,
                    DELETE | CHECK => {}
                    // The operations before the one that failed have the code 0.
                    ERROR => match reply.int()? {
                        0 => {}
                        code => return Some(Err(Conflict { code, path })),
                    },
                    _ => return None,
                }
            }
            Some(Ok(applied))
        };
        (self.body.int(-1).flag(true).int(-1), read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn malformed_replies_never_panic(reply in proptest::collection::vec(prop_oneof![Just(0), Just(1), any::<u8>()], 0..120)) {
            let (_, read) = Txn::new(Acl::default()).check("/a", 0).check("/b", 0).finish();
            let _ = (read(&mut Reader(&reply)), Reader(&reply).list(Reader::string), Reader(&reply).stat());
        }
    }
}
