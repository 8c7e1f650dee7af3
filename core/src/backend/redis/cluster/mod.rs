//! The link of a client with one URL: a single server, or the Redis Cluster that it belongs to.
//!
//! All keys of a lock share a slot, so to a lock a cluster behaves like one server. Cluster mode is detected when a node reports it or
//! replies with MOVED. From then on, each call goes to the owner of its first key's slot, according to a table that is read from the
//! nodes. The table only saves redirects: a node's reply to a call is authoritative.
//!
//! **Waiters** subscribe on the slot's owner, because scripts treat those who are subscribed there as alive. Messages reach every node, so
//! a client that is subscribed on several accepts only the owner's copy. Nothing notifies waiters when a slot moves, so the table is
//! polled. They then subscribe on the new owner and retry with the same ticket. A slot may also have moved away and
//! back between two polls, and its queue may have dropped them meanwhile. So all waiters retry whenever the cluster's epoch changes.
//!
//! **The redis crate's cluster client** is not used. It would resend calls that may have run, drop releases whose callers are gone, make
//! all calls wait for one unresponsive node, and not report which node a message comes from.

mod aliases;
mod link;
mod redirects;
mod refresh;
mod replacement;
mod state;
mod table;

pub(super) use link::Cluster;
