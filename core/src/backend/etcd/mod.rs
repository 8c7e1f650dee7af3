//! The etcd backend.

mod acquire;
mod clock;
mod contention;
mod entries;
mod examine;
mod expiry;
mod extend;
mod grpc;
mod leases;
mod messages;
mod operations;
mod session;
mod transport;
mod version;
mod waiter_leases;
mod wake_up;
mod watches;

pub(super) use session::Etcd;
