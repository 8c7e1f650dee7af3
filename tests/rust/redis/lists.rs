//! A differential test of the scripts that take a list of calls. Each list of a random history runs twice, from the same keys and at the
//! same time: as one request, and call by call. The replies, keys, TTLs and messages must be equal.

use super::memory_engine::{ADVANCE_TIME, DUMP, FROZEN_TIME};
use crate::support::random::seeded;
use crate::support::scripts::script_source;
use proptest::prelude::*;
use quorlock_tests::{Connection, Reply, Server, ms};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;

const NAMES: [&str; 3] = ["a", "b", "c"];
const SUFFIXES: [&str; 5] = ["", ":fence", ":label", ":queue", ":handoff"];

/// The last is not subscribed, like a client that has died.
const CLIENTS: [&str; 3] =
    ["00000000000080008000000000000000", "00000000000080008000000000000001", "00000000000080008000000000000002"];

/// Each step has a weight, and is a command or a script with its arguments. In a word, `|` separates choices and `_` is the empty
/// string. A word that begins with `*` is chosen anew for each call of a list. [`History::word`] expands the words with `$`.
///
/// A caller that leaves releases its token, whether that holds the lock, waits for it or has never arrived.
type Steps = &'static [(u32, &'static str)];

const LOCK: Steps = &[
    (8, "acquire *$token 100|30000|40000 3640000"),
    (2, "acquire *$token|$holder 30000 3630000 me"),
    (5, "acquire *$token 30000 3630000 _|me 0|1|1|1|3 *0|0|$time 1000 lock: 0 *0"),
    (2, "acquire *$token 30000 3630000 _ 0|1 *0|$time 1000 lock: 1 *$time *$time"),
    (10, "release *$holder|$holder|$holder|$token"),
    (2, "release *$holder|$token 1000 lock: 0|500"),
    (1, "release *$holder|$token 1000 lock: 0 *$time"),
    (3, "pass 1|100|1000|40000"),
    (3, "DEL $name|$name:fence|$name:queue|$name:queue"),
    (1, "SET $name:fence $time|$time|junk|9007199254740991 PX 5000"),
    (1, "SET|RPUSH $name|$name:fence|$name:label|$name:queue junk"),
];

const SHARED_LOCK: Steps = &[
    (10, "shared/acquire *$token 100|30000|40000 3640000"),
    (4, "shared/acquire *$token|$token|$holder 30000 3630000 _|_|me 0|1|1|2|3 *0 1000 lock: 0 *0"),
    (1, "shared/acquire *$token 30000 3630000 _ 0|1 *0 1000 lock: 1 *0|$time *$time"),
    (10, "shared/release *$holder|$holder|$token"),
    (2, "shared/release *$holder|$token 1000 lock: 0|500"),
    (4, "pass 1|99|101|1000|40000"),
    (2, "DEL $name|$name:fence|$name:label|$name:queue"),
    (1, "SET $name:fence $time|$time|junk|9007199254740991 PX 5000"),
    (1, "SET|RPUSH $name|$name:fence|$name:label|$name:queue junk"),
];

/// The arguments are n, max_n, max_wait_us, the limit, its period, its burst and its ID.
const BUCKET: Steps = &[
    (8, "take_tokens *1 *1 *0|0|3000000 7 1000000 9 1 1"),
    (8, "take_tokens *1|1|2|3 *1|3|5 *0|0|0|3000000 7 1000000 9 1 1"),
    (3, "take_tokens *0|1|-1|-2 *0|1 *0|$position 7 1000000 9 1 1"),
    (2, "take_tokens *1|2 *2 *0|3000000 3|20 500000|2000000 4 2 1"),
    (8, "pass 1|10|100|400|3000"),
    (1, "pass -50"),
    (1, "DEL $name|$name:fence"),
    (1, "SET|RPUSH $name|$name:fence junk"),
];

const STRICT_LIMIT: Steps = &[
    (12, "take_tokens *1|1|2|3 *1 *0|0|0|3000000 12 1000000 0 1 1"),
    (2, "take_tokens *0|1|9 *0|1 *0 12 1000000 0 1 1"),
    (2, "take_tokens *1 *1 *0|3000000 12|20 500000|2000000 0 2 1"),
    (10, "pass 1|10|16|40|100|400|3000"),
    (1, "pass -50"),
    (1, "DEL $name|$name:fence"),
    (1, "SET|RPUSH $name|$name:fence junk"),
];

/// Makes database 1 a copy of database 0, without the messages of the last list.
const COPY: &str = "real.call('DEL', 'published')
for _, key in ipairs(KEYS) do
  if real.call('COPY', key, key, 'DB', 1, 'REPLACE') == 0 then
    real.call('SELECT', 1) real.call('DEL', key) real.call('SELECT', 0)
  end
end";

fn all_keys() -> Vec<String> {
    NAMES.iter().flat_map(|name| SUFFIXES.map(|suffix| format!("{name}{suffix}"))).chain(["published".into()]).collect()
}

/// Returns the reply of each call of a list, or `None` for one that has failed.
fn split(reply: &Value) -> Vec<Option<Value>> {
    let (mut values, mut replies) = (reply.as_array().unwrap().iter().cloned(), Vec::new());
    while let Some(value) = values.next() {
        replies.push(match value.as_i64().unwrap() {
            -1 => None,
            header @ ..0 => Some(values.by_ref().take((-1 - header) as usize).collect()),
            _ => Some(value),
        });
    }
    replies
}

/// The client reads a fence alone as `{1, fence}`.
fn normalized(reply: Value) -> Value {
    if reply.as_i64().is_some_and(|number| number > 1_000_000) { json!([1, reply]) } else { reply }
}

struct History {
    /// The history goes on in database 0, with lists. Their calls run one by one in database 1.
    databases: [Connection; 2],
    /// The modes of a shared lock's tokens.
    modes: &'static str,
    /// The positions that a rate limit has replied.
    positions: Vec<String>,
    now_us: i64,
    random: fastrand::Rng,
    /// How often a call behind the first has succeeded, been turned down, or failed.
    outcomes: BTreeMap<&'static str, u32>,
}

impl History {
    fn eval(&mut self, database: usize, script: &str, keys: &[String], args: &[String]) -> Reply {
        let start = ["EVAL".to_owned(), format!("{FROZEN_TIME}{script}"), keys.len().to_string()];
        self.databases[database].call(&[&start[..], keys, args, &[self.now_us.to_string()]].concat()).unwrap()
    }

    /// A fence's TTL is only compared to the hour: a permit that is not the first of its microsecond gets a slightly different one.
    fn dump(&mut self, database: usize) -> Value {
        let mut dump = self.eval(database, DUMP, &all_keys(), &[]).unwrap();
        for key in dump.as_array_mut().unwrap() {
            if !self.modes.is_empty() && key[0].as_str().unwrap().ends_with(":fence") {
                key[2] = (key[2].as_i64().unwrap() / 3_600_000).into();
            }
        }
        dump
    }

    fn word(&mut self, word: &str, name: &str) -> String {
        let choices: Vec<_> = word.split('|').collect();
        match choices[self.random.usize(..choices.len())] {
            "_" => String::new(),
            "$time" => (self.now_us + self.random.choice([0, 1, -1, 400_000, 500_001, -500_001]).unwrap()).to_string(),
            "$token" => {
                let number = self.random.usize(..12);
                format!("{}.{number:040}{}", CLIENTS[number % CLIENTS.len()], self.word(self.modes, name))
            }
            "$holder" => {
                let read: &[&str] = if self.modes.is_empty() { &["MGET", name] } else { &["ZRANGE", name, "0", "-1"] };
                let holders = self.databases[0].call(read).unwrap().unwrap_or_default();
                let holders = holders.as_array().into_iter().flatten().filter_map(Value::as_str);
                let holders: Vec<_> = holders.filter(|holder| holder.contains('.') && !holder.contains('+')).collect();
                self.random.choice(holders).map_or_else(|| self.word("$token", name), str::to_owned)
            }
            "$position" => self.positions.iter().rev().nth(self.random.usize(..4)).cloned().unwrap_or("0".to_owned()),
            word => word.replace("$name", name),
        }
    }

    /// Returns the names of a list's calls. They often repeat the one before, because the scripts share most work among those.
    fn names(&mut self) -> Vec<&'static str> {
        let mut name = self.random.choice(NAMES).unwrap();
        let count = self.random.usize(2..7);
        let next = |_| {
            if self.random.bool() {
                name = self.random.choice(NAMES).unwrap();
            }
            name
        };
        (0..count).map(next).collect()
    }

    fn run_list(&mut self, file: &str, words: &[&str]) -> Result<(), TestCaseError> {
        let (script, names) = (script_source(&format!("{file}.lua")), self.names());
        let key_count = match file {
            "take_tokens" => 2,
            "acquire" | "release" => 5,
            _ => 4,
        };
        let keys_of = |name: &&str| SUFFIXES[..key_count].iter().map(|end| format!("{name}{end}")).collect::<Vec<_>>();
        let column = |word: &&str| match word.strip_prefix('*') {
            Some(own) => names.iter().map(|name| self.word(own, name)).collect(),
            None => vec![self.word(word, "")],
        };
        let columns: Vec<Vec<String>> = words.iter().map(column).collect();
        self.eval(0, COPY, &all_keys(), &[]).unwrap();

        let list = self.eval(0, &script, &names.iter().flat_map(keys_of).collect::<Vec<_>>(), &columns.concat());
        // A list ends if its first call fails.
        let replies = list.as_ref().map_or(vec![None], split);
        prop_assert!(list.is_err() || replies.len() == names.len());
        for (index, (name, in_list)) in names.iter().zip(replies).enumerate() {
            let args: Vec<_> = columns.iter().map(|column| column[index % column.len()].clone()).collect();
            let alone = self.eval(1, &script, &keys_of(name), &args).ok().map(normalized);
            prop_assert_eq!(&in_list.map(normalized), &alone, "call {} of {} {:?} {:?}", index, file, names, columns);
            let outcome = match &alone {
                Some(reply) if *reply == 1 || reply[0] == 1 => "succeeded",
                Some(_) => "turned down",
                None => "failed",
            };
            *self.outcomes.entry(outcome).or_default() += u32::from(index > 0);
            self.positions.extend(alone.iter().filter_map(|reply| Some(reply.get(6)?.to_string())));
        }
        prop_assert_eq!(self.dump(0), self.dump(1), "after {} {:?} {:?}", file, names, columns);
        Ok(())
    }

    fn step(&mut self, step: &str) -> Result<(), TestCaseError> {
        let words: Vec<_> = step.split(' ').collect();
        if let ["pass", time] = words[..] {
            let time = self.word(time, "");
            self.now_us += time.parse::<i64>().unwrap() * 1000;
            self.eval(0, ADVANCE_TIME, &all_keys(), &[time]).unwrap();
        } else if step.starts_with(char::is_uppercase) {
            let name = self.random.choice(NAMES).unwrap();
            let words: Vec<_> = words.iter().map(|word| self.word(word, name)).collect();
            // RPUSH fails if the key exists.
            _ = self.eval(0, "return redis.pcall(unpack(ARGV))", &all_keys(), &words);
        } else {
            self.run_list(words[0], &words[1..])?;
        }
        Ok(())
    }
}

fn compare(steps: Steps, modes: &'static str) {
    let server = Server::start();
    let connect = || Connection::open(server.address(), None, Some(ms(60_000))).unwrap();
    let (mut listener, mut databases) = (connect(), [connect(), connect()]);
    for client in &CLIENTS[..2] {
        listener.call(&["SUBSCRIBE", &format!("lock:wake:{client}")]).unwrap().unwrap();
    }
    databases[1].call(&["SELECT", "1"]).unwrap().unwrap();
    let (positions, outcomes) = Default::default();
    let random = fastrand::Rng::with_seed(0);
    let history = RefCell::new(History { databases, modes, positions, now_us: 0, random, outcomes });
    let steps: Vec<_> = steps.iter().flat_map(|&(weight, step)| (0..weight).map(move |_| step)).collect();
    seeded(100, prop::collection::vec((prop::sample::select(steps), any::<u64>()), 1..25), |steps| {
        let history = &mut *history.borrow_mut();
        history.eval(0, "redis.call('DEL', unpack(KEYS))", &all_keys(), &[]).unwrap();
        history.positions.clear();
        history.now_us = 1_800_000_000_000_003;
        for (step, seed) in steps {
            history.random.seed(seed);
            history.now_us += history.random.choice([0, 1, 40, 40]).unwrap();
            history.step(step)?;
        }
        Ok(())
    });
    let outcomes = history.into_inner().outcomes;
    assert!(outcomes.len() == 3 && outcomes.values().all(|count| *count >= 10), "{outcomes:?}");
}

mod every_version {
    use super::*;

    #[test]
    fn a_list_of_locks_has_the_effect_of_its_calls() {
        compare(LOCK, "");
    }

    #[test]
    fn a_list_of_permits_has_the_effect_of_its_calls() {
        compare(SHARED_LOCK, "5|5|5|5|5|5|2|3.2");
    }

    #[test]
    fn a_list_of_readers_and_writers_has_the_effect_of_its_calls() {
        compare(SHARED_LOCK, "r|w");
    }

    #[test]
    fn a_list_of_takes_from_buckets_has_the_effect_of_its_calls() {
        compare(BUCKET, "");
    }

    #[test]
    fn a_list_of_takes_from_strict_limits_has_the_effect_of_its_calls() {
        compare(STRICT_LIMIT, "");
    }
}
