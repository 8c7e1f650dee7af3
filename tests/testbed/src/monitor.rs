//! Records the commands that clients send to a server.

use crate::resp::Connection;
use crate::server::Server;
use crate::words;
use std::collections::HashSet;
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

/// Where a command came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// A connection.
    Client,
    /// A script.
    Script,
}

/// One command that the server received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedCommand {
    /// Where it came from.
    pub source: Source,
    /// The command's name and arguments. Invalid UTF-8 is replaced.
    pub args: Vec<String>,
}

impl RecordedCommand {
    /// Whether the command is part of a client's handshake, discovery, registration or grace record.
    pub fn is_setup(&self) -> bool {
        ["HELLO", "CLIENT", "INFO", "CLUSTER"].iter().any(|name| self.args[0].eq_ignore_ascii_case(name))
            || self.args.iter().take(4).any(|key| key.starts_with("lock:client:"))
    }

    /// Returns the number of calls if it runs take_tokens.lua, which has two keys and three arguments for each, and five that they share.
    fn takes(&self) -> Option<usize> {
        let [name, _, key_count, rest @ ..] = &self.args[..] else { return None };
        let count = key_count.parse::<usize>().ok()? / 2;
        (name.starts_with("EVAL") && count > 0 && rest.len() == 5 * count + 5 && rest[0].contains(":rate"))
            .then_some(count)
    }

    /// Whether a client sent it, other than to read or write the restart guard's records, to ask for reports of flushes, or to list the
    /// replicas. A client does that in the background at any time, and reads the server's clock for it.
    pub fn is_counted(&self) -> bool {
        let clock = self.args == ["INFO", "server"] || self.args == ["TIME"];
        let survey = self.args == ["INFO", "replication"] || self.args == ["INFO", "memory"];
        let record =
            self.args.iter().take(4).any(|key| key.contains("client:servers:") || key.contains("client:grace"));
        let tracking = self.args.iter().take(2).eq(["CLIENT", "TRACKING"]);
        self.source == Source::Client && !clock && !record && !survey && !tracking
    }
}

/// Records the commands that a server receives, except for the test's own, until it is dropped.
///
/// The server leaves out AUTH and administrative commands.
pub struct Monitor {
    marker: Connection,
    own: Arc<Mutex<HashSet<String>>>,
    socket: TcpStream,
    lines: mpsc::Receiver<String>,
    thread: Option<JoinHandle<()>>,
    seen: Vec<RecordedCommand>,
    marks: u64,
}

impl Monitor {
    pub(crate) fn start(server: &Server) -> Monitor {
        let marker = server.connect(Some(Duration::from_secs(5))).expect("connect for marks");
        let mut connection = server.connect(None).expect("connect for MONITOR");
        connection.call(&["MONITOR"]).expect("send MONITOR").expect("MONITOR is allowed");
        let socket = connection.socket().expect("a second handle");
        let (sender, lines) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            while let Ok(Ok(line)) = connection.read() {
                let _ = sender.send(line.as_str().unwrap_or_default().to_owned());
            }
        });
        Monitor { marker, own: server.own(), socket, lines, thread: Some(thread), seen: Vec::new(), marks: 0 }
    }

    /// Returns, in order, every command that the server received between the start and this call.
    pub fn commands(&mut self) -> &[RecordedCommand] {
        // Our own ECHO arrives on the same stream, so everything before it has been read by then.
        self.marks += 1;
        let mark = format!("mark {}", self.marks);
        self.marker.call(&["ECHO", &mark]).expect("the server answers").expect("ECHO is allowed");
        loop {
            let line = self.lines.recv_timeout(Duration::from_secs(5)).expect("the monitor sees our own command");
            let (source, args) = parse(&line);
            if self.own.lock().unwrap().contains(source) {
                if args.last() == Some(&mark) {
                    return &self.seen;
                }
            } else {
                let source = if source == "lua" { Source::Script } else { Source::Client };
                self.seen.push(RecordedCommand { source, args });
            }
        }
    }

    /// Returns how many commands clients have sent, not counting those inside scripts or those for the roster.
    pub fn count(&mut self) -> usize {
        self.commands().iter().filter(|seen| seen.is_counted()).count()
    }

    /// Like [`Monitor::count`], but without PING, which precedes a non-idempotent call on a connection that was idle
    /// for 100 ms. Takes that share a request each count.
    pub fn calls(&mut self) -> usize {
        let commands = self.commands().iter().filter(|seen| seen.is_counted() && seen.args[0] != "PING");
        commands.map(|seen| seen.takes().unwrap_or(1)).sum()
    }

    /// Discards the commands recorded so far.
    pub fn clear(&mut self) {
        self.commands();
        self.seen.clear();
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Both);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Parses `1700000000.123456 [0 127.0.0.1:50000] "SET" "k" "v"` into the source and the arguments.
fn parse(line: &str) -> (&str, Vec<String>) {
    let (head, args) = line.split_once("] ").unwrap_or((line, ""));
    let source = head.split_once(" [").and_then(|(_, place)| place.split_once(' ')).map_or("", |(_, source)| source);
    let args = words::split_escaped(args).unwrap_or_default();
    (source, args.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect())
}
