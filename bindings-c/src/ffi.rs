//! Strings, buffers and pointers that cross the C boundary. Each `unsafe fn` states which part of the header's contract it relies on.

use core_::limits::{MAX_NAMES, check_length};
use core_::{Error, MAX_NAME_BYTES, Result};
use std::ffi::{CStr, CString, c_char, c_void};
use std::mem::MaybeUninit;
use std::time::Duration;

/// The Invalid error for a NULL that is not allowed.
pub(crate) fn null(parameter: &str) -> Error {
    Error::invalid(parameter, "NULL", "must not be NULL")
}

/// The object behind a pointer, or Invalid.
pub(crate) fn required<T>(parameter: &str, pointer: Option<T>) -> Result<T> {
    pointer.ok_or_else(|| null(parameter))
}

/// Initializes an output parameter to `first` and returns it, or fails with Invalid for NULL.
pub(crate) fn output<'a, T>(parameter: &str, out: Option<&'a mut MaybeUninit<T>>, first: T) -> Result<&'a mut T> {
    required(parameter, out).map(|out| out.write(first))
}

/// An output that an operation writes when it has completed. For a non-blocking call, that is in `quorlock_call_finish`.
pub(crate) struct Out<T>(*mut T);

// SAFETY: the header requires the output to stay valid until the call is finished, on whichever thread.
unsafe impl<T> Send for Out<T> {}

impl<T> Out<T> {
    /// Initializes the output to `first`, or fails with Invalid for NULL.
    pub(crate) fn required(parameter: &str, out: Option<&mut MaybeUninit<T>>, first: T) -> Result<Out<T>> {
        output(parameter, out, first).map(|out| Out(out))
    }

    /// Initializes the output to `first`. With NULL, values are discarded.
    pub(crate) fn optional(out: Option<&mut MaybeUninit<T>>, first: T) -> Out<T> {
        Out(out.map_or(std::ptr::null_mut(), |out| out.write(first)))
    }

    /// Writes the output. This never fails, and returns a `Result` to end a delivery with.
    pub(crate) fn set(self, value: T) -> Result<()> {
        if !self.0.is_null() {
            // SAFETY: the pointer came from a reference, and the caller keeps it valid until the call has ended.
            unsafe { self.0.write(value) };
        }
        Ok(())
    }
}

/// Like [`Out`], for a string buffer.
pub(crate) struct OutText(*mut c_char, usize);

// SAFETY: as for `Out`.
unsafe impl Send for OutText {}

impl OutText {
    /// Initializes the buffer to "".
    ///
    /// # Safety
    /// `buffer` is NULL, or has `len` bytes that stay writable until the call has ended.
    pub(crate) unsafe fn new(buffer: *mut c_char, len: usize) -> OutText {
        let out = OutText(buffer, len);
        out.set("");
        out
    }

    /// Writes `text` as [`copy_out`] does.
    pub(crate) fn set(&self, text: &str) -> usize {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { copy_out(text, self.0, self.1) }
    }
}

/// Copies strings, for an operation that may outlive its caller's arguments.
pub(crate) fn owned<T: ToOwned + ?Sized>(borrowed: Vec<&T>) -> Vec<T::Owned> {
    borrowed.into_iter().map(T::to_owned).collect()
}

/// Borrows the strings that [`owned`] has copied.
pub(crate) fn borrowed<T: std::ops::Deref>(owned: &[T]) -> Vec<&T::Target> {
    owned.iter().map(T::deref).collect()
}

/// Converts a duration to whole milliseconds, saturating at `u32::MAX`.
pub(crate) fn whole_ms(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// Borrows a NUL-terminated string.
///
/// # Safety
/// `text` is NULL, or ends in NUL and stays as it is during `'a`.
pub(crate) unsafe fn text<'a>(parameter: &str, text: *const c_char) -> Result<&'a str> {
    if text.is_null() {
        return Err(null(parameter));
    }
    // SAFETY: not NULL, so it ends in NUL, guaranteed by the caller.
    utf8(parameter, unsafe { CStr::from_ptr(text) }.to_bytes())
}

/// Copies a NUL-terminated string. NULL becomes `None`.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn optional_text(parameter: &str, text: *const c_char) -> Result<Option<String>> {
    // SAFETY: guaranteed by the caller.
    unsafe { optional_text_up_to(parameter, text, usize::MAX) }
}

/// Like [`optional_text`], but copies the string only if it has at most `max_bytes`.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn optional_text_up_to(
    parameter: &str,
    text: *const c_char,
    max_bytes: usize,
) -> Result<Option<String>> {
    if text.is_null() {
        return Ok(None);
    }
    // SAFETY: guaranteed by the caller.
    let text = unsafe { self::text(parameter, text) }?;
    check_length(parameter, text, max_bytes).map(|()| Some(text.to_owned()))
}

/// A string of `len` bytes, which may contain NUL.
///
/// # Safety
/// `text` is NULL, or has `len` readable bytes that stay as they are during `'a`.
pub(crate) unsafe fn text_n<'a>(parameter: &str, text: *const c_char, len: usize) -> Result<&'a str> {
    // SAFETY: guaranteed by the caller.
    utf8(parameter, unsafe { bytes(parameter, text.cast(), len) }?)
}

/// `len` bytes.
///
/// # Safety
/// `bytes` is NULL, or has `len` readable bytes that stay as they are during `'a`.
pub(crate) unsafe fn bytes<'a>(parameter: &str, bytes: *const c_void, len: usize) -> Result<&'a [u8]> {
    if bytes.is_null() {
        return Err(null(parameter));
    }
    if isize::try_from(len).is_err() {
        return Err(Error::invalid(parameter, format_args!("{len} bytes"), "is larger than the address space"));
    }
    // SAFETY: not NULL, so it has `len` bytes, guaranteed by the caller; the limit of slices was checked.
    Ok(unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), len) })
}

/// Borrows `len` bytes. NULL with a length of 0 becomes `None`.
///
/// # Safety
/// As [`bytes`].
pub(crate) unsafe fn optional_bytes<'a>(parameter: &str, bytes: *const c_void, len: usize) -> Result<Option<&'a [u8]>> {
    if bytes.is_null() && len == 0 {
        return Ok(None);
    }
    // SAFETY: guaranteed by the caller.
    unsafe { self::bytes(parameter, bytes, len) }.map(Some)
}

/// An array of `n` strings that end in NUL.
///
/// # Safety
/// `texts` is NULL, or has `n` readable elements, each as in [`text`].
pub(crate) unsafe fn texts<'a>(parameter: &str, texts: *const *const c_char, n: usize) -> Result<Vec<&'a str>> {
    if texts.is_null() {
        return Err(null(parameter));
    }
    let name = |i| format!("{parameter}[{i}]");
    // SAFETY: `i` is below `n`, so the element is readable and as in `text`.
    (0..n).map(|i| unsafe { text(&name(i), *texts.add(i)) }).collect()
}

/// An array of `n` names. This reads at most one more than the core accepts.
///
/// # Safety
/// As [`texts`].
pub(crate) unsafe fn names<'a>(names: *const *const c_char, n: usize) -> Result<Vec<&'a str>> {
    // SAFETY: guaranteed by the caller.
    let names = unsafe { texts("names", names, n.min(MAX_NAMES + 1)) }?;
    names.iter().try_for_each(|name| check_length("names", name, MAX_NAME_BYTES)).map(|()| names)
}

/// An array of `n` strings of any bytes, which may be NULL if `n` is 0. Without `lens` each ends in NUL.
///
/// # Safety
/// `strings` is NULL, or has `n` readable elements; `lens` is NULL, or has `n` readable lengths. Each element is NULL, or
/// has as many bytes as its length says, or ends in NUL if `lens` is NULL; they stay as they are during `'a`.
pub(crate) unsafe fn byte_strings<'a>(
    parameter: &str,
    n: usize,
    strings: *const *const c_char,
    lens: *const usize,
) -> Result<Vec<&'a [u8]>> {
    if strings.is_null() && n > 0 {
        return Err(null(parameter));
    }
    let one = |i| {
        let name = format!("{parameter}[{i}]");
        // SAFETY: `i` is below `n`, so the element is readable.
        let string = unsafe { *strings.add(i) };
        if string.is_null() {
            return Err(null(&name));
        }
        if lens.is_null() {
            // SAFETY: the string is not NULL and there are no lengths, so it is NUL-terminated.
            return Ok(unsafe { CStr::from_ptr(string) }.to_bytes());
        }
        // SAFETY: `i` is below `n`, so the length is readable, and the element has as many bytes.
        unsafe { bytes(&name, string.cast(), *lens.add(i)) }
    };
    (0..n).map(one).collect()
}

fn utf8<'a>(parameter: &str, bytes: &'a [u8]) -> Result<&'a str> {
    // It may be a URL with a password, a key or an exported lease.
    std::str::from_utf8(bytes).map_err(|e| Error::invalid(parameter, "(not shown)", e))
}

/// Copies `text` to the buffer like snprintf: truncated at a character boundary, and NUL-terminated unless `len` is 0. Returns the full
/// length of `text`.
///
/// # Safety
/// `buffer` is NULL (as `len` = 0), or has `len` writable bytes.
pub(crate) unsafe fn copy_out(text: &str, buffer: *mut c_char, len: usize) -> usize {
    if !buffer.is_null() && len > 0 {
        let fits = text.floor_char_boundary(len - 1);
        // SAFETY: `fits` bytes and the NUL are at most `len`, and the caller's buffer does not overlap our strings.
        unsafe {
            std::ptr::copy_nonoverlapping(text.as_ptr(), buffer.cast::<u8>(), fits);
            buffer.add(fits).write(0);
        }
    }
    text.len()
}

/// A string for a callback, without the NULs that a C string cannot have inside.
pub(crate) fn c_string(text: String) -> CString {
    let mut bytes = text.into_bytes();
    bytes.retain(|byte| *byte != 0);
    CString::new(bytes).unwrap_or_default()
}

/// The caller's opaque pointer for a callback. The library never dereferences it.
#[derive(Clone, Copy)]
pub(crate) struct User(*mut c_void);

// SAFETY: the pointer is only passed back. The header states that callbacks run on other threads, so the caller has chosen to share its
// target with them.
unsafe impl Send for User {}
// SAFETY: as above; the header says that callbacks may run concurrently.
unsafe impl Sync for User {}

impl User {
    pub(crate) fn new(user: *mut c_void) -> User {
        User(user)
    }

    // A method, not the field, so that closures capture the whole (and thereby Send) value.
    pub(crate) fn pointer(self) -> *mut c_void {
        self.0
    }
}
