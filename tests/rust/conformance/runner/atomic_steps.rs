//! The scenario steps for atomic updates and the fence gate.

use super::{Outcome, ask, ms, number};
use quorlock::atomic::{Atomic, Kind, Replacement, Transaction, TransactionOptions};
use quorlock::{Error, FenceGate, Result, Value};
use quorlock_tests::PipedProcess;
use std::sync::{Arc, Mutex, OnceLock};

#[derive(Clone)]
pub struct AtomicSteps {
    pub atomic: Atomic,
    pub gate: Arc<OnceLock<FenceGate>>,
    pub bed: Arc<Mutex<PipedProcess>>,
}

/// Why a transaction's body ended early.
enum Ended {
    ByError(Error),
    /// The body has a `fail` part.
    Failed,
}

impl From<Error> for Ended {
    fn from(error: Error) -> Ended {
        Ended::ByError(error)
    }
}

impl AtomicSteps {
    /// Runs the step if it is one of these.
    pub async fn call(&self, operation: &str, args: &[String]) -> Option<Result<Outcome>> {
        Some(match operation {
            "cas" => self.compare_and_set(args).await,
            "decrement" | "increment" => self.count(operation, args).await,
            "transfer" => self.transfer(args).await,
            "transaction" => self.transaction(args).await,
            "replace" => self.replace(args).await,
            "eval" => self.eval(args).await,
            "fenced_get" => self.fenced_get(args).await,
            "fenced_set" => self.fenced_set(args).await,
            "fenced_update" => self.fenced_update(args).await,
            "gate" => self.admit(args),
            _ => return None,
        })
    }

    async fn compare_and_set(&self, args: &[String]) -> Result<Outcome> {
        let [key, expected, new, options @ ..] = args else { panic!("cas KEY EXPECTED NEW") };
        let (expected, new) = (value(expected), value(new));
        let ttl = option(options, "ttl").map(time);
        let done = self.atomic.compare_and_set(key, expected.as_deref(), new.as_deref(), ttl).await?;
        word(if done { "true" } else { "false" })
    }

    async fn count(&self, operation: &str, args: &[String]) -> Result<Outcome> {
        let (key, n) = (&args[0], integer(&args[1]));
        let (start, ttl) = (option(&args[2..], "start").map(integer), option(&args[2..], "ttl").map(time));
        let now = match operation {
            "decrement" => {
                let floor = option(&args[2..], "floor").map_or(0, integer);
                match start {
                    Some(start) => self.atomic.decrement_from(key, n, floor, start, ttl).await?,
                    None => self.atomic.decrement_if_at_least(key, n, floor).await?,
                }
            }
            _ => match start {
                Some(start) => self.atomic.increment_from(key, n, integer(&args[2]), start, ttl).await?,
                None => self.atomic.increment_if_at_most(key, n, integer(&args[2])).await?,
            },
        };
        word(&now.map_or("none".to_owned(), |now| now.to_string()))
    }

    async fn transfer(&self, args: &[String]) -> Result<Outcome> {
        let moved = self.atomic.transfer(&args[0], &args[1], integer(&args[2])).await?;
        word(&moved.map_or("none".to_owned(), |now| format!("{},{}", now.from, now.to)))
    }

    async fn transaction(&self, args: &[String]) -> Result<Outcome> {
        let max_attempts = option(&args[1..], "max_attempts").map(|count| number(count).expect("a number"));
        let options = TransactionOptions { max_attempts, wait: option(&args[1..], "wait").map(time) };
        let keys: Vec<String> = args[0].split(',').map(str::to_owned).collect();
        let done = self.atomic.transaction(keys, options, |tx| async move {
            let read = self.body(&tx, &args[1..]).await?;
            Ok((read, tx.attempts()))
        });
        match done.await {
            Ok((read, attempts)) => Ok(Outcome::Committed(read, attempts)),
            Err(Ended::ByError(error)) => Err(error),
            Err(Ended::Failed) => word("failed"),
        }
    }

    async fn body(&self, tx: &Transaction, parts: &[String]) -> Result<String, Ended> {
        let mut read = Vec::new();
        for (name, what) in parts.iter().filter_map(|part| part.split_once('=')) {
            let words = command(what);
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            match name {
                "get" => read.push(tx.get(what).await?.map_or("none".to_owned(), |bytes| shown(&Value::Bytes(bytes)))),
                "read" => read.push(shown(&tx.read(&words).await?)),
                "queue" => tx.queue(&words)?,
                "once" if tx.attempts() > 1 => {}
                "once" | "do" => self.testbed(what),
                "fail" => return Err(Ended::Failed),
                _ => {}
            }
        }
        Ok(if read.is_empty() { "ok".to_owned() } else { read.join(",") })
    }

    async fn replace(&self, args: &[String]) -> Result<Outcome> {
        let (kind, items) = (Kind::from_name(&args[1])?, &args[2..]);
        let (ttl, items) = match option(items, "ttl") {
            Some(ttl) => (Some(time(ttl)), &items[1..]),
            None => (None, items),
        };
        let new = self.atomic.replace(&args[0], kind, ttl)?;
        let mut parts = Vec::new();
        for item in items {
            if let Some((first, last)) = item.strip_prefix("items=").and_then(|range| range.split_once("..")) {
                for n in integer(first)..=integer(last) {
                    let times = if matches!(kind, Kind::Hash | Kind::SortedSet) { 2 } else { 1 };
                    parts.extend(std::iter::repeat_n(n.to_string().into_bytes(), times));
                }
            } else if let Some(step) = item.strip_prefix("do=") {
                add(&new, std::mem::take(&mut parts)).await?;
                self.testbed(step);
            } else {
                parts.push(bytes(item));
            }
        }
        add(&new, parts).await?;
        word(&new.commit().await?.to_string())
    }

    async fn eval(&self, args: &[String]) -> Result<Outcome> {
        let [keys, script, args @ ..] = args else { panic!("eval KEYS SCRIPT") };
        let keys: Vec<&str> = keys.split(',').collect();
        let args: Vec<_> = args.iter().map(|arg| bytes(arg)).collect();
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        word(&shown(&self.atomic.eval(&keys, script, &args).await?))
    }

    async fn fenced_get(&self, args: &[String]) -> Result<Outcome> {
        word(&shown(&self.atomic.fenced_get(&args[0], fence(&args[1])).await?.map_or(Value::Nil, Value::Bytes)))
    }

    async fn fenced_set(&self, args: &[String]) -> Result<Outcome> {
        let ttl = option(&args[3..], "ttl").map(time);
        self.atomic.fenced_set(&args[0], &bytes(&args[1]), fence(&args[2]), ttl).await?;
        word("ok")
    }

    async fn fenced_update(&self, args: &[String]) -> Result<Outcome> {
        let [keys, token, script, args @ ..] = args else { panic!("fenced_update KEYS FENCE SCRIPT") };
        let keys: Vec<&str> = keys.split(',').collect();
        let args: Vec<_> = args.iter().map(|arg| bytes(arg)).collect();
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        word(&shown(&self.atomic.fenced_update(&keys, fence(token), script, &args).await?))
    }

    fn admit(&self, args: &[String]) -> Result<Outcome> {
        if self.gate.get().is_none() {
            let capacity = option(&args[2..], "capacity").map_or(10_000, |count| number(count).expect("a number"));
            let _ = self.gate.set(FenceGate::new(capacity)?);
        }
        self.gate.get().expect("it was made").admit(&args[0], fence(&args[1]))?;
        word("ok")
    }

    /// Runs a testbed step in the middle of an actor's step.
    fn testbed(&self, step: &str) {
        let answer = ask(&self.bed, step).unwrap();
        assert!(answer.starts_with("ok"), "{step}: {answer}");
    }
}

async fn add(new: &Replacement, mut parts: Vec<Vec<u8>>) -> Result<()> {
    while !parts.is_empty() {
        let rest = parts.split_off(parts.len().min(2 * Replacement::BATCH));
        new.add(std::mem::replace(&mut parts, rest)).await?;
    }
    Ok(())
}

fn word(text: &str) -> Result<Outcome> {
    Ok(Outcome::Word(text.to_owned()))
}

fn option<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    args.iter().find_map(|arg| arg.strip_prefix(name)?.strip_prefix('='))
}

fn integer(text: &str) -> i64 {
    number(text).expect("an integer")
}

fn fence(text: &str) -> u64 {
    number(text).expect("a fence")
}

fn time(text: &str) -> std::time::Duration {
    ms(text).expect("a time")
}

fn value(word: &str) -> Option<Vec<u8>> {
    (word != "none").then(|| bytes(word))
}

/// Converts a word to bytes. `\xHH` stands for one byte.
fn bytes(word: &str) -> Vec<u8> {
    let mut parts = word.split("\\x");
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).expect("a byte"));
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    bytes
}

fn command(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').filter(|word| !word.is_empty()).map(bytes).collect()
}

/// Formats a reply as the expectations write it.
fn shown(value: &Value) -> String {
    match value {
        Value::Nil => "none".to_owned(),
        Value::Integer(number) => format!(":{number}"),
        Value::Bytes(bytes) => {
            let shown = |&byte: &u8| match byte {
                b'!'..=b'~' if byte != b'\\' => char::from(byte).to_string(),
                _ => format!("\\x{byte:02x}"),
            };
            bytes.iter().map(shown).collect()
        }
        Value::Array(items) => format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(",")),
    }
}
