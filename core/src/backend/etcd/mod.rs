//! The etcd backend.

mod acquire;
mod contention;
mod entries;
mod expiry;
mod grpc;
mod leases;
mod operations;
mod protobuf;
mod session;
mod transport;
mod watches;

pub(super) use session::Etcd;
