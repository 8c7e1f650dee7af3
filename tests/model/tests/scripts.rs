//! Checks that the model matches the scripts. Random walks through the model also run on a real redis-server, and both must have the same
//! holders, queue and metadata after each step.

use quorlock_model::clients::Event;
use quorlock_model::engine::System;
use quorlock_model::state::{Client, Faults, Mode, Model, Phase, State};
use quorlock_tests::Server;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Long enough that no lock expires by itself during a walk.
const TTL_MS: &str = "600000";
/// Metadata expires sooner, so a walk that takes longer is inconclusive.
const MAX_WALK_TIME: Duration = Duration::from_secs(1);
const KEYS: [&str; 4] = ["{x}", "{x}:fence", "{x}:label", "{x}:queue"];

#[derive(Debug, Clone, PartialEq)]
enum Reply {
    Number(i64),
    Text(String),
    Nil,
    List(Vec<Reply>),
}

impl Reply {
    fn list(self) -> Vec<Reply> {
        if let Reply::List(all) = self { all } else { panic!("not a list: {self:?}") }
    }

    fn number(&self) -> i64 {
        match self {
            Reply::Number(number) => *number,
            Reply::Text(text) => text.parse().unwrap(),
            _ => panic!("not a number: {self:?}"),
        }
    }

    fn text(&self) -> &str {
        if let Reply::Text(text) = self { text } else { "" }
    }
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(server: &Server) -> Connection {
        let stream = TcpStream::connect(server.address()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        stream.set_nodelay(true).unwrap();
        Connection(BufReader::new(stream))
    }

    fn send(&mut self, parts: &[&str]) {
        let mut command = format!("*{}\r\n", parts.len());
        parts.iter().for_each(|word| command += &format!("${}\r\n{word}\r\n", word.len()));
        self.0.get_mut().write_all(command.as_bytes()).unwrap();
    }

    fn read(&mut self) -> Reply {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let (kind, rest) = line.trim_end().split_at(1);
        match kind {
            "+" => Reply::Text(rest.to_owned()),
            ":" => Reply::Number(rest.parse().unwrap()),
            "$" | "*" if rest == "-1" => Reply::Nil,
            "$" => {
                let mut text = vec![0; rest.parse::<usize>().unwrap() + 2];
                self.0.read_exact(&mut text).unwrap();
                text.truncate(text.len() - 2);
                Reply::Text(String::from_utf8(text).unwrap())
            }
            "*" => Reply::List((0..rest.parse().unwrap()).map(|_| self.read()).collect()),
            _ => panic!("unexpected reply: {line}"),
        }
    }

    fn call(&mut self, parts: &[&str]) -> Reply {
        self.send(parts);
        self.read()
    }
}

/// The state that a real client would keep.
struct Waiter {
    token: String,
    /// Its subscription.
    subscription: Option<Connection>,
    ticket: i64,
    /// The fences of grants that it has not read.
    granted: Vec<i64>,
    claimed_fence: i64,
}

impl Waiter {
    fn new(walk: u64, i: usize, mode: Mode) -> Waiter {
        let mode = match mode {
            Mode::Read => "r".to_owned(),
            Mode::Write => "w".to_owned(),
            Mode::Permits { count: 1, limit } => limit.to_string(),
            Mode::Permits { count, limit } => format!("{}.{count}", limit - count),
        };
        let token = format!("{:032x}-{i:040x}{mode}", walk * 16 + i as u64);
        Waiter { token, subscription: None, ticket: 0, granted: Vec::new(), claimed_fence: 0 }
    }
}

/// One walk, as the server sees it.
struct Walk<'a> {
    server: &'a Server,
    connection: Connection,
    waiters: Vec<Waiter>,
    break_fence: i64,
}

impl Walk<'_> {
    fn run(&mut self, name: &'static str, keys: usize, args: &[&str]) -> Reply {
        let text = quorlock::script_source(&format!("shared/{name}.lua")).unwrap();
        let count = keys.to_string();
        let parts: Vec<&str> = [&["EVAL", text, &count], &KEYS[..keys], args].concat();
        self.connection.call(&parts)
    }

    /// Runs `acquire.lua`, and returns whether the client was admitted.
    fn attempt(&mut self, i: usize, enqueue: &str) -> bool {
        let Waiter { token, ticket, .. } = &self.waiters[i];
        let (token, ticket) = (token.clone(), if enqueue == "1" { ticket.to_string() } else { "0".to_owned() });
        let reply = self.run("acquire", 4, &[&token, TTL_MS, "0", "", enqueue, &ticket, TTL_MS, "p:", "0"]).list();
        if reply[0].number() == 0 {
            let waiter = &mut self.waiters[i];
            match enqueue {
                "1" => waiter.ticket = reply[3].number(),
                _ if waiter.ticket == 0 => waiter.ticket = reply[4].number(),
                _ => {}
            }
        } else {
            self.waiters[i].claimed_fence = reply[1].number();
        }
        reply[0].number() == 1
    }

    fn claim(&mut self, i: usize) -> Vec<Reply> {
        let (token, fence) = (self.waiters[i].token.clone(), self.waiters[i].claimed_fence.to_string());
        self.run("claim", 3, &[&token, TTL_MS, &fence, ""]).list()
    }

    fn subscribe(&mut self, i: usize) {
        let mut connection = Connection::open(self.server);
        connection.call(&["SUBSCRIBE", &format!("p:wake:{}", &self.waiters[i].token[..32])]);
        self.waiters[i].subscription = Some(connection);
    }

    /// Closes its subscription, and waits until the server has noticed.
    fn unsubscribe(&mut self, i: usize) {
        if let Some(mut connection) = self.waiters[i].subscription.take() {
            connection.send(&["UNSUBSCRIBE"]);
            while connection.read().list()[0].text() != "unsubscribe" {}
        }
        self.waiters[i].granted.clear();
    }

    /// Reads all messages that were sent before now.
    fn read_messages(&mut self, i: usize) {
        let Waiter { subscription: Some(connection), granted, .. } = &mut self.waiters[i] else { return };
        connection.send(&["PING"]);
        loop {
            let message = connection.read().list();
            if message[0].text() == "pong" {
                return;
            }
            let mut parts = message[2].text().split(' ');
            if parts.next() == Some("granted") {
                granted.push(parts.nth(1).unwrap().parse().unwrap());
            }
        }
    }

    /// Applies an event of the model to the server. If a client gets a reply, returns that client and whether it now has a lease.
    fn apply(&mut self, event: Event, before: &State, model: &Model) -> Option<(usize, bool)> {
        match event {
            Event::TryOnce(i) => return Some((i, self.attempt(i, if model.kinds[i].polls { "2" } else { "0" }))),
            Event::Enqueue(i) | Event::Recheck(i) => return Some((i, self.attempt(i, "1"))),
            Event::Leave(i) => return Some((i, self.attempt(i, "3"))),
            Event::LateEnqueue(i) => drop(self.attempt(i, "1")),
            Event::StartSubscribed(i) | Event::Subscribe(i) => self.subscribe(i),
            Event::ReadGrant(i) => {
                self.read_messages(i);
                self.waiters[i].claimed_fence = self.waiters[i].granted.remove(0);
            }
            Event::Claim(i) => {
                let reply = self.claim(i);
                self.read_messages(i);
                let waiter = &mut self.waiters[i];
                if reply[0].number() == 2 {
                    waiter.claimed_fence = reply[1].number();
                }
                return Some((i, reply[0].number() == 1));
            }
            Event::Release(i) => {
                let token = self.waiters[i].token.clone();
                self.run("release", 4, &[&token, TTL_MS, "p:", "0"]);
                self.waiters[i].granted.clear();
            }
            Event::LoseRequest(i) => self.unsubscribe(i),
            Event::LoseReply(i) => {
                if before.clients[i].phase == Phase::Claiming {
                    self.claim(i);
                } else {
                    self.attempt(i, "1");
                }
                self.unsubscribe(i);
            }
            Event::CrashDetected(i) => self.unsubscribe(i),
            Event::Expire(i) => {
                let members = self.connection.call(&["ZRANGE", KEYS[0], "0", "-1"]).list();
                for member in members.iter().filter(|member| member.text().starts_with(&self.waiters[i].token)) {
                    self.connection.call(&["ZREM", KEYS[0], member.text()]);
                }
            }
            Event::HeadStalls(i) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
                let value = format!("{} {}", self.waiters[i].token, now - 6000);
                self.connection.call(&["HSET", KEYS[2], "first", &value]);
            }
            Event::WriterMarkExpires(_) => drop(self.connection.call(&["HDEL", KEYS[2], "writer"])),
            Event::Outdate => self.break_fence = self.run("next_fence", 3, &["0"]).list()[0].number(),
            Event::Break => drop(self.run("force_release", 4, &[&self.break_fence.to_string(), TTL_MS, "p:"])),
            Event::Renew(i) => {
                let (token, fence) = (self.waiters[i].token.clone(), self.waiters[i].claimed_fence.to_string());
                let reply = self.run("extend", 3, &[&token, TTL_MS, &fence, "0", ""]).list();
                assert_ne!(reply[0].number(), 1, "a broken lease was extended");
            }
            // The server sees none of these.
            Event::Crash(_) | Event::Pause(_) | Event::Resume(_) | Event::BreakAborts => {}
        }
        None
    }

    /// Returns each client's permits, the queue and the metadata.
    fn server_state(&mut self, has_first: bool) -> (Vec<u8>, Vec<usize>, [i64; 3]) {
        let waiters = &self.waiters;
        let who = |token: &Reply| waiters.iter().position(|waiter| token.text().starts_with(&waiter.token)).unwrap();
        let mut holders = vec![0; waiters.len()];
        let members = self.connection.call(&["ZRANGE", KEYS[0], "0", "-1"]).list();
        members.iter().for_each(|member| holders[who(member)] += 1);
        let queue = self.connection.call(&["ZRANGE", KEYS[3], "0", "-1"]).list().iter().map(who).collect();
        let metadata = self.connection.call(&["HMGET", KEYS[2], "first", "permits", "writer"]).list();
        let first = if has_first && metadata[0] != Reply::Nil { who(&metadata[0]) as i64 + 1 } else { 0 };
        let permits = if metadata[1] == Reply::Nil { 0 } else { metadata[1].number() };
        (holders, queue, [first, permits, i64::from(metadata[2] != Reply::Nil)])
    }
}

/// Returns the same as `Walk::server_state`, for the model.
fn model_state(state: &State, clients: usize) -> (Vec<u8>, Vec<usize>, [i64; 3]) {
    let clients: &[Client] = &state.clients[..clients];
    let mut queue: Vec<usize> = (0..clients.len()).filter(|i| clients[*i].queued).collect();
    queue.sort_by_key(|i| clients[*i].ticket);
    let metadata = [state.metadata.first, state.metadata.permits, u8::from(state.metadata.writer > 0)];
    (clients.iter().map(|client| client.taken).collect(), queue, metadata.map(i64::from))
}

/// Runs one random walk on the model and on a server. Returns `None` if that took too long.
fn walk(server: &Server, clients: &str, seed: u64) -> Option<()> {
    const FAULTS: Faults =
        Faults { crashes: 1, pauses: 1, slow: 1, cancels: 1, disconnects: 1, late: 1, lock_breaks: 1 };
    // Faults end a walk early, so half of the walks have none.
    let model = Model::new(clients, if seed.is_multiple_of(2) { FAULTS } else { Faults::default() }, &[]);
    let mut connection = Connection::open(server);
    connection.call(&["FLUSHALL"]);
    let waiters = model.kinds.iter().enumerate().map(|(i, kind)| Waiter::new(seed, i, kind.mode)).collect();
    let mut real = Walk { server, connection, waiters, break_fence: 0 };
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
        let admitted = real.apply(event, &state, &model);
        let server_state = real.server_state(next.metadata.first > 0);
        if began.elapsed() > MAX_WALK_TIME {
            return None;
        }
        if let Some((i, admitted)) = admitted {
            assert_eq!(admitted, next.clients[i].phase == Phase::Holding, "whether {i} is admitted: {trace:#?}");
        }
        assert_eq!(
            server_state,
            model_state(&next, model.kinds.len()),
            "the server (left) differs from the model (right): {trace:#?}"
        );
        state = next;
    }
    Some(())
}

fn assert_model_matches_scripts(clients: &str) {
    let server = Server::start();
    let walks = (0..2000).filter_map(|seed| walk(&server, clients, seed)).take(200);
    assert_eq!(walks.count(), 200, "the machine is too slow");
}

#[test]
fn model_matches_the_scripts_for_readers_and_writers() {
    assert_model_matches_scripts("w w r r");
    assert_model_matches_scripts("w? w r r");
}

#[test]
fn model_matches_the_scripts_for_multiple_permits() {
    assert_model_matches_scripts("3/4 2/4 1/4 1/4");
}

#[test]
fn model_matches_the_scripts_for_mixed_permit_limits() {
    assert_model_matches_scripts("1/1 1/2 2/2 1/2");
    assert_model_matches_scripts("1/1 1/2 1/3 2/3");
}
