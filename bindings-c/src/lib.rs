//! libquorlock: the C binding of quorlock.
//!
//! Every exported function converts its arguments, calls one function of the core, and converts the result. One that waits for a
//! server passes the core's future to `perform.rs`, which makes the call blocking or non-blocking. All of that runs
//! inside [`error::boundary`], so that no panic reaches C. The contract with callers is the header's first comment (`cbindgen.toml`). All
//! `unsafe` code relies on that contract, to read the strings, options and buffers that the caller passes.
//!
//! Ownership is in the types of the signatures, so that the compiler checks it. `Option<&T>` borrows a handle for the
//! call, `Option<Box<T>>` takes it back and frees it, `Option<&mut MaybeUninit<Option<Box<T>>>>` is where a new one
//! goes; each of them is a plain pointer in C, and NULL is `None`.
//!
//! Enums are returned but never accepted: an integer that is no variant would be undefined behaviour before we could
//! check it.
#![allow(unsafe_code, non_camel_case_types)]
#![deny(unsafe_op_in_unsafe_fn, clippy::undocumented_unsafe_blocks)]
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod atomic;
mod call;
mod caller;
mod cancel;
mod client;
mod client_options;
mod completion;
mod credentials;
mod election;
mod error;
mod ffi;
mod gate;
mod inspect;
mod job_record;
mod lease;
mod log;
mod memory;
mod options;
mod perform;
mod ping;
mod rate_limit;
mod reentrant;
mod replacement;
mod request;
mod run_once;
mod rw_lock;
mod scheduled;
mod semaphore;
mod signals;
mod sql;
mod start;
mod stats;
mod status;
mod transaction;
mod value;
mod version;
mod wanted;
mod within;
