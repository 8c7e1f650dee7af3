//! The commands of a server in memory: those of our scripts, and the common ones of transactions. `tests/tests/two_engines.rs` compares each with
//! real servers.

use super::keyspace::{Content, Entry, Space, ranked};
use super::resp::{Bytes, Said};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// A reply, or the text of an error.
type Done<T = Said> = Result<T, &'static str>;

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
const SYNTAX: &str = "ERR syntax error";
const EXPIRY: &str = "ERR invalid expire time";

/// What a command is for, and whether it writes.
pub(crate) fn about(name: &str) -> Option<(Option<Content>, bool)> {
    let (text, hash) = (Content::Text(Bytes::new()), Content::Hash(BTreeMap::new()));
    let (list, set) = (Content::List(VecDeque::new()), Content::Set(BTreeSet::new()));
    let sorted = Content::Sorted(BTreeMap::new());
    Some(match name {
        "GET" | "MGET" | "EXISTS" | "TYPE" | "PTTL" | "TTL" | "TIME" | "PING" | "PUBLISH" | "PUBSUB" => (None, false),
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

pub(crate) fn unknown(name: &str) -> Said {
    Said::Error(format!("ERR unknown command '{name}': not supported by memory://"))
}

impl Space {
    /// Runs a command, whose name is in capitals.
    pub(crate) fn run(&mut self, name: &str, args: &[Bytes]) -> Said {
        let Some((kind, writes)) = about(name) else { return unknown(name) };
        if writes && self.read_only {
            return Said::Error("READONLY You can't write against a read only replica.".to_owned());
        }
        self.writes += u64::from(writes);
        let done = match (kind, args) {
            (Some(empty), [key, args @ ..]) => self.on_kind(key, empty, writes, name, args),
            _ => self.on_keys(name, args),
        };
        done.unwrap_or_else(|error| Said::Error(error.to_owned()))
    }

    fn on_keys(&mut self, name: &str, args: &[Bytes]) -> Done {
        let now = self.now_ms();
        Ok(match (name, args) {
            ("GET", [key]) => or_nil(self.text(key)?),
            ("MGET", [_, ..]) => Said::List(args.iter().map(|key| or_nil(self.text(key).ok().flatten())).collect()),
            ("SET", [key, value, options @ ..]) => self.set(key, value, options)?,
            ("MSET", _) => {
                pairs(args)?.iter().try_for_each(|[key, value]| self.set(key, value, &[]).map(drop))?;
                Said::ok()
            }
            ("INCR", [key]) => self.add(key, 1)?,
            ("DECR", [key]) => self.add(key, -1)?,
            ("INCRBY", [key, n]) => self.add(key, integer(n)?.into())?,
            ("DECRBY", [key, n]) => self.add(key, -i128::from(integer(n)?))?,
            ("EXISTS", [_, ..]) => count(args, |key| self.get(key).is_some()),
            ("DEL" | "UNLINK", [_, ..]) => count(args, |key| self.remove(key).is_some()),
            ("TYPE", [key]) => Said::Status(self.get(key).map_or("none", |entry| entry.content.name()).to_owned()),
            ("RENAME", [from, to]) => {
                let entry = self.remove(from).ok_or("ERR no such key")?;
                self.put(to, entry);
                Said::ok()
            }
            ("PTTL" | "TTL", [key]) => Said::Int(match self.get(key).map(|entry| entry.until_ms) {
                None => -2,
                Some(None) => -1,
                Some(Some(until)) if name == "TTL" => (until - now + 500) / 1000,
                Some(Some(until)) => until - now,
            }),
            ("PERSIST", [key]) => Said::Int(self.end_at(key, None).flatten().is_some().into()),
            ("PEXPIRE" | "EXPIRE", [key, time]) => {
                let until = self.after(time, name == "EXPIRE")?;
                Said::Int(self.end_at(key, Some(until)).is_some().into())
            }
            ("TIME", []) => texts([self.now_us / 1_000_000, self.now_us % 1_000_000].map(|part| part.to_string())),
            ("PING", []) => Said::Status("PONG".to_owned()),
            ("PUBLISH", [channel, message]) => {
                self.published.push((channel.clone(), message.clone()));
                Said::Int(self.listening(channel).count() as i64)
            }
            ("PUBSUB", [what, channel]) if what.eq_ignore_ascii_case(b"NUMSUB") => {
                Said::List(vec![Said::text(channel), Said::Int(self.listening(channel).count() as i64)])
            }
            _ => return Err(SYNTAX),
        })
    }

    fn text(&mut self, key: &[u8]) -> Done<Option<&Bytes>> {
        match self.get(key) {
            Some(Entry { content: Content::Text(text), .. }) => Ok(Some(text)),
            Some(_) => Err(WRONG_TYPE),
            None => Ok(None),
        }
    }

    fn set(&mut self, key: &[u8], value: &[u8], options: &[Bytes]) -> Done {
        let old = self.get(key).map(|entry| entry.until_ms);
        let (mut until_ms, mut wanted, mut got) = (None, true, None);
        let mut options = options.iter();
        while let Some(option) = options.next() {
            match &option.to_ascii_uppercase()[..] {
                b"NX" => wanted = old.is_none(),
                b"XX" => wanted = old.is_some(),
                b"KEEPTTL" => until_ms = old.flatten(),
                b"GET" => got = Some(or_nil(self.text(key)?)),
                unit @ (b"PX" | b"EX") => match self.after(options.next().ok_or(SYNTAX)?, unit == b"EX")? {
                    until if until > self.now_ms() => until_ms = Some(until),
                    _ => return Err(EXPIRY),
                },
                _ => return Err(SYNTAX),
            }
        }
        if wanted {
            self.put(key, Entry { content: Content::Text(value.to_vec()), until_ms });
        }
        Ok(got.unwrap_or_else(|| if wanted { Said::ok() } else { Said::Nil }))
    }

    fn add(&mut self, key: &[u8], n: i128) -> Done {
        let sum = sum(self.text(key)?, n)?;
        self.set(key, sum.to_string().as_bytes(), &[b"KEEPTTL".to_vec()])?;
        Ok(Said::Int(sum))
    }

    /// The millisecond that is so far ahead.
    fn after(&self, time: &[u8], in_seconds: bool) -> Done<i64> {
        let ms = integer(time)?.checked_mul(if in_seconds { 1000 } else { 1 });
        ms.and_then(|ms| ms.checked_add(self.now_ms())).ok_or(EXPIRY)
    }

    /// Gives the key another end, if it is there; and tells the old one.
    fn end_at(&mut self, key: &[u8], until_ms: Option<i64>) -> Option<Option<i64>> {
        let Entry { content, until_ms: old } = self.remove(key)?;
        if until_ms.is_none_or(|until| until > self.now_ms()) {
            self.put(key, Entry { content, until_ms });
        }
        Some(old)
    }

    /// Runs a command for one kind of content. A key that is not there is an empty one, and the other way round.
    fn on_kind(&mut self, key: &[u8], mut empty: Content, writes: bool, name: &str, args: &[Bytes]) -> Done {
        let kept = |content: &Content| content.size() > 0 || matches!(content, Content::Text(_));
        let Some(Entry { content, .. }) = self.get(key) else {
            let said = empty.run(name, args)?;
            if writes && kept(&empty) {
                self.put(key, Entry { content: empty, until_ms: None });
            }
            return Ok(said);
        };
        if content.name() != empty.name() {
            return Err(WRONG_TYPE);
        }
        let said = content.run(name, args)?;
        if !kept(content) {
            self.remove(key);
        } else if writes {
            self.changed(key);
        }
        Ok(said)
    }
}

impl Content {
    fn run(&mut self, name: &str, args: &[Bytes]) -> Done {
        use Content::{Hash, List, Set, Sorted, Text};
        Ok(match (self, name, args) {
            (any, "STRLEN" | "HLEN" | "LLEN" | "SCARD" | "ZCARD", []) => Said::Int(any.size() as i64),
            (Text(text), "APPEND", [more]) => {
                text.extend(more);
                Said::Int(text.len() as i64)
            }
            (Hash(hash), "HGET", [field]) => or_nil(hash.get(field)),
            (Hash(hash), "HMGET", [_, ..]) => Said::List(args.iter().map(|field| or_nil(hash.get(field))).collect()),
            (Hash(hash), "HGETALL", []) => texts(hash.iter().flat_map(|(field, value)| [field, value])),
            (Hash(hash), "HEXISTS", [_]) => count(args, |field| hash.contains_key(field)),
            (Hash(hash), "HSET", _) => {
                count(pairs(args)?, |[field, to]| hash.insert(field.clone(), to.clone()).is_none())
            }
            (Hash(hash), "HDEL", [_, ..]) => count(args, |field| hash.remove(field).is_some()),
            (Hash(hash), "HINCRBY", [field, n]) => {
                let sum = sum(hash.get(field), integer(n)?.into())?;
                hash.insert(field.clone(), sum.to_string().into_bytes());
                Said::Int(sum)
            }
            (List(list), "LPUSH" | "RPUSH", [_, ..]) => {
                let push = if name == "LPUSH" { VecDeque::push_front } else { VecDeque::push_back };
                args.iter().for_each(|item| push(list, item.clone()));
                Said::Int(list.len() as i64)
            }
            (List(list), "LPOP", []) => or_nil(list.pop_front()),
            (List(list), "RPOP", []) => or_nil(list.pop_back()),
            (List(list), "LRANGE", [first, last]) => texts(list.range(places(first, last, list.len())?)),
            (Set(set), "SADD", [_, ..]) => count(args, |member| set.insert(member.clone())),
            (Set(set), "SREM", [_, ..]) => count(args, |member| set.remove(member)),
            (Set(set), "SISMEMBER", [_]) => count(args, |member| set.contains(member)),
            (Set(set), "SMEMBERS", []) => texts(&*set),
            (Sorted(set), "ZADD", _) => {
                let added = pairs(args)?.iter().map(|[number, member]| Ok((member, score(number)?)));
                count(&added.collect::<Done<Vec<_>>>()?, |(member, score)| {
                    set.insert(member.to_vec(), *score).is_none()
                })
            }
            (Sorted(set), "ZREM", [_, ..]) => count(args, |member| set.remove(member).is_some()),
            (Sorted(set), "ZSCORE", [member]) => or_nil(set.get(member).map(f64::to_string)),
            (Sorted(set), "ZRANK", [member]) => {
                ranked(set).iter().position(|(it, _)| *it == member).map_or(Said::Nil, |rank| Said::Int(rank as i64))
            }
            (Sorted(set), "ZRANGE", [first, last, options @ ..]) => {
                members(&ranked(set)[places(first, last, set.len())?], options)?
            }
            (Sorted(set), "ZRANGEBYSCORE", [least, most, options @ ..]) => {
                let (mut found, scores) = (ranked(set), score(least)?..=score(most)?);
                found.retain(|(_, score)| scores.contains(score));
                members(&found, options)?
            }
            _ => return Err(SYNTAX),
        })
    }
}

fn members(found: &[(&Bytes, f64)], options: &[Bytes]) -> Done {
    let names = found.iter().map(|(member, _)| member);
    Ok(match options {
        [] => texts(names),
        [with] if with.eq_ignore_ascii_case(b"WITHSCORES") => {
            texts(found.iter().flat_map(|(member, score)| [member.to_vec(), score.to_string().into_bytes()]))
        }
        [limit, from, most] if limit.eq_ignore_ascii_case(b"LIMIT") => {
            texts(names.skip(integer(from)? as usize).take(integer(most)? as usize))
        }
        _ => return Err(SYNTAX),
    })
}

/// From the first to the last of so many; a negative one counts from the end.
fn places(first: &[u8], last: &[u8], size: usize) -> Done<Range<usize>> {
    let size = size as i64;
    let [first, last] = [integer(first)?, integer(last)?].map(|at| if at < 0 { at + size } else { at.min(size) });
    let end = (last + 1).clamp(0, size);
    Ok(first.clamp(0, end) as usize..end as usize)
}

fn pairs(args: &[Bytes]) -> Done<&[[Bytes; 2]]> {
    match args.as_chunks() {
        (pairs @ [_, ..], []) => Ok(pairs),
        _ => Err(SYNTAX),
    }
}

pub(crate) fn integer(word: &[u8]) -> Done<i64> {
    let plain = !matches!(word, [b'+', ..] | [b'0', _, ..] | [b'-', b'0', ..]);
    let number = str::from_utf8(word).ok().and_then(|text| text.parse().ok());
    number.filter(|_| plain).ok_or("ERR value is not an integer or out of range")
}

fn score(word: &[u8]) -> Done<f64> {
    let number = str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !number.is_nan()).ok_or("ERR value is not a valid float")
}

fn sum(value: Option<&Bytes>, n: i128) -> Done<i64> {
    let value = value.map_or(Ok(0), |value| integer(value))?;
    i64::try_from(i128::from(value) + n).or(Err("ERR increment or decrement would overflow"))
}

fn or_nil(text: Option<impl AsRef<[u8]>>) -> Said {
    text.map_or(Said::Nil, Said::text)
}

fn texts(texts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Said {
    Said::List(texts.into_iter().map(Said::text).collect())
}

fn count<T>(items: &[T], mut counts: impl FnMut(&T) -> bool) -> Said {
    Said::Int(items.iter().filter(|item| counts(item)).count() as i64)
}
