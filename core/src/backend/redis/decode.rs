//! Converts the replies and messages of the scripts to their typed form. The comment at the top of each script describes its reply.

use super::list_reply;
use super::reply::Reply;
use super::reply_shape::MIN_FENCE;
use crate::backend::binary_key;
use crate::backend::interface::Observer;
use crate::backend::reply::{
    AcquireAllReply, AcquireReply, AttemptReply, Busy, Expiry, Fingerprint, Holders, JobState, LockState, NewFence,
    Notification, Owner, Ownership, RecordReply, Rewritten, Upkeep, Waiters,
};
use crate::error::backend::BackendError;
use crate::options::MAX_DURATION;
use redis::Value;
use std::time::Duration;

pub(super) type Decoded<T> = Result<T, BackendError>;

pub(super) fn succeeded(reply: Reply) -> Decoded<bool> {
    Ok(reply.code() == 1)
}

/// A resent release that finds no lock counts as a success, because its first copy may have released the lock.
pub(super) fn released(reply: Reply) -> Decoded<bool> {
    Ok(reply.code() == 1 || reply.resent)
}

/// As in [`released`], no lock counts as missing if the call was resent.
pub(super) fn not_released(reply: Reply) -> Decoded<Vec<usize>> {
    let is_list = matches!(reply.value, Value::Array(_));
    let replies = list_reply::split(if is_list { reply.value } else { Value::Array(vec![reply.value]) });
    let mut missing = Vec::new();
    for (index, value) in replies.enumerate() {
        let value =
            value.ok_or_else(|| BackendError::outcome_unknown("the server has released only some of the locks"))?;
        if value != Value::Int(1) && !reply.resent {
            missing.push(index);
        }
    }
    Ok(missing)
}

pub(super) fn rewritten(reply: Reply) -> Decoded<Rewritten> {
    Ok(match reply.code() {
        1 if reply.integer(1).is_some() => Rewritten::Earlier,
        1 => Rewritten::Now,
        3 if !reply.resent => Rewritten::OtherFence,
        _ => Rewritten::NotHeld,
    })
}

pub(super) fn new_ttl(reply: Reply) -> Decoded<Option<Duration>> {
    let ttl = reply.unsigned(1).map_or(MAX_DURATION, Duration::from_millis).min(MAX_DURATION);
    Ok((reply.code() == 1).then_some(ttl))
}

pub(super) fn acquire(reply: Reply) -> Decoded<AcquireReply> {
    match [0, 1, 2, 3].map(|index| reply.integer(index)) {
        [Some(fence @ MIN_FENCE..), None, ..] | [Some(1), Some(fence @ 1..), ..] => {
            Ok(AcquireReply::Granted { fence: fence as u64, held_back: reply.held_back })
        }
        [Some(0), Some(pttl), Some(rank), Some(ticket)] => Ok(AcquireReply::Busy(Busy {
            expiry: expiry(pttl),
            rank: (rank >= 0).then(|| u32::try_from(rank).unwrap_or_default()),
            ticket,
            server_time_us: reply.integer(4),
            holder: reply.text(5).map(|hash| Fingerprint { is_foreign: hash.starts_with("foreign "), hash }),
            was_queued: reply.integer(6).is_some(),
            upkeep: Upkeep::Shared,
        })),
        _ => Err(BackendError::unexpected(&reply)),
    }
}

fn expiry(pttl: i64) -> Expiry {
    match pttl {
        0.. => Expiry::In(Duration::from_millis(pttl as u64)),
        -1 => Expiry::Never,
        _ => Expiry::Free,
    }
}

pub(super) fn acquire_all(reply: Reply) -> Decoded<AcquireAllReply> {
    match (reply.code(), reply.unsigned(1)) {
        (1, Some(fence)) => Ok(AcquireAllReply::Granted { fence, held_back: reply.held_back }),
        (0, Some(index)) => {
            let is_held = reply.integer(2).is_some_and(|pttl| expiry(pttl) != Expiry::Free);
            Ok(AcquireAllReply::Busy { index: index as usize, is_held, resent: reply.resent })
        }
        _ => Err(BackendError::unexpected(&reply)),
    }
}

pub(super) fn ownership(reply: Reply) -> Decoded<Ownership> {
    Ok(match (reply.code(), reply.integer(1)) {
        (2, Some(fence)) => Ownership::OtherFence(fence as u64),
        (3, _) => Ownership::FenceTooHigh,
        (code, _) => Ownership::of(code == 1),
    })
}

pub(super) fn raised(reply: Reply) -> Decoded<Ownership> {
    Ok(if reply.code() == -1 { Ownership::FenceTooHigh } else { Ownership::of(reply.code() == 1) })
}

pub(super) fn new_fence(reply: Reply) -> Decoded<NewFence> {
    Ok(NewFence { fence: count(&reply)?, max_accepted: reply.integer(1).map_or(u64::MAX, i64::unsigned_abs) })
}

pub(super) fn lock_state(reply: Reply) -> Decoded<LockState> {
    let remaining = match expiry(reply.integer(0).ok_or_else(|| BackendError::unexpected(&reply))?) {
        Expiry::Free => Duration::ZERO,
        Expiry::Never => MAX_DURATION,
        Expiry::In(left) => left.min(MAX_DURATION),
    };
    let owner = |fingerprint| Owner { fingerprint, client: reply.text(1), remaining, label: reply.text(4) };
    Ok(LockState { owner: reply.text(2).map(owner), fence: reply.unsigned(3), waiters: reply.unsigned(5).unwrap_or(0) })
}

pub(super) fn holders(reply: Reply) -> Decoded<Holders> {
    let holders = (1..).step_by(3).map_while(|index| Some((reply.text(index)?, reply.text(index + 2))));
    Ok(Holders { permits_taken: count(&reply)?, holders: holders.collect() })
}

pub(super) fn waiters(reply: Reply) -> Decoded<Waiters> {
    Ok(Waiters { count: count(&reply)?, clients: (1..).map_while(|index| reply.text(index)).collect() })
}

fn count(reply: &Reply) -> Decoded<u64> {
    reply.unsigned(0).ok_or_else(|| BackendError::unexpected(reply))
}

pub(super) fn attempt(reply: Reply) -> Decoded<AttemptReply> {
    Ok(match reply.code() {
        1 => AttemptReply::Counted,
        -1 => AttemptReply::Exhausted,
        _ => AttemptReply::NotHeld,
    })
}

pub(super) fn record(reply: Reply) -> Decoded<RecordReply> {
    Ok(RecordReply { time_us: count(&reply)?, value: reply.text(1) })
}

pub(super) fn bytes(value: Value) -> Option<Vec<u8>> {
    if let Value::BulkString(bytes) = value { Some(bytes) } else { None }
}

pub(super) fn job_state(reply: &Reply) -> Option<JobState> {
    let Value::Array(items) = &reply.value else { return None };
    let left = |index| Some(Duration::from_millis(reply.integer(index)?.try_into().unwrap_or(0)).min(MAX_DURATION));
    let pair = |index| {
        let text = reply.text(index)?;
        let (first, second) = text.split_once(' ')?;
        Some((first.parse().ok()?, second.parse().ok()?))
    };
    let (attempts, attempts_fence) = pair(2).unwrap_or_default();
    Some(JobState {
        result: bytes(items.first()?.clone()).unwrap_or_default(),
        result_left: left(1)?,
        attempts,
        attempts_fence,
        attempts_left: left(3)?,
        forgotten: pair(4).unwrap_or_default(),
        tombstone_left: left(5)?,
    })
}

/// Passes on a pub/sub message of the form `KIND TOKEN NUMBER,... KEY`. Only the key may contain spaces.
pub(super) fn notify(observer: &dyn Observer, server: usize, message: &[u8]) -> Option<()> {
    let mut words = message.splitn(4, |byte| *byte == b' ').map(binary_key::encode);
    let (kind, token, numbers, key) = (words.next()?, words.next()?, words.next()?, words.next()?);
    let numbers = numbers.split(',').map(|number| number.parse().ok()).collect::<Option<Vec<u64>>>()?;
    let notification = match (&*kind, &numbers[..]) {
        ("granted", &[fence, ..]) => Notification::Granted { fence },
        ("look", &[ms]) => Notification::CheckIn(Duration::from_millis(ms)),
        ("inquire", &[ticket]) => Notification::Inquire { ticket: i64::try_from(ticket).unwrap_or(i64::MAX) },
        _ => return None,
    };
    observer.notify(server, &token, Some(&key), notification);
    Some(())
}
