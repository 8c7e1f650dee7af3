//! The native half of the npm package `quorlock`. It converts arguments, calls the core, and converts the result.
//!
//! The other half is JavaScript (`../lib`): classes, promises, AbortSignals and types. The two exchange only numbers, strings, bytes and
//! handles such as [`client::Client`] and [`lease::Lease`]. Arguments are positional, because each property that native code reads or
//! writes costs another Node-API call. This half creates no promises: it settles numbered calls through a [`port::Port`].
//!
//! Errors leave this half as plain [`error::Failure`] objects, which the JavaScript half turns into exceptions.

mod atomic;
mod client;
mod client_numbers;
mod credentials;
mod election;
mod environment;
mod error;
mod events;
mod fence;
mod flight;
mod handles;
mod inspect;
mod lease;
mod libuv;
mod load;
mod lock;
mod memory;
mod monitoring;
mod options;
mod parked;
mod plain;
mod port;
mod quick_exit;
mod rate_limit;
mod replacement;
mod results;
mod run_once;
mod scheduled;
mod sql;
mod stats;
mod transaction;
mod value;
mod wake;

use napi_derive::napi;

/// Serves only this library's Rust code. The process keeps its `malloc`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The version of the core, and so of the package.
#[napi]
pub const VERSION: &str = quorlock::VERSION;

/// The largest result of a run-once job that can be stored.
#[napi]
pub const MAX_RESULT_BYTES: u32 = quorlock::MAX_RESULT_BYTES as u32;

/// The longest label.
#[napi]
pub const MAX_LABEL_BYTES: u32 = quorlock::MAX_LABEL_BYTES as u32;

/// The longest name or prefix.
#[napi]
pub const MAX_NAME_BYTES: u32 = quorlock::MAX_NAME_BYTES as u32;

/// The most names in one list.
#[napi]
pub const MAX_NAMES: u32 = quorlock::limits::MAX_NAMES as u32;

/// Runs the `quorlock` command, and returns its exit status. `launcher` is the command that starts it again.
#[napi(catch_unwind)]
pub fn command_line(words: Vec<String>, launcher: Vec<String>) -> u8 {
    let convert = |words: Vec<String>| words.into_iter().map(Into::into).collect::<Vec<_>>();
    quorlock_cli::main(convert(words), &convert(launcher))
}
