//! Reports a grant or an update only once the primary's replicas have it. Replication is asynchronous, so a failover loses any other write.
//!
//! - **One WAIT covers a batch:** all writes that were answered before it. It has its own connection, because on the shared one it would
//!   block every later call.
//! - **All replicas must confirm,** because any of them may be promoted. Under Sentinel and Cluster, a slow one is given up
//!   only if it cannot be promoted. Behind a plain address, any slow one is, and it is tried again in the background.
//! - **WAIT counts any follower,** so while a tool follows or a replica is given up, the offsets of the others decide.
//! - **A replica that joins is awaited from the start of its snapshot.** Until it has been prompt, a call with a short `wait` or TTL may
//!   go on without it.
//! - **A missing replica may be down, or about to be promoted.** So calls go on without it only after the sentinels, or the cluster's other
//!   primaries, have vouched for this primary. Behind a plain address, there is nobody to ask.
//! - **A fixed `confirm_replicas`** uses the same batches, but gives no replica up.
//!
//! `machine` decides. `listing` reads the replicas, `calls` holds a call back, and `batch` and `wait` send the requests that confirm it.

mod batch;
mod calls;
mod listing;
mod machine;
mod queue;
mod wait;
mod wait_connections;

pub(super) use listing::Replication;
