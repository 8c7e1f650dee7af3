//! An empty library. See Cargo.toml.
