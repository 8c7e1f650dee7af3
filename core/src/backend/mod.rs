//! The servers that store locks, behind one typed interface.

pub(crate) mod atomic;
pub(crate) mod binary_key;
pub(crate) mod capability;
pub(crate) mod checks;
pub(crate) mod command_keys;
pub(crate) mod connect;
#[cfg(feature = "_stores")]
mod database;
#[cfg(feature = "etcd")]
mod etcd;
pub(crate) mod failure_timeout;
pub(crate) mod hash_tag;
pub(crate) mod interface;
pub(crate) mod keys;
pub(crate) mod mode;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgresql")]
mod postgres;
pub(crate) mod rate_limiter;
pub(crate) mod redis;
pub(crate) mod registration;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod setup;
#[cfg(all(quorlock_sim, feature = "_stores"))]
mod simulated;
pub(crate) mod subscriptions;
mod supervisor;
mod timeout;
pub(crate) mod token;
pub(crate) mod traffic;
pub(crate) mod value;
pub(crate) mod vote;
#[cfg(feature = "zookeeper")]
mod zookeeper;
