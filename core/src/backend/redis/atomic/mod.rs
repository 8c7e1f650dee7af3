//! Atomic updates on Redis.

mod decode;
mod transaction;
mod updates;
