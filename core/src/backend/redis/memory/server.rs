//! The in-process servers: their connections, and the faults that a test injects.

use super::commands;
use super::engine::Engine;
use super::keyspace::Keyspace;
use super::lua::Interpreter;
use super::resp::{self, Bytes, Frame};
use crate::error::Result;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::sync::Locked;
use crate::runtime::{PerProcess, Process, ProcessLocal};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// All in-process servers of one process. They share one Lua interpreter.
pub(crate) struct MemoryServers {
    process: &'static Process,
    all: Mutex<(Interpreter, BTreeMap<String, InProcessServer>)>,
}

/// One in-process server, with its injected faults.
#[derive(Default)]
pub(crate) struct InProcessServer {
    engine: Engine,
    /// The reply channel of each connection.
    connections: BTreeMap<u64, UnboundedSender<Frame>>,
    last_connection: u64,
    /// Commands that have not run yet, each with its connection. `None` marks that the connection was closed.
    pending: Vec<(u64, Option<Vec<Bytes>>)>,
    /// The number of keys left after expired keys were last deleted.
    keys_after_cleanup: usize,
    pub frozen: bool,
    pub replies_to_drop: u32,
    pub clock_ahead_us: i64,
}

impl ProcessLocal for MemoryServers {
    fn is_current(&self) -> bool {
        self.process.is_current()
    }
}

impl MemoryServers {
    pub(crate) fn of(process: &'static Process) -> Result<&'static MemoryServers> {
        static MEMORY: PerProcess<MemoryServers> = PerProcess::new();
        Ok(MEMORY.get_or_init(|| Ok(Arc::new(MemoryServers { process, all: Mutex::default() })))?)
    }

    /// Applies `action` to the named server, and then runs its pending commands unless it is frozen.
    pub(crate) fn with_server<T>(&self, name: &str, action: impl FnOnce(&mut InProcessServer) -> T) -> T {
        let (lua, servers) = &mut *self.all.locked();
        let server = servers.entry(name.to_owned()).or_default();
        let result = action(server);
        if !server.frozen {
            for (connection, command) in std::mem::take(&mut server.pending) {
                match command {
                    Some(command) => server.run(name, lua, connection, &command),
                    None => server.disconnect(connection),
                }
            }
        }
        result
    }

    /// Opens a connection to the named server.
    pub(crate) fn connect(&'static self, name: String) -> DuplexStream {
        let (client_end, mut server_end) = tokio::io::duplex(usize::MAX);
        let (sender, mut replies) = unbounded_channel();
        let connection = self.with_server(&name, |server| {
            server.last_connection += 1;
            server.connections.insert(server.last_connection, sender);
            server.last_connection
        });
        self.process.spawn(async move {
            let mut buffer = Bytes::new();
            loop {
                tokio::select! {
                    read = server_end.read_buf(&mut buffer) => {
                        let Ok(1..) = read else { break };
                        let commands = resp::parse_commands(&mut buffer).into_iter().map(|it| (connection, Some(it)));
                        self.with_server(&name, |server| server.pending.extend(commands));
                    }
                    reply = replies.recv() => {
                        let Some(reply) = reply else { break };
                        let mut bytes = Bytes::new();
                        reply.write(&mut bytes);
                        // A closed connection is detected by the read, after the commands that the client has already sent.
                        let _ = server_end.write_all(&bytes).await;
                    }
                }
            }
            self.with_server(&name, |server| server.pending.push((connection, None)));
        });
        client_end
    }
}

impl InProcessServer {
    /// Returns the keyspace, with its clock set to the current time.
    pub(crate) fn keyspace(&mut self) -> &mut Keyspace {
        self.engine.keyspace.now_us = SystemClock.wall_us() as i64 + self.clock_ahead_us;
        &mut self.engine.keyspace
    }

    fn run(&mut self, name: &str, lua: &mut Interpreter, connection: u64, command: &[Bytes]) {
        if !self.connections.contains_key(&connection) {
            return;
        }
        if self.keyspace().keys.len() > 2 * self.keys_after_cleanup {
            self.engine.keyspace.remove_expired();
            self.keys_after_cleanup = self.engine.keyspace.keys.len();
        }
        let reply = match (&command[0][..], &command[1..]) {
            // The server claims that it has never restarted, and that it has as many replicas as the client asks for.
            (b"INFO", _) => Frame::text(format!(
                "run_id:{name:?}\nuptime_in_seconds:{}\nrole:master\nredis_mode:standalone\n",
                u32::MAX
            )),
            (b"WAIT", [replicas, _]) => Frame::Int(commands::parse_int(replicas).unwrap_or_default()),
            _ => self.engine.run(lua, connection, command),
        };
        let evalsha_failed = matches!(reply, Frame::Error(_)) && command[0] == b"EVALSHA";
        if self.replies_to_drop > 0 && is_application_request(command) && !evalsha_failed {
            self.replies_to_drop -= 1;
            self.disconnect(connection);
        }
        let published = std::mem::take(&mut self.engine.keyspace.published);
        let pushes = published.iter().flat_map(|(channel, message)| self.engine.pushes(channel, message));
        for (to, reply) in pushes.chain([(connection, reply)]) {
            self.connections.get(&to).map(|sender| sender.send(reply));
        }
    }

    fn disconnect(&mut self, connection: u64) {
        self.connections.remove(&connection);
        self.engine.disconnect(connection);
    }
}

/// Whether the command comes from an application request, as opposed to connection upkeep.
fn is_application_request(command: &[Bytes]) -> bool {
    match &command[0][..] {
        b"SET" => command.get(3).is_some_and(|option| option == b"NX"),
        name => matches!(name, b"EVAL" | b"EVALSHA" | b"EXEC"),
    }
}
