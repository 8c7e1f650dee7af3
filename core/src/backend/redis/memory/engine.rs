//! Command dispatch, scripts, pub/sub and transactions of an in-process server.

use super::commands::{command_info, parse_int, unknown_command};
use super::keyspace::Keyspace;
use super::lua::Interpreter;
use super::resp::{Bytes, Reply};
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
    pub fn run(&mut self, lua: &mut Interpreter, connection: u64, command: &[Bytes]) -> Reply {
        let (name, args) = (&*String::from_utf8_lossy(&command[0]), &command[1..]);
        if let Some(queued) = self.queued.get_mut(&connection).filter(|_| !matches!(name, "EXEC" | "DISCARD")) {
            queued.push(command.to_vec());
            return if can_be_queued(command) { Reply::Status("QUEUED".to_owned()) } else { unknown_command(name) };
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
                let kind = Reply::text(name.to_ascii_lowercase());
                Reply::Push(vec![kind, Reply::text(channel), Reply::Int(subscribes.into())])
            }
            ("WATCH", keys) => {
                for key in keys {
                    self.keyspace.get(key);
                    self.keyspace.watched.push((Some(key.clone()), connection));
                }
                Reply::ok()
            }
            ("MULTI", []) => {
                self.queued.insert(connection, Vec::new());
                Reply::ok()
            }
            ("UNWATCH" | "DISCARD", []) => {
                self.end_transaction(connection);
                Reply::ok()
            }
            ("EXEC", []) => match self.end_transaction(connection) {
                Some(queued) if queued.iter().all(|command| can_be_queued(command)) => {
                    Reply::List(queued.iter().map(|command| self.run(lua, connection, command)).collect())
                }
                Some(_) => Reply::Error("EXECABORT Transaction discarded because of previous errors.".to_owned()),
                None => Reply::Nil,
            },
            ("COMMAND", [_, name]) => {
                let known = command_info(&String::from_utf8_lossy(name).to_ascii_uppercase()).map(|(_, writes)| {
                    let flag = Reply::Status(if writes { "write" } else { "readonly" }.to_owned());
                    Reply::List(vec![Reply::text(name), Reply::Int(-1), Reply::List(vec![flag])])
                });
                Reply::List(vec![known.unwrap_or(Reply::Nil)])
            }
            ("HELLO" | "CLIENT", _) => Reply::ok(),
            _ => self.keyspace.run(name, args),
        }
    }

    /// `params` are the number of keys, the keys, and the script's arguments.
    fn run_script(&mut self, lua: &Interpreter, hash: &[u8], params: &[Bytes]) -> Reply {
        if !self.scripts.contains(hash) {
            return Reply::Error("NOSCRIPT No matching script. Please use EVAL.".to_owned());
        }
        match params.split_first().and_then(|(keys, rest)| rest.split_at_checked(parse_int(keys).ok()? as usize)) {
            Some((keys, args)) => lua.run(hash, keys, args, &mut self.keyspace),
            None => Reply::Error("ERR Number of keys can't be greater than number of args".to_owned()),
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
    pub fn pushes(&self, channel: &[u8], message: &[u8]) -> Vec<(u64, Reply)> {
        let push = || Reply::Push(vec![Reply::text("message"), Reply::text(channel), Reply::text(message)]);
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
