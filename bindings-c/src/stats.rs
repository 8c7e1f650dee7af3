//! The counters of a client.

use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{c_string, copy_out, required, texts};
use core_::{Error, Histogram};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;

/// A histogram of durations. The buckets' inclusive upper bounds are 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000,
/// 10000, 30000 and 60000 ms. The last bucket has no bound.
#[repr(C)]
pub struct quorlock_histogram {
    /// The number of samples in each bucket. The counts are not cumulative.
    pub counts: [u64; 16],
    /// The total number of samples.
    pub count: u64,
    /// The sum of all samples.
    pub sum_ms: u64,
}

/// A client's activity in this process. All counters except `waiting` and `holding` only increase.
#[repr(C)]
pub struct quorlock_stats {
    /// Acquires in progress.
    pub waiting: u64,
    /// Leases currently held.
    pub holding: u64,
    /// Attempts to acquire a lock, including retries.
    pub attempts: u64,
    /// Acquires that succeeded.
    pub acquired: u64,
    /// Acquires that failed because the lock was held.
    pub busy: u64,
    /// Acquires that failed because the servers were unavailable.
    pub unavailable: u64,
    /// Acquires that the servers rejected permanently.
    pub refused: u64,
    /// Acquires that were interrupted, or ended by closing the client.
    pub cancelled: u64,
    /// Leases that were released or freed.
    pub released: u64,
    /// Leases lost because their deadline passed.
    pub lost_expired: u64,
    /// Leases lost because the servers no longer had them.
    pub lost_taken: u64,
    /// Leases lost because max_hold_ms elapsed.
    pub lost_max_hold: u64,
    /// Leases lost because the client was closed.
    pub lost_closed: u64,
    /// The durations of acquires, whatever their outcome.
    pub wait: quorlock_histogram,
    /// The durations of leases, however they ended.
    pub hold: quorlock_histogram,
}

/// The calls of `take` and `acquire` on all of a client's rate limits. All counters except `waiting` only increase.
#[repr(C)]
pub struct quorlock_rate_limit_stats {
    /// Calls that got their tokens.
    pub allowed: u64,
    /// Calls that were denied, or whose tokens would not be due within their wait.
    pub denied: u64,
    /// Calls that failed because the servers were unavailable.
    pub unavailable: u64,
    /// Calls that the servers rejected permanently.
    pub refused: u64,
    /// Calls that were cancelled, or ended by closing the client.
    pub cancelled: u64,
    /// Calls of `acquire` in progress.
    pub waiting: u64,
    /// The total duration of the completed calls of `acquire`.
    pub waited_ms: u64,
}

/// Receives one server's counters: all requests by calls, waits and renewals, and those that failed. `address` has no
/// credentials, and is valid only during the call.
pub type quorlock_server_stats_fn =
    Option<unsafe extern "C" fn(user: *mut c_void, address: *const c_char, calls: u64, failures: u64)>;

fn histogram(h: &Histogram) -> quorlock_histogram {
    quorlock_histogram { counts: h.counts, count: h.count, sum_ms: h.sum_ms }
}

/// Fills `stats`, whose sizeof is `size`, with this client's counters and histograms. It makes no network call, and also works
/// on a closed client. Unless `each` is NULL, it is called for every server, on this thread, in the order of the URLs.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_stats(
    client: Option<&quorlock_client>,
    stats: Option<&mut MaybeUninit<quorlock_stats>>,
    size: usize,
    each: quorlock_server_stats_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let out = required("stats", stats)?;
        if size != size_of::<quorlock_stats>() {
            return Err(Error::invalid("size", size, "is not sizeof(quorlock_stats) of this version"));
        }
        let stats = required("client", client)?.0.stats();
        out.write(quorlock_stats {
            waiting: stats.waiting,
            holding: stats.holding,
            attempts: stats.attempts,
            acquired: stats.acquired,
            busy: stats.busy,
            unavailable: stats.unavailable,
            refused: stats.refused,
            cancelled: stats.cancelled,
            released: stats.released,
            lost_expired: stats.lost.expired,
            lost_taken: stats.lost.taken,
            lost_max_hold: stats.lost.max_hold,
            lost_closed: stats.lost.closed,
            wait: histogram(&stats.wait),
            hold: histogram(&stats.hold),
        });
        for server in stats.servers {
            let address = c_string(server.address);
            if let Some(each) = each {
                // SAFETY: the caller guarantees the function's type; the string outlives the call.
                unsafe { each(user, address.as_ptr(), server.calls, server.failures) };
            }
        }
        Ok(())
    })
}

/// Fills `stats`, whose sizeof is `size`, with the counters of this client's rate limits. It makes no network call, and also
/// works on a closed client.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_rate_limit_stats(
    client: Option<&quorlock_client>,
    stats: Option<&mut MaybeUninit<quorlock_rate_limit_stats>>,
    size: usize,
) -> quorlock_status {
    status(client, || {
        let out = required("stats", stats)?;
        if size != size_of::<quorlock_rate_limit_stats>() {
            return Err(Error::invalid("size", size, "is not sizeof(quorlock_rate_limit_stats) of this version"));
        }
        let stats = required("client", client)?.0.rate_limit_stats();
        out.write(quorlock_rate_limit_stats {
            allowed: stats.allowed,
            denied: stats.denied,
            unavailable: stats.unavailable,
            refused: stats.refused,
            cancelled: stats.cancelled,
            waiting: stats.waiting,
            waited_ms: stats.waited.as_millis() as u64,
        });
        Ok(())
    })
}

/// Writes the client's statistics in the Prometheus text format, and returns the full length like snprintf (about 5000 bytes).
/// `labels` has `n` labels to add to every sample, as alternating names and values; it may be NULL if `n` is 0. For an invalid
/// argument, it returns 0 and sets the last error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_prometheus(
    client: Option<&quorlock_client>,
    labels: *const *const c_char,
    n: usize,
    buf: *mut c_char,
    len: usize,
) -> usize {
    boundary(client, || {
        // SAFETY: the caller passes twice `n` NUL-terminated strings.
        let words = if n == 0 { vec![] } else { unsafe { texts("labels", labels, n.saturating_mul(2)) }? };
        let labels: Vec<_> = words.as_chunks().0.iter().map(|&[name, text]| (name, text)).collect();
        let text = required("client", client)?.0.prometheus(&labels)?;
        // SAFETY: the caller passes `len` writable bytes, or NULL.
        Ok(unsafe { copy_out(&text, buf, len) })
    })
}
