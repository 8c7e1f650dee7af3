//! A server without I/O and without a clock: it is given a connection's command, and gives the reply.

use super::commands::{about, integer, unknown};
use super::keyspace::Space;
use super::lua::Interpreter;
use super::resp::{Bytes, Said};
use std::collections::{BTreeMap, BTreeSet};

/// See the module. Connections are known by numbers.
#[derive(Default)]
pub struct Engine {
    /// Its keys and channels.
    pub space: Space,
    /// The hashes of the scripts that it has been sent.
    scripts: BTreeSet<Bytes>,
    /// What each connection has sent since MULTI.
    queued: BTreeMap<u64, Vec<Vec<Bytes>>>,
}

impl Engine {
    /// Runs a command, whose name is in capitals.
    pub fn run(&mut self, lua: &mut Interpreter, connection: u64, command: &[Bytes]) -> Said {
        let (name, args) = (&*String::from_utf8_lossy(&command[0]), &command[1..]);
        if let Some(queued) = self.queued.get_mut(&connection).filter(|_| !matches!(name, "EXEC" | "DISCARD")) {
            queued.push(command.to_vec());
            return if can_be_queued(command) { Said::Status("QUEUED".to_owned()) } else { unknown(name) };
        }
        match (name, args) {
            ("EVAL", [text, rest @ ..]) => match lua.load(text) {
                Ok(hash) => {
                    self.scripts.insert(hash.clone());
                    self.script(lua, &hash, rest)
                }
                Err(error) => error,
            },
            ("EVALSHA", [hash, rest @ ..]) => self.script(lua, hash, rest),
            ("SUBSCRIBE" | "UNSUBSCRIBE", [channel]) => {
                let (listener, on) = ((channel.clone(), connection), name == "SUBSCRIBE");
                self.space.listeners.retain(|other| *other != listener);
                self.space.listeners.extend(on.then_some(listener));
                Said::Push(vec![Said::text(name.to_ascii_lowercase()), Said::text(channel), Said::Int(on.into())])
            }
            ("WATCH", keys) => {
                for key in keys {
                    self.space.get(key);
                    self.space.watched.push((Some(key.clone()), connection));
                }
                Said::ok()
            }
            ("MULTI", []) => {
                self.queued.insert(connection, Vec::new());
                Said::ok()
            }
            ("UNWATCH" | "DISCARD", []) => {
                self.end_transaction(connection);
                Said::ok()
            }
            ("EXEC", []) => match self.end_transaction(connection) {
                Some(queued) if queued.iter().all(|command| can_be_queued(command)) => {
                    Said::List(queued.iter().map(|command| self.run(lua, connection, command)).collect())
                }
                Some(_) => Said::Error("EXECABORT Transaction discarded because of previous errors.".to_owned()),
                None => Said::Nil,
            },
            ("COMMAND", [_, name]) => {
                let known = about(&String::from_utf8_lossy(name).to_ascii_uppercase()).map(|(_, writes)| {
                    let flag = Said::Status(if writes { "write" } else { "readonly" }.to_owned());
                    Said::List(vec![Said::text(name), Said::Int(-1), Said::List(vec![flag])])
                });
                Said::List(vec![known.unwrap_or(Said::Nil)])
            }
            ("HELLO" | "CLIENT", _) => Said::ok(),
            _ => self.space.run(name, args),
        }
    }

    /// `words`: the number of keys, the keys, and the arguments.
    fn script(&mut self, lua: &Interpreter, hash: &[u8], words: &[Bytes]) -> Said {
        if !self.scripts.contains(hash) {
            return Said::Error("NOSCRIPT No matching script. Please use EVAL.".to_owned());
        }
        match words.split_first().and_then(|(keys, rest)| rest.split_at_checked(integer(keys).ok()? as usize)) {
            Some((keys, args)) => lua.run(hash, keys, args, &mut self.space),
            None => Said::Error("ERR Number of keys can't be greater than number of args".to_owned()),
        }
    }

    /// Gives what was queued, unless a watched key has changed or run out.
    fn end_transaction(&mut self, connection: u64) -> Option<Vec<Vec<Bytes>>> {
        for key in self.space.watched.clone().into_iter().filter_map(|(key, _)| key) {
            self.space.get(&key);
        }
        let changed = self.space.watched.contains(&(None, connection));
        self.space.watched.retain(|(_, by)| *by != connection);
        self.queued.remove(&connection).filter(|_| !changed)
    }

    /// A published message, for each connection that is to get it.
    pub fn pushes(&self, channel: &[u8], message: &[u8]) -> Vec<(u64, Said)> {
        let push = || Said::Push(vec![Said::text("message"), Said::text(channel), Said::text(message)]);
        self.space.listening(channel).map(|connection| (connection, push())).collect()
    }

    /// Forgets a connection.
    pub fn hang_up(&mut self, connection: u64) {
        self.end_transaction(connection);
        self.space.listeners.retain(|(_, by)| *by != connection);
    }
}

fn can_be_queued(command: &[Bytes]) -> bool {
    command[0] == b"EVAL" || about(&String::from_utf8_lossy(&command[0])).is_some()
}
