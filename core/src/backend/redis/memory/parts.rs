//! The parts of an in-process server, for the simulation and for the comparison with real servers. Not a stable API.

pub use super::engine::Engine;
pub use super::keyspace::{Content, Keyspace, StoredKey as Entry, by_score};
pub use super::lua::Interpreter;
pub use super::resp::{Bytes, Frame as Reply, parse_commands};
