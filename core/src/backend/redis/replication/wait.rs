//! Sends WAIT. It covers only the writes of its own connection, so a write that changes nothing precedes it.

use super::listing::Replication;
use super::machine::{Confirmation, PROMPT, WaitFailure, WaitOrder};
use crate::backend::hash_tag::{hash_slot, key_in_slot};
use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::errors::{classify, connection_lost, send_command};
use crate::backend::redis::info::{RunId, into_string, parse_time};
use crate::backend::redis::replica_list::ReplicaList;
use crate::backend::redis::script::{Call, TOUCH};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use redis::{Pipeline, Value};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::vec::IntoIter;
use tokio::time::{Instant, sleep};

pub(super) const PRIMARY_CHANGED: &str = "the primary changed";
/// How many connections one WAIT opens to find the primary behind a balancer.
const MAX_DIALS: u32 = 8;
/// Bounds the repeats of WAIT on a proxy that confirms any number of replicas.
const MAX_FOLLOWERS: usize = 16;
/// The pause between the PINGs beside a silent WAIT grows with its age.
const PING_INTERVAL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(25));

/// A WAIT that has not worked.
pub(super) struct WaitError {
    pub failure: WaitFailure,
    pub error: BackendError,
}

impl From<BackendError> for WaitError {
    fn from(error: BackendError) -> WaitError {
        WaitError { failure: if error.permanent { WaitFailure::Refused } else { WaitFailure::Broken }, error }
    }
}

/// A connection that has made its write, so that each further WAIT is for the same one.
pub(super) struct WrittenConnection {
    connection: DedicatedConnection,
    /// The server's time at the write.
    written_at: Option<Duration>,
    /// An offset that includes the batch's writes, once one has been read.
    offset: Option<u64>,
}

pub(super) type Written = Option<WrittenConnection>;

impl WrittenConnection {
    pub(super) fn return_to_pool(self) {
        self.connection.return_to_pool();
    }
}

/// The result of one round trip.
enum WaitReply {
    /// WAIT has counted this many `followers`.
    Counted { followers: usize, confirmation: Confirmation },
    /// A balancer has led the connection to a replica.
    FromReplica,
    /// Some passing trouble, which counts as no confirmation.
    Nothing,
}

impl Replication {
    /// Carries out `order`. An error means that WAIT does not work.
    pub(super) async fn wait(&self, written: &mut Written, order: &WaitOrder) -> Result<Confirmation, WaitError> {
        let (mut count, mut dials) = (order.replicas, 1);
        loop {
            match self.send_wait(written, order, count).await? {
                // Another follower was faster than an awaited replica.
                WaitReply::Counted { followers, confirmation }
                    if followers >= count && confirmation.replicas < order.replicas && count < MAX_FOLLOWERS =>
                {
                    count = followers + 1;
                }
                WaitReply::Counted { confirmation, .. } => return Ok(confirmation),
                WaitReply::FromReplica if dials < MAX_DIALS => dials += 1,
                WaitReply::FromReplica => return Err(BackendError::not_sent("new connections reach a replica").into()),
                WaitReply::Nothing => return Ok(Confirmation::default()),
            }
        }
    }

    async fn send_wait(&self, written: &mut Written, order: &WaitOrder, count: usize) -> Result<WaitReply, WaitError> {
        let is_first = written.is_none();
        let WrittenConnection { mut connection, written_at, offset } = match written.take() {
            Some(written) => written,
            None => WrittenConnection { connection: self.connect().await?, written_at: None, offset: None },
        };
        // After a failover, a new connection may lead to the new primary, whose replicas prove nothing about a write on the old one.
        let run_id = self.wait_connections.run_id.locked().filter(|_| connection.begin_use());
        let reads_offset = order.ignored.is_some() && offset.is_none();
        let sent = Instant::now();
        let commands = self.commands(run_id.is_some(), reads_offset, is_first, order, count);
        let Some(mut replies) = self.exchange(&mut connection, &commands, order.timeout).await? else {
            return Ok(WaitReply::Nothing);
        };
        let is_other_server = run_id.is_some() && run_id != replies.next().map(RunId::from_reply);
        let offset = if reads_offset { replies.next().map(|reply| parse_list(reply).offset) } else { offset };
        let began = if is_first { replies.next() } else { None };
        let (waited, ended) = (replies.next(), replies.next().and_then(parse_time));
        let error = [&began, &waited].into_iter().flatten().find_map(as_error);
        if is_other_server && error.as_ref().is_some_and(BackendError::is_from_replica) {
            return Ok(WaitReply::FromReplica);
        } else if is_other_server {
            let error = BackendError::outcome_unknown(PRIMARY_CHANGED);
            return Err(WaitError { failure: WaitFailure::OtherServer, error });
        } else if let Some(error) = error {
            return Ok(self.on_error(error).await.map(|()| WaitReply::Nothing)?);
        }
        let written_at = began.and_then(parse_time).or(written_at);
        let took = ended.zip(written_at).map(|(ended, began)| ended.saturating_sub(began));
        let followers = if let Some(Value::Int(followers @ 0..)) = waited { followers as usize } else { 0 };
        if followers < count && is_first && took.is_some_and(|took| took < PROMPT / 2) {
            return Err(BackendError::not_sent("WAIT returns before its timeout").into());
        }
        let replicas = match (&order.ignored, offset.zip(replies.next())) {
            (Some(ignored), Some((offset, list))) => parse_list(list).count_reached(offset, ignored),
            _ => followers,
        };
        *written = Some(WrittenConnection { connection, written_at, offset });
        let is_prompt = took.map_or(is_first, |took| took <= PROMPT);
        let round_trip = sent.elapsed().saturating_sub(took.unwrap_or(Duration::MAX));
        Ok(WaitReply::Counted { followers, confirmation: Confirmation { replicas, is_prompt, round_trip } })
    }

    fn commands(
        &self,
        identifies: bool,
        reads_offset: bool,
        writes: bool,
        order: &WaitOrder,
        count: usize,
    ) -> Pipeline {
        let mut commands = Pipeline::with_capacity(6);
        if identifies {
            commands.cmd("INFO").arg("server");
        }
        if reads_offset {
            commands.cmd("INFO").arg("replication");
        }
        if writes {
            let key = self.wait_connections.key.locked().clone().unwrap_or_else(|| self.key_in(0));
            commands.add_command(Call::new(&TOUCH, [key]).with_source());
        }
        commands.cmd("WAIT").arg(count).arg(order.timeout.as_millis()).cmd("TIME");
        if order.ignored.is_some() {
            commands.cmd("INFO").arg("replication");
        }
        commands
    }

    /// Returns the replies, or `None` if they are late.
    async fn exchange(
        &self,
        connection: &mut DedicatedConnection,
        commands: &Pipeline,
        timeout: Duration,
    ) -> Result<Option<IntoIter<Value>>, BackendError> {
        let replies = tokio::select! {
            biased;
            // An idle server looks for timeouts only ten times a second.
            replies = connection.run_blocking(commands, timeout + 3 * PROMPT) => replies,
            never = self.keep_primary_awake(), if self.wait_connections.has_io_threads.load(Ordering::Relaxed) => match never {},
        };
        match replies {
            Ok(replies) => Ok(Some(replies.into_iter())),
            Err(error) if connection.is_broken() || error == connection_lost() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// With `io-threads`, Redis 8.6 notices a replica's acknowledgement only when something wakes its main thread, or after 100 ms.
    async fn keep_primary_awake(&self) -> ! {
        let began = Instant::now();
        loop {
            sleep((began.elapsed() / 4).clamp(PING_INTERVAL.0, PING_INTERVAL.1)).await;
            drop(send_command(self.connection.clone(), &redis::cmd("PING")).await);
        }
    }

    pub(super) async fn connect(&self) -> Result<DedicatedConnection, BackendError> {
        let dial = async {
            *self.wait_connections.connected_at.locked() = None;
            let connection = self.route.dial_dedicated_within(self.timeouts.for_dedicated_connection()).await;
            *self.wait_connections.connected_at.locked() = Some(Instant::now());
            connection
        };
        self.wait_connections.pool.take(self.route.process, &self.timeouts, self.timeouts.request(), false, dial).await
    }

    /// Takes the cluster slot for the write before WAIT from a key that the primary has just served, unless one is known.
    pub(super) fn suggest_slot_of(&self, key: &str) {
        self.wait_connections.key.locked().get_or_insert_with(|| self.key_in(hash_slot(key)));
    }

    fn key_in(&self, slot: u16) -> String {
        key_in_slot(&format!("{}client:wait:", self.settings.prefix), slot)
    }

    /// Fails unless the error is temporary.
    async fn on_error(&self, error: BackendError) -> Result<(), BackendError> {
        if error.redirect.is_some() {
            let slot = self.cluster_view().await.ok().and_then(|view| view.own_slot());
            *self.wait_connections.key.locked() = slot.map(|slot| self.key_in(slot));
        } else if !error.is_temporary() && error.code != "UNBLOCKED" {
            return Err(error);
        }
        Ok(())
    }
}

fn as_error(reply: &Value) -> Option<BackendError> {
    if let Value::ServerError(error) = reply { Some(classify(&error.clone().into())) } else { None }
}

fn parse_list(reply: Value) -> ReplicaList {
    ReplicaList::parse(&into_string(reply))
}
