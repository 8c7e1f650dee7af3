//! The commands that an in-process server supports: those that the scripts use, and common ones for transactions.
//! `tests/rust/redis/memory_engine.rs` compares each with a real server.

use super::keyspace::{Content, Keyspace, StoredKey, by_score};
use super::resp::{Bytes, Frame};
use crate::backend::redis::scan;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// A reply, or an error message.
type CommandResult<T = Frame> = Result<T, &'static str>;

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
const SYNTAX: &str = "ERR syntax error";
const INVALID_EXPIRY: &str = "ERR invalid expire time";

/// Returns an empty value of the type that a command operates on, if it is for one type only, and whether the command writes.
pub(super) fn command_info(name: &str) -> Option<(Option<Content>, bool)> {
    let (text, hash) = (Content::Text(Bytes::new()), Content::Hash(BTreeMap::new()));
    let (list, set) = (Content::List(VecDeque::new()), Content::Set(BTreeSet::new()));
    let sorted = Content::Sorted(BTreeMap::new());
    Some(match name {
        "GET" | "MGET" | "EXISTS" | "TYPE" | "PTTL" | "TTL" | "TIME" | "PING" | "PUBLISH" | "PUBSUB" | "SCAN" => {
            (None, false)
        }
        "SET" | "MSET" | "DEL" | "UNLINK" | "RENAME" | "PERSIST" | "PEXPIRE" | "EXPIRE" => (None, true),
        "INCR" | "DECR" | "INCRBY" | "DECRBY" => (None, true),
        "STRLEN" => (Some(text), false),
        "APPEND" => (Some(text), true),
        "HGET" | "HMGET" | "HGETALL" | "HEXISTS" | "HLEN" => (Some(hash), false),
        "HSET" | "HDEL" | "HINCRBY" => (Some(hash), true),
        "LRANGE" | "LLEN" => (Some(list), false),
        "LPUSH" | "RPUSH" | "LPOP" | "RPOP" => (Some(list), true),
        "SMEMBERS" | "SISMEMBER" | "SCARD" => (Some(set), false),
        "SADD" | "SREM" => (Some(set), true),
        "ZRANGE" | "ZRANGEBYSCORE" | "ZSCORE" | "ZRANK" | "ZCARD" => (Some(sorted), false),
        "ZADD" | "ZREM" => (Some(sorted), true),
        _ => return None,
    })
}

pub(super) fn unknown_command(name: &str) -> Frame {
    Frame::Error(format!("ERR unknown command '{name}': not supported by memory://"))
}

impl Keyspace {
    /// Runs a command. Its name must be in upper case.
    pub(super) fn run(&mut self, name: &str, args: &[Bytes]) -> Frame {
        let Some((kind, writes)) = command_info(name) else { return unknown_command(name) };
        if writes && self.read_only {
            return Frame::Error("READONLY You can't write against a read only replica.".to_owned());
        }
        self.writes += u64::from(writes);
        let outcome = match (kind, args) {
            (Some(empty), [key, args @ ..]) => self.run_typed(key, empty, writes, name, args),
            _ => self.run_generic(name, args),
        };
        outcome.unwrap_or_else(|error| Frame::Error(error.to_owned()))
    }

    fn run_generic(&mut self, name: &str, args: &[Bytes]) -> CommandResult {
        let now = self.now_ms();
        Ok(match (name, args) {
            ("GET", [key]) => or_nil(self.string(key)?),
            ("MGET", [_, ..]) => Frame::List(args.iter().map(|key| or_nil(self.string(key).ok().flatten())).collect()),
            ("SET", [key, value, options @ ..]) => self.set(key, value, options)?,
            ("MSET", _) => {
                pairs(args)?.iter().try_for_each(|[key, value]| self.set(key, value, &[]).map(drop))?;
                Frame::ok()
            }
            ("INCR", [key]) => self.increment(key, 1)?,
            ("DECR", [key]) => self.increment(key, -1)?,
            ("INCRBY", [key, n]) => self.increment(key, parse_int(n)?.into())?,
            ("DECRBY", [key, n]) => self.increment(key, -i128::from(parse_int(n)?))?,
            ("EXISTS", [_, ..]) => count(args, |key| self.get(key).is_some()),
            ("DEL" | "UNLINK", [_, ..]) => count(args, |key| self.remove(key).is_some()),
            ("TYPE", [key]) => {
                Frame::Status(self.get(key).map_or("none", |entry| entry.content.type_name()).to_owned())
            }
            ("RENAME", [from, to]) => {
                let entry = self.remove(from).ok_or("ERR no such key")?;
                self.insert(to, entry);
                Frame::ok()
            }
            ("PTTL" | "TTL", [key]) => Frame::Int(match self.get(key).map(|entry| entry.expires_at_ms) {
                None => -2,
                Some(None) => -1,
                Some(Some(at)) if name == "TTL" => (at - now + 500) / 1000,
                Some(Some(at)) => at - now,
            }),
            ("PERSIST", [key]) => Frame::Int(self.set_expiry(key, None).flatten().is_some().into()),
            ("PEXPIRE" | "EXPIRE", [key, time]) => {
                let at = self.expiry_time(time, name == "EXPIRE")?;
                Frame::Int(self.set_expiry(key, Some(at)).is_some().into())
            }
            ("TIME", []) => strings([self.now_us / 1_000_000, self.now_us % 1_000_000].map(|part| part.to_string())),
            ("SCAN", [_, option, pattern, ..]) if option == b"MATCH" => self.scan(pattern)?,
            ("PING", []) => Frame::Status("PONG".to_owned()),
            ("PUBLISH", [channel, message]) => {
                self.published.push((channel.clone(), message.clone()));
                Frame::Int(self.subscribers(channel).count() as i64)
            }
            ("PUBSUB", [what, channel]) if what.eq_ignore_ascii_case(b"NUMSUB") => {
                Frame::List(vec![Frame::text(channel), Frame::Int(self.subscribers(channel).count() as i64)])
            }
            _ => return Err(SYNTAX),
        })
    }

    /// Lists all keys in one batch. It supports only the client's own patterns: an escaped prefix, and `*`.
    fn scan(&mut self, pattern: &[u8]) -> CommandResult {
        let pattern = str::from_utf8(pattern).map_err(|_| SYNTAX)?;
        let prefix: String = pattern.chars().skip(1).step_by(2).collect();
        if pattern != scan::pattern(&prefix) {
            return Err(SYNTAX);
        }
        self.remove_expired();
        let keys = self.keys.keys().filter(|key| key.starts_with(prefix.as_bytes()));
        Ok(Frame::List(vec![Frame::text("0"), Frame::List(keys.map(Frame::text).collect())]))
    }

    fn string(&mut self, key: &[u8]) -> CommandResult<Option<&Bytes>> {
        match self.get(key) {
            Some(StoredKey { content: Content::Text(text), .. }) => Ok(Some(text)),
            Some(_) => Err(WRONG_TYPE),
            None => Ok(None),
        }
    }

    fn set(&mut self, key: &[u8], value: &[u8], options: &[Bytes]) -> CommandResult {
        let old = self.get(key).map(|entry| entry.expires_at_ms);
        let (mut expiry, mut should_set, mut old_value) = (None, true, None);
        let mut options = options.iter();
        while let Some(option) = options.next() {
            match &option.to_ascii_uppercase()[..] {
                b"NX" => should_set = old.is_none(),
                b"XX" => should_set = old.is_some(),
                b"KEEPTTL" => expiry = old.flatten(),
                b"GET" => old_value = Some(or_nil(self.string(key)?)),
                unit @ (b"PX" | b"EX") => match self.expiry_time(options.next().ok_or(SYNTAX)?, unit == b"EX")? {
                    at if at > self.now_ms() => expiry = Some(at),
                    _ => return Err(INVALID_EXPIRY),
                },
                _ => return Err(SYNTAX),
            }
        }
        if should_set {
            self.insert(key, StoredKey { content: Content::Text(value.to_vec()), expires_at_ms: expiry });
        }
        Ok(old_value.unwrap_or_else(|| if should_set { Frame::ok() } else { Frame::Nil }))
    }

    fn increment(&mut self, key: &[u8], n: i128) -> CommandResult {
        let sum = sum(self.string(key)?, n)?;
        self.set(key, sum.to_string().as_bytes(), &[b"KEEPTTL".to_vec()])?;
        Ok(Frame::Int(sum))
    }

    /// Converts a TTL to an expiry time in ms.
    fn expiry_time(&self, time: &[u8], in_seconds: bool) -> CommandResult<i64> {
        let ms = parse_int(time)?.checked_mul(if in_seconds { 1000 } else { 1 });
        ms.and_then(|ms| ms.checked_add(self.now_ms())).ok_or(INVALID_EXPIRY)
    }

    /// Sets the key's expiry time and returns the old one, or `None` if the key does not exist.
    fn set_expiry(&mut self, key: &[u8], expiry: Option<i64>) -> Option<Option<i64>> {
        let StoredKey { content, expires_at_ms: old } = self.remove(key)?;
        if expiry.is_none_or(|at| at > self.now_ms()) {
            self.insert(key, StoredKey { content, expires_at_ms: expiry });
        }
        Some(old)
    }

    /// Runs a command for one type of value. A missing key counts as empty, and a collection that becomes empty is deleted.
    fn run_typed(&mut self, key: &[u8], mut empty: Content, writes: bool, name: &str, args: &[Bytes]) -> CommandResult {
        let should_exist = |content: &Content| content.size() > 0 || matches!(content, Content::Text(_));
        let Some(StoredKey { content, .. }) = self.get(key) else {
            let reply = empty.run(name, args)?;
            if writes && should_exist(&empty) {
                self.insert(key, StoredKey { content: empty, expires_at_ms: None });
            }
            return Ok(reply);
        };
        if content.type_name() != empty.type_name() {
            return Err(WRONG_TYPE);
        }
        let reply = content.run(name, args)?;
        if !should_exist(content) {
            self.remove(key);
        } else if writes {
            self.mark_modified(key);
        }
        Ok(reply)
    }
}

impl Content {
    fn run(&mut self, name: &str, args: &[Bytes]) -> CommandResult {
        use Content::{Hash, List, Set, Sorted, Text};
        Ok(match (self, name, args) {
            (any, "STRLEN" | "HLEN" | "LLEN" | "SCARD" | "ZCARD", []) => Frame::Int(any.size() as i64),
            (Text(text), "APPEND", [more]) => {
                text.extend(more);
                Frame::Int(text.len() as i64)
            }
            (Hash(hash), "HGET", [field]) => or_nil(hash.get(field)),
            (Hash(hash), "HMGET", [_, ..]) => Frame::List(args.iter().map(|field| or_nil(hash.get(field))).collect()),
            (Hash(hash), "HGETALL", []) => strings(hash.iter().flat_map(|(field, value)| [field, value])),
            (Hash(hash), "HEXISTS", [_]) => count(args, |field| hash.contains_key(field)),
            (Hash(hash), "HSET", _) => {
                count(pairs(args)?, |[field, value]| hash.insert(field.clone(), value.clone()).is_none())
            }
            (Hash(hash), "HDEL", [_, ..]) => count(args, |field| hash.remove(field).is_some()),
            (Hash(hash), "HINCRBY", [field, n]) => {
                let sum = sum(hash.get(field), parse_int(n)?.into())?;
                hash.insert(field.clone(), sum.to_string().into_bytes());
                Frame::Int(sum)
            }
            (List(list), "LPUSH" | "RPUSH", [_, ..]) => {
                let push = if name == "LPUSH" { VecDeque::push_front } else { VecDeque::push_back };
                args.iter().for_each(|item| push(list, item.clone()));
                Frame::Int(list.len() as i64)
            }
            (List(list), "LPOP", []) => or_nil(list.pop_front()),
            (List(list), "RPOP", []) => or_nil(list.pop_back()),
            (List(list), "LRANGE", [first, last]) => strings(list.range(index_range(first, last, list.len())?)),
            (Set(set), "SADD", [_, ..]) => count(args, |member| set.insert(member.clone())),
            (Set(set), "SREM", [_, ..]) => count(args, |member| set.remove(member)),
            (Set(set), "SISMEMBER", [_]) => count(args, |member| set.contains(member)),
            (Set(set), "SMEMBERS", []) => strings(&*set),
            (Sorted(set), "ZADD", [option, number, member]) if option.eq_ignore_ascii_case(b"NX") => {
                let score = score(number)?;
                count(&[member], |member| !set.contains_key(*member) && set.insert(member.to_vec(), score).is_none())
            }
            (Sorted(set), "ZADD", _) => {
                let added = pairs(args)?.iter().map(|[number, member]| Ok((member, score(number)?)));
                let added = added.collect::<CommandResult<Vec<_>>>()?;
                count(&added, |(member, score)| set.insert(member.to_vec(), *score).is_none())
            }
            (Sorted(set), "ZREM", [_, ..]) => count(args, |member| set.remove(member).is_some()),
            (Sorted(set), "ZSCORE", [member]) => or_nil(set.get(member).map(f64::to_string)),
            (Sorted(set), "ZRANK", [member]) => by_score(set)
                .iter()
                .position(|(it, _)| *it == member)
                .map_or(Frame::Nil, |rank| Frame::Int(rank as i64)),
            (Sorted(set), "ZRANGE", [first, last, options @ ..]) => {
                range_reply(&by_score(set)[index_range(first, last, set.len())?], options)?
            }
            (Sorted(set), "ZRANGEBYSCORE", [min, max, options @ ..]) => {
                let (mut found, scores) = (by_score(set), score(min)?..=score(max)?);
                found.retain(|(_, score)| scores.contains(score));
                range_reply(&found, options)?
            }
            _ => return Err(SYNTAX),
        })
    }
}

fn range_reply(found: &[(&Bytes, f64)], options: &[Bytes]) -> CommandResult {
    let names = found.iter().map(|(member, _)| member);
    Ok(match options {
        [] => strings(names),
        [option] if option.eq_ignore_ascii_case(b"WITHSCORES") => {
            strings(found.iter().flat_map(|(member, score)| [member.to_vec(), score.to_string().into_bytes()]))
        }
        [limit, offset, count] if limit.eq_ignore_ascii_case(b"LIMIT") => {
            strings(names.skip(parse_int(offset)? as usize).take(parse_int(count)? as usize))
        }
        _ => return Err(SYNTAX),
    })
}

/// Converts inclusive indexes to a range within `size` items. A negative index counts from the end.
fn index_range(first: &[u8], last: &[u8], size: usize) -> CommandResult<Range<usize>> {
    let size = size as i64;
    let [first, last] = [parse_int(first)?, parse_int(last)?].map(|at| if at < 0 { at + size } else { at.min(size) });
    let end = (last + 1).clamp(0, size);
    Ok(first.clamp(0, end) as usize..end as usize)
}

fn pairs(args: &[Bytes]) -> CommandResult<&[[Bytes; 2]]> {
    match args.as_chunks() {
        (pairs @ [_, ..], []) => Ok(pairs),
        _ => Err(SYNTAX),
    }
}

pub(super) fn parse_int(arg: &[u8]) -> CommandResult<i64> {
    let canonical = !matches!(arg, [b'+', ..] | [b'0', _, ..] | [b'-', b'0', ..]);
    let number = str::from_utf8(arg).ok().and_then(|text| text.parse().ok());
    number.filter(|_| canonical).ok_or("ERR value is not an integer or out of range")
}

fn score(arg: &[u8]) -> CommandResult<f64> {
    let number = str::from_utf8(arg).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !number.is_nan()).ok_or("ERR value is not a valid float")
}

fn sum(value: Option<&Bytes>, n: i128) -> CommandResult<i64> {
    let value = value.map_or(Ok(0), |value| parse_int(value))?;
    i64::try_from(i128::from(value) + n).or(Err("ERR increment or decrement would overflow"))
}

fn or_nil(text: Option<impl AsRef<[u8]>>) -> Frame {
    text.map_or(Frame::Nil, Frame::text)
}

fn strings(strings: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Frame {
    Frame::List(strings.into_iter().map(Frame::text).collect())
}

fn count<T>(items: &[T], mut matches: impl FnMut(&T) -> bool) -> Frame {
    Frame::Int(items.iter().filter(|item| matches(item)).count() as i64)
}
