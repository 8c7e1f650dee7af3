//! A lock's options, and helpers for all option structs. A field left at QUORLOCK_DEFAULT or NULL becomes `None`, which the core fills in.

use crate::error::{quorlock_status, status};
use crate::ffi::{null, optional_text_up_to, required};
use core_::{Error, LockOptions, MAX_DURATION, MAX_LABEL_BYTES, Result, Wait};
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::time::Duration;

/// No timeout, for durations that allow it. Any other duration above 49 days is QUORLOCK_INVALID, because it is probably a
/// negative number (of up to 17 hours) cast to uint32_t.
pub const QUORLOCK_FOREVER: u32 = 0xFFFF_FFFF;

/// Selects the default, in any numeric option and as the ttl_ms of quorlock_lease_extend.
pub const QUORLOCK_DEFAULT: u32 = 0xFFFF_FFFE;

/// Options of a lock. Initialize with QUORLOCK_LOCK_OPTIONS_INIT or quorlock_lock_options_init.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_lock_options {
    /// sizeof(quorlock_lock_options), so that the library knows which fields your program has.
    pub size: usize,
    /// How long the backend keeps the lock if it is not renewed. At least 100 ms, or twice server_timeout_ms if you set it.
    /// Default: the client's setting.
    pub ttl_ms: u32,
    /// Timeout for the whole acquire. 0 makes one attempt, and QUORLOCK_FOREVER waits indefinitely. Default: the client's
    /// setting.
    pub wait_ms: u32,
    /// 1 renews the lease in the background, every third of its TTL; 0 lets it expire. Default: 1.
    pub renew: u32,
    /// This long after the grant, the lease is lost and the lock becomes free for others. Default: QUORLOCK_FOREVER.
    pub max_hold_ms: u32,
    /// A description of the holder, at most 256 bytes, shown in errors and logs. NULL selects the client's label.
    pub label: *const c_char,
}

/// Sets every field to its default, as QUORLOCK_LOCK_OPTIONS_INIT does.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lock_options_init(
    options: Option<&mut MaybeUninit<quorlock_lock_options>>,
) -> quorlock_status {
    status((), || {
        required("options", options)?.write(quorlock_lock_options {
            size: size_of::<quorlock_lock_options>(),
            ttl_ms: QUORLOCK_DEFAULT,
            wait_ms: QUORLOCK_DEFAULT,
            renew: QUORLOCK_DEFAULT,
            max_hold_ms: QUORLOCK_DEFAULT,
            label: std::ptr::null(),
        });
        Ok(())
    })
}

/// # Safety
/// `options` is NULL, or points to as many bytes as its `size` field states. Its strings are as in [`optional_text_up_to`].
pub(crate) unsafe fn lock_options(options: *const quorlock_lock_options) -> Result<LockOptions> {
    // SAFETY: guaranteed by the caller.
    let Some(o) = (unsafe { read("options", options) })? else { return Ok(LockOptions::default()) };
    Ok(LockOptions {
        ttl: duration("ttl_ms", o.ttl_ms)?,
        wait: wait(o.wait_ms)?,
        renew: flag("renew", o.renew)?,
        max_hold: if o.max_hold_ms == QUORLOCK_FOREVER { None } else { duration("max_hold_ms", o.max_hold_ms)? },
        // SAFETY: guaranteed by the caller.
        label: unsafe { optional_text_up_to("label", o.label, MAX_LABEL_BYTES) }?,
    })
}

/// Reads a struct whose first field is its size.
///
/// # Safety
/// `options` is NULL, or points to a size and to that many bytes in total.
pub(crate) unsafe fn read<T: Copy>(parameter: &str, options: *const T) -> Result<Option<T>> {
    if options.is_null() {
        return Ok(None);
    }
    // SAFETY: guaranteed by the caller, and the struct is read only if it has the size of `T`.
    unsafe { check_size(parameter, options).map(|()| Some(options.read())) }
}

/// Checks that a struct's `size` field is the size of `T`.
///
/// # Safety
/// `whole` is NULL, or points to a size.
pub(crate) unsafe fn check_size<T>(parameter: &str, whole: *const T) -> Result<()> {
    if whole.is_null() {
        return Err(null(parameter));
    }
    // SAFETY: not NULL, and the struct begins with its size.
    let size = unsafe { whole.cast::<usize>().read() };
    if size != size_of::<T>() {
        let why = format!("must be {} bytes; initialize the struct with its _INIT macro", size_of::<T>());
        return Err(Error::invalid(&format!("{parameter}.size"), size, why));
    }
    Ok(())
}

/// The longest duration: 49 days, the last whole day that fits. Larger values are small negative numbers, converted to unsigned.
const MAX_MS: u32 = 49 * 24 * 60 * 60 * 1000;

/// Converts a duration, and refuses a small negative number.
pub(crate) fn millis(parameter: &str, ms: u32) -> Result<Duration> {
    if ms > MAX_MS {
        return Err(Error::invalid(
            parameter,
            format_args!("{ms} ms"),
            format_args!("must be at most 49 days; as an int it is {}", ms.cast_signed()),
        ));
    }
    Ok(Duration::from_millis(ms.into()))
}

/// Converts a finite duration.
pub(crate) fn duration(parameter: &str, ms: u32) -> Result<Option<Duration>> {
    match ms {
        QUORLOCK_DEFAULT => Ok(None),
        QUORLOCK_FOREVER => Err(Error::invalid(parameter, "QUORLOCK_FOREVER", "must be finite")),
        ms => millis(parameter, ms).map(Some),
    }
}

/// Converts a value's TTL. `None` keeps its current TTL.
pub(crate) fn ttl(ms: u32) -> Result<Option<Duration>> {
    if ms == 0 { Ok(None) } else { duration("ttl_ms", ms) }
}

/// Converts a duration. QUORLOCK_FOREVER becomes the longest that the core accepts.
pub(crate) fn duration_or_max(parameter: &str, ms: u32) -> Result<Duration> {
    if ms == QUORLOCK_FOREVER { Ok(MAX_DURATION) } else { millis(parameter, ms) }
}

/// Converts a `timeout_ms`. QUORLOCK_FOREVER becomes `None`.
pub(crate) fn timeout(ms: u32) -> Result<Option<Duration>> {
    (ms != QUORLOCK_FOREVER).then(|| millis("timeout_ms", ms)).transpose()
}

pub(crate) fn wait(ms: u32) -> Result<Option<Wait>> {
    match ms {
        QUORLOCK_DEFAULT => Ok(None),
        QUORLOCK_FOREVER => Ok(Some(Wait::Forever)),
        ms => millis("wait_ms", ms).map(|timeout| Some(Wait::For(timeout))),
    }
}

pub(crate) fn flag(parameter: &str, value: u32) -> Result<Option<bool>> {
    match value {
        0 => Ok(Some(false)),
        1 => Ok(Some(true)),
        QUORLOCK_DEFAULT => Ok(None),
        other => Err(Error::invalid(parameter, other, "must be 0, 1 or QUORLOCK_DEFAULT")),
    }
}
