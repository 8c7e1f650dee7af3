//! Simulated connections. Each delivers its bytes in order, as TCP does. Different connections are not ordered.

use crate::clock::{MS, SECOND, Us, now, sleep};
use crate::faults::Kind;
use crate::followers::block_in_wait;
use crate::history::Event;
use crate::malformed;
use crate::plan::seeded_rng;
use crate::world::{World, record_event, until, with};
use fastrand::Rng;
use quorlock::memory_parts::{Bytes, Reply, parse_commands};
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_local;

/// The time after which both ends close a connection on which nothing gets through.
pub const KEEPALIVE: Us = 10 * SECOND;

pub struct Connection {
    pub process: usize,
    pub node: usize,
    /// Whether the client's commands reach the server.
    pub delivers_commands: bool,
    /// Whether the server's replies reach the client.
    pub delivers_replies: bool,
    /// The client's commands do not run before this time.
    pub late: Us,
    pub asking: bool,
    pub got_readonly: bool,
    /// On a database: the client whose waiters are notified on this connection.
    pub listens_for: Option<String>,
    /// The server's write count after this connection's last write.
    pub wrote: u64,
    /// Each reply with its arrival time. `None` once the client's end is closed.
    pub replies: Option<UnboundedSender<(Us, Bytes)>>,
    rng: Rng,
}

/// Commands that travel together, when they were sent, and when they arrive.
type Packet = (Vec<Vec<Bytes>>, Us, Us);

pub async fn dial(process: usize, host: String) -> io::Result<DuplexStream> {
    let node = with(|world| world.node_of(&host));
    sleep(with(|world| world.plan.latency)).await;
    let node = node.ok_or(io::ErrorKind::HostUnreachable)?;
    if with(|world| world.machines[process].partitioned_until[node]) > now() {
        sleep(SECOND).await;
        return Err(io::ErrorKind::TimedOut.into());
    }
    with(|world| world.accept(process, node))
}

impl World {
    fn accept(&mut self, process: usize, node: usize) -> io::Result<DuplexStream> {
        if self.nodes[node].started > now() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        self.record_event(Event::Connected { process, node });
        let (id, (client_end, server_end)) = (self.connections.len(), tokio::io::duplex(usize::MAX));
        let ((from, to), (sent, packets), (replies, incoming)) =
            (tokio::io::split(server_end), unbounded_channel(), unbounded_channel());
        let (replies, rng) = (Some(replies), seeded_rng(self.plan.seed, "connection", process * 5 + node));
        let (late, asking, got_readonly, wrote) = Default::default();
        self.connections.push(Connection {
            process,
            node,
            delivers_commands: true,
            delivers_replies: true,
            late,
            asking,
            got_readonly,
            listens_for: None,
            wrote,
            replies,
            rng,
        });
        spawn_local(send(id, from, sent));
        spawn_local(serve(id, packets));
        spawn_local(receive(id, incoming, to));
        Ok(client_end)
    }

    /// Returns the arrival time of a message that is sent now.
    fn arrival(&mut self, id: usize, least: Us) -> Us {
        let Connection { process, node, rng, .. } = &mut self.connections[id];
        let (until, by) = self.machines[*process].slow[*node];
        let most = self.plan.latency + if now() < until { by } else { 0 };
        now() + if self.plan.scripted { most } else { rng.i64(least / MS..=most / MS) * MS }
    }

    fn partitioned_until(&self, id: usize) -> Us {
        let Connection { process, node, .. } = self.connections[id];
        self.machines[process].partitioned_until[node]
    }

    pub fn reply(&mut self, id: usize, reply: Reply) {
        let (due, mut bytes) = (self.arrival(id, 0), Bytes::new());
        let rng = &mut seeded_rng(self.plan.seed, "", self.history.len() + due as usize);
        if self.plan.malformed_replies && now() < self.plan.end && rng.u8(..12) == 0 {
            bytes = malformed::corrupt_reply(reply, rng);
            self.count("fault MalformedReply");
        } else {
            reply.write(&mut bytes);
        }
        if let Connection { replies: Some(replies), delivers_replies: true, .. } = &self.connections[id] {
            let _ = replies.send((due, bytes));
        }
    }

    /// Closes both ends. Commands that are in flight are lost.
    pub fn close(&mut self, id: usize) {
        let connection = &mut self.connections[id];
        (connection.delivers_commands, connection.replies) = (false, None);
        self.nodes[connection.node].engine.disconnect(id as u64);
    }

    pub fn connections_where(&self, is: impl Fn(&Connection) -> bool) -> Vec<usize> {
        (0..self.connections.len())
            .filter(|id| self.connections[*id].delivers_commands && is(&self.connections[*id]))
            .collect()
    }
}

async fn send(id: usize, mut from: ReadHalf<DuplexStream>, sent: UnboundedSender<Packet>) {
    let mut written = Bytes::with_capacity(1 << 16);
    while let Ok(1..) = from.read_buf(&mut written).await {
        let commands = parse_commands(&mut written);
        if written.is_empty() && commands.last().is_some_and(|last| last[0] == b"ASKING") {
            record_event(Event::Violation(
                "ASKING: it is sent separately from its command, so another command may come between them".to_owned(),
            ));
        }
        with(|world| {
            let _ = sent.send((commands, now(), world.arrival(id, MS)));
            let kinds = [Kind::LateCommand, Kind::LostCommand, Kind::LostReply, Kind::DisconnectInFlight];
            if let Some(fault) = world.trigger(world.connections[id].process, &kinds) {
                world.inject_on_connection(id, fault);
            }
        });
    }
}

async fn serve(id: usize, mut packets: UnboundedReceiver<Packet>) {
    let node = with(|world| world.connections[id].node);
    while let Some((commands, sent, due)) = packets.recv().await {
        for command in commands {
            let due = |world: &World| due.max(world.postponed_until(node, &command));
            until(|w| due(w).max(w.partitioned_until(id)).max(w.connections[id].late).max(w.nodes[node].frozen_until))
                .await;
            if !with(|world| world.connections[id].delivers_commands) {
                return;
            }
            if command[0] == b"WAIT" {
                block_in_wait(id, node, &command).await;
            }
            with(|world| {
                if std::mem::replace(&mut world.nodes[node].last_sent, sent) > sent {
                    world.count("fault Reordering");
                }
                world.serve(id, &command);
                if command[0] == b"SUBSCRIBE"
                    && let Some(fault) = world.trigger(world.connections[id].process, &[Kind::Disconnect])
                {
                    world.inject(fault);
                }
            });
        }
    }
    until(|world| world.partitioned_until(id)).await;
    if with(|world| world.connections[id].delivers_commands) {
        with(|world| world.close(id));
    }
}

async fn receive(id: usize, mut incoming: UnboundedReceiver<(Us, Bytes)>, mut to: WriteHalf<DuplexStream>) {
    while let Some((due, bytes)) = incoming.recv().await {
        until(|world| due.max(world.partitioned_until(id))).await;
        let _ = to.write_all(&bytes).await;
    }
    until(|world| world.partitioned_until(id)).await;
    let _ = to.shutdown().await;
}
