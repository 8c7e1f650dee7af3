//! Where a server is and how to enter it: a checked URL.
//!
//! A URL holds a password, and one that cannot be read may hold it anywhere. So no message repeats any of it.

mod address;
mod common;
mod database;
mod parse;
mod redis_query;
mod redis_url;
#[cfg(test)]
mod tests;

#[cfg_attr(not(feature = "_stores"), allow(unused_imports))]
pub(crate) use address::{Address, Kind, Location, StoreUrl, TlsMode};
#[cfg(feature = "memory")]
pub(crate) use redis_url::memory_name;
