//! The version.

use std::ffi::c_char;

/// Returns the library's version, such as "1.2.3" or "1.2.3-rc.1". QUORLOCK_VERSION is the header's version.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
