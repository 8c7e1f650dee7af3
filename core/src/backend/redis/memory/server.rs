//! The in-process servers: their connections, and the faults that a test injects.

use super::commands;
use super::engine::Engine;
use super::keyspace::Space;
use super::lua::Interpreter;
use super::resp::{self, Bytes, Said};
use crate::error::Result;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::sync::Locked;
use crate::runtime::{Lasting, PerProcess, Process};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::{Mutex, MutexGuard};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// All servers of one process.
pub(crate) struct Memory {
    process: &'static Process,
    all: Mutex<(Interpreter, BTreeMap<String, Server>)>,
}

/// One of them, and the faults that are ordered for it.
#[derive(Default)]
pub(crate) struct Server {
    engine: Engine,
    /// Where each connection's replies go.
    connections: BTreeMap<u64, UnboundedSender<Said>>,
    accepted: u64,
    /// Commands that have not been run yet, each with its connection; `None` for the end of that.
    unread: Vec<(u64, Option<Vec<Bytes>>)>,
    /// How many keys were left when those that had run out were dropped.
    swept: usize,
    pub frozen: bool,
    pub answers_to_drop: u32,
    pub clock_ahead_us: i64,
}

impl Lasting for Memory {
    fn lasts(&self) -> bool {
        self.process.lasts()
    }
}

impl Memory {
    pub(crate) fn of(process: &'static Process) -> Result<&'static Memory> {
        static MEMORY: PerProcess<Memory> = PerProcess::new();
        Ok(MEMORY.get_or_init(|| Ok(Arc::new(Memory { process, all: Mutex::default() })))?)
    }

    fn all(&self) -> MutexGuard<'_, (Interpreter, BTreeMap<String, Server>)> {
        self.all.locked()
    }

    /// Does something to the server of this name, which then runs what it can.
    pub(crate) fn with<T>(&self, name: &str, work: impl FnOnce(&mut Server) -> T) -> T {
        let (lua, servers) = &mut *self.all();
        let server = servers.entry(name.to_owned()).or_default();
        let done = work(server);
        if !server.frozen {
            for (connection, command) in std::mem::take(&mut server.unread) {
                match command {
                    Some(command) => server.run(name, lua, connection, &command),
                    None => server.hang_up(connection),
                }
            }
        }
        done
    }

    /// A new connection to the server of this name.
    pub(crate) fn connect(&'static self, name: String) -> DuplexStream {
        let ((theirs, mut ours), (reply, mut replies)) = (tokio::io::duplex(usize::MAX), unbounded_channel());
        let connection = self.with(&name, |server| {
            server.accepted += 1;
            server.connections.insert(server.accepted, reply);
            server.accepted
        });
        self.process.spawn(async move {
            let mut arrived = Bytes::new();
            loop {
                tokio::select! {
                    read = ours.read_buf(&mut arrived) => {
                        let Ok(1..) = read else { break };
                        let commands = resp::commands(&mut arrived).into_iter().map(|it| (connection, Some(it)));
                        self.with(&name, |server| server.unread.extend(commands));
                    }
                    said = replies.recv() => {
                        let Some(said) = said else { break };
                        let mut bytes = Bytes::new();
                        said.write(&mut bytes);
                        // That the client is gone is read, behind what it has sent.
                        let _ = ours.write_all(&bytes).await;
                    }
                }
            }
            self.with(&name, |server| server.unread.push((connection, None)));
        });
        theirs
    }
}

impl Server {
    /// Its keys, now.
    pub(crate) fn space(&mut self) -> &mut Space {
        self.engine.space.now_us = SystemClock.wall_us() as i64 + self.clock_ahead_us;
        &mut self.engine.space
    }

    fn run(&mut self, name: &str, lua: &mut Interpreter, connection: u64, command: &[Bytes]) {
        if !self.connections.contains_key(&connection) {
            return;
        }
        if self.space().keys.len() > 2 * self.swept {
            self.engine.space.sweep();
            self.swept = self.engine.space.keys.len();
        }
        let said = match (&command[0][..], &command[1..]) {
            // It has never restarted, and has all the replicas that a program's options ask for.
            (b"INFO", _) => Said::text(format!("run_id:{name:?}\nuptime_in_seconds:{}\nrole:master\n", u32::MAX)),
            (b"WAIT", [replicas, _]) => Said::Int(commands::integer(replicas).unwrap_or_default()),
            _ => self.engine.run(lua, connection, command),
        };
        if self.answers_to_drop > 0 && is_a_call(command) && !matches!(said, Said::Error(_) if command[0] == b"EVALSHA")
        {
            self.answers_to_drop -= 1;
            self.hang_up(connection);
        }
        let published = std::mem::take(&mut self.engine.space.published);
        let pushes = published.iter().flat_map(|(channel, message)| self.engine.pushes(channel, message));
        for (to, said) in pushes.chain([(connection, said)]) {
            self.connections.get(&to).map(|replies| replies.send(said));
        }
    }

    fn hang_up(&mut self, connection: u64) {
        self.connections.remove(&connection);
        self.engine.hang_up(connection);
    }
}

/// Whether a program has asked for this, and not the client for the sake of its connection.
fn is_a_call(command: &[Bytes]) -> bool {
    match &command[0][..] {
        b"SET" => command.get(3).is_some_and(|option| option == b"NX"),
        name => matches!(name, b"EVAL" | b"EVALSHA" | b"EXEC"),
    }
}
