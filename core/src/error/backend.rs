//! The error of one request to one backend.

use std::time::Duration;

/// Why a server gave no usable answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackendError {
    /// In words, without secrets.
    pub cause: String,
    /// It said no for good: rights, password, type.
    pub permanent: bool,
    /// The request was sent and no answer came: it may have happened, or may yet.
    pub maybe_applied: bool,
    /// The server's own word for it, such as `ERR` or `OOM`; empty if it said nothing.
    pub code: String,
    /// A script was broken off by it, and had perhaps done something before.
    pub script_aborted: bool,
    /// A node of a cluster says who has the key. Nothing has run.
    pub redirect: Option<Box<Redirect>>,
}

/// Where a cluster has the keys of a slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub slot: u16,
    /// Empty for the host that says so.
    pub host: String,
    pub port: u16,
    /// Only this call, as the slot is being moved there.
    pub once: bool,
}

impl BackendError {
    pub(crate) fn not_sent(cause: impl Into<String>) -> BackendError {
        let (code, redirect) = (String::new(), None);
        BackendError {
            cause: cause.into(),
            permanent: false,
            maybe_applied: false,
            code,
            script_aborted: false,
            redirect,
        }
    }

    pub(crate) fn outcome_unknown(cause: impl Into<String>) -> BackendError {
        BackendError { maybe_applied: true, ..BackendError::not_sent(cause) }
    }

    /// It was not sent, as the server cannot be used until somebody mends it or the URL.
    pub(crate) fn refused(cause: impl Into<String>) -> BackendError {
        BackendError { permanent: true, ..BackendError::not_sent(cause) }
    }

    /// No answer came within this limit.
    pub(crate) fn timed_out(limit: Duration) -> BackendError {
        BackendError::outcome_unknown(format!("no answer within {} ms", limit.as_millis()))
    }
}
