//! `memory://NAME`: in-process Redis servers for tests. Clients use the same protocol and scripts as with a real server.

mod commands;
mod engine;
mod keyspace;
mod lua;
pub mod parts;
mod resp;
mod server;

pub(crate) use server::{InProcessServer, MemoryServers};
