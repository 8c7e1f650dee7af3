//! Finds the primary through Redis Sentinel.
//!
//! The sentinels are queried at every dial, and once a second for as long as the connection lasts. After a failover the old primary may
//! accept writes for many seconds, and a lock granted there is granted twice. So no client acquires a free lock on the new primary until
//! the others have had time to move. A new client has not seen the failover, and learns its time from the sentinels.
//!
//! Open connections and learned addresses stay with one deployment, so an [`address_check`](crate::backend::supervisor::address_check) notices when the URL moves
//! to another.

mod deadlines;
mod discovery;
mod examine;
mod reachability;
mod roster;
mod session;
mod tally;

pub(super) use discovery::Sentinels;
pub(super) use examine::{Examined, examine};
pub(super) use roster::RESTORE_TIME;
pub(super) use session::{detect_sentinel, not_a_data_server};
