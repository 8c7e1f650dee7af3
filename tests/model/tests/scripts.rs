//! The model does what the scripts do: random walks through it are run on a redis-server, too, and both have the same holders,
//! queue and notes after each step.

use quorlock_model::clients::Event;
use quorlock_model::engine::System;
use quorlock_model::state::{Client, Faults, Model, Phase, State, Wants};
use std::collections::HashMap;
use std::fs::{read_to_string, remove_file};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Nothing that is held runs out by itself during a walk.
const TTL_MS: &str = "600000";
/// But notes may: a walk that takes longer says nothing.
const LONGEST: Duration = Duration::from_secs(1);
const KEYS: [&str; 4] = ["{x}", "{x}:fence", "{x}:label", "{x}:queue"];

#[derive(Debug, Clone, PartialEq)]
enum Reply {
    Number(i64),
    Text(String),
    Nothing,
    List(Vec<Reply>),
}

impl Reply {
    fn list(self) -> Vec<Reply> {
        if let Reply::List(all) = self { all } else { panic!("no list: {self:?}") }
    }

    fn number(&self) -> i64 {
        match self {
            Reply::Number(number) => *number,
            Reply::Text(text) => text.parse().unwrap(),
            _ => panic!("no number: {self:?}"),
        }
    }

    fn text(&self) -> &str {
        if let Reply::Text(text) = self { text } else { "" }
    }
}

struct Connection(BufReader<UnixStream>);

impl Connection {
    fn send(&mut self, words: &[&str]) {
        let mut command = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| command += &format!("${}\r\n{word}\r\n", word.len()));
        self.0.get_mut().write_all(command.as_bytes()).unwrap();
    }

    fn read(&mut self) -> Reply {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let (kind, rest) = line.trim_end().split_at(1);
        match kind {
            "+" => Reply::Text(rest.to_owned()),
            ":" => Reply::Number(rest.parse().unwrap()),
            "$" | "*" if rest == "-1" => Reply::Nothing,
            "$" => {
                let mut text = vec![0; rest.parse::<usize>().unwrap() + 2];
                self.0.read_exact(&mut text).unwrap();
                text.truncate(text.len() - 2);
                Reply::Text(String::from_utf8(text).unwrap())
            }
            "*" => Reply::List((0..rest.parse().unwrap()).map(|_| self.read()).collect()),
            _ => panic!("the server says {line}"),
        }
    }

    fn ask(&mut self, words: &[&str]) -> Reply {
        self.send(words);
        self.read()
    }
}

/// A server that ends with the test.
struct Server {
    process: Child,
    socket: PathBuf,
}

impl Server {
    fn start(name: &str) -> Server {
        let socket = std::env::temp_dir().join(format!("quorlock-model-{}-{name}.sock", std::process::id()));
        let mut command = Command::new("redis-server");
        command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(&socket).stdout(Stdio::null());
        Server { process: command.spawn().expect("redis-server in the PATH"), socket }
    }

    fn connect(&mut self) -> Connection {
        loop {
            match UnixStream::connect(&self.socket) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
                    return Connection(BufReader::new(stream));
                }
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                    assert!(self.process.try_wait().unwrap().is_none(), "redis-server has ended");
                    std::thread::sleep(Duration::from_millis(10));
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = remove_file(&self.socket);
    }
}

/// A script with what it includes, each once.
fn script(name: &str, included: &mut Vec<String>) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../core/src/backend/redis/scripts");
    let mut text = String::new();
    for line in read_to_string(folder.join(name)).unwrap().lines() {
        match line.strip_prefix("-- include ") {
            Some(other) if included.iter().any(|name| name == other) => {}
            Some(other) => {
                included.push(other.to_owned());
                text += &script(other, included);
            }
            None => text.extend([line, "\n"]),
        }
    }
    text
}

/// Those that have been read, by name.
type Scripts = HashMap<&'static str, String>;

/// What a real client would remember.
struct Waiter {
    token: String,
    /// Its subscription.
    listens: Option<Connection>,
    ticket: i64,
    /// The fences of grants that it has not read.
    granted: Vec<i64>,
    claims: i64,
}

impl Waiter {
    fn new(walk: u64, i: usize, wants: Wants) -> Waiter {
        let mode = match wants {
            Wants::Read => "r".to_owned(),
            Wants::Write => "w".to_owned(),
            Wants::Permits { takes: 1, knows } => knows.to_string(),
            Wants::Permits { takes, knows } => format!("{}.{takes}", knows - takes),
        };
        let token = format!("{:032x}-{i:040x}{mode}", walk * 16 + i as u64);
        Waiter { token, listens: None, ticket: 0, granted: Vec::new(), claims: 0 }
    }
}

/// One walk, as the server sees it.
struct Walk<'a> {
    server: &'a mut Server,
    scripts: &'a mut Scripts,
    connection: Connection,
    waiters: Vec<Waiter>,
    broken: i64,
}

impl Walk<'_> {
    fn run(&mut self, name: &'static str, keys: usize, args: &[&str]) -> Reply {
        let text = self.scripts.entry(name).or_insert_with(|| script(&format!("shared/{name}.lua"), &mut Vec::new()));
        let count = keys.to_string();
        let words: Vec<&str> = [&["EVAL", text, &count], &KEYS[..keys], args].concat();
        self.connection.ask(&words)
    }

    /// Whether it was let in.
    fn attempt(&mut self, i: usize, enqueue: &str) -> bool {
        let Waiter { token, ticket, .. } = &self.waiters[i];
        let (token, ticket) = (token.clone(), if enqueue == "1" { ticket.to_string() } else { "0".to_owned() });
        let reply = self.run("try", 4, &[&token, TTL_MS, "0", "", enqueue, &ticket, TTL_MS, "p:", "0"]).list();
        if reply[0].number() == 0 {
            let waiter = &mut self.waiters[i];
            match enqueue {
                "1" => waiter.ticket = reply[3].number(),
                _ if waiter.ticket == 0 => waiter.ticket = reply[4].number(),
                _ => {}
            }
        } else {
            self.waiters[i].claims = reply[1].number();
        }
        reply[0].number() == 1
    }

    fn claim(&mut self, i: usize) -> Vec<Reply> {
        let (token, fence) = (self.waiters[i].token.clone(), self.waiters[i].claims.to_string());
        self.run("claim", 3, &[&token, TTL_MS, &fence, ""]).list()
    }

    fn listen(&mut self, i: usize) {
        let mut connection = self.server.connect();
        connection.ask(&["SUBSCRIBE", &format!("p:wake:{}", &self.waiters[i].token[..32])]);
        self.waiters[i].listens = Some(connection);
    }

    /// Closes its subscription, and waits until the server has noticed.
    fn hang_up(&mut self, i: usize) {
        if let Some(mut connection) = self.waiters[i].listens.take() {
            connection.send(&["UNSUBSCRIBE"]);
            while connection.read().list()[0].text() != "unsubscribe" {}
        }
        self.waiters[i].granted.clear();
    }

    /// Reads all messages that were sent before now.
    fn read_messages(&mut self, i: usize) {
        let Waiter { listens: Some(connection), granted, .. } = &mut self.waiters[i] else { return };
        connection.send(&["PING"]);
        loop {
            let message = connection.read().list();
            if message[0].text() == "pong" {
                return;
            }
            let mut words = message[2].text().split([' ', ',']);
            if words.next() == Some("granted") {
                granted.push(words.nth(1).unwrap().parse().unwrap());
            }
        }
    }

    /// Does what happens in the model. If a client gets an answer, whether it has a lease now.
    fn follow(&mut self, event: Event, before: &State, after: &State, model: &Model) -> Option<(usize, bool)> {
        match event {
            Event::Asks(i) => return Some((i, self.attempt(i, if model.kinds[i].polls { "2" } else { "0" }))),
            Event::Tries(i) | Event::Looks(i) => return Some((i, self.attempt(i, "1"))),
            Event::TriesLate(i) => drop(self.attempt(i, "1")),
            Event::Begins(i) | Event::Subscribes(i) => self.listen(i),
            Event::ReadsGrant(i) => {
                self.read_messages(i);
                self.waiters[i].claims = self.waiters[i].granted.remove(0);
            }
            Event::Claims(i) => {
                let reply = self.claim(i);
                self.read_messages(i);
                let waiter = &mut self.waiters[i];
                if reply[0].number() == 2 {
                    waiter.claims = reply[1].number();
                } else if after.clients[i].phase == Phase::Claims {
                    waiter.claims = waiter.granted.drain(..).max().unwrap();
                }
                return Some((i, reply[0].number() == 1 && after.clients[i].phase != Phase::Claims));
            }
            Event::Releases(i) => {
                let token = self.waiters[i].token.clone();
                self.run("release", 4, &[&token, TTL_MS, "p:", "0"]);
                self.waiters[i].granted.clear();
            }
            Event::CutBefore(i) => self.hang_up(i),
            Event::CutAfter(i) => {
                if before.clients[i].phase == Phase::Claims {
                    self.claim(i);
                } else {
                    self.attempt(i, "1");
                }
                self.hang_up(i);
            }
            Event::Missed(i) => self.hang_up(i),
            Event::RunsOut(i) => {
                let members = self.connection.ask(&["ZRANGE", KEYS[0], "0", "-1"]).list();
                for member in members.iter().filter(|member| member.text().starts_with(&self.waiters[i].token)) {
                    self.connection.ask(&["ZREM", KEYS[0], member.text()]);
                }
            }
            Event::Sleeps(i) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
                let note = format!("{} {}", self.waiters[i].token, now - 6000);
                self.connection.ask(&["HSET", KEYS[2], "first", &note]);
            }
            Event::Forgotten(_) => drop(self.connection.ask(&["HDEL", KEYS[2], "writer"])),
            Event::Outdate => self.broken = self.run("outdate", 3, &["0"]).list()[0].number(),
            Event::Break => drop(self.run("break", 4, &[&self.broken.to_string(), TTL_MS, "p:"])),
            Event::Renews(i) => {
                let (token, fence) = (self.waiters[i].token.clone(), self.waiters[i].claims.to_string());
                let reply = self.run("extend", 3, &[&token, TTL_MS, &fence, "0", ""]).list();
                assert_ne!(reply[0].number(), 1, "a break has taken it");
            }
            // Nothing that a server sees.
            Event::Dies(_) | Event::Pauses(_) | Event::Resumes(_) | Event::BreakEnds => {}
        }
        None
    }

    /// Who holds how much, who waits in which order, and the notes.
    fn seen(&mut self, noted_first: bool) -> (Vec<u8>, Vec<usize>, [i64; 3]) {
        let waiters = &self.waiters;
        let who = |token: &Reply| waiters.iter().position(|waiter| token.text().starts_with(&waiter.token)).unwrap();
        let mut holders = vec![0; waiters.len()];
        let members = self.connection.ask(&["ZRANGE", KEYS[0], "0", "-1"]).list();
        members.iter().for_each(|member| holders[who(member)] += 1);
        let queue = self.connection.ask(&["ZRANGE", KEYS[3], "0", "-1"]).list().iter().map(who).collect();
        let notes = self.connection.ask(&["HMGET", KEYS[2], "first", "permits", "writer"]).list();
        let first = if noted_first && notes[0] != Reply::Nothing { who(&notes[0]) as i64 + 1 } else { 0 };
        let permits = if notes[1] == Reply::Nothing { 0 } else { notes[1].number() };
        (holders, queue, [first, permits, i64::from(notes[2] != Reply::Nothing)])
    }
}

/// The same of the model.
fn expected(state: &State, clients: usize) -> (Vec<u8>, Vec<usize>, [i64; 3]) {
    let clients: &[Client] = &state.clients[..clients];
    let mut queue: Vec<usize> = (0..clients.len()).filter(|i| clients[*i].queued).collect();
    queue.sort_by_key(|i| clients[*i].ticket);
    let notes = [state.notes.first, state.notes.permits, u8::from(state.notes.writer > 0)];
    (clients.iter().map(|client| client.taken).collect(), queue, notes.map(i64::from))
}

/// Walks through the model at random, and does the same on a server. `None` if that took too long.
fn walk(server: &mut Server, scripts: &mut Scripts, clients: &str, seed: u64) -> Option<()> {
    const FAULTS: Faults = Faults { dies: 1, pauses: 1, slow: 1, cancels: 1, cuts: 1, late: 1, breaks: 1 };
    // Faults end a walk early: half of them have none.
    let model = Model::new(clients, if seed.is_multiple_of(2) { FAULTS } else { Faults::default() }, &[]);
    let mut connection = server.connect();
    connection.ask(&["FLUSHALL"]);
    let waiters = model.kinds.iter().enumerate().map(|(i, kind)| Waiter::new(seed, i, kind.wants)).collect();
    let mut real = Walk { server, scripts, connection, waiters, broken: 0 };
    let (began, mut state, mut trace, mut random) = (Instant::now(), model.start(), Vec::new(), seed);
    while trace.len() < 100 {
        let mut steps = Vec::new();
        model.steps(&state, &mut |event, next, _, _| steps.push((event, next)));
        if steps.is_empty() {
            break;
        }
        random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        let (event, next) = steps[(random >> 33) as usize % steps.len()];
        trace.push(format!("{event:?}: {next}"));
        let let_in = real.follow(event, &state, &next, &model);
        let seen = real.seen(next.notes.first > 0);
        if began.elapsed() > LONGEST {
            return None;
        }
        if let Some((i, let_in)) = let_in {
            assert_eq!(let_in, next.clients[i].phase == Phase::Holds, "whether {i} is let in: {trace:#?}");
        }
        assert_eq!(seen, expected(&next, model.kinds.len()), "the server, and the model: {trace:#?}");
        state = next;
    }
    Some(())
}

fn same(clients: &str) {
    let mut server = Server::start(&clients.replace(['/', ' '], "-"));
    let mut scripts = Scripts::new();
    let walks = (0..2000).filter_map(|seed| walk(&mut server, &mut scripts, clients, seed)).take(200);
    assert_eq!(walks.count(), 200, "the machine is too slow");
}

#[test]
fn readers_and_writers() {
    same("w w r r");
    same("w? w r r");
}

#[test]
fn several_permits() {
    same("3/4 2/4 1/4 1/4");
}

#[test]
fn some_know_of_more_permits() {
    same("1/1 1/2 2/2 1/2");
    same("1/1 1/2 1/3 2/3");
}
