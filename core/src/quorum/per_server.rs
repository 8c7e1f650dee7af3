//! A list with one item for each of a client's servers.

/// It needs no allocation for a single server.
pub(crate) type PerServer<T> = smallvec::SmallVec<T, 1>;
