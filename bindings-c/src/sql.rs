//! The statement that fences a SQL transaction.

use crate::error::{quorlock_status, status};
use crate::ffi::{copy_out, null, required, text};
use crate::lease::quorlock_lease;
use core_::{Error, sql};
use std::ffi::c_char;

/// The buffer size that fits the statement from quorlock_lease_claim_sql for one lock. For a multi-lock, multiply it by the
/// number of names.
#[allow(dead_code, reason = "only the header uses it")]
pub const QUORLOCK_CLAIM_SQL_SIZE: usize = 1024;

/// Writes the statement that fences a SQL transaction with this lease. It must be the transaction's first statement. `dialect` is
/// "postgresql", "mysql", "mariadb" or "sqlite".
///
/// The lease is stale if the first column of any returned row exceeds its token, or if MySQL reports error 1690. Otherwise,
/// continue if quorlock_lease_held is true after the statement. Roll back after any failure.
///
/// Returns QUORLOCK_INVALID for a read lock, a semaphore permit, a TTL above 24 h, or a buffer that is too small.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_lease_claim_sql(
    lease: Option<&quorlock_lease>,
    dialect: *const c_char,
    buf: *mut c_char,
    len: usize,
) -> quorlock_status {
    status(lease, || {
        if buf.is_null() {
            return Err(null("buf"));
        }
        // SAFETY: the caller passes `len` writable bytes.
        unsafe { copy_out("", buf, len) };
        // SAFETY: the caller passes a NUL-terminated string, or NULL.
        let dialect = unsafe { text("dialect", dialect) }?.parse()?;
        let statement = sql::claim_statement(&required("lease", lease)?.0, dialect)?;
        if len <= statement.len() {
            return Err(Error::invalid("len", len, format_args!("must be at least {}", statement.len() + 1)));
        }
        // SAFETY: the caller passes `len` writable bytes.
        unsafe { copy_out(&statement, buf, len) };
        Ok(())
    })
}
