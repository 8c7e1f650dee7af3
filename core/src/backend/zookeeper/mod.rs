//! The ZooKeeper backend.
//!
//! Each lock is a node whose children are its contenders. A contender has an ephemeral *queue node*, which orders the waiters. A holder
//! keeps that node, and also has a persistent *holder node* with its TTL and fence.
//!
//! An ephemeral node alone could not hold a lock: it ends with its session, whose timeout the server caps at 40 s by default, so a lease
//! could outlast it. The holder node is removed by its own client when the TTL has passed. Another client removes it only if the TTL has
//! passed by the server's clock *and* the queue node is gone. A jump of that clock therefore takes no lock from a connected holder.
//!
//! This does not use the `zookeeper-client` crate. Its sockets and timers belong to one global thread, which a forked child lacks.

mod acquire;
mod connection;
mod errors;
mod examine;
mod fences;
mod holders;
mod layout;
mod listing;
mod login;
mod operations;
mod protocol;
mod readers;
mod record;
mod registry;
mod session;
mod stamp;
mod sweep;
mod turns;
mod values;
mod waiters;
mod watch;

pub(super) type ZooKeeper = std::sync::Arc<session::Session>;
