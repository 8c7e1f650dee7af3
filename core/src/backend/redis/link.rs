//! The seam below which servers can be exchanged.

use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::backend::reply::Pong;
use crate::backend::reply::Scanned;
use crate::backend::subscriptions::Subscription;
use crate::backend::vote::Vote;
use crate::error::backend::BackendError;
use crate::runtime::clock::Moment;
use crate::stats::ServerStats;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// The seam for I/O: the simulation puts its own servers here.
pub(crate) trait Link: Send + Sync {
    /// `host:port` or a path, for messages.
    fn address(&self) -> &str;
    /// How long a call takes at most while the server is healthy. The only server of a client may be given longer.
    fn limit(&self) -> Duration;
    /// Runs a call within its limit.
    fn run(&self, call: Arc<Call>) -> BoxFuture<'static, Result<Reply, BackendError>>;
    /// When another server, or another start of it, was noticed there; 0 for never.
    fn changed(&self) -> Moment;
    /// What its yes is worth, to a request that was sent after `asked`.
    fn vote(&self, asked: Moment) -> Vote;
    /// Whether a call would be sent now, as far as a server of a quorum knows.
    fn is_reachable(&self) -> bool {
        true
    }
    /// Runs a call in the background until the server has answered it, at most about `keep` after now.
    fn settle(&self, call: Arc<Call>, keep: Duration);
    /// Ends when nothing is being settled.
    fn settled(&self) -> BoxFuture<'static, ()>;
    /// A connection for one caller alone, to where this key is; `anew` if the last one that it was given had broken while it was not
    /// used. If all are in use it waits for `patience`.
    fn exclusive(
        &self,
        key: &str,
        anew: bool,
        patience: Duration,
    ) -> BoxFuture<'static, Result<DedicatedConnection, BackendError>>;
    /// Learns from a failure on an exclusive connection that the key is somewhere else; whether it was that.
    fn sent_elsewhere(&self, failure: &BackendError) -> bool;
    /// Asks for a sign of life within `limit`, connecting if need be.
    fn ping(&self, limit: Duration) -> BoxFuture<'static, Result<Pong, BackendError>>;
    /// Subscribes to a channel for as long as the result lives, for the messages about this key. They go where its client reads them.
    fn listen(&self, channel: &str, key: &str) -> Subscription;
    /// As [`Link::listen`], if the channel is subscribed already.
    fn join(&self, channel: &str, key: &str) -> Option<Subscription>;
    /// What takes the place of a subscription, if the messages about this key come from somewhere else by now.
    fn follow(&self, listening: &Subscription, key: &str) -> Option<Subscription>;
    /// Whether one call can have all of these keys, as far as it is known.
    fn together(&self, keys: &[&str]) -> bool;
    /// The keys that begin so.
    fn scan(&self, prefix: String) -> BoxFuture<'static, Result<Scanned, BackendError>>;
    /// How it has answered so far.
    fn stats(&self) -> ServerStats;
    /// Deletes the client's registration, for good; ends when that is answered, be it on the next connection. On a server
    /// that cannot be reached the registration ends by its TTL.
    fn unregister(&self) -> BoxFuture<'static, ()>;
    /// Lets the connection go once everything sent has been answered.
    fn close(&self);
}
