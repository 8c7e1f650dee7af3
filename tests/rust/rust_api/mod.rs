//! What only the Rust API has: the builder, the standard traits, and a blocking counterpart of each async method.

mod blocking;
mod builder;
mod traits;
mod unfinished_work;
