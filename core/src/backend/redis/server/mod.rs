//! One Redis server: its shared connection, call timeouts, and background delivery of releases.
//!
//! The redis crate's `ConnectionManager` makes callers wait for a series of retries while a server is down, and keeps a connection that
//! never answers. A lock needs the opposite. So each server has one task that connects, monitors and reconnects a bare
//! `MultiplexedConnection`:
//! - A call never waits for a server that is known to be down, and is never queued for later.
//! - A server that leaves two calls in a row unanswered is skipped until it answers a health check.
//! - Lock scripts are idempotent for a token, so a call whose connection breaks is resent on the next one, within its timeout. A call
//!   that is not idempotent is never sent twice.
//! - Like calls of one turn share a request.
//! - A release is delivered even if nobody waits for it.
//! - A connection is replaced when its address has moved to another primary.

mod delivery;
mod demotion;
mod evictions;
mod examine;
mod flushes;
mod grace_record;
mod link;
mod ordering;
mod reauth;
mod reconnect;
mod recovery;
mod requests;
mod retention;
mod sending;
mod state;
mod turn;
mod turn_queue;

pub(super) use link::Server;
