//! Connections. Each keeps its bytes in order, as TCP does; between two of them there is no order.

use crate::clock::{MS, SECOND, Us, now, sleep};
use crate::faults::Kind;
use crate::history::Event;
use crate::malformed;
use crate::plan::seeded_rng;
use crate::world::{World, note, until, with};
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
    /// Whether what the client sends is run.
    pub heard: bool,
    /// Whether what the server sends arrives.
    pub answered: bool,
    /// The client's commands do not run before this time.
    pub late: Us,
    pub asking: bool,
    pub met_a_replica: bool,
    /// How many writes the server had had after the last one from here.
    pub wrote: u64,
    /// Each reply with its arrival time. `None` once the client's end is closed.
    pub replies: Option<UnboundedSender<(Us, Bytes)>>,
    rng: Rng,
}

/// Commands that travel together, when they were sent, and when they arrive.
type Packet = (Vec<Vec<Bytes>>, Us, Us);

pub async fn dial(process: usize, host: String) -> io::Result<DuplexStream> {
    let node = with(|world| match host.strip_prefix('n') {
        Some(number) => number.parse().ok().filter(|node| *node < world.nodes.len()),
        None => Some(world.primaries[0]),
    });
    sleep(with(|world| world.plan.latency)).await;
    let node = node.ok_or(io::ErrorKind::HostUnreachable)?;
    if with(|world| world.machines[process].apart[node]) > now() {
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
        self.note(Event::Connected { process, node });
        let (id, (theirs, ours)) = (self.connections.len(), tokio::io::duplex(usize::MAX));
        let ((from, to), (sent, packets), (replies, incoming)) =
            (tokio::io::split(ours), unbounded_channel(), unbounded_channel());
        let (replies, rng) = (Some(replies), seeded_rng(self.plan.seed, "connection", process * 5 + node));
        let (late, asking, met_a_replica, wrote) = Default::default();
        self.connections.push(Connection {
            process,
            node,
            heard: true,
            answered: true,
            late,
            asking,
            met_a_replica,
            wrote,
            replies,
            rng,
        });
        spawn_local(send(id, from, sent));
        spawn_local(serve(id, packets));
        spawn_local(receive(id, incoming, to));
        Ok(theirs)
    }

    /// Returns the arrival time of a message that is sent now.
    fn arrival(&mut self, id: usize, least: Us) -> Us {
        let Connection { process, node, rng, .. } = &mut self.connections[id];
        let (until, by) = self.machines[*process].slow[*node];
        let most = self.plan.latency + if now() < until { by } else { 0 };
        now() + rng.i64(least / MS..=most / MS) * MS
    }

    fn apart_until(&self, id: usize) -> Us {
        let Connection { process, node, .. } = self.connections[id];
        self.machines[process].apart[node]
    }

    pub fn reply(&mut self, id: usize, reply: Reply) {
        let (due, mut bytes) = (self.arrival(id, 0), Bytes::new());
        let rng = &mut seeded_rng(self.plan.seed, "", self.history.len() + due as usize);
        if self.plan.nonsense && now() < self.plan.end && rng.u8(..12) == 0 {
            bytes = malformed::instead_of(reply, rng);
            self.count("fault Nonsense");
        } else {
            reply.write(&mut bytes);
        }
        if let Connection { replies: Some(replies), answered: true, .. } = &self.connections[id] {
            let _ = replies.send((due, bytes));
        }
    }

    /// Closes both ends. Commands that are in flight are lost.
    pub fn close(&mut self, id: usize) {
        let connection = &mut self.connections[id];
        (connection.heard, connection.replies) = (false, None);
        self.nodes[connection.node].engine.disconnect(id as u64);
    }

    pub fn connections_where(&self, is: impl Fn(&Connection) -> bool) -> Vec<usize> {
        (0..self.connections.len()).filter(|id| self.connections[*id].heard && is(&self.connections[*id])).collect()
    }
}

async fn send(id: usize, mut from: ReadHalf<DuplexStream>, sent: UnboundedSender<Packet>) {
    let mut written = Bytes::with_capacity(1 << 16);
    while let Ok(1..) = from.read_buf(&mut written).await {
        let commands = parse_commands(&mut written);
        if written.is_empty() && commands.last().is_some_and(|last| last[0] == b"ASKING") {
            note(Event::Wrong("asking: ASKING is sent apart from its call, and another may come between".to_owned()));
        }
        with(|world| {
            let _ = sent.send((commands, now(), world.arrival(id, MS)));
            let kinds = [Kind::LateCommand, Kind::LostCommand, Kind::LostAnswer, Kind::CutUnderWay];
            if let Some(fault) = world.trigger(world.connections[id].process, &kinds) {
                world.strike_connection(id, fault);
            }
        });
    }
}

async fn serve(id: usize, mut packets: UnboundedReceiver<Packet>) {
    let node = with(|world| world.connections[id].node);
    while let Some((commands, sent, due)) = packets.recv().await {
        for command in commands {
            let due = |world: &World| due.max(world.postponed_until(node, &command));
            until(|w| due(w).max(w.apart_until(id)).max(w.connections[id].late).max(w.nodes[node].frozen_until)).await;
            if !with(|world| world.connections[id].heard) {
                return;
            }
            if command[0] == b"WAIT" {
                let limit = now() + String::from_utf8_lossy(&command[2]).parse::<Us>().expect("a time") * MS;
                // Redis ends a WAIT when the server becomes a replica.
                while now() < limit
                    && !with(|world| world.is_replicated(id) || world.nodes[node].engine.keyspace.read_only)
                {
                    sleep(MS).await;
                }
            }
            with(|world| {
                if std::mem::replace(&mut world.nodes[node].last_sent, sent) > sent {
                    world.count("fault Reordering");
                }
                world.serve(id, &command);
                if command[0] == b"SUBSCRIBE"
                    && let Some(fault) = world.trigger(world.connections[id].process, &[Kind::Cut])
                {
                    world.strike(fault);
                }
            });
        }
    }
    until(|world| world.apart_until(id)).await;
    if with(|world| world.connections[id].heard) {
        with(|world| world.close(id));
    }
}

async fn receive(id: usize, mut incoming: UnboundedReceiver<(Us, Bytes)>, mut to: WriteHalf<DuplexStream>) {
    while let Some((due, bytes)) = incoming.recv().await {
        until(|world| due.max(world.apart_until(id))).await;
        let _ = to.write_all(&bytes).await;
    }
    until(|world| world.apart_until(id)).await;
    let _ = to.shutdown().await;
}
