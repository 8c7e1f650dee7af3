//! The etcd backend.

mod entries;
mod expiry;
mod grpc;
mod operations;
mod protobuf;
mod transport;
mod watches;

pub(super) use operations::Etcd;
