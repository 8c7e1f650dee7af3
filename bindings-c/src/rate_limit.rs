//! A rate limit that clients in many processes share.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{output, required, text};
use crate::options::{duration, flag, read, wait};
use core_::blocking::RateLimit;
use core_::{Decision, Rate, Result};
use std::ffi::c_char;
use std::mem::{MaybeUninit, offset_of};
use std::time::Duration;

/// A rate limit by its name.
pub struct quorlock_rate_limit(pub(crate) RateLimit, pub(crate) Request);

/// How many tokens there are in a time. Begin with QUORLOCK_RATE_INIT (or quorlock_rate_init) and set limit and
/// per_ms.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_rate {
    /// sizeof(quorlock_rate): tells which fields your program knows.
    pub size: usize,
    /// So many tokens come back … With 0 there are none, and every take is refused.
    pub limit: u64,
    /// … in this time, evenly.
    pub per_ms: u32,
    /// So many can be taken at once after a rest; 0: as many as limit. So in the first per_ms after a rest up to burst +
    /// limit are given: for at most limit in any such time see strict.
    pub burst: u64,
    /// A client takes up to so many from the servers in one call, and decides its next calls by what it has left,
    /// without a command; 0: 1. What it has left counts as used, so never more are used than the limit allows; but
    /// each client may use up to batch - 1 of them later, beside a burst.
    pub batch: u64,
    /// 1: in no time of the length per_ms, wherever it begins, are more than limit given. All of them can be taken at once;
    /// then there are none for per_ms. Goes with neither a burst nor a batch, and does not count what is taken without it.
    pub strict: u32,
}

/// The size of quorlock_rate before it had `strict`.
const WITHOUT_STRICT: usize = offset_of!(quorlock_rate, strict);
/// The same in words.
const SHORT: usize = WITHOUT_STRICT / size_of::<usize>();

/// What a limiter says. Times are rounded up.
#[repr(C)]
#[derive(Default)]
pub struct quorlock_decision {
    /// Whether the tokens were taken. Otherwise none was.
    pub allowed: bool,
    /// How many could be taken now.
    pub remaining: u64,
    /// If not allowed: when so many will be there, if nobody takes others. 0 if allowed. Of a limit of 0: per_ms.
    pub retry_after_ms: u64,
    /// When all will be there again, if nobody takes any.
    pub full_after_ms: u64,
}

impl From<Decision> for quorlock_decision {
    fn from(decision: Decision) -> quorlock_decision {
        // Never earlier than the core says: who came back then would be refused.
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
/// `rate` is NULL, or points to what its first field, the size, says.
unsafe fn rate(rate: *const quorlock_rate) -> Result<(Rate, bool)> {
    // SAFETY: as promised to this function; all of its fields are numbers.
    let rate = required("rate", unsafe { read("rate", rate, &[WITHOUT_STRICT]) }?)?;
    let given = |tokens| Some(tokens).filter(|tokens| *tokens != 0);
    let strict = flag("strict", rate.strict)?.unwrap_or_default();
    let per = duration("per_ms", rate.per_ms)?.unwrap_or_default();
    Ok((Rate { limit: rate.limit, per, burst: given(rate.burst), batch: given(rate.batch) }, strict))
}

/// Sets the size, and all other fields to 0, as QUORLOCK_RATE_INIT does. Programs call it quorlock_rate_init.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_init_strict(rate: Option<&mut MaybeUninit<quorlock_rate>>) -> quorlock_status {
    status((), || {
        let size = size_of::<quorlock_rate>();
        required("rate", rate)?.write(quorlock_rate { size, limit: 0, per_ms: 0, burst: 0, batch: 0, strict: 0 });
        Ok(())
    })
}

/// What programs call that were compiled before quorlock_rate had `strict`: it must not write behind their struct.
///
/// cbindgen:ignore
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_init(rate: Option<&mut MaybeUninit<[usize; SHORT]>>) -> quorlock_status {
    status((), || {
        let mut short = [0; SHORT];
        short[0] = WITHOUT_STRICT;
        required("rate", rate)?.write(short);
        Ok(())
    })
}

/// Names a rate limit; sends nothing yet. Everybody who uses the name should give the same rate: each decides by
/// its own. It may outlive the handle of the client.
///
/// QUORLOCK_INVALID: a wrong name; a limit or burst over 2^32; a per_ms of 0; a burst that takes longer than a year to come
/// back; a batch over the burst; a burst or a batch with `strict`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_rate_limit_new(
    client: Option<&quorlock_client>,
    name: *const c_char,
    rate: *const quorlock_rate,
    rate_limit: Option<&mut MaybeUninit<Option<Box<quorlock_rate_limit>>>>,
) -> quorlock_status {
    status(client, || {
        let rate_limit = output("rate_limit", rate_limit, None)?;
        // SAFETY: the caller gives a string that ends in NUL.
        let name = unsafe { text("name", name) }?;
        // SAFETY: the caller gives NULL, or a struct that begins with its size.
        let (rate, strict) = unsafe { self::rate(rate) }?;
        let quorlock_client(client, request) = required("client", client)?;
        let limit = client.rate_limit(name, rate)?;
        let limit = if strict { limit.strict()? } else { limit };
        *rate_limit = Some(Box::new(quorlock_rate_limit(limit, request.clone())));
        Ok(())
    })
}

/// Makes one limit of two, a tenant's and everybody's, say: their tokens are taken in one step, all or none, and for one token
/// of `rate_limit` `each` of `other`. `both` is a rate limit like any other, and may be made one with a third, but uses no
/// batch. All three are to be freed, in any order. Sends nothing yet.
///
/// QUORLOCK_INVALID: `other` is of another client, or in it already; an `each` over 2^32; over 100 limits.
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

/// Takes `n` tokens if so many are there, without a wait; 0 are always there. QUORLOCK_OK means that there is a decision:
/// look at its `allowed`. One command a server, or none: see the batch of quorlock_rate. Of several servers a majority
/// decides; what a minority has taken is lost, so it errs on the strict side.
///
/// QUORLOCK_UNAVAILABLE: too few servers answered usefully; tokens may be gone all the same. QUORLOCK_REFUSED: they
/// said no for good. QUORLOCK_INVALID: `n` is more than can ever be there. QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_take(
    rate_limit: Option<&quorlock_rate_limit>,
    n: u64,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    status(rate_limit, || {
        let decision = output("decision", decision, quorlock_decision::default())?;
        *decision = required("rate_limit", rate_limit)?.0.take(n)?.into();
        Ok(())
    })
}

/// Takes `n` tokens as soon as so many are there, in order of arrival among all processes, and waits at most `wait_ms` for
/// them (or QUORLOCK_FOREVER). While too few servers answer it tries on. QUORLOCK_OK means that they were taken; `decision`
/// may be NULL.
///
/// QUORLOCK_BUSY: they will not be there before the wait is over; told at once, and nothing was taken.
/// QUORLOCK_CANCELLED after quorlock_client_interrupt; what was reserved is given back. QUORLOCK_UNAVAILABLE: when the wait is
/// over, or, with QUORLOCK_FOREVER, after an outage as long as the client's ttl_ms. Otherwise as quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_acquire(
    rate_limit: Option<&quorlock_rate_limit>,
    n: u64,
    wait_ms: u32,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    status(rate_limit, || {
        let mut ignored = MaybeUninit::uninit();
        let decision = decision.unwrap_or(&mut ignored).write(quorlock_decision::default());
        *decision = required("rate_limit", rate_limit)?.0.acquire(n, wait(wait_ms)?.unwrap_or_default())?.into();
        Ok(())
    })
}

/// Gives back `n` tokens that were taken and not used. Errors as those of quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_give_back(rate_limit: Option<&quorlock_rate_limit>, n: u64) -> quorlock_status {
    status(rate_limit, || required("rate_limit", rate_limit)?.0.give_back(n))
}

/// What quorlock_rate_limit_take of one token would say, and how many there are. Takes none. Errors as there.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_peek(
    rate_limit: Option<&quorlock_rate_limit>,
    decision: Option<&mut MaybeUninit<quorlock_decision>>,
) -> quorlock_status {
    status(rate_limit, || {
        let decision = output("decision", decision, quorlock_decision::default())?;
        *decision = required("rate_limit", rate_limit)?.0.peek()?.into();
        Ok(())
    })
}

/// Fills it up, for everybody. Errors as those of quorlock_rate_limit_take.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_reset(rate_limit: Option<&quorlock_rate_limit>) -> quorlock_status {
    status(rate_limit, || required("rate_limit", rate_limit)?.0.reset())
}

/// Frees the rate limit: the handle. What the servers know stays.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_rate_limit_free(rate_limit: Option<Box<quorlock_rate_limit>>) {
    boundary((), || {
        drop(rate_limit);
        Ok(())
    })
}
