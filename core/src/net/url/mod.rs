//! Parses and validates the URLs of all backends into an [`Address`].
//!
//! Whitespace around a URL, quotes left over from an env file, and the case of the scheme are ignored.
//!
//! A URL may contain a password, and a malformed one may have it anywhere. Error messages therefore never quote the URL.

mod address;
mod common;
mod database;
mod parse;
mod redis_query;
mod redis_url;
#[cfg(test)]
mod tests;

#[cfg_attr(not(feature = "_stores"), allow(unused_imports))]
pub(crate) use address::{Address, DatabaseKind, DatabaseUrl, Location, TlsMode};
#[cfg(feature = "zookeeper")]
pub(crate) use database::is_valid_in_znode;
#[cfg(feature = "memory")]
pub(crate) use redis_url::parse_memory_name;
