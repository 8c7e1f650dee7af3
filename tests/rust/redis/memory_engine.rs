//! A differential test of the engine behind `memory://` and the simulation. Random sequences of scripts and commands
//! must produce the same replies, messages and keys as on a real server.

use crate::support::random::seeded;
use crate::support::scripts::script_source;
use proptest::prelude::*;
use quorlock::memory_parts::{Engine, Interpreter, Reply};
use quorlock_tests::{Connection, Reply as JsonReply, Server, ms};
use serde_json::Value;
use serde_json::json;
use std::cell::RefCell;

/// A script prefix that freezes a real server's time. TIME returns the last argument, and each millisecond of a TTL
/// lasts ten minutes. It also records what the script publishes.
pub(super) const FROZEN_TIME: &str = "
local real, SLOW, now = redis, 600000, table.remove(ARGV)
local function slow(ms) return (tonumber(ms) or 0) > 0 and ms % 1 == 0 and string.format('%.0f', (ms + 1) * SLOW) or ms end
local function still(call)
  return function(...)
    local words = {...}
    if words[1] == 'TIME' then return {string.sub(now, 1, -7), tostring(string.sub(now, -6) + 0)} end
    if words[1] == 'PUBLISH' then real.call('RPUSH', 'published', words[2], words[3]) end
    if words[1] == 'PEXPIRE' then words[3] = slow(words[3]) end
    if words[1] == 'SET' and words[4] == 'PX' then words[5] = slow(words[5]) end
    local reply = call(unpack(words))
    return words[1] == 'PTTL' and reply > 0 and math.ceil(reply / SLOW) - 1 or reply
  end
end
local redis = setmetatable({call = still(real.call), pcall = still(real.pcall)}, {__index = real})
";

pub(super) const ADVANCE_TIME: &str = "for _, key in ipairs(KEYS) do
  local left = real.call('PTTL', key)
  if left > 0 then real.call('PEXPIRE', key, string.format('%.0f', left - ARGV[1] * SLOW)) end
end";

/// Dumps all keys in a normal form, because hashes and sets have no order and server versions format scores
/// differently.
pub(super) const DUMP: &str = "local all = {}
for _, key in ipairs(KEYS) do
  local kind = redis.call('TYPE', key).ok
  local read = {string = {'MGET', key}, hash = {'HGETALL', key}, list = {'LRANGE', key, 0, -1}, set = {'SMEMBERS', key},
    zset = {'ZRANGE', key, 0, -1, 'WITHSCORES'}}
  if kind ~= 'none' then
    local items = redis.call(unpack(read[kind]))
    for i = 2, #items, 2 do
      if kind == 'hash' then items[i] = items[i - 1] .. '=' .. items[i] end
      if kind == 'zset' then items[i] = string.format('%.2f', items[i]) end
    end
    if kind == 'hash' or kind == 'set' then table.sort(items) end
    all[#all + 1] = {key, kind, redis.call('PTTL', key), items}
  end
end
return all";

const CLIENTS: [&str; 3] =
    ["00000000000080008000000000000000", "00000000000080008000000000000001", "00000000000080008000000000000002"];
const KEYS: &str = "lock fence label queue handoff x y z w";
/// Each step is a command, or a script with its number of keys. In a word, `|` separates choices and `_` is the empty
/// string. [`Engines::word`] expands the words with `$`.
const LOCKS: &[&str] = &[
    "acquire 5 lock fence label queue handoff $token $ms 3600000 _|me 0|1|1|2 0|$now 1000 p: 0|1 0|$fence",
    "acquire 5 lock fence label queue handoff $token $ms 86440000 _ 1 0 1000 p:",
    "acquire 5 lock fence label queue handoff $token $ms 86440000",
    "release 5 lock fence label queue handoff $token 1000 p: 0|0|500",
    "claim 4 lock fence handoff label $token $ms $fence _|me",
    "extend 3 lock fence label $token $ms $fence 0|1 _|me",
    "restore 3 lock fence label $token $ms $fence _|me",
    "yield_grant 5 lock fence label queue handoff $token $fence $now 1000 p:",
    "adopt 4 lock fence label queue $token $fence $token $ms _|me 1000 p:",
    "raise_fence|check 2 lock fence $token $fence",
    "inspect|next_fence 4 lock fence label queue $fence 1000 p:",
    "force_release 6 lock fence label queue handoff w $fence 1000 p: $token",
    "DEL lock|fence|label|queue|handoff",
    "pass 1|499|500|1000|6000",
];

const BESIDE_A_LOCK: &[&str] = &[
    "acquire_all 8 lock fence label queue x y z w $ms _|me $token $token 3600000",
    "release 10 lock fence label queue handoff x y z w handoff $token $token 1000 p:",
    "count_attempt 2 lock z $token $fence 1|2 $ms $ms 0|0|1 0|1 0|0|1",
    "record_lock_delay 2 lock w $token $ms $ms",
    "read_job 3 x z y",
    "sync_job 3 x z y 0|$fence 0|$fence $ms 7+done|9007199254740991- $ms",
    "store_result 3 lock z w $token $ms done",
    "touch 1 w",
    "RPUSH lock|fence|label|queue|handoff|x|y|z|w wrong",
];

const RATES: &[&str] = &[
    "take_tokens 2 x z 1|2|-1 0|2|5 0|900000 3|7 1000000 3 1|1|2",
    "take_tokens_combined 4 x z y w 1|2|-1 0|1|1 0|900000 3 1000000 3 1 1 7 1000000|2000000 0 1|1|2 0|1|2",
    "pass 1|100|333|1000",
];

const VALUES: &[&str] = &[
    "compare_and_set 1 $key $value $value $ms",
    "count 1 $key INCRBY|DECRBY 1|5 0|7|_ 3 _|500",
    "transfer 2 x y 1|5 9007199254740992",
    "fenced_set 2 $key fence $value $fence 500|40000",
    "fill_shadow 1 y $ms LLEN 0|1 RPUSH $value",
    "swap_shadow 3 x y w list LLEN 0|1 _|500",
    "SET $key $value NX|XX|KEEPTTL|GET",
    "SET $key $value PX 0|$ms",
    "GET|DEL|UNLINK|TYPE|PTTL|PERSIST|INCR|DECR|STRLEN|HLEN|LLEN|SCARD|ZCARD|LPOP|RPOP $key",
    "MGET|EXISTS|DEL|RENAME $key $key",
    "MSET|APPEND|HGET|HEXISTS|SISMEMBER|ZSCORE|ZRANK $key $value",
    "HSET|HMGET|HDEL|LPUSH|RPUSH|SADD|SREM|ZREM $key $value $value",
    "INCRBY|DECRBY|PEXPIRE $key -1|0|7|500",
    "HINCRBY|ZADD|LRANGE|ZRANGE|ZRANGEBYSCORE $key -9|-1|0|1|7 -9|-1|0|1|7",
    "ZADD $key NX -1|0|7 -1|0|7",
    "pass 1|500",
];

/// A real server and the in-memory engine.
struct Engines {
    real: Connection,
    engine: Engine,
    lua: Interpreter,
}

fn as_json(reply: Reply) -> JsonReply {
    Ok(match reply {
        Reply::Nil => Value::Null,
        Reply::Int(number) => json!(number),
        Reply::Text(text) => json!(String::from_utf8_lossy(&text)),
        Reply::Status(word) => json!(word),
        Reply::Error(why) => return Err(why),
        Reply::List(items) | Reply::Push(items) => items.into_iter().map(as_json).collect::<Result<_, _>>()?,
    })
}

/// Reduces an error to its code, because the wording differs between versions. Errors of our scripts stay whole.
fn kind(error: String) -> String {
    match error.split(' ').next() {
        _ if error.contains("WRONGTYPE") => "WRONGTYPE".to_owned(),
        Some("ERR") => "ERR".to_owned(),
        _ => error,
    }
}

impl Engines {
    fn simulated(&mut self, words: &[&str]) -> JsonReply {
        let command: Vec<_> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        as_json(self.engine.run(&mut self.lua, 0, &command)).map_err(kind)
    }

    fn on_real(&mut self, script: &str, words: &[&str]) -> JsonReply {
        let (script, now) = (format!("{FROZEN_TIME}{script}"), self.engine.keyspace.now_us.to_string());
        self.real.call(&[&["EVAL", &script], words, &[&now]].concat()).unwrap().map_err(kind)
    }

    fn both(&mut self, script: &str, words: &[&str]) -> [JsonReply; 2] {
        [self.on_real(script, words), self.simulated(&[&["EVAL", script], words].concat())]
    }

    /// Expands one word of a step. `modes` are the suffixes of the four owner tokens. Two of them are of one client,
    /// and the last token's client is not subscribed.
    fn word(&mut self, word: &str, random: usize, modes: &[&str; 4]) -> String {
        let (choices, now) = (word.split('|').collect::<Vec<_>>(), self.engine.keyspace.now_us);
        let (word, random) = (choices[random % choices.len()], random / choices.len());
        match word {
            "_" => String::new(),
            "$key" => self.word("x|y|z", random, modes),
            "$ms" => self.word("500|1000|40000", random, modes),
            "$value" => self.word("0|1|7|07|-1|a|_|9007199254740993", random, modes),
            "$token" => format!("{}.{:040}{}", CLIENTS[[0, 1, 0, 2][random % 4]], random % 4, modes[random % 4]),
            "$now" => (now - random as i64 % 2 * 700_000).to_string(),
            "$fence" => {
                let fence = self.simulated(&["GET", "fence"]).ok().and_then(|fence| fence.as_str()?.parse().ok());
                (fence.unwrap_or(now) + [0, 0, 0, 0, 1, -1, 400_000, 4_000_000_000][random % 8]).to_string()
            }
            word => word.to_owned(),
        }
    }

    fn step(&mut self, folder: &str, words: &[&str]) -> Result<(), TestCaseError> {
        let all: Vec<_> = ["9"].into_iter().chain(KEYS.split(' ')).collect();
        if let ["pass", time] = words {
            self.on_real(ADVANCE_TIME, &[&all[..], &[time]].concat()).unwrap();
            self.engine.keyspace.now_us += time.parse::<i64>().unwrap() * 1000;
        } else {
            let [real, simulated] = match words[0].starts_with(char::is_uppercase) {
                true => self.both("return redis.pcall(unpack(ARGV))", &[&["0"], words].concat()),
                false => self.both(&script_source(&format!("{folder}{}.lua", words[0])), &words[1..]),
            };
            prop_assert_eq!(real, simulated, "the reply to {:?}", words);
        }
        let [real, simulated] = self.both(DUMP, &all);
        prop_assert_eq!(real.unwrap(), simulated.unwrap(), "the keys after {:?}", words);
        Ok(())
    }
}

fn compare(folder: &str, modes: [&str; 4], steps: Vec<&'static str>) {
    let server = Server::start();
    let connect = || Connection::open(server.address(), None, Some(ms(20_000))).unwrap();
    let (mut listener, mut pair) =
        (connect(), Engines { real: connect(), engine: Engine::default(), lua: Interpreter::default() });
    for client in &CLIENTS[..2] {
        let subscribe = ["SUBSCRIBE", &format!("p:wake:{client}")];
        assert!(listener.call(&subscribe).unwrap().and(pair.simulated(&subscribe)).is_ok());
    }
    let pair = RefCell::new(pair);
    let traces = prop::collection::vec((prop::sample::select(steps), any::<[u8; 16]>()), 1..50);
    seeded(40, traces, |trace| {
        let pair = &mut *pair.borrow_mut();
        pair.real.call(&["FLUSHALL"]).unwrap().unwrap();
        let space = &mut pair.engine.keyspace;
        (space.keys, space.published, space.now_us) = (Default::default(), vec![], 1_800_000_000_000_123);
        for (step, randoms) in trace {
            let words = step.split(' ').zip(randoms.into_iter().cycle());
            let mut words: Vec<_> = words.map(|(word, random)| pair.word(word, random.into(), &modes)).collect();
            // The scripts of shared locks have no such key.
            if let Some(index) = words.iter().position(|word| word == "handoff")
                && let (Ok(keys), "shared/") = (words[1].parse::<u8>(), folder)
            {
                words.remove(index);
                words[1] = (keys - 1).to_string();
            }
            if (folder, &*words[0]) == ("shared/", "inspect") {
                words[0] = "holders".to_owned();
            }
            pair.step(folder, &words.iter().map(String::as_str).collect::<Vec<_>>())?;
        }
        let published = pair.engine.keyspace.published.iter().flat_map(|(channel, text)| [channel, text]);
        let published = as_json(Reply::List(published.map(Reply::text).collect()));
        prop_assert_eq!(pair.real.call(&["LRANGE", "published", "0", "-1"]).unwrap(), published);
        Ok(())
    });
}

mod slow {
    use super::*;

    mod every_version {
        use super::*;

        #[test]
        fn lock_scripts_match_redis() {
            compare("", [""; 4], [LOCKS, LOCKS, BESIDE_A_LOCK].concat());
        }

        #[test]
        fn rw_lock_scripts_match_redis() {
            compare("shared/", ["r", "r", "w", "w"], LOCKS.to_vec());
        }

        #[test]
        fn semaphore_scripts_match_redis() {
            compare("shared/", ["2", "3", "1.2", "2"], LOCKS.to_vec());
        }

        #[test]
        fn rate_limit_scripts_match_redis() {
            compare("", [""; 4], RATES.to_vec());
        }

        #[test]
        fn data_commands_match_redis() {
            compare("", [""; 4], VALUES.to_vec());
        }
    }
}
