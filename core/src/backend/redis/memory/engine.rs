//! Command dispatch, scripts, pub/sub and transactions of an in-process server.

use super::commands::{command_info, parse_int, unknown_command};
use super::keyspace::Keyspace;
use super::lua::Interpreter;
use super::resp::{Bytes, Frame};
use std::collections::{BTreeMap, BTreeSet};

/// A server without I/O or a clock: it takes a command and returns the reply. Connections are identified by numbers.
#[derive(Default)]
pub struct Engine {
    /// The server's data.
    pub keyspace: Keyspace,
    /// The hashes of the scripts in the script cache.
    scripts: BTreeSet<Bytes>,
    /// The commands that each connection has sent since MULTI.
    queued: BTreeMap<u64, Vec<Vec<Bytes>>>,
}

impl Engine {
    /// Runs a command. Its name must be in upper case.
    pub fn run(&mut self, lua: &mut Interpreter, connection: u64, command: &[Bytes]) -> Frame {
        let (name, args) = (&*String::from_utf8_lossy(&command[0]), &command[1..]);
        if let Some(queued) = self.queued.get_mut(&connection).filter(|_| !matches!(name, "EXEC" | "DISCARD")) {
            queued.push(command.to_vec());
            return if can_be_queued(command) { Frame::Status("QUEUED".to_owned()) } else { unknown_command(name) };
        }
        match (name, args) {
            ("EVAL", [text, rest @ ..]) => match lua.load(text) {
                Ok(hash) => {
                    self.scripts.insert(hash.clone());
                    self.run_script(lua, &hash, rest)
                }
                Err(error) => error,
            },
            ("EVALSHA", [hash, rest @ ..]) => self.run_script(lua, hash, rest),
            ("SUBSCRIBE" | "UNSUBSCRIBE", [channel]) => {
                let (subscription, subscribes) = ((channel.clone(), connection), name == "SUBSCRIBE");
                self.keyspace.subscriptions.retain(|other| *other != subscription);
                self.keyspace.subscriptions.extend(subscribes.then_some(subscription));
                let kind = Frame::text(name.to_ascii_lowercase());
                Frame::Push(vec![kind, Frame::text(channel), Frame::Int(subscribes.into())])
            }
            ("WATCH", keys) => {
                for key in keys {
                    self.keyspace.get(key);
                    self.keyspace.watched.push((Some(key.clone()), connection));
                }
                Frame::ok()
            }
            ("MULTI", []) => {
                self.queued.insert(connection, Vec::new());
                Frame::ok()
            }
            ("UNWATCH" | "DISCARD", []) => {
                self.end_transaction(connection);
                Frame::ok()
            }
            ("EXEC", []) => match self.end_transaction(connection) {
                Some(queued) if queued.iter().all(|command| can_be_queued(command)) => {
                    Frame::List(queued.iter().map(|command| self.run(lua, connection, command)).collect())
                }
                Some(_) => Frame::Error("EXECABORT Transaction discarded because of previous errors.".to_owned()),
                None => Frame::Nil,
            },
            ("COMMAND", [_, name]) => {
                let known = command_info(&String::from_utf8_lossy(name).to_ascii_uppercase()).map(|(_, writes)| {
                    let flag = Frame::Status(if writes { "write" } else { "readonly" }.to_owned());
                    Frame::List(vec![Frame::text(name), Frame::Int(-1), Frame::List(vec![flag])])
                });
                Frame::List(vec![known.unwrap_or(Frame::Nil)])
            }
            ("HELLO" | "CLIENT", _) => Frame::ok(),
            _ => self.keyspace.run(name, args),
        }
    }

    /// `params` are the number of keys, the keys, and the script's arguments.
    fn run_script(&mut self, lua: &Interpreter, hash: &[u8], params: &[Bytes]) -> Frame {
        if !self.scripts.contains(hash) {
            return Frame::Error("NOSCRIPT No matching script. Please use EVAL.".to_owned());
        }
        match params.split_first().and_then(|(keys, rest)| rest.split_at_checked(parse_int(keys).ok()? as usize)) {
            Some((keys, args)) => lua.run(hash, keys, args, &mut self.keyspace),
            None => Frame::Error("ERR Number of keys can't be greater than number of args".to_owned()),
        }
    }

    /// Returns the queued commands, unless a watched key was modified or has expired.
    fn end_transaction(&mut self, connection: u64) -> Option<Vec<Vec<Bytes>>> {
        for key in self.keyspace.watched.clone().into_iter().filter_map(|(key, _)| key) {
            self.keyspace.get(&key);
        }
        let changed = self.keyspace.watched.contains(&(None, connection));
        self.keyspace.watched.retain(|(_, owner)| *owner != connection);
        self.queued.remove(&connection).filter(|_| !changed)
    }

    /// Returns a push of the message for each subscribed connection.
    pub fn pushes(&self, channel: &[u8], message: &[u8]) -> Vec<(u64, Frame)> {
        let push = || Frame::Push(vec![Frame::text("message"), Frame::text(channel), Frame::text(message)]);
        self.keyspace.subscribers(channel).map(|connection| (connection, push())).collect()
    }

    /// Removes a connection's transaction and subscriptions.
    pub fn disconnect(&mut self, connection: u64) {
        self.end_transaction(connection);
        self.keyspace.subscriptions.retain(|(_, owner)| *owner != connection);
    }
}

fn can_be_queued(command: &[Bytes]) -> bool {
    command[0] == b"EVAL" || command_info(&String::from_utf8_lossy(&command[0])).is_some()
}
