//! The native half of the npm package `quorlock`: it converts, calls core, and converts back.
//!
//! The other half is JavaScript (`../lib`): classes, promises, AbortSignals and types. Between the two only numbers,
//! strings, bytes and handles such as [`client::Client`] and [`lease::Lease`] travel, by positional arguments, because each
//! property that native code reads or writes costs another crossing. This half has no public promises.
//!
//! Without it there is nothing to load; without the JavaScript half there are no errors, only [`error::Failure`]s.

mod atomic;
mod client;
mod credentials;
mod election;
mod environment;
mod error;
mod events;
mod fence;
mod inspect;
mod lease;
mod libuv;
mod memory;
mod option_names;
mod options;
mod plain;
mod port;
mod rate_limit;
mod replacement;
mod run_once;
mod shared_locks;
mod stats;
mod transaction;
mod value;
mod wake;

use napi_derive::napi;

/// The version of the core, and so of the package.
#[napi]
pub const VERSION: &str = quorlock::VERSION;

/// The largest result of a run-once job that can be stored.
#[napi]
pub const MAX_RESULT_BYTES: u32 = quorlock::MAX_RESULT_BYTES as u32;

/// The command `quorlock`; gives its exit status.
#[napi(catch_unwind)]
pub fn command_line(words: Vec<String>) -> u8 {
    quorlock_cli::main(words.into_iter().map(Into::into).collect())
}
