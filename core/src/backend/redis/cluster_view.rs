//! What one cluster node knows about itself and the other primaries, from CLUSTER NODES.

use super::errors::send_command;
use super::info::{has_flag, into_string};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk, Risks};
use redis::aio::MultiplexedConnection;
use std::collections::BTreeSet;
use std::time::Duration;

const LACKS_NODES: Risk = Risk::new(
    Check::RestartDetection,
    "cannot read a cluster node's state: a failover may give a lock a second holder; allow CLUSTER NODES",
    "allow CLUSTER NODES",
    "the user can read the addresses and the state of all nodes",
)
.fenced();

pub(super) struct ClusterView(String);

/// The line of a primary that has slots.
struct PrimaryLine<'a> {
    is_this_node: bool,
    /// When this node last had an answer from it, by this node's clock.
    heard_at: Duration,
    is_connected: bool,
    slots: &'a str,
}

impl ClusterView {
    /// Reads the view of the node at `server`, and warns if this client may not.
    pub(super) async fn read(
        connection: &MultiplexedConnection,
        risks: &Risks,
        server: &str,
    ) -> Result<ClusterView, BackendError> {
        let reply = send_command(connection.clone(), redis::cmd("CLUSTER").arg("NODES")).await;
        if let Some(error) = reply.as_ref().err().filter(|error| error.permanent) {
            risks.warn(server, LACKS_NODES, &error.cause);
        }
        Ok(ClusterView(into_string(reply?)))
    }

    fn primaries(&self) -> impl Iterator<Item = PrimaryLine<'_>> {
        self.0.lines().filter_map(|line| {
            let fields: Vec<_> = line.splitn(9, ' ').collect();
            let [_id, _address, flags, _primary, _ping, pong, _epoch, link, slots] = fields[..] else { return None };
            let heard_at = Duration::from_millis(pong.parse().ok()?);
            let is_connected = link == "connected" && !has_flag(flags, "fail") && !has_flag(flags, "fail?");
            Some(PrimaryLine { is_this_node: has_flag(flags, "myself"), heard_at, is_connected, slots })
        })
    }

    /// The addresses of the replicas that the cluster never promotes by itself (`cluster-replica-no-failover`).
    pub(super) fn unpromotable_replicas(&self) -> BTreeSet<String> {
        let address_if_barred = |line: &str| {
            let mut fields = line.split(' ').skip(1);
            let (address, flags) = (fields.next()?.split('@').next()?, fields.next()?);
            (has_flag(flags, "slave") && has_flag(flags, "nofailover")).then(|| address.to_owned())
        };
        self.0.lines().filter_map(address_if_barred).collect()
    }

    /// The highest slot that this node owns and is not migrating. Resharding moves the lowest slots first.
    pub(super) fn own_slot(&self) -> Option<u16> {
        let slots = self.primaries().find(|primary| primary.is_this_node)?.slots;
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let is_stable = |slot: &u16| !slots.contains(&format!("[{slot}-"));
        slots.split(' ').filter_map(range).filter_map(|range| range.rev().find(is_stable)).max()
    }

    /// Whether this node is connected to most primaries, and has heard from them after `since`, by its own clock.
    pub(super) fn has_majority(&self, since: Duration) -> bool {
        let is_heard =
            |primary: &PrimaryLine| primary.is_this_node || (primary.is_connected && primary.heard_at > since);
        2 * self.primaries().filter(is_heard).count() > self.primaries().count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(own_slots: &str, second_link: &str) -> ClusterView {
        ClusterView(format!(
            "a h:1@2 myself,master - 0 0 1 connected{own_slots}\nb h:3@4 master - 0 5000 2 {second_link} 900-999\n\
             c h:5@6 master - 0 3000 3 connected 1000-16383\nd h:7@8 slave a 0 9000 1 connected\n"
        ))
    }

    #[test]
    fn the_own_slot_is_the_highest_that_stays() {
        for (slots, expected) in [
            (" 0-99 500", Some(500)),
            (" 0-99 [99->-b]", Some(98)),
            (" 0-99 500 [500->-b] [901-<-b]", Some(99)),
            (" [901-<-b]", None),
            ("", None),
        ] {
            assert_eq!(view(slots, "connected").own_slot(), expected, "{slots}");
        }
    }

    #[test]
    fn only_a_whole_flag_marks_a_primary_as_failed() {
        for (flags, expected) in
            [("master,nofailover", true), ("master,fail?", false), ("master,fail,nofailover", false)]
        {
            let ClusterView(nodes) = view(" 0-899", "connected");
            let view = ClusterView(nodes.replace(" master ", &format!(" {flags} ")));
            assert_eq!(view.has_majority(Duration::ZERO), expected, "{flags}");
        }
    }

    #[test]
    fn only_connected_primaries_that_were_heard_since_make_a_majority() {
        let has_majority = |link, since_ms| view(" 0-899", link).has_majority(Duration::from_millis(since_ms));
        assert!(has_majority("connected", 4000) && has_majority("disconnected", 0));
        assert!(!has_majority("connected", 6000) && !has_majority("disconnected", 4000));
    }
}
