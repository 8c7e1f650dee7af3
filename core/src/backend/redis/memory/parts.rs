//! The parts of an in-process server, for the simulation and for the comparison with real servers. Not a stable API.

pub use super::engine::Engine;
pub use super::keyspace::{Content, Entry, Keyspace, by_score};
pub use super::lua::Interpreter;
pub use super::resp::{Bytes, Reply, parse_commands};
