//! Servers: the engine of `memory://` with a clock, a disk, and optionally a replica. What each script does to a lock goes into the history.

use crate::clock::{Clock, MS, SECOND, Us, now};
use crate::followers::Followers;
use crate::history::{Event, Lock, ScriptRun, Token, name_of};
use crate::lists;
use crate::plan::{Plan, Servers, seeded_rng};
use crate::world::{World, after};
use quorlock::memory_parts::{Bytes, Content, Engine, Entry, Keyspace, Reply, by_score};
use std::collections::BTreeMap;

pub type Keys = BTreeMap<Bytes, Entry>;

/// The uptime of a server that no restart guard distrusts.
pub const LONG_UPTIME: Us = 9999 * SECOND;

pub struct Node {
    pub engine: Engine,
    pub clock: Clock,
    /// The time at which the server starts. It is down before that.
    pub started: Us,
    /// The reading of its clock at that time.
    pub started_at: Us,
    /// When it last restarted or was replaced, if ever.
    pub restarted: Option<Us>,
    pub loading_until: Us,
    pub frozen_until: Us,
    pub writes_paused_until: Us,
    pub lacks_replicas_until: Us,
    /// When it was promoted; 0 for never.
    pub promoted: Us,
    /// The replication ID of the primary that it has replaced.
    pub succeeded: String,
    /// Its snapshot: the keys at the start of a second, and the number of that second.
    pub saved: (Keys, Us),
    /// How many of its writes its replica has, if it has one.
    pub replicated: Option<u64>,
    /// Replication is stalled until this time.
    pub lags_until: Us,
    /// How much longer than a message each write takes to its replica.
    pub replica_delay: Us,
    pub followers: Followers,
    /// Since when its replica has not reported, during a partition.
    pub cut_off_since: Option<Us>,
    /// The same is due to the replica, so that the sentinels and the other nodes still reach this server.
    pub has_frozen_replica: bool,
    /// The send time of the last command that it ran.
    pub last_sent: Us,
    /// The commands and subcommands that its ACL forbids.
    pub denied: Vec<Vec<Bytes>>,
    /// Its `maxmemory-policy`, if it has a memory limit, and how many keys it reports as evicted.
    pub eviction: Option<(&'static str, u64)>,
    pub used_percent: u8,
    /// Whether it reports that it is saving a snapshot.
    pub is_saving: bool,
    /// The connections that have asked for a message at each flush.
    pub tracking: Vec<usize>,
    /// In a scripted case: the time and the name of each command or script that it has run.
    pub commands: Vec<(Us, String)>,
    /// How many requests have carried those commands. A list carries several.
    pub requests: usize,
}

impl Node {
    /// Creates the servers. A replica's number follows its primary's, and they share a clock. Sentinels come last.
    pub fn all(plan: &Plan) -> Vec<Node> {
        let sentinels = if plan.servers == Servers::Sentinels { 3 } else { 0 };
        let node = |node| {
            let is_quorum = matches!(plan.servers, Servers::Quorum(_));
            let mut clock = plan.clock(&mut seeded_rng(plan.seed, "server", if is_quorum { node } else { 0 }));
            clock.offset += plan.clock_lead(node);
            let mut engine = Engine::default();
            engine.keyspace.read_only = !is_quorum && node % 2 == 1;
            let (restarted, loading_until, frozen_until, promoted, saved, lags_until, last_sent) = Default::default();
            let started =
                plan.new_deployment.map_or(-LONG_UPTIME, |spread| seeded_rng(plan.seed, "start", node).i64(0..=spread));
            let (started_at, replicated) = (clock.read() + started, Some(0));
            Node {
                engine,
                clock,
                started,
                started_at,
                restarted,
                loading_until,
                frozen_until,
                writes_paused_until: 0,
                lacks_replicas_until: 0,
                promoted,
                succeeded: String::new(),
                saved,
                replicated,
                lags_until,
                replica_delay: 0,
                followers: Followers::default(),
                cut_off_since: None,
                has_frozen_replica: false,
                last_sent,
                denied: Vec::new(),
                eviction: None,
                used_percent: 0,
                is_saving: false,
                tracking: Vec::new(),
                commands: Vec::new(),
                requests: 0,
            }
        };
        (0..plan.nodes() + sentinels).map(node).collect()
    }

    pub fn keyspace(&mut self) -> &mut Keyspace {
        self.engine.keyspace.now_us = self.clock.read();
        &mut self.engine.keyspace
    }

    /// Keeps the writes from now until `end` from the replica and the disk.
    pub fn stall_copies(&mut self, end: Us) {
        self.lags_until = self.lags_until.max(end + MS);
        self.saved = (self.engine.keyspace.keys.clone(), end / SECOND);
    }

    pub fn save(&mut self) {
        if self.saved.1 < now() / SECOND {
            self.saved = (self.engine.keyspace.keys.clone(), now() / SECOND);
        }
    }
}

/// The keys and the other arguments of a script.
pub fn script_arguments(command: &[Bytes]) -> (&[Bytes], &[Bytes]) {
    command[3..].split_at(number(&command[2]) as usize)
}

fn number(text: &[u8]) -> u64 {
    String::from_utf8_lossy(text).parse().unwrap_or_default()
}

impl World {
    pub fn has_replicas(&self) -> bool {
        !matches!(self.plan.servers, Servers::Single | Servers::Quorum(_))
    }

    pub fn is_primary(&self, node: usize) -> bool {
        !self.has_replicas() || self.primaries.contains(&node)
    }

    /// Runs a connection's command, and sends the reply.
    pub fn serve(&mut self, id: usize, command: &[Bytes]) {
        let node = self.connections[id].node;
        self.nodes[node].save();
        if self.plan.database.is_some() {
            return self.serve_database(id, command);
        }
        let (writes, loading) = (self.nodes[node].keyspace().writes, now() < self.nodes[node].loading_until);
        let reply = self.cluster_reply(id, command).unwrap_or_else(|| match &command[0][..] {
            _ if now() < self.machines[self.connections[id].process].rejected[node] => {
                Reply::Error("WRONGPASS invalid username-password pair or user is disabled.".to_owned())
            }
            name if self.nodes[node].denied.iter().any(|denied| command.starts_with(denied)) => {
                let name = String::from_utf8_lossy(name).to_lowercase();
                Reply::Error(format!("NOPERM User default has no permissions to run the '{name}' command"))
            }
            b"INFO" => self.info(node),
            b"CLIENT" if command[1] == b"TRACKING" => {
                self.nodes[node].tracking.push(id);
                Reply::Status("OK".to_owned())
            }
            name if loading && !matches!(name, b"HELLO" | b"CLIENT" | b"SUBSCRIBE" | b"UNSUBSCRIBE") => {
                Reply::Error("LOADING Redis is loading the dataset in memory".to_owned())
            }
            b"WAIT" => Reply::Int(self.count_acknowledgements(id)),
            b"SENTINEL" => self.sentinel_reply(node, command),
            // A client's health check.
            b"EVAL" if command[1] == b"return 1" => Reply::Int(1),
            b"EVAL" | b"EVALSHA" if now() < self.nodes[node].lacks_replicas_until => {
                Reply::Error("NOREPLICAS Not enough good replicas to write.".to_owned())
            }
            // A scripted case has no checker to read the history.
            b"EVAL" | b"EVALSHA" if !self.plan.scripted => self.script(id, command),
            _ => self.nodes[node].engine.run(&mut self.lua, id as u64, command),
        });
        if self.plan.scripted && !matches!(&reply, Reply::Error(why) if why.starts_with("NOSCRIPT")) {
            let name = self.script_name(command).map_or_else(|| command[0].escape_ascii().to_string(), str::to_owned);
            let list = self.script_file(command).and_then(|file| lists::calls_of(file, command));
            self.nodes[node].commands.extend(vec![(now(), name); list.map_or(1, |calls| calls.len())]);
            self.nodes[node].requests += 1;
        }
        if command[0] == b"SUBSCRIBE" && self.serves(node, "a") {
            self.record_event(Event::Subscribed { process: self.connections[id].process, connection: id });
        }
        // Redis 7.2 and later send a connection's own message after the reply, earlier ones before it.
        let (before, after_push) =
            if self.plan.seed.is_multiple_of(2) { (Some(reply), None) } else { (None, Some(reply)) };
        before.into_iter().for_each(|reply| self.reply(id, reply));
        self.send_messages(node);
        after_push.into_iter().for_each(|reply| self.reply(id, reply));
        if self.nodes[node].engine.keyspace.writes > writes {
            self.connections[id].wrote = self.nodes[node].engine.keyspace.writes;
            self.replicate(node);
        }
    }

    /// Sends what the server has published to the subscribers.
    pub fn send_messages(&mut self, node: usize) {
        for (channel, message) in std::mem::take(&mut self.nodes[node].engine.keyspace.published) {
            for at in if self.is_cluster() { 0..self.nodes.len() } else { node..node + 1 } {
                for (to, push) in self.nodes[at].engine.pushes(&channel, &message) {
                    self.reply(to as usize, push);
                }
            }
        }
    }

    pub fn run_id(&self, node: usize) -> String {
        format!("{node}/{}/{}", self.nodes[node].started, self.nodes[node].started_at)
    }

    fn info(&self, node: usize) -> Reply {
        let Node { engine, clock, started_at, promoted, succeeded, cut_off_since, .. } = &self.nodes[node];
        let mode = if self.is_cluster() { "cluster" } else { "standalone" };
        let role = if engine.keyspace.read_only { "slave" } else { "master" };
        let (run, up, id) = (self.run_id(node), clock.read() / SECOND - started_at / SECOND, self.replication_id(node));
        let former = if *promoted == 0 { "0" } else { succeeded };
        let replica = self.nodes.get(node ^ 1).filter(|_| self.has_replicas() && self.is_primary(node));
        let is_followed = replica.is_some_and(|it| it.engine.keyspace.read_only && it.started <= now());
        // A primary that is cut off does not see a promotion. Redis counts the lag in whole seconds of its clock.
        let lag = cut_off_since.map(|since| now() / SECOND - since / SECOND).or(is_followed.then_some(0));
        // Any number that changes with each start of the replica.
        let syncs = replica.map_or(0, |it| if it.started <= now() { it.started } else { 0 });
        let (listed, offset) = (self.list_followers(node, lag), engine.keyspace.writes + 1);
        let replica = format!("{listed}master_repl_offset:{offset}\nsync_full:1\nsync_partial_ok:{syncs}\n");
        let (used, saving) = (self.nodes[node].used_percent, u8::from(self.nodes[node].is_saving));
        let memory = |(policy, count)| {
            format!(
                "maxmemory:100\nused_memory:{used}\nmaxmemory_policy:{policy}\nevicted_keys:{count}\n\
                 rdb_bgsave_in_progress:{saving}\ndb0:keys=1000,expires=1000\n"
            )
        };
        let memory = self.nodes[node].eviction.map(memory).unwrap_or_default();
        Reply::text(format!(
            "redis_mode:{mode}\nrun_id:{run}\nuptime_in_seconds:{up}\nrole:{role}\n{replica}{memory}\
             master_replid:{id}\nmaster_replid2:{former}\nserver_time_usec:{}\n",
            clock.read()
        ))
    }

    pub fn replication_id(&self, node: usize) -> String {
        format!("{node}/{}/{}", self.nodes[node].started, self.nodes[node].promoted)
    }

    /// Copies the server's current keys to its replica, after the replication delay.
    pub fn replicate(&mut self, node: usize) {
        if !self.has_replicas() {
            return;
        }
        self.feed_second_follower(node);
        let Node { ref engine, started, promoted, lags_until, replica_delay, .. } = self.nodes[node];
        let (keys, writes) = (engine.keyspace.keys.clone(), engine.keyspace.writes);
        after((self.plan.latency + replica_delay).max(lags_until - now()), move |world| {
            let [primary, replica] = world.nodes.get_disjoint_mut([node, node ^ 1]).expect("two");
            let same = (primary.started, primary.promoted) == (started, promoted) && world.primaries.contains(&node);
            if same
                && replica.engine.keyspace.read_only
                && replica.started <= now()
                && primary.replicated <= Some(writes)
            {
                // A transaction that watches a key on the replica has to notice that it is replaced.
                let space = replica.keyspace();
                space.keys.clone().keys().for_each(|key| _ = space.remove(key));
                (space.keys, primary.replicated) = (keys, Some(writes));
                if world.plan.confirm_replicas {
                    for key in ["a", "lock:{a}", "lock:{b}", "lock:{a}:rw", "lock:{a}:semaphore"] {
                        let lock = world.lock(node ^ 1, key.as_bytes());
                        if !lock.holders.is_empty() {
                            world.record_event(Event::Replicated(lock));
                        }
                    }
                }
            }
        });
    }

    /// Whether a replica has what this connection has written.
    pub fn is_replicated(&self, id: usize) -> bool {
        self.has_replicas() && self.nodes[self.connections[id].node].replicated >= Some(self.connections[id].wrote)
    }

    /// Returns the file of the core's script that this command runs.
    fn script_file(&mut self, command: &[Bytes]) -> Option<&'static str> {
        let hash = match &command[0][..] {
            b"EVAL" => self.lua.load(&command[1]).ok()?,
            b"EVALSHA" => command[1].clone(),
            _ => return None,
        };
        quorlock::sim::file_of(&hash)
    }

    /// The same without directory and extension.
    fn script_name(&mut self, command: &[Bytes]) -> Option<&'static str> {
        Some(self.script_file(command)?.trim_start_matches("shared/").trim_end_matches(".lua"))
    }

    /// Runs a script, and records what it does.
    pub fn script(&mut self, id: usize, command: &[Bytes]) -> Reply {
        if let Some(calls) = lists::calls_of(self.script_file(command).expect("ours"), command) {
            return self.run_list(id, command, &calls);
        }
        let (node, process, (keys, args)) =
            (self.connections[id].node, self.connections[id].process, script_arguments(command));
        let script = self.script_name(command).expect("ours");
        let locks: Vec<_> = match script {
            "acquire_all" => keys.iter().step_by(4).zip(&args[2..]).collect(),
            "adopt" => vec![(&keys[0], &args[2])],
            "take_tokens" | "take_tokens_combined" | "touch" | "record_grace" | "inspect" | "holders" => vec![],
            "read_record" | "store_record" => vec![],
            "read_job" | "sync_job" | "record_lock_delay" | "transfer" | "count" | "compare_and_set" | "fenced_set" => {
                vec![]
            }
            _ => vec![(&keys[0], &args[0])],
        };
        let before: Vec<_> = locks.iter().map(|(key, _)| self.lock(node, key)).collect();
        let reply = self.nodes[node].engine.run(&mut self.lua, id as u64, command);
        match &reply {
            Reply::Error(why) if why.starts_with("NOSCRIPT") => return reply,
            // An account was evicted.
            Reply::Error(why) if script == "transfer" && !why.starts_with("READONLY") && !why.starts_with("ERR") => {}
            Reply::Error(why) if !why.starts_with("READONLY") => {
                self.record_event(Event::Violation(format!("script: {script}: {why}")))
            }
            // Behind a DNS name, a client notices a failover only when it writes.
            Reply::Error(_) if !std::mem::replace(&mut self.connections[id].got_readonly, true) => self.disrupt(0),
            _ => {}
        }
        for ((key, token), before) in locks.into_iter().zip(before) {
            let Keyspace { published, subscriptions, .. } = &self.nodes[node].engine.keyspace;
            let subscribed = subscriptions.iter().any(|(_, by)| *by == id as u64);
            let notified: Vec<_> = published
                .iter()
                .flat_map(|(_, text)| text.split(|byte| *byte == b' ').nth(1))
                .map(<[u8]>::to_vec)
                .collect();
            let (notified, token) = (
                notified.iter().map(|token| self.token(name_of(key), token)).collect(),
                self.token(name_of(key), token),
            );
            let (name, after, deposed) = (name_of(key), self.lock(node, key), !self.is_primary(node));
            let run = ScriptRun {
                node,
                process,
                connection: id,
                script,
                name,
                token,
                reply: reply.clone(),
                before,
                after,
                notified,
                subscribed,
                deposed,
            };
            self.record_run(run);
        }
        if let Some((key, _)) =
            self.nodes[node].engine.keyspace.keys.iter().find(|(_, entry)| entry.expires_at_ms.is_none())
        {
            self.record_event(Event::Violation(format!(
                "leaked key: {} has no TTL after {script}",
                key.escape_ascii()
            )));
        }
        reply
    }

    pub fn record_run(&mut self, run: ScriptRun) {
        self.fences.0 = self.fences.0.max((run.after.fence as Us).min(self.largest_excusable_fence()));
        self.record_event(Event::ScriptRun(Box::new(run)));
    }

    /// Every token that holds something on this server, and until when.
    pub fn holders(&mut self, node: usize) -> Vec<(Token, Us)> {
        let is_lock =
            |key: &&Bytes| *key == b"a" || [&b"}"[..], b":rw", b":semaphore"].iter().any(|end| key.ends_with(end));
        let keys: Vec<_> = self.nodes[node].keyspace().keys.keys().filter(is_lock).cloned().collect();
        keys.iter().flat_map(|key| self.lock(node, key).holders).collect()
    }

    fn lock(&mut self, node: usize, key: &[u8]) -> Lock {
        if self.plan.database.is_some() {
            return self.database_lock(node, key);
        }
        let (Node { engine, clock, .. }, mut lock) = (&mut self.nodes[node], Lock::default());
        let (clock, reading) = (*clock, engine.keyspace.now_us);
        let sides: &[u8] = if key == b"a" { b"lock:{a}:fence" } else { key };
        let [holders, fence, queue] = [key.to_vec(), [sides, b":fence"].concat(), [sides, b":queue"].concat()]
            .map(|key| engine.keyspace.get(&key).cloned());
        if let Some(Entry { content, expires_at_ms }) = holders {
            let end = expires_at_ms.unwrap_or_default().saturating_add(1).saturating_mul(MS);
            let holders = match content {
                Content::Sorted(all) => all.into_iter().map(|(token, ms)| (token, end.min(ms as Us * MS))).collect(),
                Content::Text(token) => vec![(token, end)],
                _ => vec![],
            };
            // The additional permits of a holder have a + in their names.
            let holders = holders.iter().filter(|(token, end)| *end > reading && !token.contains(&b'+'));
            lock.holders =
                holders.map(|(token, end)| (self.token(name_of(key), token), clock.true_time_of(*end))).collect();
        }
        if let Some(Entry { content: Content::Text(fence), .. }) = fence {
            lock.fence = number(&fence);
        }
        if let Some(Entry { content: Content::Sorted(queue), .. }) = queue {
            lock.queue = by_score(&queue).iter().map(|(token, _)| self.token(name_of(key), token)).collect();
        }
        lock
    }

    /// Checks that no lock or queue is left, once all work and all faults have ended.
    pub fn check_leaked_keys(&mut self) {
        for node in 0..self.plan.nodes() {
            self.nodes[node].keyspace().remove_expired();
            let mut left: Vec<_> =
                self.nodes[node].engine.keyspace.keys.keys().map(|key| key.escape_ascii().to_string()).collect();
            // An expired holder of a shared lock stays in its keys until those expire.
            let expected = [":rw:label", ":semaphore:label", ":fence", ":result", ":rate", ":client:", ":boot:"];
            let expected = [&expected[..], &[":queue:label", ":data:"]].concat();
            left.retain(|key| match key.rsplit(':').next() {
                Some("rw" | "semaphore") => !self.lock(node, key.as_bytes()).holders.is_empty(),
                Some("") if key.is_empty() => false, // A database's record of its primary.
                _ => !expected.iter().any(|part| key.contains(part)),
            });
            if self.is_primary(node) && !left.is_empty() {
                self.record_event(Event::Violation(format!("leaked key: server {node} keeps {left:?}")));
            }
        }
    }
}
