//! A script's call as verbs of a store, and their answers as its reply. The first line of each script names its keys and arguments.

use crate::backend::database::store::{Answer, Place, Seen, Store, Taken, share};
use crate::backend::redis::script::Call;
use crate::backend::token::NO_CLIENT;
use crate::error::backend::BackendError;
use redis::Value::{self, Array, BulkString, Int, Nil};
use std::time::Duration;

/// What the calls have in common that must not overtake each other: the token that they give a place or take it from, or else their key.
pub(crate) fn line(call: &Call) -> Vec<u8> {
    let (name, keys, args) = call.parts();
    let token = match name.trim_start_matches("shared/") {
        "try.lua" | "extend.lua" | "claim.lua" | "raise.lua" | "release.lua" => args.first(),
        "attempt.lua" | "keep_result.lua" | "keep_delay.lua" => args.first(),
        "adopt.lua" => args.get(2),
        _ => None,
    };
    token.copied().or(keys.first().map(|key| key.as_bytes())).unwrap_or_default().to_vec()
}

/// The lease's TTL, if the call keeps one alive.
pub(crate) fn renews(call: &Call) -> Option<Duration> {
    let (name, _, args) = call.parts();
    let ttl = args.get(1).filter(|_| matches!(name.trim_start_matches("shared/"), "extend.lua" | "claim.lua"))?;
    str::from_utf8(ttl).ok()?.parse().ok().map(Duration::from_millis)
}

pub(crate) async fn run(store: &impl Store, call: &Call) -> Answer<Value> {
    let (name, keys, args) = call.parts();
    let text = |at: usize| args.get(at).and_then(|arg| str::from_utf8(arg).ok()).unwrap_or_default();
    let whole = |at| text(at).parse::<u64>().unwrap_or_default();
    let ms = |at| Duration::from_millis(whole(at));
    let key = keys.first().copied().unwrap_or_default();
    let place = Place { key, token: text(0) };
    Ok(match name.trim_start_matches("shared/") {
        "try.lua" => {
            let stay = (whole(4) == 1).then(|| whole(5));
            match store.take(place, ms(1), args[3], stay).await? {
                Taken::In { fence } => Array(vec![Int(1), number(fence)]),
                Taken::Behind { ahead, ticket, ask_in } => {
                    let rank = stay.map_or(Int(-1), |_| number(ahead));
                    Array(vec![Int(0), number(ask_in.as_millis()), rank, number(ticket), number(ticket)])
                }
            }
        }
        "extend.lua" | "claim.lua" => number(store.extend(place, ms(1), 0).await?),
        "raise.lua" => number(store.extend(place, Duration::ZERO, whole(1)).await?),
        "check.lua" => number(store.look(key).await?.inside.iter().any(|inside| inside.token == place.token)),
        "release.lua" => number(store.release(place, ms(3)).await?),
        "adopt.lua" => number(store.adopt(place, text(2), ms(3)).await?),
        "outdate.lua" => number(store.outdate(key).await?),
        "break.lua" => {
            if let Some(delay_key) = keys.get(4) {
                hold_back(store, Place { key, token: text(3) }, delay_key, whole(0)).await?;
            }
            store.evict(key, whole(0)).await.map(|()| Int(1))?
        }
        "keep_delay.lua" => {
            number(store.keep(keys[1], format!("{} {}", text(0), text(2)).as_bytes(), ms(1), Some(place)).await?)
        }
        "inspect.lua" if name == "inspect.lua" => holder(store.look(key).await?),
        "inspect.lua" => holders(store.look(key).await?),
        "waiters.lua" => {
            let waiting = store.look(key.strip_suffix(":queue").unwrap_or(key)).await?.waiting;
            let named = waiting.iter().take(whole(0) as usize + 1).map(|token| client(token));
            Array([number(waiting.len())].into_iter().chain(named).collect())
        }
        "attempt.lua" => {
            let attempt = Attempt { fence: text(1), most: whole(2), keep: ms(3), ttl: ms(4), refresh: whole(5) == 1 };
            count_attempt(store, place, keys[1], attempt).await?
        }
        "keep_result.lua" => number(
            store.keep(keys[1], args[2], ms(1), Some(place)).await?
                && store.keep(keys[2], b"", Duration::ZERO, None).await?,
        ),
        "who.lua" | "GET" => store.read(key).await?.map_or(Nil, BulkString),
        "SET" => number(store.keep(key, args[0], ms(2), None).await?),
        "DEL" => number(store.keep(key, b"", Duration::ZERO, None).await?),
        "KEYS" => Array(store.keys(key).await?.into_iter().map(|key| BulkString(key.into())).collect()),
        _ => return Err(BackendError { code: "ERR".into(), ..BackendError::refused(format!("{name} needs Redis")) }),
    })
}

/// Puts `placeholder` in the place of a holder that has recorded a delay, with the fence of the break so that it is not evicted.
async fn hold_back(store: &impl Store, placeholder: Place<'_>, delay_key: &str, fence: u64) -> Answer<()> {
    let recorded = String::from_utf8(store.read(delay_key).await?.unwrap_or_default()).unwrap_or_default();
    let Some((delayed, delay)) = recorded.split_once(' ') else { return Ok(()) };
    let inside = store.look(placeholder.key).await?.inside;
    let Some(holder) = inside.iter().find(|holder| holder.fence < fence) else { return Ok(()) };
    let old = Place { token: &holder.token, ..placeholder };
    let rest = holder.left.min(Duration::from_millis(delay.parse().unwrap_or_default()));
    if holder.token.starts_with(NO_CLIENT) {
        store.extend(old, Duration::ZERO, fence).await?;
    } else if holder.token == delayed && store.adopt(old, placeholder.token, rest).await? {
        store.extend(placeholder, Duration::ZERO, fence).await?;
        store.release(placeholder, rest).await?;
    }
    Ok(())
}

/// The arguments of `attempt.lua`.
struct Attempt<'a> {
    fence: &'a str,
    most: u64,
    keep: Duration,
    ttl: Duration,
    refresh: bool,
}

/// Only the holder of the lock counts, so reading and writing need not be one step.
async fn count_attempt(store: &impl Store, place: Place<'_>, key: &str, attempt: Attempt<'_>) -> Answer<Value> {
    let Attempt { fence, most, keep, ttl, refresh } = attempt;
    let before = String::from_utf8(store.read(key).await?.unwrap_or_default()).unwrap_or_default();
    let (count, by) = before.split_once(' ').unwrap_or_default();
    let count = count.parse::<u64>().unwrap_or_default();
    if by != fence && refresh {
        return Ok(Int(0));
    }
    if by != fence && count >= most {
        // The remaining TTL is not known here. So the first refusal, which sets the fence to 0, starts `keep` where that is much shorter.
        if by != "0" && keep < ttl / 2 {
            store.keep(key, format!("{count} 0").as_bytes(), keep, Some(place)).await?;
        }
        return Ok(Int(-1));
    }
    let count = count + u64::from(by != fence);
    store.keep(key, format!("{count} {fence}").as_bytes(), ttl, Some(place)).await.map(number)
}

fn holder(mut seen: Seen) -> Value {
    let waiters = number(seen.waiting.len());
    Array(match seen.inside.pop() {
        // On one server any fingerprint will do.
        Some(one) => vec![
            number(one.left.as_millis()),
            client(&one.token),
            client(&one.token),
            number(one.fence),
            label(one.label),
            waiters,
        ],
        None => vec![Int(-2), Nil, Nil, seen.fence.map_or(Nil, number), Nil, waiters],
    })
}

fn holders(seen: Seen) -> Value {
    let taken = number(seen.inside.iter().map(|one| share(&one.token).0).sum::<u64>());
    let each =
        seen.inside.into_iter().flat_map(|one| [client(&one.token), number(one.left.as_millis()), label(one.label)]);
    Array([taken].into_iter().chain(each).collect())
}

fn number(number: impl TryInto<i64>) -> Value {
    Int(number.try_into().unwrap_or(i64::MAX))
}

fn client(token: &str) -> Value {
    BulkString(token.bytes().take(32).collect())
}

fn label(label: Vec<u8>) -> Value {
    if label.is_empty() { Nil } else { BulkString(label) }
}
