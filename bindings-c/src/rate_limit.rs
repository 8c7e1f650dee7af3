//! A rate limit that clients in many processes share.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, output, required, text};
use crate::options::{duration, flag, read, wait};
use core_::{Decision, Rate, RateLimit, Result};
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::time::Duration;

/// A rate limit, shared by all clients that use its name.
pub struct quorlock_rate_limit(pub(crate) RateLimit, pub(crate) Request);

impl quorlock_rate_limit {
    /// Returns a copy of the limit for an operation to own, and the context to perform that in.
    fn parts(&self) -> (RateLimit, &Request) {
        (self.0.clone(), &self.1)
    }
}

/// The rate of a rate limit. Initialize with QUORLOCK_RATE_INIT or quorlock_rate_init, then set limit and per_ms.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_rate {
    /// sizeof(quorlock_rate), so that the library knows which fields your program has.
    pub size: usize,
    /// How many tokens are refilled, evenly, in each period. A limit of 0 denies requests.
    pub limit: u64,
    /// The period.
    pub per_ms: u32,
    /// The size of the token bucket; 0 selects limit. The first period after an idle time can allow burst + limit tokens. To
    /// prevent that, use strict.
    pub burst: u64,
    /// How many tokens the client may take in one request, to serve later calls locally; 0 selects 1. Total use never exceeds
    /// the limit, but each client can spend up to batch - 1 tokens later, on top of a burst.
    pub batch: u64,
    /// 1 allows at most limit tokens in any window of length per_ms. They can still be taken all together. It cannot be
    /// combined with burst or batch, and is counted separately from the non-strict limit of the same name.
    pub strict: u32,
}

/// A rate limit's decision. Times are rounded up.
#[repr(C)]
#[derive(Default)]
pub struct quorlock_decision {
    /// Whether the tokens were taken. If not, none were.
    pub allowed: bool,
    /// The number of tokens available now.
    pub remaining: u64,
    /// The time until enough tokens are available, if nobody else takes any. 0 if allowed; per_ms if the limit is 0.
    pub retry_after_ms: u64,
    /// The time until the limit is full again, if nobody takes any tokens. For combined limits, until all of them are.
    pub full_after_ms: u64,
}

impl From<Decision> for quorlock_decision {
    fn from(decision: Decision) -> quorlock_decision {
        // Round up, because a caller that retries too early is refused.
        let ms = |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        quorlock_decision {
            allowed: decision.allowed,
            remaining: decision.remaining,
            retry_after_ms: ms(decision.retry_after),
            full_after_ms: ms(decision.full_after),
        }
    }
}

/// The rate, and whether it is strict.
///
/// # Safety
/// The pointer is NULL, or points to as many bytes as its `size` field states.
unsafe fn rate(rate: *const quorlock_rate) -> Result<(Rate, bool)> {
    // SAFETY: guaranteed by the caller; all of its fields are numbers.
    let rate = required("rate", unsafe { read("rate", rate) }?)?;
    let nonzero = |tokens| Some(tokens).filter(|tokens| *tokens != 0);
    let strict = flag("strict", rate.strict)?.unwrap_or_default();
    let per = duration("per_ms", rate.per_ms)?.unwrap_or_default();
    Ok((Rate { limit: rate.limit, per, burst: nonzero(rate.burst), batch: nonzero(rate.batch) }, strict))
}

/// Sets the size, and all other fields to 0, like QUORLOCK_RATE_INIT. Call it as quorlock_rate_init.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_init_strict(rate: Option<&mut MaybeUninit<quorlock_rate>>) -> quorlock_status {
    status((), || {
        let size = size_of::<quorlock_rate>();
        required("rate", rate)?.write(quorlock_rate { size, limit: 0, per_ms: 0, burst: 0, batch: 0, strict: 0 });
        Ok(())
    })
}

/// Creates a rate limit. This makes no network call. The handle may outlive the client's handle. Each client decides by the
/// `rate` that it passes, so all clients that use `name` should pass the same one.
///
/// Returns QUORLOCK_INVALID for an invalid name, a limit or burst above 2^32, a per_ms of 0, a burst that takes over a year to
/// refill, a batch above the burst, or `strict` with a burst, a batch or a quorum.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_rate_limit_new(
    client: Option<&quorlock_client>,
    name: *const c_char,
    rate: *const quorlock_rate,
    rate_limit: Option<&mut MaybeUninit<Option<Box<quorlock_rate_limit>>>>,
) -> quorlock_status {
    status(client, || {
        let rate_limit = output("rate_limit", rate_limit, None)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?;
        // SAFETY: the caller passes NULL, or a struct that begins with its size.
        let (rate, strict) = unsafe { self::rate(rate) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        let limit = client.rate_limit(name, rate)?;
        let limit = if strict { limit.strict()? } else { limit };
        *rate_limit = Some(Box::new(quorlock_rate_limit(limit, request.clone())));
        Ok(())
    })
}

/// Combines two limits, such as a tenant's and a global one. This makes no network call. `both` takes tokens from the two
/// atomically or from neither, with `each` tokens of `other` for every token of `rate_limit`. It can be combined further, and
/// ignores batches. Free all three handles, in any order.
///
/// Returns QUORLOCK_INVALID if `other` belongs to another client or is already included, `each` is above 2^32, or there are
/// more than 100 limits.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_plus(
    rate_limit: Option<&quorlock_rate_limit>,
    other: Option<&quorlock_rate_limit>,
    each: u64,
    both: Option<&mut MaybeUninit<Option<Box<quorlock_rate_limit>>>>,
) -> quorlock_status {
    status(rate_limit, || {
        let both = output("both", both, None)?;
        let quorlock_rate_limit(limit, request) = required("rate_limit", rate_limit)?;
        let other = &required("other", other)?.0;
        *both = Some(Box::new(quorlock_rate_limit(limit.plus(other, each)?, request.clone())));
        Ok(())
    })
}

/// Takes `n` tokens if they are all available, without waiting. Taking 0 is always allowed. QUORLOCK_OK means only that there
/// is a `decision`, so check its `allowed`.
///
/// It costs one command per server, or none if the batch has tokens left. On a quorum, a majority decides. More than the limit
/// can pass there, so keep a limit that must never be exceeded on one server.
///
/// Returns QUORLOCK_INVALID if `n` is more than the limit can ever hold. After QUORLOCK_UNAVAILABLE, the tokens may have been
/// used anyway. Other errors are QUORLOCK_REFUSED and QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_take(
    rate_limit: Option<&quorlock_rate_limit>,
    n: u64,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    boundary(rate_limit, || {
        let decision = Out::required("decision", decision, quorlock_decision::default())?;
        let quorlock_rate_limit(limit, request) = required("rate_limit", rate_limit)?;
        // Tokens from the batch need no wait, so they are available inside a callback too.
        if let Some(local) = request.call.is_none().then(|| limit.take_local(n)).flatten() {
            return decision.set(local.into()).map(|()| quorlock_status::QUORLOCK_OK);
        }
        let limit = limit.clone();
        request.perform_into(decision, async move { limit.take(n).await.map(Into::into) })
    })
}

/// Reserves `n` tokens and waits until they are due, for up to `wait_ms` or QUORLOCK_FOREVER. The callers of one client are
/// served in order. QUORLOCK_OK means that the tokens were taken. `decision` may be NULL.
///
/// Returns QUORLOCK_BUSY immediately, and takes nothing, if the tokens would not be due in time. Returns QUORLOCK_CANCELLED
/// after quorlock_client_interrupt, and gives the reserved tokens back. It retries through an outage, and returns
/// QUORLOCK_UNAVAILABLE when the wait expires or, with QUORLOCK_FOREVER, after the client's ttl_ms. The other errors are those
/// of quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_acquire(
    rate_limit: Option<&quorlock_rate_limit>,
    n: u64,
    wait_ms: u32,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    boundary(rate_limit, || {
        let decision = Out::optional(decision, quorlock_decision::default());
        let (limit, request) = required("rate_limit", rate_limit)?.parts();
        let wait = wait(wait_ms)?.unwrap_or_default();
        request.perform_into(decision, async move { limit.acquire(n, wait).await.map(Into::into) })
    })
}

/// Gives back `n` tokens that were taken but not used. The errors are those of quorlock_rate_limit_take.
///
/// A strict limit refunds only this handle's tokens, and none once it has kept any for over a period. So create a handle for each
/// request. One that has taken none stands for its client.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_give_back(rate_limit: Option<&quorlock_rate_limit>, n: u64) -> quorlock_status {
    boundary(rate_limit, || {
        let (limit, request) = required("rate_limit", rate_limit)?.parts();
        request.perform(async move { limit.give_back(n).await }, Ok)
    })
}

/// Stores the `decision` that taking one token would get, without taking it. The errors are those of quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_peek(
    rate_limit: Option<&quorlock_rate_limit>,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    boundary(rate_limit, || {
        let decision = Out::required("decision", decision, quorlock_decision::default())?;
        let (limit, request) = required("rate_limit", rate_limit)?.parts();
        request.perform_into(decision, async move { limit.peek().await.map(Into::into) })
    })
}

/// Refills the limit for all clients. The errors are those of quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_reset(rate_limit: Option<&quorlock_rate_limit>) -> quorlock_status {
    boundary(rate_limit, || {
        let (limit, request) = required("rate_limit", rate_limit)?.parts();
        request.perform(async move { limit.reset().await }, Ok)
    })
}

/// Frees the rate limit's handle. Its state on the servers is not affected.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_free(rate_limit: Option<Box<quorlock_rate_limit>>) {
    boundary((), || {
        drop(rate_limit);
        Ok(())
    })
}
