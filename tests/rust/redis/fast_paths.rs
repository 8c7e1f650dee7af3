//! A differential test of the scripts' fast paths. Each call of a random history runs twice, from the same keys
//! and at the same time: as the client sends it, and with the fast paths disabled. The replies, keys, TTLs and messages must be equal,
//! apart from each [`Difference`].

use super::memory_engine::{ADVANCE_TIME, DUMP, FROZEN_TIME};
use crate::support::random::seeded;
use crate::support::scripts::script_source;
use Difference::*;
use proptest::prelude::*;
use quorlock_tests::{Connection, Reply, Server, ms};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// What a fast path does differently on purpose. The first three concern only that for a free exclusive lock.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    /// It replies with the fence alone, not with `{1, fence}`. The client decodes both alike.
    BareFence,
    /// It leaves the record of an unclaimed handoff to expire. No waiter is there to pass over, and the new fence outdates the record.
    HandoffRecordStays,
    /// It counts the fence's retention from the lock's expiry, even if the fence's own time is later. That is by less than 500 ms.
    ShorterFenceTtl,
    /// If the stored fence is unusable, the call fails alike, but the key has lost its TTL.
    UnusableFenceLosesItsTtl,
    /// If a multi-lock fails on a later fence, the earlier ones have the client's retention, not the default one.
    EarlierFenceHasItsFinalTtl,
}

struct FastPath {
    name: &'static str,
    file: &'static str,
    /// The text that begins it, and the replacement that disables it.
    switch: [&'static str; 2],
    /// A statement that it reaches only when it does the work.
    commit: &'static str,
    /// What must hold at that statement too.
    condition: &'static str,
}

const FAST_PATHS: [FastPath; 11] = [
    FastPath {
        name: "free lock",
        file: "acquire.lua",
        switch: ["if key_count == 0 then", "if false then"],
        commit: "if label and label ~= '' then",
        condition: "true",
    },
    FastPath {
        name: "end of the queue",
        file: "acquire.lua",
        switch: ["if joins_at_end then", "if false then"],
        commit: "local free_in_ms = redis.call('PTTL', lock_key)",
        condition: "true",
    },
    FastPath {
        name: "no waiter",
        file: "release.lua",
        // This also skips the handoff below it.
        switch: ["local head, second = waiters[1], waiters[2]", "end if false then local head, second"],
        commit: "return 1 end\n\n  -- Fast path for a handoff",
        condition: "true",
    },
    FastPath {
        name: "handoff",
        file: "release.lua",
        switch: ["local previous = is_alive and", "local previous = false and"],
        commit: "if second then",
        condition: "true",
    },
    FastPath {
        name: "unused locks",
        file: "acquire_all.lua",
        switch: ["local are_unused =", "local are_unused = false and"],
        commit: "for i = 1, are_unused and 0",
        condition: "are_unused",
    },
    FastPath {
        name: "one write of each fence",
        file: "acquire_all.lua",
        switch: ["must_rewrite = now_us(), false", "must_rewrite = now_us(), true"],
        commit: "must_rewrite = not is_stored",
        condition: "is_stored",
    },
    FastPath {
        name: "no waiter for any lock",
        file: "release.lua",
        switch: ["if (delay_ms or '0') == '0' and", "if false and"],
        commit: "if size == 0 or",
        condition: "true",
    },
    FastPath {
        name: "free permit",
        file: "shared/acquire.lua",
        switch: ["local mode = (label or '') == ''", "local mode = false"],
        commit: "if not held or redis.call('PTTL'",
        condition: "true",
    },
    FastPath {
        name: "no waiter for a permit",
        file: "shared/release.lua",
        switch: ["local is_one_member =", "local is_one_member = false and"],
        commit: "if count == 1 then return removed end",
        condition: "true",
    },
    FastPath {
        name: "available tokens",
        file: "take_tokens.lua",
        switch: ["if not is_strict then\n  local time", "if false then\n  local time"],
        commit: "done, size = last, at",
        condition: "true",
    },
    FastPath {
        name: "older groups stay text",
        file: "take_tokens_combined.lua",
        switch: ["if not needs_conversion then", "if false then"],
        commit: "window.older, window.used = older, used",
        condition: "size > 1",
    },
];

/// The last is not subscribed.
const CLIENTS: [&str; 4] = [
    "00000000000080008000000000000000",
    "00000000000080008000000000000001",
    "00000000000080008000000000000002",
    "00000000000080008000000000000003",
];
/// Each owner token's client, and the start of its random part.
const TOKENS: [(usize, &str); 8] = [(0, "a"), (0, "b"), (0, "c"), (1, "d"), (1, "e"), (2, "f"), (3, "0"), (2, "1")];

const KEYS: &str = "lock fence label lock:queue handoff published lock2 fence2 label2 queue2 handoff2";
const LOCK_KEYS: &str = "lock fence label lock:queue handoff published";

/// Each script's name in a step, its file, and its keys.
const SCRIPTS: [(&str, &str, &str); 9] = [
    ("acquire", "acquire.lua", LOCK_KEYS),
    ("release", "release.lua", LOCK_KEYS),
    ("acquire2", "acquire.lua", "lock2 fence2 label2 queue2 handoff2"),
    ("acquire_all", "acquire_all.lua", "lock fence label lock:queue lock2 fence2 label2 queue2"),
    ("release_all", "release.lua", "lock fence label lock:queue handoff lock2 fence2 label2 queue2 handoff2"),
    ("enter", "shared/acquire.lua", LOCK_KEYS),
    ("leave", "shared/release.lua", LOCK_KEYS),
    ("take", "take_tokens_combined.lua", "lock label"),
    ("take_from_bucket", "take_tokens.lua", "lock label"),
];

/// Each step has a weight, and is a command or a script with its arguments. In a word, `|` separates choices and `_` is the empty
/// string. [`History::word`] expands the words with `$`.
type Steps = &'static [(u32, &'static str)];

const LOCK: Steps = &[
    (2, "acquire $token $ttl $fence_ttl"),
    (1, "acquire $token $ttl $fence_ttl me"),
    (10, "acquire $token $ttl $fence_ttl _|me 1 0 $window lock: 0 0"),
    (3, "acquire $token $ttl $fence_ttl _|me 0|1|1|2|3 0|0|$time $window lock: 0|1 0|$time"),
    (3, "acquire $token $ttl $fence_ttl _|me 0|1|1|2|3 0|0|$time $window lock: 0|1 0|$time $time"),
    (1, "acquire $token 100 $fence_ttl _ 0 0 $window lock: 0 $time"),
    (1, "acquire $owner $ttl $fence_ttl _|me 1 0 $window lock: 0 0"),
    (5, "release $owner"),
    (3, "release $owner|$owner|$token $window lock: 0|0|0|500"),
    (2, "release $owner $window lock: 0 $time"),
    (2, "pass 1|100|1000|6000|40000"),
    (1, "DEL lock|lock|fence|label|$queue|handoff"),
    (1, "SET handoff $record PX 11000"),
    // A restore, another library's lock, and keys that something else has written.
    (1, "SET lock $token|$token|foreign PX $ttl"),
    (1, "SET lock|fence|fence|fence $time|$time|junk|9007199254740991 PX 5000"),
    (1, "SET|RPUSH lock|fence|label|$queue|handoff junk"),
];

const MULTI_LOCK: Steps = &[
    (10, "acquire_all $ttl _|me $token|$token|$owner $token|$token|$owner2 3600000"),
    (8, "release_all $owner $owner2 $window lock:"),
    (2, "release_all $owner|$token $owner2|$token $window lock:"),
    (2, "acquire $token $ttl $fence_ttl _|me 1 0 $window lock: 0 0"),
    (2, "acquire2 $token $ttl $fence_ttl _|me 1 0 $window lock: 0 0"),
    (2, "pass 1|100|1000|6000|40000"),
    (2, "DEL lock|lock2|fence|fence2|label|$queue|queue2"),
    (2, "SET fence|fence2 $time|$time|$time|junk|9007199254740991 PX 5000"),
    (1, "SET|RPUSH lock2|fence2|label2|queue2|handoff2 junk"),
];

const SHARED_LOCK: Steps = &[
    (10, "enter $member $ttl $fence_ttl"),
    (3, "enter $member|$holder $ttl $fence_ttl _|_|me 0|1|1|2|3 0 $window lock: 0 0"),
    (1, "enter $member $ttl $fence_ttl _ 0|1 0 $window lock: 1 0|$time $time"),
    (8, "leave $holder|$holder|$member"),
    (2, "leave $holder $window lock: 0|500"),
    (3, "pass 1|99|100|101|1000|40000"),
    (1, "DEL lock|fence|label|$queue"),
    (1, "SET fence $time|$time|junk|9007199254740991 PX 5000"),
    (1, "SET|RPUSH lock|fence|label|$queue junk"),
];

/// The arguments are n, max_n, max_wait_us, the limit, its period, 0, its ID, its cost, and perhaps the least wait.
const STRICT_LIMIT: Steps = &[
    (20, "take 1|1|1|2|5 1 0|0|3000000 12 1000000 0 1 1"),
    (2, "take 0|1|9 0 0 12 1000000 0 1 1"),
    (1, "take 1 1 3000000 12 1000000 0 1 1 200000"),
    (1, "take 1 1 0|3000000 12|20 500000|2000000 0 2 1"),
    (4, "take -1|-2 0 0|$position|$position 12 1000000 0 1 1"),
    (14, "pass 1|10|16|16|40|100|400"),
    (1, "pass -50"),
    (1, "DEL label"),
];

/// The arguments are as above, with the bucket's burst in place of the 0.
const BUCKET: Steps = &[
    (14, "take_from_bucket 1 1 0|0|3000000 7 1000000 9 1 1"),
    (4, "take_from_bucket 0|2|3 0|2|3 0|3000000 7 1000000 9 1 1"),
    (2, "take_from_bucket 1 1 0 3|1000000000 500000|3000000000000 4 2 1"),
    (3, "take_from_bucket -1|-2 0 0|$position 7 1000000 9 1 1"),
    (10, "pass 1|10|100|400|3000"),
    (1, "pass -50"),
    (1, "DEL lock|label"),
    (1, "SET|RPUSH lock|label junk"),
];

/// Makes database 1 a copy of database 0, without the messages of the last call.
const COPY: &str = "real.call('DEL', 'published')
for _, key in ipairs(KEYS) do
  if real.call('COPY', key, key, 'DB', 1, 'REPLACE') == 0 then
    real.call('SELECT', 1) real.call('DEL', key) real.call('SELECT', 0)
  end
end";

/// A script's reply, and the type, TTL and content of each key afterwards. The key `published` has the messages in their order.
#[derive(Debug, PartialEq)]
struct Effect {
    reply: Reply,
    keys: BTreeMap<String, (Value, i64, Value)>,
}

fn replace_once(text: &str, old: &str, new: &str) -> String {
    assert_eq!(text.matches(old).count(), 1, "update FAST_PATHS, because {old:?} has changed");
    text.replace(old, new)
}

/// Returns the script with a counter in each fast path, and the script without its fast paths.
fn variants(file: &str) -> [String; 2] {
    let (mut fast, mut general) = (script_source(file), script_source(file));
    let paths = FAST_PATHS.iter().filter(|path| path.file == file);
    for FastPath { name, switch: [on, off], commit, condition, .. } in paths {
        fast = replace_once(
            &fast,
            commit,
            &format!("if {condition} then real.call('HINCRBY', 'taken', '{name}', 1) end {commit}"),
        );
        general = replace_once(&general, on, off);
    }
    [fast, general]
}

struct History {
    /// The history goes on in database 0, with the fast paths. The general paths run in database 1.
    databases: [Connection; 2],
    /// Each script's variants, and its keys.
    scripts: BTreeMap<&'static str, ([String; 2], &'static str)>,
    /// The modes of a shared lock's tokens.
    modes: &'static str,
    /// The positions that a rate limit has replied.
    positions: Vec<String>,
    now_us: i64,
    differences: BTreeMap<Difference, u32>,
}

impl History {
    fn eval(&mut self, database: usize, script: &str, keys: &str, args: &[&str]) -> Reply {
        let (script, now) = (format!("{FROZEN_TIME}{script}"), self.now_us.to_string());
        let keys: Vec<_> = keys.split(' ').collect();
        self.databases[database]
            .call(&[&["EVAL", &script, &keys.len().to_string()], &keys[..], args, &[&now]].concat())
            .unwrap()
    }

    fn effect(&mut self, database: usize, script: &str, keys: &str, args: &[&str]) -> Effect {
        // The rest of the server's own errors is the script's hash and line.
        let reply = self.eval(database, script, keys, args).map_err(|error| match error.contains("user_script") {
            true if error.contains("WRONGTYPE") => "WRONGTYPE".to_owned(),
            true => panic!("{error}"),
            false => error,
        });
        let dump = self.eval(database, DUMP, KEYS, &[]).unwrap();
        let entry = |key: &Value| {
            (key[0].as_str().unwrap().to_owned(), (key[1].clone(), key[2].as_i64().unwrap(), key[3].clone()))
        };
        Effect { reply, keys: dump.as_array().unwrap().iter().map(entry).collect() }
    }

    fn word(&mut self, word: &str, random: usize, previous: &str) -> String {
        let choices: Vec<_> = word.split('|').collect();
        let (word, random) = (choices[random % choices.len()], random / choices.len());
        match word {
            "_" => String::new(),
            "$queue" => "lock:queue".to_owned(),
            "$ttl" => self.word("100|1000|30000|40000", random, previous),
            "$fence_ttl" => (previous.parse::<i64>().unwrap() + 3_600_000).to_string(),
            "$window" => self.word("1000|1000|30000|30001", random, previous),
            "$time" => {
                let offsets = [0, 1, -1, 400_000, 500_000, 500_001, -500_000, -500_001, -2_000_000];
                (self.now_us + offsets[random % offsets.len()]).to_string()
            }
            "$token" => {
                let (client, start) = TOKENS[random % TOKENS.len()];
                format!("{}.{start:0<40}", CLIENTS[client])
            }
            "$record" => {
                let fence = self.databases[0].call(&["GET", "fence"]).unwrap().unwrap_or_default();
                format!("{} {}", CLIENTS[random % CLIENTS.len()], fence.as_str().unwrap_or("1"))
            }
            "$owner" | "$owner2" => match self.databases[0].call(&["GET", &word.replace("$owner", "lock")]).unwrap() {
                Ok(Value::String(owner)) if owner.contains('.') => owner,
                _ => self.word("$token", random, previous),
            },
            "$member" => {
                self.word("$token", random, previous) + &self.word(self.modes, random / TOKENS.len(), previous)
            }
            "$holder" => {
                let members = self.databases[0].call(&["ZRANGE", "lock", "0", "-1"]).unwrap().unwrap_or_default();
                let members = members.as_array().into_iter().flatten().filter_map(Value::as_str);
                let holders: Vec<_> = members.filter(|member| !member.contains('+')).collect();
                if holders.is_empty() {
                    self.word("$member", random, previous)
                } else {
                    holders[random % holders.len()].to_owned()
                }
            }
            "$position" => self.positions.iter().rev().nth(random % 4).cloned().unwrap_or("0".to_owned()),
            word => word.to_owned(),
        }
    }

    /// Removes the intended differences from the effect with the fast paths, and counts them.
    fn allow_differences(&mut self, script: &str, fast: &mut Effect, general: &Effect) {
        let mut count = |difference| *self.differences.entry(difference).or_default() += 1;
        let is_unusable = |error: &String| error.starts_with("NOTAFENCE string") || error.starts_with("FENCEEXHAUSTED");
        if let (Ok(Value::Number(fence)), "acquire" | "acquire2") = (&fast.reply, script) {
            fast.reply = Ok(json!([1, fence]));
            count(BareFence);
            let [fence_key, handoff_key] = ["fence", "handoff"].map(|key| script.replace("acquire", key));
            let (ttl, general_ttl) = (&mut fast.keys.get_mut(&fence_key).unwrap().1, general.keys[&fence_key].1);
            if (1..500).contains(&(general_ttl - *ttl)) {
                *ttl = general_ttl;
                count(ShorterFenceTtl);
            }
            if !general.keys.contains_key(&handoff_key) && fast.keys.remove(&handoff_key).is_some() {
                count(HandoffRecordStays);
            }
        }
        for key in ["fence", "fence2"] {
            let (Err(error), Some((_, ttl, _)), Some(&(_, general_ttl, _))) =
                (&fast.reply, fast.keys.get_mut(key), general.keys.get(key))
            else {
                continue;
            };
            if *ttl == -1 && general_ttl >= 0 && is_unusable(error) && error.ends_with(key) {
                *ttl = general_ttl;
                count(UnusableFenceLosesItsTtl);
            } else if script == "acquire_all" && key == "fence" && !error.ends_with(key) && *ttl != general_ttl {
                assert!(*ttl > 3_600_000, "{ttl}");
                *ttl = general_ttl;
                count(EarlierFenceHasItsFinalTtl);
            }
        }
    }

    fn step(&mut self, words: &[&str]) -> Result<(), TestCaseError> {
        if let ["pass", time] = words {
            self.eval(0, ADVANCE_TIME, KEYS, &[time]).unwrap();
            self.now_us += time.parse::<i64>().unwrap() * 1000;
        } else if let Some(([fast, general], keys)) = self.scripts.get(words[0]).cloned() {
            self.eval(0, COPY, KEYS, &[]).unwrap();
            let (mut fast, general) =
                (self.effect(0, &fast, keys, &words[1..]), self.effect(1, &general, keys, &words[1..]));
            self.allow_differences(words[0], &mut fast, &general);
            self.positions.extend(
                fast.reply
                    .iter()
                    .filter(|reply| words[0].starts_with("take") && reply[6] != 0)
                    .map(|reply| reply[6].to_string()),
            );
            prop_assert_eq!(fast, general, "with and without the fast paths: {:?}", words);
        } else {
            // RPUSH fails if the key exists.
            _ = self.eval(0, "return redis.pcall(unpack(ARGV))", KEYS, words);
        }
        Ok(())
    }
}

/// Asserts that the fast paths with these `names` are taken, and that exactly the `expected` differences occur.
fn compare(steps: Steps, modes: &'static str, names: &[&str], expected: &[Difference]) {
    let server = Server::start();
    let connect = || Connection::open(server.address(), None, Some(ms(60_000))).unwrap();
    let (mut listener, mut databases) = (connect(), [connect(), connect()]);
    for client in &CLIENTS[..3] {
        listener.call(&["SUBSCRIBE", &format!("lock:wake:{client}")]).unwrap().unwrap();
    }
    databases[1].call(&["SELECT", "1"]).unwrap().unwrap();
    let scripts = SCRIPTS.map(|(name, file, keys)| (name, (variants(file), keys))).into();
    let history = RefCell::new(History {
        databases,
        scripts,
        modes,
        positions: Vec::new(),
        now_us: 0,
        differences: BTreeMap::new(),
    });
    let steps: Vec<_> = steps.iter().flat_map(|&(weight, step)| (0..weight).map(move |_| step)).collect();
    seeded(200, prop::collection::vec((prop::sample::select(steps), any::<[u8; 16]>()), 1..40), |steps| {
        let history = &mut *history.borrow_mut();
        history.eval(0, "redis.call('DEL', unpack(KEYS))", KEYS, &[]).unwrap();
        history.positions.clear();
        // TIME does not pad its microseconds.
        history.now_us = 1_800_000_000_000_003;
        for (step, randoms) in steps {
            history.now_us += [0, 1, 2, 40][usize::from(randoms[0]) % 4];
            let mut words = Vec::<String>::new();
            for (word, random) in step.split(' ').zip(randoms) {
                words.push(history.word(word, random.into(), words.last().map_or("", String::as_str)));
            }
            history.step(&words.iter().map(String::as_str).collect::<Vec<_>>())?;
        }
        Ok(())
    });

    for name in names {
        let count = server.cmd(&["HGET", "taken", name]);
        assert!(count.as_str().is_some_and(|count| count.parse::<u32>().unwrap() >= 50), "{name}: taken {count} times");
    }
    assert_eq!(history.into_inner().differences.into_keys().collect::<Vec<_>>(), expected);
}

#[test]
fn fast_paths_have_the_same_effect_as_the_general_ones() {
    let differences = [BareFence, HandoffRecordStays, ShorterFenceTtl, UnusableFenceLosesItsTtl];
    compare(LOCK, "", &["free lock", "end of the queue", "no waiter", "handoff"], &differences);
}

#[test]
fn a_multi_lock_is_the_same_without_its_fast_paths() {
    let differences = [BareFence, UnusableFenceLosesItsTtl, EarlierFenceHasItsFinalTtl];
    compare(MULTI_LOCK, "", &["unused locks", "one write of each fence", "no waiter for any lock"], &differences);
}

#[test]
fn a_semaphore_is_the_same_without_its_fast_paths() {
    compare(SHARED_LOCK, "3|3|3|3|2|1.2", &["free permit", "no waiter for a permit"], &[UnusableFenceLosesItsTtl]);
}

#[test]
fn a_read_write_lock_is_the_same_without_its_fast_paths() {
    compare(SHARED_LOCK, "r|w", &["free permit", "no waiter for a permit"], &[UnusableFenceLosesItsTtl]);
}

#[test]
fn a_strict_limit_is_the_same_if_its_whole_log_is_parsed() {
    compare(STRICT_LIMIT, "", &["older groups stay text"], &[]);
}

#[test]
fn a_bucket_is_the_same_without_its_fast_path() {
    compare(BUCKET, "", &["available tokens"], &[]);
}
